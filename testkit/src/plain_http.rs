//! Blocking HTTP requests without TLS, for servers on this machine and in its network namespaces.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, thread};

use anyhow::{Context, Result, anyhow, ensure};
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName};
use quorate_admin::http::exchange;

/// Maximum response size in bytes.
const RESPONSE_LEN_MAX: usize = 16 << 20;

/// The status code and body of a response.
#[derive(Debug)]
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// The body, with invalid UTF-8 replaced.
    pub body: String,
}

impl Response {
    /// Returns the body of a successful response.
    ///
    /// # Errors
    /// Fails if the status is not 200.
    pub fn ok(self) -> Result<String> {
        ensure!(self.status == 200, "the answer is {self}");
        Ok(self.body)
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HTTP {} {}", self.status, self.body)
    }
}

/// Sends a request without a body. `route` is a method and a path, such as `GET /readyz`.
///
/// # Errors
/// Fails if the server is unreachable or does not respond within `timeout`.
pub fn send(address: SocketAddr, route: &str, timeout: Duration) -> Result<Response> {
    send_content(address, route, ("application/json", ""), timeout)
}

/// Like [`send`], with a body that is given as its media type and its text.
///
/// # Errors
/// Fails if the server is unreachable or does not respond within `timeout`.
pub fn send_content(
    address: SocketAddr,
    route: &str,
    (media_type, content): (&str, &str),
    timeout: Duration,
) -> Result<Response> {
    send_with(address, route, (CONTENT_TYPE, media_type), content, timeout)
}

/// Like [`send`], with the value of an `Authorization` header.
///
/// # Errors
/// Fails if the server is unreachable or does not respond within `timeout`.
pub fn send_authorized(
    address: SocketAddr,
    route: &str,
    login: &str,
    timeout: Duration,
) -> Result<Response> {
    send_with(address, route, (AUTHORIZATION, login), "", timeout)
}

fn send_with(
    address: SocketAddr,
    route: &str,
    (header, value): (HeaderName, &str),
    content: &str,
    timeout: Duration,
) -> Result<Response> {
    let (method, path) = route.split_once(' ').context("a route without a method")?;
    let request = Request::builder().method(method).uri(path);
    let request = request
        .header(header, value)
        .body(content.to_owned().into())?;
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        anyhow::Ok(runtime.block_on(exchange(address, request, timeout, RESPONSE_LEN_MAX))?)
    };
    // Use a new thread, because the caller may be inside another Tokio runtime. The thread inherits the network namespace.
    let response = thread::scope(|scope| scope.spawn(run).join());
    let (status, body) = response.map_err(|_| anyhow!("{route} panicked"))??;
    Ok(Response {
        status: status.as_u16(),
        body: String::from_utf8_lossy(&body).into_owned(),
    })
}
