//! A minimal client for the Prometheus HTTP API.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::plain_http;
use url::form_urlencoded;

/// Timeout for one response.
const LIMIT: Duration = Duration::from_secs(20);

/// Sends a GET request for `path`, and returns the response body.
pub(super) fn get(address: SocketAddr, path: &str) -> Result<String> {
    plain_http::send(address, &format!("GET {path}"), LIMIT)?.ok()
}

/// Sends `expression` as an instant query, and returns the JSON response.
pub(super) fn query(address: SocketAddr, expression: &str) -> Result<String> {
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("query", expression)
        .finish();
    let content = ("application/x-www-form-urlencoded", body.as_str());
    let response = plain_http::send_content(address, "POST /api/v1/query", content, LIMIT)?;
    response.ok().with_context(|| expression.to_owned())
}
