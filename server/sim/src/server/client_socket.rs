//! The state of a client's socket in a simulated server, with the counters of `zk_core::socket`.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_core::config::FlowLimits;
use zk_core::socket::{PROGRESS_BYTES, ReadCredit, SendMeter, SocketEvent, Unsent};
use zk_core::{ConnId, Dialect, ReplyFrame};
use zk_wire::SessionId;

use super::socket_buffer::SocketBuffer;
use crate::context::Context;
use crate::endpoint::{End, StreamId};
use crate::event::Event;
use crate::queue::Us;
use crate::slow_link::Pipe;

/// The delay of the socket's task after an output of the core.
const TASK_DELAY_US: Us = 20;

#[derive(Debug)]
pub(crate) struct ClientSocket {
    pub conn: ConnId,
    stream: StreamId,
    /// The server and its incarnation.
    owner: (u8, u64),
    /// The buffers for reading and for writing. Unused for a `SlowLink`, which has its own.
    buffers: (SocketBuffer, SocketBuffer),
    /// The bytes of the first frame in `queue` that the socket has accepted.
    written: u64,
    /// The time of the last wake-up that was scheduled for `buffers`.
    wakes_at: Us,
    /// Whether the queue has ever filled the send window, as far as the core's estimate can tell.
    pub(super) has_filled_window: bool,
    /// The connection's protocol dialect (ZooKeeper's or ClickHouse Keeper's). `None` until the connect request has arrived.
    pub dialect: Option<Dialect>,
    /// Set once the connect request has been answered.
    pub session: Option<SessionId>,
    /// The times at which requests were read.
    pub received_at: Vec<Us>,
    /// The frames that have arrived from the client and are not read yet. Unused for a `SlowLink`.
    pub arrived: Pipe,
    pub(super) credit: ReadCredit,
    pub(super) is_waiting: bool,
    /// For a large incoming frame: the length that was announced to the core, and the number of bytes that were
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
    pub(super) fn new(conn: ConnId, stream: StreamId, owner: (u8, u64), bytes_per_s: u64) -> Self {
        Self {
            conn,
            stream,
            owner,
            buffers: (
                SocketBuffer::new(bytes_per_s),
                SocketBuffer::new(bytes_per_s),
            ),
            written: 0,
            wakes_at: 0,
            has_filled_window: false,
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

    /// Schedules the socket's task, which runs a little later than the core.
    pub(super) fn wake(&self, cx: &mut Context) {
        self.wake_at(cx, cx.q.now() + TASK_DELAY_US);
    }

    fn wake_at(&self, cx: &mut Context, at: Us) {
        let ((sid, incarnation), stream) = (self.owner, self.stream);
        cx.q.at(
            at,
            Event::SocketReady {
                sid,
                incarnation,
                stream,
            },
        );
    }

    /// Schedules the socket's task for a buffer that is free at `at`, unless the task runs before that anyway.
    fn await_buffer(&mut self, cx: &mut Context, at: Us) {
        if !(cx.q.now() + 1..=at).contains(&self.wakes_at) {
            self.wakes_at = at;
            self.wake_at(cx, at);
        }
    }

    /// Writes queued frames until the socket is full.
    pub(super) fn write(&mut self, cx: &mut Context) {
        while let Some(frame) = self.queue.front().filter(|_| !self.is_paused) {
            let bytes = || frame.clone().into_bytes();
            let (accepted, is_complete) = match cx.slow_links.get_mut(&self.stream) {
                Some(link) if !link.down.is_writable() => return,
                Some(link) => link.down.write(bytes),
                None => {
                    let missing = frame.wire_bytes() - self.written;
                    let accepted = self.buffers.1.take(missing, cx.q.now());
                    if accepted == 0 {
                        return self.await_buffer(cx, self.buffers.1.idle_at());
                    }
                    if accepted == missing {
                        // Prepend a simulator-only header for the client-side checks: whether this server serves in the
                        // newest epoch, and the send time.
                        let is_current = [u8::from(cx.checks.is_current(self.owner.0))];
                        let data = [&is_current[..], &cx.q.now().to_le_bytes(), &bytes()].concat();
                        cx.net.send(
                            &mut cx.q,
                            &mut cx.dice,
                            self.stream,
                            End::Acceptor,
                            data.into(),
                        );
                    }
                    (accepted, accepted == missing)
                }
            };
            self.meter
                .written(usize::try_from(accepted).unwrap_or(usize::MAX));
            self.written = if is_complete {
                0
            } else {
                self.written + accepted
            };
            self.queue.pop_front_if(|_| is_complete);
        }
    }

    /// Reads from the socket. Returns a complete frame, or as `Err` an event for the core's flow control: a large frame has
    /// begun, or has made progress.
    pub(super) fn read(
        &mut self,
        cx: &mut Context,
        limits: &FlowLimits,
    ) -> Option<Result<Bytes, SocketEvent>> {
        let (now, link) = (cx.q.now(), cx.slow_links.get_mut(&self.stream));
        let is_paced = link.is_none();
        let pipe = link.map_or(&mut self.arrived, |link| &mut link.up);
        let len = pipe.next_len()?;
        if limits.needs_announcement(len) && self.announced.0 == 0 && self.dialect.is_some() {
            (self.announced, self.is_waiting) = ((len, 0), true);
            return Some(Err(SocketEvent::Uploading { len, received: 0 }));
        }
        let allowed = |available| match is_paced {
            true => self.buffers.0.take(available, now),
            false => available,
        };
        if let Some(frame) = pipe.read_part(allowed) {
            return Some(Ok(frame));
        }
        if self.announced.0 > 0 && pipe.read >= self.announced.1 + PROGRESS_BYTES as u64 {
            let received = pipe.read;
            (self.announced.1, self.is_waiting) = (received, true);
            return Some(Err(SocketEvent::Uploading { len, received }));
        }
        if is_paced {
            self.await_buffer(cx, self.buffers.0.idle_at());
        }
        None
    }
}
