//! `quorate status`: a minimal blocking HTTP client that fetches the status from a running server's admin port.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use thiserror::Error;

use quorate_cli::terminal::{self, Shape};

/// Timeout for connecting, for sending a request, and for reading the status response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of response bytes that are read.
const RESPONSE_LEN_MAX: u64 = 1024 * 1024;

/// An error while sending a request to a server's admin port.
#[derive(Debug, Error)]
pub enum StatusError {
    /// The admin address is not an IP address or `localhost` with a port.
    #[error("{0:?} is not an admin address; write for example http://127.0.0.1:8080")]
    Address(String),
    /// The connection failed or timed out.
    #[error("{address}: {source}; check that the server runs and that this is its admin port")]
    Io {
        /// The admin port's IP address and port.
        address: String,
        /// The underlying OS error.
        source: std::io::Error,
    },
    /// The response body is not JSON.
    #[error("{address}: unexpected answer: {answer:?}")]
    Answer {
        /// The admin port's IP address and port.
        address: String,
        /// The first 200 characters of the response.
        answer: String,
    },
}

/// Fetches the server's status and prints it as indented JSON.
///
/// # Errors
/// Fails if the address is invalid, the server is unreachable, or the response is not JSON.
pub fn print(admin: &str) -> Result<(), StatusError> {
    let page = fetch(admin)?;
    let text = format!("{page:#}");
    terminal::write_line(&mut std::io::stdout().lock(), &text, Shape::Json);
    Ok(())
}

/// Fetches `/v1/status` from the admin port at `admin`.
///
/// # Errors
/// Fails if the address is invalid, the server is unreachable, or the response is not JSON.
pub fn fetch(admin: &str) -> Result<serde_json::Value, StatusError> {
    request(admin, "GET /v1/status", None, TIMEOUT)
}

/// Sends an HTTP request without a body and parses the response body as JSON. `line` is the method and path, and
/// `within` is the read timeout.
pub(crate) fn request(
    admin: &str,
    line: &str,
    token: Option<&str>,
    within: Duration,
) -> Result<serde_json::Value, StatusError> {
    let address = admin
        .strip_prefix("http://")
        .unwrap_or(admin)
        .trim_end_matches('/');
    let address = if address.starts_with("localhost:") {
        address.replacen("localhost", "127.0.0.1", 1)
    } else {
        address.to_owned()
    };
    // Accept only IP addresses, because a static binary cannot use the C library's resolver.
    let socket: std::net::SocketAddr = address
        .parse()
        .map_err(|_| StatusError::Address(admin.to_owned()))?;
    let failed = |source| StatusError::Io {
        address: address.clone(),
        source,
    };
    let ask = || {
        let mut stream = TcpStream::connect_timeout(&socket, TIMEOUT)?;
        stream.set_read_timeout(Some(within))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let host = &address;
        let login = token
            .map(|token| format!("Authorization: Bearer {token}\r\n"))
            .unwrap_or_default();
        write!(
            stream,
            "{line} HTTP/1.1\r\nHost: {host}\r\n{login}Connection: close\r\n\r\n"
        )?;
        let mut answer = String::new();
        stream.take(RESPONSE_LEN_MAX).read_to_string(&mut answer)?;
        std::io::Result::Ok(answer)
    };
    let answer = ask().map_err(failed)?;
    let body = answer
        .split_once("\r\n\r\n")
        .map(|(_, body)| body)
        .unwrap_or_default();
    serde_json::from_str(body).map_err(|_| StatusError::Answer {
        address: address.clone(),
        answer: answer.chars().take(200).collect(),
    })
}
