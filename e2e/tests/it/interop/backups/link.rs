//! An HTTP CONNECT proxy to one server that simulates a slow and unreliable link.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use quorate_testkit::relay::{self, Hooks, Relay};

/// Maximum size of one read, in bytes. Small chunks keep the pauses of the bandwidth limit short.
const CHUNK_LEN_MAX: usize = 64 << 10;

/// One direction of the link.
#[derive(Default)]
pub(super) struct Direction {
    /// Bandwidth limit of each connection in bytes per second; 0 is unlimited.
    pub(super) rate: AtomicU64,
    /// Breaks a connection after every this many bytes in total; 0 disables breaks.
    pub(super) breaks_every: AtomicU64,
    pub(super) carried: AtomicU64,
    pub(super) breaks: AtomicU64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) up: Direction,
    pub(super) down: Direction,
}

pub(super) struct Link {
    pub(super) address: SocketAddr,
    pub(super) state: Arc<State>,
    _relay: Relay,
}

impl Link {
    /// Answers each CONNECT with a tunnel to `server`, whichever host it names.
    pub(super) fn to(server: SocketAddr) -> io::Result<Self> {
        let state = Arc::<State>::default();
        let relay = Relay::with_hooks(Ipv4Addr::LOCALHOST, server, Arc::clone(&state))?;
        Ok(Self {
            address: relay.address(),
            state,
            _relay: relay,
        })
    }
}

impl Hooks for State {
    fn connect(&self, mut client: &TcpStream, target: SocketAddr) -> io::Result<TcpStream> {
        for line in BufReader::new(client).lines() {
            if line?.is_empty() {
                break;
            }
        }
        let server = TcpStream::connect(target)?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        Ok(server)
    }

    fn before_read(&self) -> usize {
        CHUNK_LEN_MAX
    }

    fn before_forward(&self, direction: relay::Direction, chunk: &[u8]) -> ControlFlow<()> {
        match direction {
            relay::Direction::ToTarget => self.up.carry(chunk.len() as u64),
            relay::Direction::ToClient => self.down.carry(chunk.len() as u64),
        }
    }
}

impl Direction {
    /// Counts a chunk of this size, and then breaks the connection or sleeps for the chunk's transmission time.
    fn carry(&self, bytes: u64) -> ControlFlow<()> {
        let every = self.breaks_every.load(Relaxed);
        let before = self.carried.fetch_add(bytes, Relaxed);
        if before.checked_div(every) != (before + bytes).checked_div(every) {
            self.breaks.fetch_add(1, Relaxed);
            return ControlFlow::Break(());
        }
        let micros = (bytes * 1_000_000).checked_div(self.rate.load(Relaxed));
        thread::sleep(Duration::from_micros(micros.unwrap_or(0)));
        ControlFlow::Continue(())
    }
}
