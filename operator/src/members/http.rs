//! Sends one HTTP request to a server on a new connection, with a timeout and a response size limit. Servers are polled
//! only every few seconds, so connections are not pooled.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use quorate_admin::http::send_request;
use tokio::net::TcpStream;

use super::MemberCallError;

/// Maximum size of a response body; real responses are below 4 KiB.
const RESPONSE_LEN_MAX_BYTES: usize = 64 * 1024;

/// An HTTP request to a server or backup agent, with its timeout.
pub(super) struct MemberRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) authorization: Option<HeaderValue>,
    pub(super) body: Bytes,
    /// Timeout of the whole exchange, including connecting.
    pub(super) timeout: Duration,
}

impl MemberRequest {
    pub(super) fn get(path: &str, timeout: Duration) -> Self {
        Self {
            method: Method::GET,
            path: path.to_owned(),
            authorization: None,
            body: Bytes::new(),
            timeout,
        }
    }
}

/// Sends the request and returns the response's status and body, even for an error status.
pub(super) async fn exchange(
    address: SocketAddr,
    request: MemberRequest,
) -> Result<(StatusCode, Bytes), MemberCallError> {
    let within = request.timeout;
    tokio::time::timeout(within, exchange_without_timeout(address, request))
        .await
        .map_err(|_| MemberCallError::Timeout(within))?
}

async fn exchange_without_timeout(
    address: SocketAddr,
    outgoing: MemberRequest,
) -> Result<(StatusCode, Bytes), MemberCallError> {
    let stream = TcpStream::connect(address)
        .await
        .map_err(MemberCallError::Connect)?;
    let mut request = Request::new(Full::new(outgoing.body));
    *request.method_mut() = outgoing.method;
    *request.uri_mut() = outgoing
        .path
        .parse::<Uri>()
        .map_err(|error| MemberCallError::InvalidRequest(error.to_string()))?;
    let headers = request.headers_mut();
    if let Ok(host) = address.to_string().parse() {
        headers.insert(HOST, host);
    }
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(authorization) = outgoing.authorization {
        headers.insert(AUTHORIZATION, authorization);
    }
    Ok(send_request(stream, request, RESPONSE_LEN_MAX_BYTES).await?)
}
