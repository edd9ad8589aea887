//! A proxy that records the opcodes that ClickHouse sends.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use quorate_testkit::relay::{Direction, Hooks, Relay};
use zk_wire::client::keeper::{Batch, Part};
use zk_wire::client::{MultiOp, OpCode, Request, RequestHeader};
use zk_wire::frame::take_frame;

const FRAME_LEN_MAX: usize = 2 << 20;

/// Number of recorded chunks after which the proxy waits for [`Recorder::expect`].
const CHUNKS_MAX: usize = 100_000;

/// A proxy that relays only one connection, so a client that reconnects fails.
pub(super) struct Recorder {
    pub(super) address: SocketAddr,
    chunks: Receiver<Vec<u8>>,
    unparsed: BytesMut,
    is_past_handshake: bool,
    _relay: Relay,
}

/// The relay hooks that copy the client's bytes to a [`Recorder`].
struct Tap {
    chunks: SyncSender<Vec<u8>>,
    has_connected: AtomicBool,
}

impl Hooks for Tap {
    fn connect(&self, _client: &TcpStream, target: SocketAddr) -> io::Result<TcpStream> {
        if self.has_connected.swap(true, Ordering::Relaxed) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        TcpStream::connect(target)
    }

    fn before_forward(&self, direction: Direction, chunk: &[u8]) -> ControlFlow<()> {
        if direction == Direction::ToTarget && self.chunks.send(chunk.to_vec()).is_err() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

impl Recorder {
    pub(super) fn to(server: SocketAddr) -> Result<Self> {
        let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
        let tap = Tap {
            chunks: sender,
            has_connected: AtomicBool::new(false),
        };
        let relay = Relay::with_hooks(Ipv4Addr::LOCALHOST, server, Arc::new(tap))?;
        Ok(Self {
            address: relay.address(),
            chunks,
            unparsed: BytesMut::new(),
            is_past_handshake: false,
            _relay: relay,
        })
    }

    /// Checks that the requests since the last call include the `wanted` opcodes. `503` stands for an operation that was
    /// sent alone, and `14/503` for a part of a multi. The client must use the plain handshake.
    pub(super) fn expect(&mut self, what: &str, wanted: &[&str]) -> Result<()> {
        self.unparsed.extend(self.chunks.try_iter().flatten());
        let mut seen = BTreeSet::new();
        while let Some(frame) = take_frame(&mut self.unparsed, 0, FRAME_LEN_MAX)? {
            if std::mem::replace(&mut self.is_past_handshake, true) {
                seen.extend(opcodes(frame)?);
            }
        }
        println!("{what}: {seen:?}");
        let missing: Vec<_> = wanted.iter().filter(|op| !seen.contains(**op)).collect();
        ensure!(missing.is_empty(), "{what} did not send {missing:?}");
        Ok(())
    }
}

fn opcodes(frame: Bytes) -> Result<Vec<String>> {
    let (RequestHeader { op, .. }, body) = RequestHeader::split(frame)?;
    let known = OpCode::from_wire(op).with_context(|| format!("unknown opcode {op}"))?;
    let parts: Vec<OpCode> = match Request::decode_keeper(known, body, FRAME_LEN_MAX)? {
        Some(Request::Multi(parts)) => parts.iter().map(MultiOp::op).collect(),
        Some(Request::KeeperWrite(Batch::Multi(parts))) => parts.iter().map(Part::op).collect(),
        Some(Request::KeeperRead(Batch::Multi(parts))) => parts.iter().map(Part::op).collect(),
        _ => return Ok(vec![op.to_string()]),
    };
    let name = |part: &OpCode| format!("{op}/{}", part.to_wire());
    Ok(parts.iter().map(name).collect())
}
