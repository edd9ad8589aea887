//! The baseline's protocol, without IO: numbers the writes, and answers each once a majority has flushed it.
//!
//! A frame between servers is a length, a tag and a body. The leader tells a follower of its own flush only if that
//! follower waits for it, and no commit is announced.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::{Context, Result};
use zk_wire::SessionId;
use zk_wire::client::{ConnectResponse, OpCode};

use super::config::LEADER;
use crate::connection::STAT_LEN;
use crate::options::DATA_LEN;

/// The tag of a frame whose body is the number of the sender's last flushed write. Any other tag is the id of the server
/// whose client has sent the write in the body.
const FLUSHED: u8 = 0;

/// Bytes by which a record in ZooKeeper's log is longer than its request: checksum, length, header and digest.
const RECORD_OVERHEAD: usize = 49;

/// A client's request that is not answered yet.
#[derive(Debug, Clone, Copy)]
struct Requester {
    key: usize,
    xid: [u8; 4],
}

#[derive(Debug, Default)]
pub(super) struct Replica {
    id: usize,
    servers: usize,
    /// The number of the last write.
    last: u64,
    /// The last write that each server is known to have flushed, by id. Index 0 is unused.
    flushed: [u64; 4],
    /// At the leader, the number of the newest write from each follower's clients, indexed by server id.
    forwarded_by: [u64; 4],
    /// At a follower, the forwarded requests that the leader has not numbered yet.
    forwarded: VecDeque<Requester>,
    waiting: VecDeque<(u64, Requester)>,
    /// The clients whose handshake is complete.
    sessions: BTreeSet<usize>,
    records: Vec<u8>,
    output: BTreeMap<usize, Vec<u8>>,
}

impl Replica {
    pub(super) fn new(id: usize, servers: usize) -> Self {
        Self {
            id,
            servers,
            ..Self::default()
        }
    }

