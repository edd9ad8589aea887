//! Sends requests to an admin address that a user has typed, such as `http://zk-1.example:8080`.

use std::io;
use std::time::Duration;

use hyper::header::InvalidHeaderValue;
use hyper::{StatusCode, Uri};
use serde_json::Value;
use thiserror::Error;
use zk_dns::ResolveError;

use crate::ADMIN_PORT;
use crate::client::{Call, Reply};
use crate::http::ExchangeError;

/// Timeout of a status request.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// An error while sending a request to a server's admin port.
#[derive(Debug, Error)]
pub enum RequestError {
    /// The admin address is not of the form `[http://]HOST[:PORT]`.
    #[error("{0:?} is not an admin address; write for example http://127.0.0.1:8080")]
    Address(String),
    /// The host name does not resolve.
    #[error(transparent)]
    Resolve(#[from] ResolveError),
    /// The token is not a valid header value.
    #[error("the admin token is damaged ({0}); restart the server, which writes a new one")]
    Token(#[from] InvalidHeaderValue),
    /// The async runtime could not be started.
    #[error("cannot start the runtime: {0}")]
    Runtime(#[from] io::Error),
    /// The connection failed or timed out, or the response was not HTTP.
    #[error("{address}: {source}; check that the server runs and that this is its admin port")]
    Exchange {
        /// The admin address, as the user gave it.
        address: String,
        /// The cause of the failure.
        source: ExchangeError,
    },
    /// Another HTTP server has answered.
    #[error(
        "{0} is not an admin port of Quorate; if the server runs Apache ZooKeeper, send `srvr` to its client port"
    )]
    NotQuorate(String),
    /// The response body is not JSON.
    #[error("{address}: unexpected answer: {answer:?}")]
    Answer {
        /// The admin address, as the user gave it.
        address: String,
        /// The status code and the first 200 characters of the response.
        answer: String,
    },
}

/// Runs a request on a temporary runtime. Must not be called from an async task.
///
/// # Errors
/// Fails if the runtime cannot be started, or the request fails.
pub fn block_on<T, E: From<io::Error>>(
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(request)
}

/// Fetches `/v1/status` from `admin`. The result is untyped, because a server that is loading its data answers with an
/// `error` and its progress.
///
/// # Errors
/// Fails if [`request`] fails.
pub async fn status(admin: &str) -> Result<Value, RequestError> {
    request(admin, Call::status(), None, TIMEOUT).await
}

/// Sends `call` to the first address of `admin` that accepts a connection, and parses the response as JSON, whatever
/// its status. `token` is the server's admin token.
///
/// # Errors
/// Fails if the address or the token is invalid, the server is unreachable, or the response is not JSON.
pub async fn request(
    admin: &str,
    call: Call,
    token: Option<&str>,
    timeout: Duration,
) -> Result<Value, RequestError> {
    let (host, port) = host_and_port(admin)?;
    let call = call.with_token(token)?;
    let mut failure = RequestError::Address(admin.to_owned());
    for socket in zk_dns::resolve(&host, port).await? {
        let address = admin.to_owned();
        match call.send_to(socket, timeout).await {
            Ok(reply) => return reply.json().map_err(|_| unexpected(address, &reply)),
            Err(source @ ExchangeError::Connect(_)) => {
                failure = RequestError::Exchange { address, source }
            }
            Err(source) => return Err(RequestError::Exchange { address, source }),
        }
    }
    Err(failure)
}

/// Describes a response that is not JSON.
fn unexpected(address: String, reply: &Reply) -> RequestError {
    if reply.status == StatusCode::NOT_FOUND && reply.body.starts_with(b"<") {
        return RequestError::NotQuorate(address);
    }
    let start: String = String::from_utf8_lossy(&reply.body)
        .chars()
        .take(200)
        .collect();
    let answer = format!("{}: {start}", reply.status);
    RequestError::Answer { address, answer }
}

/// Splits an admin address into its host and its port, which defaults to [`ADMIN_PORT`].
///
/// # Errors
/// Fails if the address is not of the form `[http://]HOST[:PORT]`.
pub fn host_and_port(admin: &str) -> Result<(String, u16), RequestError> {
    split_address(admin).ok_or_else(|| RequestError::Address(admin.to_owned()))
}

fn split_address(admin: &str) -> Option<(String, u16)> {
    let authority = admin.strip_prefix("http://").unwrap_or(admin);
    let authority = authority.trim_end_matches('/');
    let uri: Uri = authority.parse().ok()?;
    let host = uri.host().filter(|_| uri.scheme().is_none())?;
    let port = if host == authority {
        ADMIN_PORT
    } else {
        uri.port_u16()?
    };
    Some((host.trim_matches(['[', ']']).to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_address_with_host_name_is_accepted() {
        for (text, expected) in [
            ("http://zk-1.example:9090/", Some(("zk-1.example", 9090))),
            ("localhost:8080", Some(("localhost", 8080))),
            ("http://[::1]:81", Some(("::1", 81))),
            ("zk", Some(("zk", 8080))),
            ("zk:port", None),
            ("https://zk:8080", None),
            ("zk:8080/v1", None),
            ("", None),
        ] {
            let expected = expected.map(|(host, port)| (host.to_owned(), port));
            assert_eq!(host_and_port(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn html_page_for_an_unknown_route_is_explained_instead_of_printed() {
        let message = |status| {
            let body = "<html>".into();
            unexpected("zk:8080".into(), &Reply { status, body }).to_string()
        };
        assert!(message(StatusCode::NOT_FOUND).contains("Apache ZooKeeper"));
        assert!(message(StatusCode::BAD_GATEWAY).contains("502 Bad Gateway: <html>"));
    }
}
