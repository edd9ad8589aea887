//! Opens TCP connections to other servers, with a short connect timeout.
//!
//! A recreated pod has a new IP address, but for a few seconds its DNS name still resolves to the old address, where
//! packets are dropped. Resolving the name again is faster than waiting for TCP to give up.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::net::listen::set_peer_socket_options;

/// Default timeout for a TCP connect to one address. Equal to the time after which TCP first retransmits a SYN.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to the server at `address`, and sets the socket options for peer connections.
///
/// # Errors
/// Fails with [`io::ErrorKind::TimedOut`] if the connection is not established within `attempt_timeout`, or with the
/// operating system's error.
pub async fn server(address: SocketAddr, attempt_timeout: Duration) -> io::Result<TcpStream> {
    let stream = timeout(attempt_timeout, TcpStream::connect(address))
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no answer"))??;
    set_peer_socket_options(&stream)?;
    Ok(stream)
}

/// Whether a connect error means that the host is unreachable or timed out, as opposed to refusing the connection.
#[must_use]
pub fn is_unreachable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::TimedOut
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
    )
}

#[cfg(test)]
pub(crate) mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    /// Returns a listener whose accept queue is full, so that connection attempts hang until the test accepts one.
    ///
    /// The returned sockets are the connections that fill the queue.
    #[must_use]
    pub(crate) fn unresponsive_listener() -> (tokio::net::TcpListener, Vec<Socket>) {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener
            .bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())
            .unwrap();
        listener.listen(0).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let mut queued = Vec::new();
        // Fill the accept queue: connect until an attempt times out.
        loop {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            if socket
                .connect_timeout(&address, Duration::from_millis(100))
                .is_err()
            {
                break;
            }
            queued.push(socket);
        }
        let listener = tokio::net::TcpListener::from_std(listener.into()).unwrap();
        (listener, queued)
    }

    #[tokio::test]
    async fn silence_is_distinguished_from_a_refusal() {
        let (listener, _queued) = unresponsive_listener();
        let error = server(listener.local_addr().unwrap(), ATTEMPT_TIMEOUT)
            .await
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(is_unreachable(&error));
        let refused = listener.local_addr().unwrap();
        drop(listener);
        let error = server(refused, ATTEMPT_TIMEOUT).await.unwrap_err();
        assert!(!is_unreachable(&error), "{error}");
    }
}
