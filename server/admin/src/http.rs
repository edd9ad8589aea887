//! One HTTP request to an admin port.

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Why there is no whole answer.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The connection broke, or what came was not HTTP.
    #[error("HTTP exchange failed: {0}")]
    Http(#[source] hyper::Error),
    /// The body was cut or too long.
    #[error("cannot read the answer: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// One exchange over a connection, whatever it is carried by; at most `len_max` bytes of an answer are read.
///
/// # Errors
///
/// When the connection ends before the answer, or that is longer.
pub async fn over<S>(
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
    // The connection must be polled for the exchange to move; it ends with the exchange.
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
