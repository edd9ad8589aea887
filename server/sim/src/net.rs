//! The simulated network: TCP-like streams that can stall or break, and lossy election messages.
//!
//! A stream delivers bytes in order or not at all. A partition buffers them until it heals, unless an end is closed
//! first. When a process dies, its streams are closed and the remote ends are notified. When a machine loses power,
//! nothing is sent, and a remote end notices only when it sends data to the rebooted machine.
//!
//! A link between servers can have an additional delay and a limited bandwidth, which its streams share.
//!
//! Election messages follow the semantics of the real election port. Each sender has a one-message outbox per receiver,
//! in which a newer message replaces an unsent one. The last message sent may be repeated after a reconnect.

mod bottleneck;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::dice::Dice;
use crate::endpoint::{End, Host, Segment, StreamId};
use crate::event::Event;
use crate::link_faults::LinkFaults;
use crate::queue::{Queue, Us};
use bottleneck::{Bottleneck, FlowId};

/// The length of a round-robin time slot: how long one connection may send on a bandwidth-limited link before the next
/// gets a turn.
pub(crate) const SLOT_US: Us = 25_000;

/// The size of a socket's send buffer, scaled down like the bandwidths.
const SOCKET_BUFFER_BYTES: usize = 8 * 1024;

/// The extra delay and the bandwidth limit of a directed link.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Shape {
    pub delay_us: Us,
    pub bytes_per_s: Option<u64>,
    until: Us,
}

#[derive(Debug)]
struct Side {
    host: Host,
    open: bool,
    /// Until this time, a closed side drops incoming data instead of answering with a reset.
    mute_until: Us,
    /// Arrival time of the last segment in flight to this side. Later segments must not overtake it.
    last_at: Us,
    /// Segments for this side that are buffered until a partition heals.
    stalled: VecDeque<Segment>,
}

#[derive(Debug)]
struct Stream {
    dialer: Side,
    acceptor: Side,
}

impl Stream {
    fn side(&mut self, end: End) -> &mut Side {
        match end {
            End::Dialer => &mut self.dialer,
            End::Acceptor => &mut self.acceptor,
        }
    }
}

/// The simulated network, with its streams, partitions and election messages.
#[derive(Debug)]
pub(crate) struct Net {
    delay_us: (Us, Us),
    pub faults: LinkFaults,
    /// Whether election messages are delivered in the order in which they were sent, as on a single TCP connection.
    pub orders_votes: bool,
    election_last_at: BTreeMap<(u8, u8), Us>,
    next: u64,
    shapes: BTreeMap<(Host, Host), Shape>,
    /// The links that are sending at a limited rate. Each has one `LinkFree` event scheduled.
    busy: BTreeMap<(Host, Host), Bottleneck>,
    streams: BTreeMap<StreamId, Stream>,
    /// For each directed link `(from, to)`, the number of partitions that currently block it.
    blocked: BTreeMap<(Host, Host), u32>,
    /// Machines that are currently powered off.
    off: BTreeSet<Host>,
    election_outbox: BTreeMap<(u8, u8), Bytes>,
    election_send_scheduled: BTreeSet<(u8, u8)>,
    election_last_sent: BTreeMap<(u8, u8), Bytes>,
}

impl Net {
    pub(crate) fn new(delay_us: (Us, Us)) -> Self {
        Self {
            delay_us,
            faults: LinkFaults::default(),
            orders_votes: false,
            election_last_at: BTreeMap::new(),
            next: 0,
            shapes: BTreeMap::new(),
            busy: BTreeMap::new(),
            streams: BTreeMap::new(),
            blocked: BTreeMap::new(),
            off: BTreeSet::new(),
            election_outbox: BTreeMap::new(),
            election_send_scheduled: BTreeSet::new(),
            election_last_sent: BTreeMap::new(),
        }
    }

    /// Returns the degradation of a directed link for modification, and makes it last until the given time.
    pub(crate) fn shape(&mut self, link: (Host, Host), until: Us) -> &mut Shape {
        let shape = self.shapes.entry(link).or_default();
        shape.until = until;
        shape
    }

    fn shape_at(&self, link: (Host, Host), now: Us) -> Shape {
        let shape = self.shapes.get(&link).filter(|shape| now < shape.until);
        shape.copied().unwrap_or_default()
    }

    /// Ends all connection faults and degradations.
    pub(crate) fn heal(&mut self) {
        self.faults = LinkFaults::default();
        self.shapes.clear();
    }

    /// Whether a write at the end `from` would block.
    pub(crate) fn is_buffer_full(&self, id: StreamId, from: End) -> bool {
        self.busy
            .values()
            .any(|link| link.queued_bytes((id, from.other())) >= SOCKET_BUFFER_BYTES)
    }

