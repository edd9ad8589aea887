//! A TCP relay that counts the bytes in both directions, and either delays them or passes them to a test's [`Hooks`].
//! Unlike `netem`, it needs no privileges and no kernel module.
//!
//! Each direction of a connection has a thread, which waits in `ppoll` for new data or for the due time of the oldest
//! chunk. The delay adds latency only: it models neither bandwidth nor loss.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::Result;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use socket2::SockRef;

use crate::linux::use_precise_timers;
use crate::peers::wait_for;

/// Maximum size of one read, in bytes.
const CHUNK_LEN_MAX: usize = 256 << 10;

/// Maximum bytes in transit in one direction. Like Linux's largest default TCP window, it limits the throughput.
const WINDOW_LEN: usize = 6 << 20;

/// Time for which a delaying relay retries its connection to the target. A follower may connect before its leader
/// listens, and would take a connection that is accepted and then closed for a lost leader.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The direction in which a chunk travels through a relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the relay's target.
    ToTarget,
    /// From the relay's target to the client.
    ToClient,
}

/// Callbacks with which a test observes or disturbs a relay's connections. They run on the connection's threads, and may
/// block to slow it down.
pub trait Hooks: Send + Sync {
    /// Opens the connection to `target` for a client that the relay has accepted.
    ///
    /// # Errors
    /// Any error makes the relay close the client's connection.
    fn connect(&self, _client: &TcpStream, target: SocketAddr) -> io::Result<TcpStream> {
        TcpStream::connect(target)
    }

    /// Runs before each read from a socket, and returns the maximum size of that read in bytes, which must not be 0.
    fn before_read(&self) -> usize {
        usize::MAX
    }

    /// Runs before each chunk is forwarded. `Break` discards the chunk and closes the connection.
    fn before_forward(&self, _direction: Direction, _chunk: &[u8]) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

/// The hooks of a delaying relay, which retry the connection to the target for [`CONNECT_TIMEOUT`].
struct RetryConnect;

impl Hooks for RetryConnect {
    fn connect(&self, _client: &TcpStream, target: SocketAddr) -> io::Result<TcpStream> {
        let connect = || Ok(TcpStream::connect(target)?);
        wait_for("a connection", CONNECT_TIMEOUT, connect).map_err(|error| {
            eprintln!("the relay to {target} dropped a connection: {error:#}");
            io::Error::other(error)
        })
    }
}

/// A listening relay. Dropping it closes the port; established connections last until one side closes them.
pub struct Relay {
    listener: TcpListener,
    address: SocketAddr,
    shared: Arc<Shared>,
}

/// The state that a relay shares with its threads.
struct Shared {
    target: SocketAddr,
    /// The delay in each direction.
    delay: Duration,
    hooks: Arc<dyn Hooks>,
    bytes: AtomicU64,
    is_closed: AtomicBool,
}

impl Relay {
    /// Starts a relay on loopback to `target` that adds half of `round_trip` in each direction.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start(target: SocketAddr, round_trip: Duration) -> Result<Self> {
        let (host, hooks) = (Ipv4Addr::LOCALHOST.into(), Arc::new(RetryConnect));
        Ok(Self::listen(host, target, round_trip / 2, hooks)?)
    }

    /// Starts a relay to `target` that listens on `host`, adds no delay, and calls `hooks`.
    ///
    /// # Errors
    /// Fails if `host` is not a local address or has no free port.
    pub fn with_hooks(
        host: impl Into<IpAddr>,
        target: SocketAddr,
        hooks: Arc<impl Hooks + 'static>,
    ) -> io::Result<Self> {
        Self::listen(host.into(), target, Duration::ZERO, hooks)
    }

    fn listen(
        host: IpAddr,
        target: SocketAddr,
        delay: Duration,
        hooks: Arc<dyn Hooks>,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((host, 0))?;
        let shared = Arc::new(Shared {
            target,
            delay,
            hooks,
            bytes: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
        });
        let relay = Self {
            address: listener.local_addr()?,
            listener: listener.try_clone()?,
            shared: Arc::clone(&shared),
        };
        thread::spawn(move || {
            let is_open = |_: &_| !shared.is_closed.load(Ordering::SeqCst);
            for client in listener.incoming().take_while(is_open).flatten() {
                let shared = Arc::clone(&shared);
                // The client learns of a failure from the end of its connection.
                thread::spawn(move || drop(shared.serve(&client)));
            }
        });
        Ok(relay)
    }

