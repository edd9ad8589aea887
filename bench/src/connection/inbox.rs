//! The messages that one iteration of the event loop received, and a reader for their bodies.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use zk_wire::client::OpCode;

/// A message from a server, or a change in the state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerMessage {
    /// The reply to the oldest request in flight.
    Reply(Sent),
    /// A watch notification.
    Event,
    /// The session was created or resumed.
    Connected,
    /// An attempt to resume the session failed. The receiver must start another before the next poll.
    Refused,
}

/// The attributes of a request that are returned with its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sent {
    /// The request's opcode.
    pub op: OpCode,
    /// Time from which the request's latency is measured, in ns on the generator's clock.
    pub due: u64,
    /// A value that the sender chose.
    pub tag: usize,
}

/// A message that a session received.
#[derive(Debug, Clone, Copy)]
pub struct Received<'a> {
    /// Index of the session.
    pub session: usize,
    /// The type of the message.
    pub message: ServerMessage,
    /// Arrival time, in ns on the generator's clock.
    pub at: u64,
    /// The bytes after the reply header.
    pub body: Body<'a>,
}

/// A reusable list of received messages.
#[derive(Debug, Default)]
pub struct Inbox {
    entries: Vec<Entry>,
    bodies: Vec<u8>,
    body_len_max: usize,
}

#[derive(Debug)]
struct Entry {
    session: usize,
    message: ServerMessage,
    at: u64,
    kept: Range<usize>,
    body_len: usize,
}

impl Inbox {
    /// Creates an inbox that keeps at least the first `body_len_max` bytes of each body.
    #[must_use]
    pub fn keeping(body_len_max: usize) -> Self {
        Self {
            body_len_max,
            ..Self::default()
        }
    }

    pub(super) fn body_len_max(&self) -> usize {
        self.body_len_max
    }

    /// Removes all messages.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.bodies.clear();
    }

    /// Appends a message.
    pub fn push(&mut self, received: Received<'_>) {
        let begin = self.bodies.len();
        self.bodies.extend_from_slice(received.body.unread);
        self.entries.push(Entry {
            session: received.session,
            message: received.message,
            at: received.at,
            kept: begin..self.bodies.len(),
            body_len: received.body.full_len,
        });
    }

    /// The messages, in order of arrival.
    pub fn iter(&self) -> impl Iterator<Item = Received<'_>> {
        self.entries.iter().map(|entry| Received {
            session: entry.session,
            message: entry.message,
            at: entry.at,
            body: Body {
                unread: self.bodies.get(entry.kept.clone()).unwrap_or_default(),
                full_len: entry.body_len,
            },
        })
    }
}

/// Reads jute values from the kept start of a message, without allocating.
#[derive(Debug, Clone, Copy, Default)]
pub struct Body<'a> {
    pub(super) unread: &'a [u8],
    /// Length in bytes of the body as the server sent it.
    pub full_len: usize,
}

impl<'a> Body<'a> {
    /// Reads `N` bytes.
    ///
    /// # Errors
    /// Fails if the body is too short.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.unread.split_first_chunk().context(TOO_SHORT)?;
        self.unread = rest;
        Ok(*bytes)
    }

    /// Reads a 32-bit integer.
    ///
    /// # Errors
    /// Fails if the body is too short.
    pub fn int(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads the length of a buffer or a list.
    ///
    /// # Errors
    /// Fails if the body is too short or the length is negative.
    pub fn length(&mut self) -> Result<usize> {
        Ok(usize::try_from(self.int()?)?)
    }

    /// Reads a buffer or a string.
    ///
    /// # Errors
    /// Fails if the body is too short.
    pub fn buffer(&mut self) -> Result<&'a [u8]> {
        let len = self.length()?;
        self.unread.split_off(..len).context(TOO_SHORT)
    }

    /// Reads a watch notification, and returns its path.
    ///
    /// # Errors
    /// Fails if the notification is malformed or not of the `expected` type.
    pub fn event(mut self, expected: EventType) -> Result<&'a [u8]> {
        let (actual, _state) = (self.int()?, self.int()?);
        ensure!(
            actual == expected as i32,
            "an event of type {actual} instead of {expected:?}"
        );
        self.buffer()
    }
}

/// The types of watch notification that the scenarios expect, with their wire values.
#[derive(Debug, Clone, Copy)]
pub enum EventType {
    /// The node was deleted.
    Deleted = 2,
    /// The node's data was written.
    DataChanged = 3,
    /// A child of the node was created or deleted.
    ChildrenChanged = 4,
}

/// Size of an encoded `Stat`, in bytes.
pub const STAT_LEN: usize = 68;

const TOO_SHORT: &str = "a message from the server is too short";
