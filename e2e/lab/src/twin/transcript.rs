//! The transcript of everything received from one of the two compared sets of servers, in a form that can be compared and printed.

use std::collections::BTreeSet;

use super::reply::{self, Field, Value};
use super::request::{Request, op};

/// One response or event observed on a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TranscriptEntry {
    /// The connect response.
    Greeting(Vec<Field>),
    /// The reply to an operation.
    Reply(i32, Vec<Field>),
    /// A watch event.
    Event(Vec<Field>),
    /// A frame that matches no request.
    Stray(Vec<u8>),
    /// The server closed the connection after these bytes.
    Closed(Vec<u8>),
    /// Nothing arrived before the timeout.
    Silence,
    /// The zxid of the last transaction that the server has applied, from its reply to the ping that ends a step.
    Applied(Value),
    /// A plain-text response.
    Text(Vec<u8>),
    /// The request of an `Until` step has returned the awaited error code.
    Reached,
}

impl TranscriptEntry {
    /// The zxid in this entry, if it has one, relative to the start of the script.
    #[must_use]
    pub fn zxid(&self) -> Option<i64> {
        let value = match self {
            Self::Applied(value) => value,
            Self::Reply(_, fields) => fields.get(1).map(|(_, value)| value)?,
            Self::Event(fields) => fields.first().map(|(_, value)| value)?,
            Self::Greeting(_)
            | Self::Stray(_)
            | Self::Closed(_)
            | Self::Silence
            | Self::Text(_)
            | Self::Reached => return None,
        };
        if let Value::Zxid(zxid) = value {
            Some(*zxid)
        } else {
            None
        }
    }
}

/// A sequence of transcript entries, each with its connection number.
pub type Transcript = Vec<(u8, TranscriptEntry)>;

/// Sorts the watch events that a session's close triggers, because its ephemeral znodes are deleted in no defined order. An event
/// whose zxid appears in the reply to a write comes from that write, and keeps its position.
pub(super) fn sort_closes(out: &mut Transcript) {
    let first = |item: &TranscriptEntry| {
        let TranscriptEntry::Event(fields) = item else {
            return None;
        };
        fields.first().map(|(_, zxid)| zxid.clone())
    };
    let written = |(_, item): &(u8, TranscriptEntry)| {
        let TranscriptEntry::Reply(op, fields) = item else {
            return None;
        };
        let writes = *op != op::CLOSE && !Request::new(*op, Vec::new()).only_reads();
        let zxid = fields.get(1).filter(|_| writes);
        zxid.map(|(_, zxid)| zxid.clone())
    };
    let writes: BTreeSet<Value> = out.iter().filter_map(written).collect();
    for run in
        out.chunk_by_mut(|a, b| a.0 == b.0 && first(&a.1).is_some() && first(&a.1) == first(&b.1))
    {
        let of = run.first().and_then(|(_, item)| first(item));
        if of.is_some_and(|of| matches!(of, Value::Zxid(_)) && !writes.contains(&of)) {
            run.sort();
        }
    }
}

/// Formats a transcript entry and its connection number as one line.
#[must_use]
pub fn print(received: &(u8, TranscriptEntry)) -> String {
    let (conn, item) = received;
    let text = match item {
        TranscriptEntry::Greeting(fields) => format!("greeting {}", reply::print(fields)),
        TranscriptEntry::Reply(op, fields) => {
            let name = super::text::name(*op).unwrap_or("unknown");
            format!("reply to {name} {}", reply::print(fields))
        }
        TranscriptEntry::Event(fields) => format!("event {}", reply::print(fields)),
        TranscriptEntry::Stray(bytes) => format!("stray b\"{}\"", bytes.escape_ascii()),
        TranscriptEntry::Closed(rest) => format!("closed, after b\"{}\"", rest.escape_ascii()),
        TranscriptEntry::Silence => "silence".to_owned(),
        TranscriptEntry::Applied(zxid) => format!("applied {zxid}"),
        TranscriptEntry::Text(text) => format!("text \"{}\"", text.escape_ascii()),
        TranscriptEntry::Reached => "reached".to_owned(),
    };
    format!("{conn}: {text}")
}
