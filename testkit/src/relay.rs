//! A TCP relay on loopback that delays and counts the bytes in both directions. Unlike `netem`, it needs no privileges
//! and no kernel module.
//!
//! Each direction of a connection has a thread, which waits in `ppoll` for new data or for the due time of the oldest
//! chunk. The relay adds latency only: it models neither bandwidth nor loss.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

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

/// Time for which the relay retries its connection to the target. A follower may connect before its leader listens, and
/// would take a connection that is accepted and then closed for a lost leader.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A listening relay. Dropping it closes the port; established connections last until one side closes them.
#[derive(Debug)]
pub struct Relay {
    listener: TcpListener,
    address: SocketAddr,
    bytes: Arc<AtomicU64>,
}

impl Relay {
    /// Starts a relay to `target` that adds half of `round_trip` in each direction.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start(target: SocketAddr, round_trip: Duration) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let relay = Self {
            address: listener.local_addr()?,
            listener: listener.try_clone()?,
            bytes: Arc::default(),
        };
        let bytes = Arc::clone(&relay.bytes);
        thread::spawn(move || {
            // `accept` fails once the relay is dropped.
            while let Ok((client, _)) = listener.accept() {
                let bytes = Arc::clone(&bytes);
                thread::spawn(move || {
                    if let Err(error) = serve(&client, target, round_trip / 2, &bytes) {
                        eprintln!("the relay to {target} dropped a connection: {error:#}");
                    }
                });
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
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Err(error) = SockRef::from(&self.listener).shutdown(Shutdown::Both) {
            eprintln!("cannot close the relay at {}: {error}", self.address);
        }
    }
}

fn serve(client: &TcpStream, target: SocketAddr, delay: Duration, bytes: &AtomicU64) -> Result<()> {
    let server = wait_for("a connection", CONNECT_TIMEOUT, || {
        TcpStream::connect(target).map_err(|error| error.to_string())
    })?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    // Set the timer slack before spawning the thread for the opposite direction, which inherits it.
    use_precise_timers()?;
    let direction = |from: &TcpStream, to: &TcpStream| {
        // An I/O error means that a server is gone. Its peer learns that from the shutdown, which in turn fails only if
        // the peer is gone too.
        drop(forward(from, to, delay, bytes));
        drop(to.shutdown(Shutdown::Both));
    };
    thread::scope(|scope| {
        scope.spawn(|| direction(&server, client));
        direction(client, &server);
    });
    Ok(())
}

/// Writes each chunk from `from` to `to` when `delay` has passed since its arrival, until `from` is closed.
fn forward(
    mut from: &TcpStream,
    mut to: &TcpStream,
    delay: Duration,
    bytes: &AtomicU64,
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
            let len = from.read(&mut buffer)?;
            open = len > 0;
            in_transit += len;
            bytes.fetch_add(len as u64, Ordering::Relaxed);
            let chunk = buffer.get(..len).unwrap_or_default().to_vec();
            chunks.push_back((Instant::now() + delay, chunk));
        }
        while let Some((_, chunk)) = chunks.pop_front_if(|(due, _)| *due <= Instant::now()) {
            to.write_all(&chunk)?;
            in_transit -= chunk.len();
        }
    }
    Ok(())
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
}
