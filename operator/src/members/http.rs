//! Sends one HTTP request to a server on a new connection, with a timeout and a response size limit. Servers are polled
//! only every few seconds, so connections are not pooled.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use quorate_admin::http::over;
use tokio::net::TcpStream;

use super::Silence;

/// Maximum size of a response body; real responses are below 4 KiB.
const ANSWER_LEN_MAX_BYTES: usize = 64 * 1024;

/// An HTTP request to a server or backup agent, with its timeout.
pub(super) struct Question {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) authorization: Option<HeaderValue>,
    pub(super) body: Bytes,
    /// Timeout of the whole exchange, including connecting.
    pub(super) within: Duration,
}

impl Question {
    pub(super) fn get(path: &str, within: Duration) -> Self {
        Self {
            method: Method::GET,
            path: path.to_owned(),
            authorization: None,
            body: Bytes::new(),
            within,
        }
    }
}

/// Sends the request and returns the response's status and body, even for an error status.
pub(super) async fn exchange(
    address: SocketAddr,
    question: Question,
) -> Result<(StatusCode, Bytes), Silence> {
    let within = question.within;
    tokio::time::timeout(within, exchange_in_time(address, question))
        .await
        .map_err(|_| Silence::Timeout(within))?
}

async fn exchange_in_time(
    address: SocketAddr,
    question: Question,
) -> Result<(StatusCode, Bytes), Silence> {
    let stream = TcpStream::connect(address)
        .await
        .map_err(Silence::Connect)?;
    let mut request = Request::new(Full::new(question.body));
    *request.method_mut() = question.method;
    *request.uri_mut() = question
        .path
        .parse::<Uri>()
        .map_err(|error| Silence::Unaskable(error.to_string()))?;
    let headers = request.headers_mut();
    if let Ok(host) = address.to_string().parse() {
        headers.insert(HOST, host);
    }
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(authorization) = question.authorization {
        headers.insert(AUTHORIZATION, authorization);
    }
    Ok(over(stream, request, ANSWER_LEN_MAX_BYTES).await?)
}
