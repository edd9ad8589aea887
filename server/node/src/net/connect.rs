//! Opens TCP connections to other servers.
//!
//! A recreated pod has a new IP address, but for a while its DNS name still resolves to the old address, where packets are
//! dropped. So a server is also dialed at the address from which its vote came, in a staggered race (RFC 8305).
//!
//! Resolving a name again is faster than waiting for TCP to give up. A slow link looks the same at first, so the first
//! attempt keeps running while short ones are repeated beside it (hedged requests).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_settings::Settings;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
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

/// The head start of an address over the next one in a race.
const STAGGER: Duration = Duration::from_millis(250);

/// Initial delay before an address that has failed is dialed again within a race. Doubles up to [`STAGGER`].
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(1);

/// One way to reach a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The host and port to dial.
    pub address: HostPort,
    /// The server's host in the list of members, which TLS and Kerberos verify.
    pub name: String,
}

impl Target {
    /// Lists the ways to reach a server with the addresses `named`. The `sources` of its votes come first, with the name and
    /// the port of its first address.
    #[must_use]
    pub fn all(sources: impl IntoIterator<Item = IpAddr>, named: &[HostPort]) -> Vec<Self> {
        let by_source = sources.into_iter().filter_map(|source| {
            let HostPort { host: name, port } = named.first()?.clone();
            let host = source.to_string();
            let address = HostPort { host, port };
            Some(Self { address, name })
        });
        let by_name = named.iter().map(|address| Self {
            address: address.clone(),
            name: address.host.clone(),
        });
        by_source.chain(by_name).collect()
    }
}

/// Connects to one of `targets`, and runs `handshake` with the connection and the server's name. If that fails, the other
/// targets race again. Only one handshake runs at a time, because a second one would replace the first at the server.
///
/// # Errors
/// Returns the last failure, if no target completes the handshake.
pub async fn any<T, F: Future<Output = Result<T, String>>>(
    targets: &[Target],
    connect_timeout: Duration,
    handshake: impl Fn(TcpStream, String) -> F,
) -> io::Result<T> {
    let mut remaining: Vec<&Target> = Vec::new();
    for target in targets {
        if remaining
            .iter()
            .all(|other| other.address != target.address)
        {
            remaining.push(target);
        }
    }
    loop {
        let (target, stream) = race(&remaining, connect_timeout).await?;
        let why = match handshake(stream, target.name.clone()).await {
            Ok(established) => return Ok(established),
            Err(why) => why,
        };
        remaining.retain(|other| *other != target);
        if remaining.is_empty() {
            return Err(io::Error::other(format!("{}: {why}", target.address)));
        }
    }
}

/// Returns the first connection to one of `targets`. Each is dialed when its predecessor has failed, or after [`STAGGER`].
///
/// A target that has failed is retried until all have failed. A new leader refuses connections for a moment, and its other
/// address may be that of a deleted pod, which never answers.
async fn race<'a>(
    targets: &[&'a Target],
    connect_timeout: Duration,
) -> io::Result<(&'a Target, TcpStream)> {
    let attempt = |target: &'a Target, pause: Option<Duration>| async move {
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        (
            target,
            pause,
            member(&target.address, connect_timeout).await,
        )
    };
    let (mut waiting, mut attempts) = (targets.iter().copied(), FuturesUnordered::new());
    let (mut next_at, mut undecided) = (Instant::now(), targets.len());
    loop {
        if next_at <= Instant::now() {
            attempts.extend(waiting.next().map(|target| attempt(target, None)));
            next_at = Instant::now() + STAGGER;
        }
        let Ok(ended) = timeout_at(next_at, attempts.next()).await else {
            continue;
        };
        let (target, pause, error) = match ended {
            Some((target, _, Ok(stream))) => return Ok((target, stream)),
            Some((target, pause, Err(error))) => (target, pause, error),
            None => return Err(io::Error::other("the server has no address")),
        };
        if pause.is_none() {
            (next_at, undecided) = (Instant::now(), undecided - 1);
        }
        if undecided == 0 {
            return Err(error);
        }
        let pause = pause.map_or(RETRY_PAUSE_MIN, |pause| (pause * 2).min(STAGGER));
        attempts.push(attempt(target, Some(pause)));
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
    async fn race_passes_over_a_dead_address_and_a_failed_handshake() {
        let (dead, _queued) = unresponsive_listener();
        let bind = || tokio::net::TcpListener::bind("127.0.0.1:0");
        let listeners = [dead, bind().await.unwrap(), bind().await.unwrap()];
        let addresses = listeners.each_ref().map(|at| at.local_addr().unwrap());
        let targets = Target::all(None, &addresses.map(host_port));
        let handshake = |stream: TcpStream, _| async move {
            let reached = stream.peer_addr().unwrap();
            (reached != addresses[1])
                .then_some(reached)
                .ok_or_else(String::new)
        };
        let racing = any(&targets, ATTEMPT_TIMEOUT * 600, handshake);
        let reached = timeout(ATTEMPT_TIMEOUT * 20, racing).await.unwrap();
        assert_eq!(reached.unwrap(), addresses[2]);
    }

    #[test]
    fn source_of_a_vote_is_dialed_first_and_verified_by_the_name_of_the_member() {
        let named = HostPort {
            host: "zk3".into(),
            port: 2888,
        };
        let targets = Target::all("fd00::3".parse().ok(), &[named]);
        let describe = |target: &Target| format!("{} {}", target.address, target.name);
        let described: Vec<_> = targets.iter().map(describe).collect();
        assert_eq!(described, ["[fd00::3]:2888 zk3", "zk3:2888 zk3"]);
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
