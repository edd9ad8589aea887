//! The state of a client's socket in a simulated server, with the counters of `zk_core::socket`.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_core::config::FlowLimits;
use zk_core::socket::{PROGRESS_BYTES, ReadCredit, SendMeter, SocketEvent, Unsent};
use zk_core::{ConnId, Dialect, ReplyFrame};
use zk_wire::SessionId;

use crate::context::Context;
use crate::endpoint::{End, StreamId};
use crate::queue::Us;
use crate::slow_link::Pipe;

#[derive(Debug)]
pub(crate) struct ClientSocket {
    pub conn: ConnId,
    /// The connection's protocol dialect (ZooKeeper's or ClickHouse Keeper's). `None` until the connect request has arrived.
    pub dialect: Option<Dialect>,
    /// Set once the connect request has been answered.
    pub session: Option<SessionId>,
    /// The times at which requests were read.
    pub received_at: Vec<Us>,
    /// The frames that have arrived from the client and are not read yet. Unused for a `SlowLink`, which has its own buffers.
    pub arrived: Pipe,
    pub(super) credit: ReadCredit,
    pub(super) is_waiting: bool,
    /// For a large incoming frame: the length that was announced to the core to reserve memory, and the number of bytes that were
    /// reported as received. Both are 0 otherwise.
    pub(super) announced: (u64, u64),
    /// A complete frame that waits for the core's flow control to admit it.
    pub(super) received: Option<Bytes>,
    /// The memory size, in bytes, of each request that the core has not answered yet.
    pub(super) unanswered: VecDeque<u64>,
    pub(super) meter: SendMeter,
    pub(super) queue: VecDeque<ReplyFrame>,
    pub(super) is_paused: bool,
    /// The deadline for flushing the queued frames. Set once the core has closed the connection.
    pub(super) closes_at: Option<Us>,
}

impl ClientSocket {
    pub(super) fn new(conn: ConnId) -> Self {
        Self {
            conn,
            dialect: None,
            session: None,
            received_at: Vec::new(),
            arrived: Pipe::default(),
            credit: ReadCredit::default(),
            is_waiting: false,
            announced: (0, 0),
            received: None,
            unanswered: VecDeque::new(),
            meter: SendMeter::default(),
            queue: VecDeque::new(),
            is_paused: false,
            closes_at: None,
        }
    }

    /// Whether the socket waits for the core's permission to read more.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether the socket has frames to write, or a pending close.
    pub(crate) fn has_output(&self) -> bool {
        !self.queue.is_empty() && !self.is_paused || self.closes_at.is_some()
    }

    pub(super) fn unsent(&self) -> Unsent {
        let mut unsent = Unsent::default();
        self.queue.iter().for_each(|frame| unsent.add(frame));
        unsent
    }

    /// Writes queued frames until the socket is full.
    pub(super) fn write(&mut self, cx: &mut Context, sid: u8, stream: StreamId) {
        while let Some(frame) = self.queue.front().filter(|_| !self.is_paused) {
            let bytes = || frame.clone().into_bytes();
            let (accepted, is_complete) = match cx.slow_links.get_mut(&stream) {
                Some(link) if !link.down.is_writable() => return,
                Some(link) => link.down.write(bytes),
                None => {
                    // Prepend a simulator-only header for the client-side checks: whether this server serves in the
                    // newest epoch, and the send time.
                    let is_current = [u8::from(cx.checks.is_current(sid))];
                    let data = [&is_current[..], &cx.q.now().to_le_bytes(), &bytes()].concat();
                    cx.net
                        .send(&mut cx.q, &mut cx.dice, stream, End::Acceptor, data.into());
                    (frame.wire_bytes(), true)
                }
            };
            self.meter
                .written(usize::try_from(accepted).unwrap_or(usize::MAX));
            self.queue.pop_front_if(|_| is_complete);
        }
    }

    /// Reads from the socket. Returns a complete frame, or as `Err` an event for the core's flow control: a large frame has
    /// begun, or has made progress.
    pub(super) fn read(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        limits: &FlowLimits,
    ) -> Option<Result<Bytes, SocketEvent>> {
        let link = cx.slow_links.get_mut(&stream);
        let pipe = link.map_or(&mut self.arrived, |link| &mut link.up);
        let len = pipe.next_len()?;
        if limits.needs_announcement(len) && self.announced.0 == 0 && self.dialect.is_some() {
            (self.announced, self.is_waiting) = ((len, 0), true);
            return Some(Err(SocketEvent::Announced(len)));
        }
        if let Some(frame) = pipe.read() {
            return Some(Ok(frame));
        }
        (pipe.read >= self.announced.1 + PROGRESS_BYTES as u64).then(|| {
            self.announced.1 = pipe.read;
            Err(SocketEvent::Receiving)
        })
    }
}
