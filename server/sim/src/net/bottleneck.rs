//! The send queues of a directed link with limited bandwidth.
//!
//! Each connection has its own queue. The queues take turns in short slots (round robin), which approximates the fair
//! shares of TCP flows. A long packet therefore arrives in pieces, and delays only its own connection.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::endpoint::{End, Segment, StreamId};

/// One direction of a connection, identified by its receiving end.
pub(super) type FlowId = (StreamId, End);

#[derive(Debug)]
struct Flow {
    id: FlowId,
    bytes: BytesMut,
    /// Whether a FIN follows the bytes.
    is_closed: bool,
}

/// The flows that wait for a link. The first has the current slot.
#[derive(Debug, Default)]
pub(super) struct Bottleneck(VecDeque<Flow>);

impl Bottleneck {
    pub(super) fn push(&mut self, id: FlowId, segment: &Segment) {
        if self.0.iter().all(|flow| flow.id != id) {
            self.0.push_back(Flow {
                id,
                bytes: BytesMut::new(),
                is_closed: false,
            });
        }
        if let Some(flow) = self.0.iter_mut().find(|flow| flow.id == id) {
            match segment {
                Segment::Data(bytes) => flow.bytes.extend_from_slice(bytes),
                Segment::Fin => flow.is_closed = true,
            }
        }
    }

    /// Gives the next connection its round-robin turn, and returns up to `len_max` of its queued bytes. Drops the queues
    /// of dead streams.
    pub(super) fn pop(
        &mut self,
        len_max: usize,
        is_alive: impl Fn(StreamId) -> bool,
    ) -> Option<(FlowId, Segment)> {
        self.0.rotate_left(self.0.len().min(1));
        self.0
            .retain(|flow| is_alive(flow.id.0) && (flow.is_closed || !flow.bytes.is_empty()));
        let flow = self.0.front_mut()?;
        if flow.bytes.is_empty() {
            flow.is_closed = false;
            return Some((flow.id, Segment::Fin));
        }
        let bytes = flow.bytes.split_to(len_max.min(flow.bytes.len()));
        Some((flow.id, Segment::Data(bytes.freeze())))
    }

    pub(super) fn queued_bytes(&self, id: FlowId) -> usize {
        let flow = self.0.iter().find(|flow| flow.id == id);
        flow.map_or(0, |flow| flow.bytes.len())
    }

    /// Drops all but the first `len` bytes of each flow.
    pub(super) fn truncate(&mut self, len: usize) {
        for flow in &mut self.0 {
            flow.bytes.truncate(len);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_packet_overtakes_the_backlog_of_another_connection() {
        let mut link = Bottleneck::default();
        let (bulk, other) = ((StreamId(1), End::Dialer), (StreamId(2), End::Dialer));
        link.push(bulk, &Segment::Data("aabbc".into()));
        link.push(bulk, &Segment::Fin);
        assert_eq!(link.pop(2, |_| true).unwrap().0, bulk);
        link.push(other, &Segment::Data("x".into()));
        let rest = std::iter::from_fn(|| link.pop(2, |_| true)).map(|(_, segment)| match segment {
            Segment::Data(bytes) => bytes,
            Segment::Fin => "fin".into(),
        });
        assert_eq!(rest.collect::<Vec<_>>(), ["x", "bb", "c", "fin"]);
    }
}
