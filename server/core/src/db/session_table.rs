//! The session table, with an index of each session's ephemeral nodes.

use zk_wire::SessionId;

use super::paged::{Entry, PagedMap};

/// Length of an encoded session id in a key, in bytes.
const ID_LEN: usize = size_of::<i64>();

/// Maps session ids to timeouts, and indexes ephemeral nodes by (session id, path).
#[derive(Debug, Clone, Default)]
pub(super) struct SessionTable {
    sessions: PagedMap,
    ephemerals: PagedMap,
}

/// Encodes a session id with its sign bit flipped, so that byte order equals numeric order.
fn id_key(session: SessionId) -> [u8; ID_LEN] {
    (session.0 ^ i64::MIN).to_be_bytes()
}

fn ephemeral_key(session: SessionId, path: &str) -> Vec<u8> {
    [&id_key(session), path.as_bytes()].concat()
}

fn session_of(entry: &Entry<'_>) -> SessionId {
    let mut key = Vec::new();
    entry.key_into(&mut key);
    let id = key.first_chunk().copied().unwrap_or_default();
    SessionId(i64::from_be_bytes(id) ^ i64::MIN)
}

impl SessionTable {
    /// Number of sessions.
    pub(super) fn len(&self) -> u64 {
        self.sessions.len()
    }

    /// The memory of the table and the index, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.sessions.memory() + self.ephemerals.memory()
    }

    /// Adds a session, or updates its timeout.
    pub(super) fn insert(&mut self, session: SessionId, timeout_ms: i32) {
        let (key, value) = (id_key(session), timeout_ms.to_be_bytes());
        self.sessions.remove(&key);
        self.sessions.insert(&key, &value, None);
    }

    /// Removes a session. Its ephemeral nodes stay in the index until they are deleted.
    pub(super) fn remove(&mut self, session: SessionId) {
        self.sessions.remove(&id_key(session));
    }

    /// Returns the timeout of `session` in ms, if the session exists.
    pub(super) fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let entry = self.sessions.get(&id_key(session))?;
        entry.value.first_chunk().copied().map(i32::from_be_bytes)
    }

    /// Iterates over the sessions in id order, starting at `first`, with their timeouts in ms.
    pub(super) fn sessions_from(&self, first: SessionId) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions.iter_from(&id_key(first)).map(|entry| {
            let timeout_ms = entry.value.first_chunk().copied().unwrap_or_default();
            (session_of(&entry), i32::from_be_bytes(timeout_ms))
        })
    }

    pub(super) fn ephemeral_count(&self) -> u64 {
        self.ephemerals.len()
    }

    pub(super) fn add_ephemeral(&mut self, session: SessionId, path: &str) {
        self.ephemerals
            .insert(&ephemeral_key(session, path), &[], None);
    }

    pub(super) fn remove_ephemeral(&mut self, session: SessionId, path: &str) {
        self.ephemerals.remove(&ephemeral_key(session, path));
    }

    /// Removes `count` consecutive ephemeral nodes from the index, starting at `first`. All must belong to `session`.
    pub(super) fn remove_ephemerals(&mut self, session: SessionId, first: &str, count: usize) {
        self.ephemerals
            .remove_run(&ephemeral_key(session, first), count);
    }

    /// Paths of the session's ephemeral nodes, in byte order.
    pub(super) fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.ephemerals
            .iter_prefix(id_key(session))
            .map(|entry| entry.key_string_from(ID_LEN))
    }

    /// Lengths of the paths of the session's ephemeral nodes, without allocating the paths.
    pub(super) fn path_lens(&self, session: SessionId) -> impl Iterator<Item = usize> {
        let entries = self.ephemerals.iter_prefix(id_key(session));
        entries.map(|entry| entry.key_len() - ID_LEN)
    }

    /// Iterates over the paths of all ephemeral nodes, with their sessions.
    pub(super) fn ephemerals(&self) -> impl Iterator<Item = (SessionId, String)> {
        self.ephemerals
            .iter()
            .map(|entry| (session_of(&entry), entry.key_string_from(ID_LEN)))
    }
}