    pub(crate) fn delay(&self, dice: &mut Dice, link: (Host, Host), now: Us) -> Us {
        let (low, high) = self.delay_us;
        // One packet in fifty takes four times as long, as if it had been retransmitted.
        let late = if dice.percent(2) { 4 } else { 1 };
        dice.between(low, high) * late + self.shape_at(link, now).delay_us
    }

    /// Whether a partition currently blocks traffic from `from` to `to`.
    pub(crate) fn is_blocked(&self, from: Host, to: Host) -> bool {
        self.blocked.contains_key(&(from, to))
    }

    /// Returns the host at the given end of a stream, or `None` if the stream no longer exists.
    pub(crate) fn host(&mut self, id: StreamId, end: End) -> Option<Host> {
        self.streams
            .get_mut(&id)
            .map(|stream| stream.side(end).host)
    }

    /// Whether `a` can connect to `b`: `b` is powered on and neither direction is blocked.
    pub(crate) fn reachable(&self, a: Host, b: Host) -> bool {
        !self.off.contains(&b) && !self.is_blocked(a, b) && !self.is_blocked(b, a)
    }

    pub(crate) fn block(&mut self, from: Host, to: Host) {
        *self.blocked.entry((from, to)).or_default() += 1;
    }

    /// Removes one partition from a directed link. If none remains, schedules delivery of the buffered traffic.
    pub(crate) fn unblock(&mut self, q: &mut Queue<Event>, dice: &mut Dice, from: Host, to: Host) {
        if let Some(count) = self.blocked.get_mut(&(from, to)) {
            *count -= 1;
            if *count > 0 {
                return;
            }
            self.blocked.remove(&(from, to));
        }
        for (id, stream) in &mut self.streams {
            for to_end in [End::Dialer, End::Acceptor] {
                let source = stream.side(to_end.other()).host;
                let side = stream.side(to_end);
                if source == from && side.host == to {
                    // Release the buffered segments one by one, like retransmissions. Newer segments queue behind them.
                    let mut at = q.now();
                    for _ in 0..side.stalled.len() {
                        at += dice.between(50, 2_000);
                        q.at(
                            at,
                            Event::Release {
                                stream: *id,
                                to: to_end,
                            },
                        );
                    }
                }
            }
        }
        self.reconnect_election_port(q, dice, from, to);
    }

    /// Opens a stream. Both ends are open immediately, without a simulated handshake.
    pub(crate) fn connect(&mut self, dialer: Host, acceptor: Host) -> StreamId {
        self.next += 1;
        let id = StreamId(self.next);
        let side = |host| Side {
            host,
            open: true,
            mute_until: 0,
            last_at: 0,
            stalled: VecDeque::new(),
        };
        let stream = Stream {
            dialer: side(dialer),
            acceptor: side(acceptor),
        };
        self.streams.insert(id, stream);
        id
    }

