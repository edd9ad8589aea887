//! Opens TCP connections to other servers.
//!
//! A recreated pod has a new IP address, but for a few seconds its DNS name still resolves to the old address, where
//! packets are dropped. Resolving the name again is faster than waiting for TCP to give up. A slow link looks the same
//! at first, so the first attempt keeps running while short ones are repeated beside it (hedged requests).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_settings::Settings;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use zk_wire::membership::HostPort;

use crate::net::listen::set_peer_socket_options;

/// Interval and timeout of the repeated attempts. Equal to the time after which TCP first retransmits a SYN.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the timeout for each step of a handshake between servers: TLS, SASL and the first packet. It grows with
/// `syncLimit`, which operators raise for slow networks.
#[must_use]
pub fn handshake_timeout(settings: &Settings) -> Duration {
    (settings.election_handshake_timeout).max(Duration::from_secs(10))
}

/// One pass over the addresses of a server, in their order of preference.
///
/// While an address is being dialed, those that have failed before it are retried every second. A new leader refuses
/// connections for a moment, and its other address may be that of a deleted pod, which never answers.
#[derive(Debug)]
pub struct AddressPass<'a> {
    /// The addresses whose first attempt has not ended.
    remaining: &'a [HostPort],
    /// The addresses that were dialed in this pass, and have not accepted a connection.
    failed: Vec<&'a HostPort>,
    connect_timeout: Duration,
}

impl<'a> AddressPass<'a> {
    /// Begins a pass that waits up to `connect_timeout` for each of `targets`.
    #[must_use]
    pub fn new(targets: &'a [HostPort], connect_timeout: Duration) -> Self {
        Self {
            remaining: targets,
            failed: Vec::new(),
            connect_timeout,
        }
    }

    /// Dials the next address like [`member`]. Returns the connection with its address, which may be an earlier one, or
    /// `None` at the end of the pass.
    pub async fn dial_next(&mut self) -> Option<io::Result<(&'a HostPort, TcpStream)>> {
        let (target, later) = self.remaining.split_first()?;
        let retry = |earlier: &'a HostPort| async move {
            (earlier, repeated(|limit| any_address(earlier, limit)).await)
        };
        let mut retries: FuturesUnordered<_> = self.failed.iter().copied().map(retry).collect();
        tokio::select! {
            biased;
            Some((earlier, stream)) = retries.next() => {
                self.failed.retain(|failed| *failed != earlier);
                Some(Ok((earlier, stream)))
            }
            outcome = member(target, self.connect_timeout) => {
                self.remaining = later;
                self.failed.extend(outcome.is_err().then_some(target));
                Some(outcome.map(|stream| (target, stream)))
            }
        }
    }
}

/// Resolves `target` and connects to it, waiting up to `connect_timeout` for each of its addresses.
///
/// # Errors
/// Fails like [`server`]. A name that does not resolve counts as an unreachable host.
pub async fn member(target: &HostPort, connect_timeout: Duration) -> io::Result<TcpStream> {
    hedged(connect_timeout, |limit| any_address(target, limit)).await
}

/// Runs one attempt with `connect_timeout`, and short attempts while that one is pending. The first success wins.
async fn hedged<T, F: Future<Output = io::Result<T>>>(
    connect_timeout: Duration,
    attempt: impl Fn(Duration) -> F,
) -> io::Result<T> {
    tokio::select! {
        biased;
        outcome = attempt(connect_timeout) => outcome,
        connected = repeated(&attempt) => Ok(connected),
    }
}

/// Begins a short attempt after each [`ATTEMPT_TIMEOUT`], until one succeeds.
async fn repeated<T, F: Future<Output = io::Result<T>>>(attempt: impl Fn(Duration) -> F) -> T {
    let mut began = Instant::now();
    loop {
        sleep_until(began + ATTEMPT_TIMEOUT).await;
        began = Instant::now();
        if let Ok(connected) = attempt(ATTEMPT_TIMEOUT).await {
            return connected;
        }
    }
}

async fn any_address(target: &HostPort, attempt_timeout: Duration) -> io::Result<TcpStream> {
    let addresses = zk_dns::resolve(&target.host, target.port).await;
    let mut last = io::Error::from(io::ErrorKind::HostUnreachable);
    for address in addresses.map_err(|e| io::Error::new(io::ErrorKind::HostUnreachable, e))? {
        match server(address, attempt_timeout).await {
            Ok(stream) => return Ok(stream),
            Err(e) => last = io::Error::new(e.kind(), format!("{target} ({address}): {e}")),
        }
    }
    Err(last)
}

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

    pub(crate) fn host_port(address: SocketAddr) -> HostPort {
        HostPort {
            host: address.ip().to_string(),
            port: address.port(),
        }
    }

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
    async fn hedged_connect_tolerates_slow_link_and_does_not_wait_for_stale_address() {
        // The round trips of the first and of all later attempts, in ms.
        for (first, later, winner) in [(2000, 2001, 2000), (60_000, 0, 0)] {
            let next = std::cell::Cell::new(first);
            let attempt = |limit| {
                let ms = next.replace(later);
                async move {
                    timeout(limit, tokio::time::sleep(Duration::from_millis(ms))).await?;
                    io::Result::Ok(ms)
                }
            };
            assert_eq!(
                hedged(Duration::from_secs(20), attempt).await.unwrap(),
                winner
            );
        }
    }

    #[tokio::test]
    async fn pass_retries_a_refused_address_until_it_has_accepted_once() {
        let late = tokio::net::TcpSocket::new_v4().unwrap();
        late.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (dead, _queued) = unresponsive_listener();
        let targets = [late.local_addr(), dead.local_addr()].map(|at| host_port(at.unwrap()));
        let mut pass = AddressPass::new(&targets, ATTEMPT_TIMEOUT * 3);
        assert!(pass.dial_next().await.unwrap().is_err());

        let _listener = late.listen(8).unwrap();
        assert_eq!(pass.dial_next().await.unwrap().unwrap().0, &targets[0]);
        // If the handshake at the first address fails, the second address gets its full timeout.
        let error = pass.dial_next().await.unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(pass.dial_next().await.is_none());
    }

    #[tokio::test]
    async fn connect_timeout_is_distinguished_from_connection_refused() {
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
