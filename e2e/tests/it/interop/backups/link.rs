//! An HTTP CONNECT proxy to one server that simulates a slow and unreliable link.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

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
    ends: AtomicBool,
}

pub(super) struct Link {
    pub(super) address: SocketAddr,
    pub(super) state: Arc<State>,
}

impl Link {
    /// Answers each CONNECT with a tunnel to `server`, whichever host it names.
    pub(super) fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, state) = (listener.local_addr()?, Arc::<State>::default());
        let shared = state.clone();
        thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !shared.ends.load(Relaxed)) {
                let state = shared.clone();
                // The client learns of a failure by the end of its connection.
                thread::spawn(move || drop(tunnel(&state, &client, server)));
            }
        });
        Ok(Self { address, state })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.state.ends.store(true, Relaxed);
        // Wakes the listener. If that fails, it has ended.
        drop(TcpStream::connect(self.address));
    }
}

fn tunnel(state: &State, mut client: &TcpStream, server: SocketAddr) -> io::Result<()> {
    for line in BufReader::new(client).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let server = TcpStream::connect(server)?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    thread::scope(|scope| {
        scope.spawn(|| state.down.carry(&server, client));
        state.up.carry(client, &server);
    });
    Ok(())
}

impl Direction {
    fn carry(&self, mut from: &TcpStream, mut to: &TcpStream) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let (bytes, every) = (len as u64, self.breaks_every.load(Relaxed));
            let before = self.carried.fetch_add(bytes, Relaxed);
            if before.checked_div(every) != (before + bytes).checked_div(every) {
                self.breaks.fetch_add(1, Relaxed);
                break;
            }
            let micros = (bytes * 1_000_000).checked_div(self.rate.load(Relaxed));
            thread::sleep(Duration::from_micros(micros.unwrap_or(0)));
            if to.write_all(buffer.split_at(len).0).is_err() {
                break;
            }
        }
        // Either may be closed already.
        drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
    }
}
