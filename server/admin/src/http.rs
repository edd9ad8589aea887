//! A minimal HTTP/1 client that sends a single request to an admin port.

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Failure to receive a complete HTTP response.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The connection failed, or the response was not valid HTTP.
    #[error("HTTP exchange failed: {0}")]
    Http(#[source] hyper::Error),
    /// The response body was truncated or exceeded the size limit.
    #[error("cannot read the answer: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Sends one HTTP/1 request over `stream` and returns the response status and body.
///
/// # Errors
///
/// Fails if the connection ends before the response is complete, or if the body exceeds `len_max` bytes.
pub async fn send_request<S>(
    stream: S,
    request: Request<Full<Bytes>>,
    len_max: usize,
) -> Result<(StatusCode, Bytes), ExchangeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(ExchangeError::Http)?;
    let exchange = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(ExchangeError::Http)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), len_max);
        let body = body
            .collect()
            .await
            .map_err(ExchangeError::Body)?
            .to_bytes();
        Ok((status, body))
    };
    // hyper makes progress only while the connection future is polled, so drive it until the response is read.
    tokio::pin!(exchange, connection);
    tokio::select! {
        biased;
        answer = &mut exchange => answer,
        ended = &mut connection => match ended {
            Ok(()) => exchange.await,
            Err(error) => Err(ExchangeError::Http(error)),
        },
    }
}