    /// The address on which the relay listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Bytes of TCP payload received so far, in both directions.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.shared.bytes.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Relay({} to {})", self.address, self.shared.target)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        // On Linux, the shutdown ends the blocked `accept`. On macOS it fails, and a connection does that instead.
        if SockRef::from(&self.listener)
            .shutdown(Shutdown::Both)
            .is_err()
        {
            drop(TcpStream::connect(self.address));
        }
    }
}

impl Shared {
    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let server = self.hooks.connect(client, self.target)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        if !self.delay.is_zero() {
            // Set the timer slack before spawning the thread for the opposite direction, which inherits it.
            use_precise_timers()?;
        }
        let run = |direction, from: &TcpStream, to: &TcpStream| {
            // An I/O error means that one side is gone. The other learns that from the shutdown, which in turn fails only
            // if it is gone too.
            drop(self.forward(direction, from, to));
            drop(to.shutdown(Shutdown::Both));
        };
        thread::scope(|scope| {
            scope.spawn(|| run(Direction::ToClient, &server, client));
            run(Direction::ToTarget, client, &server);
        });
        Ok(())
    }

    /// Writes each chunk from `from` to `to` when the delay has passed since its arrival, until `from` is closed.
    fn forward(
        &self,
        direction: Direction,
        mut from: &TcpStream,
        mut to: &TcpStream,
    ) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_LEN_MAX];
        let mut chunks: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
        let mut in_transit = 0;
        let mut open = true;
        while open || !chunks.is_empty() {
            let wait = |(due, _): &(Instant, _)| due.saturating_duration_since(Instant::now());
            let readable = match chunks.front().map(wait) {
                None => true,
                Some(wait) if open && in_transit < WINDOW_LEN => wait_readable(from, wait)?,
                Some(wait) => {
                    thread::sleep(wait);
                    false
                }
            };
            if readable {
                let (space, _) = buffer.split_at_mut(self.hooks.before_read().min(CHUNK_LEN_MAX));
                let len = from.read(space)?;
                open = len > 0;
                in_transit += len;
                self.bytes.fetch_add(len as u64, Ordering::Relaxed);
                let chunk = buffer.get(..len).unwrap_or_default().to_vec();
                if open && self.hooks.before_forward(direction, &chunk).is_break() {
                    return from.shutdown(Shutdown::Both);
                }
                chunks.push_back((Instant::now() + self.delay, chunk));
            }
            while let Some((_, chunk)) = chunks.pop_front_if(|(due, _)| *due <= Instant::now()) {
                to.write_all(&chunk)?;
                in_transit -= chunk.len();
            }
        }
        Ok(())
    }
}

fn wait_readable(stream: &TcpStream, limit: Duration) -> io::Result<bool> {
    let limit = Timespec::try_from(limit).map_err(io::Error::other)?;
    match poll(&mut [PollFd::new(stream, PollFlags::IN)], Some(&limit)) {
        Ok(ready) => Ok(ready > 0),
        Err(Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_delivers_data_larger_than_its_window_in_order_and_counts_the_bytes() {
        let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let relay = Relay::start(target.local_addr().unwrap(), Duration::from_millis(40)).unwrap();
        let sent: Vec<u8> = (0..=250).cycle().take(2 * WINDOW_LEN).collect();
        let mut received = Vec::new();
        thread::scope(|scope| {
            let mut client = TcpStream::connect(relay.address()).unwrap();
            let sent = &sent;
            scope.spawn(move || client.write_all(sent).unwrap());
            let (mut server, _) = target.accept().unwrap();
            server.read_to_end(&mut received).unwrap();
        });
        assert!(received == sent, "{} bytes arrived", received.len());
        assert_eq!(relay.bytes(), sent.len() as u64);
    }

    /// Reads one byte at a time, and closes the connection when the client sends a 0.
    struct BreakAtZero;

    impl Hooks for BreakAtZero {
        fn before_read(&self) -> usize {
            1
        }

        fn before_forward(&self, direction: Direction, chunk: &[u8]) -> ControlFlow<()> {
            if direction == Direction::ToTarget && chunk == [0] {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        }
    }

    #[test]
    fn hooks_limit_the_reads_and_close_both_sides_of_the_connection() {
        let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (address, hooks) = (target.local_addr().unwrap(), Arc::new(BreakAtZero));
        let relay = Relay::with_hooks(Ipv4Addr::LOCALHOST, address, hooks).unwrap();
        let mut client = TcpStream::connect(relay.address()).unwrap();
        let (mut server, _) = target.accept().unwrap();
        server.write_all(&[0]).unwrap();
        client.read_exact(&mut [1]).unwrap();
        client.write_all(&[1, 2, 0]).unwrap();
        let mut received = Vec::new();
        server.read_to_end(&mut received).unwrap();
        assert_eq!(received, [1, 2]);
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
    }
}