    pub(super) fn mode(&self) -> &'static str {
        match (self.servers, self.id) {
            (1, _) => "standalone",
            (_, LEADER) => "leader",
            _ => "follower",
        }
    }

    /// Takes the bytes to send, by the keys of their sockets. Peers come first.
    pub(super) fn take_output(&mut self) -> BTreeMap<usize, Vec<u8>> {
        std::mem::take(&mut self.output)
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    /// Replaces the contents of `batch` with the unwritten records, and returns the number of the last one.
    pub(super) fn take_records(&mut self, batch: &mut Vec<u8>) -> u64 {
        batch.clear();
        std::mem::swap(batch, &mut self.records);
        self.last
    }

    /// Handles the complete frames at the start of `input`, and returns their length.
    pub(super) fn receive(&mut self, key: usize, input: &[u8]) -> Result<usize> {
        let mut rest = input;
        while let Some((len, after)) = rest.split_first_chunk()
            && let Some((frame, after)) = after.split_at_checked(u32::from_be_bytes(*len) as usize)
        {
            match key <= self.servers {
                true => self.peer_frame(key, frame)?,
                false => self.client_frame(key, frame)?,
            }
            rest = after;
        }
        Ok(input.len() - rest.len())
    }

    /// Records this server's own flush, and reports it to the servers that wait for it.
    pub(super) fn flushed(&mut self, through: u64) {
        let before = self.flushed.get(self.id).copied().unwrap_or_default();
        for peer in 1..=self.servers {
            let is_waiting = match self.id {
                LEADER => self.forwarded_by.get(peer).is_some_and(|at| *at > before),
                _ => peer == LEADER,
            };
            if is_waiting {
                self.send(peer, &[&[FLUSHED], &through.to_be_bytes()]);
            }
        }
        self.record_flush(self.id, through);
    }

    fn client_frame(&mut self, key: usize, frame: &[u8]) -> Result<()> {
        if self.sessions.insert(key) {
            let response = ConnectResponse {
                timeout_ms: 60_000,
                session: SessionId(i64::try_from(key)?),
                ..ConnectResponse::refusal(Some(false))
            };
            self.send(key, &[&response.encode()]);
            return Ok(());
        }
        let (xid, rest) = frame.split_first_chunk().context("a request has no xid")?;
        let op = i32::from_be_bytes(*rest.first_chunk().context("a request has no opcode")?);
        let requester = Requester { key, xid: *xid };
        if op == OpCode::GetData.to_wire() {
            let len = u32::try_from(DATA_LEN)?.to_be_bytes();
            self.send(key, &[xid, &[0; 12], &len, &[0; DATA_LEN + STAT_LEN]]);
        } else if op != OpCode::SetData.to_wire() && op != OpCode::Create.to_wire() {
            self.send(key, &[xid, &[0; 12]]);
        } else if self.id == LEADER {
            self.append(u8::try_from(LEADER)?, frame);
            self.waiting.push_back((self.last, requester));
        } else {
            self.forwarded.push_back(requester);
            self.send(LEADER, &[&[u8::try_from(self.id)?], frame]);
        }
        Ok(())
    }

    fn peer_frame(&mut self, peer: usize, frame: &[u8]) -> Result<()> {
        let (tag, body) = frame.split_first().context("an empty frame")?;
        if *tag == FLUSHED {
            self.record_flush(peer, u64::from_be_bytes(body.try_into()?));
            return Ok(());
        }
        self.append(*tag, body);
        if self.id == LEADER {
            *self.forwarded_by.get_mut(peer).context("an unknown peer")? = self.last;
        } else if usize::from(*tag) == self.id {
            let requester = self
                .forwarded
                .pop_front()
                .context("nothing was forwarded")?;
            self.waiting.push_back((self.last, requester));
        }
        Ok(())
    }

    /// Numbers a write and queues its record. The leader also sends it to the followers.
    fn append(&mut self, origin: u8, request: &[u8]) {
        self.last += 1;
        self.records.extend_from_slice(request);
        self.records.extend_from_slice(&[0; RECORD_OVERHEAD]);
        if self.id == LEADER {
            for follower in LEADER + 1..=self.servers {
                self.send(follower, &[&[origin], request]);
            }
        }
    }

    fn record_flush(&mut self, server: usize, through: u64) {
        if let Some(flushed) = self.flushed.get_mut(server) {
            *flushed = through;
        }
        let (flushed, majority) = (self.flushed, self.servers / 2 + 1);
        let is_committed =
            |write: u64| flushed.iter().filter(|at| **at >= write).count() >= majority;
        while let Some((_, to)) = self.waiting.pop_front_if(|(write, _)| is_committed(*write)) {
            self.send(to.key, &[&to.xid, &[0; 12 + STAT_LEN]]);
        }
    }

    fn send(&mut self, key: usize, parts: &[&[u8]]) {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let output = self.output.entry(key).or_default();
        output.extend_from_slice(&u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
        parts.iter().for_each(|part| output.extend_from_slice(part));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Request;

    const CLIENT: usize = 9;

    /// Delivers the output of the server `from` to its peers. Returns true if it has answered the client.
    fn deliver(servers: &mut [Replica], from: usize) -> bool {
        let mut output = servers[from - 1].take_output();
        let answered = output.remove(&CLIENT).is_some();
        for (to, bytes) in output {
            assert_eq!(servers[to - 1].receive(from, &bytes).unwrap(), bytes.len());
        }
        answered
    }

    #[test]
    fn write_is_logged_everywhere_and_answered_only_after_two_flushes() {
        let (path, data) = (b"/a", b"data");
        let mut request = Vec::new();
        Request::Set { path, data }.encode(1, &mut request);
        for (origin, flushes) in [(1, [1, 2]), (1, [2, 3]), (2, [1, 2]), (2, [2, 1])] {
            let mut servers = [1, 2, 3].map(|id| Replica::new(id, 3));
            servers[origin - 1].sessions.insert(CLIENT);
            servers[origin - 1].receive(CLIENT, &request).unwrap();
            assert!(!deliver(&mut servers, origin) && !deliver(&mut servers, LEADER));
            assert!(servers.iter().all(Replica::has_records));
            let answers = flushes.map(|id| {
                let through = servers[id - 1].take_records(&mut Vec::new());
                servers[id - 1].flushed(through);
                deliver(&mut servers, id) || deliver(&mut servers, origin)
            });
            assert_eq!(answers, [false, true], "{origin} {flushes:?}");
        }
    }
}
