//! Serializes the database as a snapshot body, in chunks.

use bytes::Bytes;
use zk_wire::snapshot::BodyWriter;
use zk_wire::{SessionId, StatPersisted, Zxid};

use super::Database;
use super::node::Node;

/// Default size in bytes at which a snapshot chunk is complete.
const PIECE: usize = 64 << 10;

/// An iterator that serializes a database in the format of [`zk_wire::snapshot`], one chunk at a time, so that the
/// whole snapshot never has to be in memory.
#[derive(Debug, Clone)]
pub struct SnapshotPieces {
    of: Database,
    next: Next,
    piece_len: usize,
}

#[derive(Debug, Clone)]
enum Next {
    /// Nothing has been written yet; the snapshot starts with the number of sessions.
    Begin,
    /// Continue with the sessions, starting at this id.
    Sessions(SessionId),
    /// Continue with the ACLs, starting at this id.
    Acls(i64),
    /// Continue with the znodes at depth `level`, starting at the path `from`.
    Nodes {
        level: usize,
        from: Vec<u8>,
    },
    Nothing,
}

impl SnapshotPieces {
    /// The zxid of the state in this snapshot.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.of.last_applied()
    }

    /// Sets the approximate size of each chunk, in bytes.
    #[must_use]
    pub fn in_pieces_of(self, piece_len: usize) -> Self {
        Self { piece_len, ..self }
    }

    /// A deliberate bug for tests: reads the rest of the snapshot from a different state.
    #[cfg(feature = "bugs")]
    pub fn go_on_with(&mut self, state: &Database) {
        self.of = state.clone();
    }

    /// Writes sessions until the chunk is full or all are written. Returns the position at which to continue.
    fn sessions(&self, from: SessionId, to: &mut BodyWriter) -> Next {
        for (id, timeout_ms) in self.of.owners.sessions_from(from) {
            if to.len() >= self.piece_len {
                return Next::Sessions(id);
            }
            to.session(id, timeout_ms);
        }
        to.count(self.of.acls.len());
        Next::Acls(i64::MIN)
    }

    /// Writes ACLs until the chunk is full or all are written. Returns the position at which to continue.
    fn acls(&self, from: i64, to: &mut BodyWriter) -> Next {
        for (id, acl) in self.of.acls.rows_from(from) {
            if to.len() >= self.piece_len {
                return Next::Acls(id);
            }
            to.acl(id, acl);
        }
        Next::Nodes {
            level: 0,
            from: Vec::new(),
        }
    }

    /// Writes znodes, breadth first, until the chunk is full or all are written. Returns the position at which to
    /// continue.
    fn nodes(&self, mut level: usize, mut from: Vec<u8>, to: &mut BodyWriter) -> Next {
        let mut path = Vec::new();
        while let Some(entries) = self.of.tree.level(level, &from) {
            for entry in entries {
                entry.key_into(&mut path);
                if to.len() >= self.piece_len {
                    return Next::Nodes { level, from: path };
                }
                let (node, _) = Node::decode(&entry);
                to.node(&path, node.data(), node.head.acl_id, &node.head.stat);
            }
            level += 1;
            from.clear();
        }
        Next::Nothing
    }
}

impl Iterator for SnapshotPieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut next = std::mem::replace(&mut self.next, Next::Nothing);
        if matches!(next, Next::Nothing) {
            return None;
        }
        let mut to = BodyWriter::default();
        loop {
            next = match next {
                Next::Begin => {
                    to.count(usize::try_from(self.of.session_count()).unwrap_or(usize::MAX));
                    Next::Sessions(SessionId(i64::MIN))
                }
                Next::Sessions(from) => self.sessions(from, &mut to),
                Next::Acls(from) => self.acls(from, &mut to),
                Next::Nodes { level, from } => self.nodes(level, from, &mut to),
                Next::Nothing => return Some(to.finish()),
            };
            if to.len() >= self.piece_len && !matches!(next, Next::Nothing) {
                if let Next::Nodes { level, from } = &next {
                    // Release the pages already serialized: while this clone shares them, a write to the live tree has
                    // to copy them.
                    self.of.tree.release_before(*level, from);
                }
                self.next = next;
                return Some(to.into_piece());
            }
        }
    }
}

impl Database {
    /// Returns a snapshot of the current state, which later changes do not affect.
    #[must_use]
    pub fn snapshot(&self) -> SnapshotPieces {
        SnapshotPieces {
            of: self.clone(),
            next: Next::Begin,
            piece_len: PIECE,
        }
    }

    /// Estimates the size of a snapshot in bytes.
    #[must_use]
    pub fn snapshot_len(&self) -> u64 {
        // Each node takes its Stat, two 4-byte lengths and an 8-byte ACL id, in addition to its path and data.
        let per_node = StatPersisted::LEN as u64 + 16;
        self.approximate_data_bytes() + self.node_count() * per_node + self.session_count() * 12
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_does_not_keep_the_nodes_that_it_has_written() {
        let mut db = Database::new();
        for node in 0..20_000 {
            db.add(&format!("/{node}"), None, 1, StatPersisted::default());
        }
        let whole = db.snapshot().in_pieces_of(usize::MAX).next().unwrap();
        let mut pieces = db.snapshot().in_pieces_of(whole.len() / 10);
        let mut written: Vec<Bytes> = pieces.by_ref().take(9).collect();
        assert!(pieces.of.tree.len() < 2_500, "{}", pieces.of.tree.len());
        written.extend(pieces);
        assert_eq!(written.concat(), whole);
    }

    #[test]
    fn many_sessions_are_many_pieces_of_the_same_body() {
        let mut db = Database::new();
        for id in -5_000..5_000 {
            db.owners.begin(SessionId(id), 4_000);
        }
        let whole = db.snapshot().in_pieces_of(usize::MAX);
        let whole: Vec<Bytes> = whole.collect();
        assert_eq!(whole.len(), 1);
        let pieces: Vec<Bytes> = db.snapshot().in_pieces_of(1_000).collect();
        assert!(pieces.iter().all(|piece| piece.len() < 1_200));
        assert_eq!(pieces.concat(), whole.concat());
    }
}