    /// Sends `data` from the end `from`, which may trigger a stall or reset. Data written to a closed end is dropped.
    pub(crate) fn send(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        id: StreamId,
        from: End,
        data: Bytes,
    ) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        if !stream.side(from).open {
            return;
        }
        let has_client = matches!(stream.dialer.host, Host::Client(_));
        let fault = self.faults.draw_packet_fault(dice, has_client);
        let receiver = stream.side(from.other());
        receiver.last_at = receiver.last_at.max(q.now() + fault.stall_us);
        self.transmit(q, dice, id, from.other(), Segment::Data(data));
        if let Some(after_us) = fault.reset_us {
            self.reset(q, id, from, after_us);
        }
    }

    /// Resets a stream. The end `first` notices after `first_us`, and the other end after `second_us`.
    fn reset(
        &mut self,
        q: &mut Queue<Event>,
        id: StreamId,
        first: End,
        (first_us, second_us): (Us, Us),
    ) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.side(first).mute_until = q.now() + second_us;
        }
        for (to, after_us) in [(first, first_us), (first.other(), second_us)] {
            let (stream, segment) = (id, Segment::Fin);
            q.after(
                after_us,
                Event::Arrive {
                    stream,
                    to,
                    segment,
                },
            );
        }
    }

    /// Resets all streams between two hosts. `from` notices immediately, and `to` after `late_us`.
    pub(crate) fn reset_between(
        &mut self,
        q: &mut Queue<Event>,
        from: Host,
        to: Host,
        late_us: Us,
    ) {
        for (id, end) in self.ends_of(from) {
            if self.host(id, end.other()) == Some(to) {
                self.reset(q, id, end, (0, late_us));
            }
        }
    }

    /// Whether either end has closed the stream, which makes any data still arriving on it stale.
    pub(crate) fn is_abandoned(&self, id: StreamId) -> bool {
        let stream = self.streams.get(&id);
        stream.is_none_or(|stream| !stream.dialer.open || !stream.acceptor.open)
    }

    /// Closes the end `from` gracefully: data already sent is delivered before the close.
    pub(crate) fn close(&mut self, q: &mut Queue<Event>, dice: &mut Dice, id: StreamId, from: End) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        if !std::mem::replace(&mut stream.side(from).open, false) {
            return;
        }
        if stream.side(from.other()).open {
            self.transmit(q, dice, id, from.other(), Segment::Fin);
        } else {
            self.streams.remove(&id);
        }
    }

    fn transmit(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        id: StreamId,
        to: End,
        segment: Segment,
    ) {
        let Some(link) = self.host(id, to.other()).zip(self.host(id, to)) else {
            return;
        };
        if let Some(queues) = self.busy.get_mut(&link) {
            queues.push((id, to), &segment);
        } else if self.shape_at(link, q.now()).bytes_per_s.is_some() {
            self.busy.entry(link).or_default().push((id, to), &segment);
            self.send_slot(q, dice, link);
        } else {
            let delay = self.delay(dice, link, q.now());
            self.propagate(q, (id, to), segment, delay);
        }
    }

    /// Sends one time slot's worth of the bytes queued for the bandwidth-limited `link`, or marks the link as idle if
    /// there are none.
    pub(crate) fn send_slot(&mut self, q: &mut Queue<Event>, dice: &mut Dice, link: (Host, Host)) {
        let rate = self.shape_at(link, q.now()).bytes_per_s.unwrap_or(u64::MAX);
        let len_max = usize::try_from(rate / (1_000_000 / SLOT_US)).unwrap_or(usize::MAX);
        let queues = self.busy.get_mut(&link);
        let Some((flow, segment)) =
            queues.and_then(|queues| queues.pop(len_max, |id| self.streams.contains_key(&id)))
        else {
            self.busy.remove(&link);
            return;
        };
        let busy_us = match &segment {
            Segment::Data(bytes) => bytes.len() as u64 * 1_000_000 / rate,
            Segment::Fin => 0,
        };
        let delay = busy_us + self.delay(dice, link, q.now());
        self.propagate(q, flow, segment, delay);
        q.after(busy_us, Event::LinkFree { link });
    }

    /// Drops the bytes that `host` has not sent yet, except for the first `kept` of each stream.
    fn drop_unsent(&mut self, host: Host, kept: usize) {
        for (_, queues) in self.busy.iter_mut().filter(|((from, _), _)| *from == host) {
            queues.truncate(kept);
        }
    }

    fn propagate(&mut self, q: &mut Queue<Event>, (id, to): FlowId, segment: Segment, delay: Us) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        let side = stream.side(to);
        side.last_at = side.last_at.max(q.now() + delay);
        q.at(
            side.last_at,
            Event::Arrive {
                stream: id,
                to,
                segment,
            },
        );
    }

    /// Handles a segment that reaches its destination. Returns it with the receiving host, or `None` if it is buffered
    /// or dropped.
    pub(crate) fn arrive(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        id: StreamId,
        to: End,
        segment: Segment,
    ) -> Option<(Host, Segment)> {
        let stream = self.streams.get_mut(&id)?;
        let from_host = stream.side(to.other()).host;
        let side = stream.side(to);
        let host = side.host;
        if self.off.contains(&host) {
            return None;
        }
        if self.blocked.contains_key(&(from_host, host)) {
            side.stalled.push_back(segment);
            return None;
        }
        if !side.stalled.is_empty() {
            side.stalled.push_back(segment);
            q.after(2_000, Event::Release { stream: id, to });
            return None;
        }
        self.deliver(q, dice, id, to, segment)
    }

    /// Delivers the oldest segment that a partition buffered, unless the link is blocked again or the receiver is
    /// powered off.
    pub(crate) fn release(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        id: StreamId,
        to: End,
    ) -> Option<(Host, Segment)> {
        let stream = self.streams.get_mut(&id)?;
        let from_host = stream.side(to.other()).host;
        let side = stream.side(to);
        if self.off.contains(&side.host) || self.blocked.contains_key(&(from_host, side.host)) {
            return None;
        }
        let segment = side.stalled.pop_front()?;
        self.deliver(q, dice, id, to, segment)
    }

    fn deliver(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        id: StreamId,
        to: End,
        segment: Segment,
    ) -> Option<(Host, Segment)> {
        let stream = self.streams.get_mut(&id)?;
        let from_open = stream.side(to.other()).open;
        let side = stream.side(to);
        let host = side.host;
        if !side.open {
            // Answer data sent to a closed end with a reset, if the sender's end is still open.
            if from_open && matches!(segment, Segment::Data(_)) && side.mute_until <= q.now() {
                self.transmit(q, dice, id, to.other(), Segment::Fin);
            } else if !from_open {
                self.streams.remove(&id);
            }
            return None;
        }
        if matches!(segment, Segment::Fin) {
            side.open = false;
            if !from_open {
                self.streams.remove(&id);
            }
        }
        Some((host, segment))
    }

    /// Closes all streams of `host` after its process died, and drops its queued election messages.
    pub(crate) fn process_died(&mut self, q: &mut Queue<Event>, dice: &mut Dice, host: Host) {
        self.drop_unsent(host, SOCKET_BUFFER_BYTES);
        for (id, end) in self.ends_of(host) {
            self.close(q, dice, id, end);
        }
        self.drop_election_messages(host);
    }

    /// Powers off `host`. Its streams close without notifying the remote ends.
    pub(crate) fn power_off(&mut self, host: Host) {
        for (id, end) in self.ends_of(host) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.side(end).open = false;
                stream.side(end).stalled.clear();
                if !stream.side(end.other()).open {
                    self.streams.remove(&id);
                }
            }
        }
        self.off.insert(host);
        self.drop_unsent(host, 0);
        self.drop_election_messages(host);
    }

    pub(crate) fn power_on(&mut self, host: Host) {
        self.off.remove(&host);
    }

    fn ends_of(&mut self, host: Host) -> Vec<(StreamId, End)> {
        let mut ends = Vec::new();
        for (id, stream) in &mut self.streams {
            for end in [End::Dialer, End::Acceptor] {
                let side = stream.side(end);
                if side.host == host && side.open {
                    ends.push((*id, end));
                }
            }
        }
        ends
    }

    /// Resets a random stream. One end notices immediately, and the other up to 300 ms later.
    pub(crate) fn reset_random_stream(&mut self, q: &mut Queue<Event>, dice: &mut Dice) {
        let ids: Vec<StreamId> = self.streams.keys().copied().collect();
        let Some(id) = dice.pick(&ids) else { return };
        let first = dice
            .pick(&[End::Dialer, End::Acceptor])
            .unwrap_or(End::Dialer);
        let later = dice.between(0, 300_000);
        self.reset(q, id, first, (0, later));
    }

    /// Puts an election message into the outbox for its receiver, replacing any unsent one, and schedules a send
    /// attempt.
    pub(crate) fn queue_election_message(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        from: u8,
        to: u8,
        m: Bytes,
    ) {
        self.election_outbox.insert((from, to), m);
        if self.election_send_scheduled.insert((from, to)) {
            q.after(dice.between(10, 500), Event::ElectionSend { from, to });
        }
    }

    /// Sends the election message in the outbox if the receiver is listening and reachable. Otherwise the message stays
    /// queued.
    pub(crate) fn flush_election_outbox(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        (from, to): (u8, u8),
        listening: bool,
    ) {
        self.election_send_scheduled.remove(&(from, to));
        if !listening || !self.reachable(Host::Server(from), Host::Server(to)) {
            return;
        }
        if let Some(message) = self.election_outbox.remove(&(from, to)) {
            self.election_last_sent.insert((from, to), message.clone());
            let link = (Host::Server(from), Host::Server(to));
            let delay = self.delay(dice, link, q.now()) + self.faults.election_delay_us(dice);
            let at = self.election_last_at.entry((from, to)).or_default();
            *at = (q.now() + delay).max(if self.orders_votes { *at } else { 0 });
            q.at(*at, Event::ElectionArrive { from, to, message });
        }
    }

    /// Simulates a reconnect of the election port after a restart or a healed partition: sends the queued message, or
    /// sometimes repeats the last one.
    pub(crate) fn reconnect_election_port(
        &mut self,
        q: &mut Queue<Event>,
        dice: &mut Dice,
        from: Host,
        to: Host,
    ) {
        let (Host::Server(from), Host::Server(to)) = (from, to) else {
            return;
        };
        if self.election_outbox.contains_key(&(from, to)) {
            if self.election_send_scheduled.insert((from, to)) {
                q.after(dice.between(10, 2_000), Event::ElectionSend { from, to });
            }
        } else if let Some(message) = self.election_last_sent.get(&(from, to)).cloned()
            && dice.percent(50)
        {
            let link = (Host::Server(from), Host::Server(to));
            let delay = self.delay(dice, link, q.now()) + dice.between(0, 5_000);
            q.after(delay, Event::ElectionArrive { from, to, message });
        }
    }

    /// Forgets the unsent and the last sent election messages of `host`, as its port does when it serves or stops.
    pub(crate) fn drop_election_messages(&mut self, host: Host) {
        if let Host::Server(sid) = host {
            self.election_outbox.retain(|(from, _), _| *from != sid);
            self.election_last_sent.retain(|(from, _), _| *from != sid);
        }
    }
}
