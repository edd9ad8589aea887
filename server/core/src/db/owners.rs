//! The sessions, and the ephemerals that each owns.

use zk_wire::SessionId;

use super::paged::{Entry, PagedMap};

/// Bytes of a session in a key.
const ID_LEN: usize = size_of::<i64>();

/// Sessions with their time-outs, and paths by session.
#[derive(Debug, Clone, Default)]
pub(super) struct Owners {
    sessions: PagedMap,
    owned: PagedMap,
}

/// In the order of the numbers.
fn id_key(session: SessionId) -> [u8; ID_LEN] {
    (session.0 ^ i64::MIN).to_be_bytes()
}

fn owned_key(session: SessionId, path: &str) -> Vec<u8> {
    [&id_key(session), path.as_bytes()].concat()
}

fn session_of(entry: &Entry<'_>) -> SessionId {
    let mut key = Vec::new();
    entry.key_into(&mut key);
    let id = key.first_chunk().copied().unwrap_or_default();
    SessionId(i64::from_be_bytes(id) ^ i64::MIN)
}

impl Owners {
    /// Number of sessions.
    pub(super) fn len(&self) -> u64 {
        self.sessions.len()
    }

    /// A session began, or has another time-out.
    pub(super) fn begin(&mut self, session: SessionId, timeout_ms: i32) {
        let (key, value) = (id_key(session), timeout_ms.to_be_bytes());
        self.sessions.remove(&key);
        self.sessions.insert(&key, &value, None);
    }

    /// A session ended.
    pub(super) fn end(&mut self, session: SessionId) {
        self.sessions.remove(&id_key(session));
    }

    /// Time-out of a session, ms.
    pub(super) fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let entry = self.sessions.get(&id_key(session))?;
        entry.value.first_chunk().copied().map(i32::from_be_bytes)
    }

    /// The sessions from this one on with their time-outs, ms.
    pub(super) fn sessions_from(&self, first: SessionId) -> impl Iterator<Item = (SessionId, i32)> {
        self.sessions.iter_from(&id_key(first)).map(|entry| {
            let timeout_ms = entry.value.first_chunk().copied().unwrap_or_default();
            (session_of(&entry), i32::from_be_bytes(timeout_ms))
        })
    }

    /// Number of ephemerals.
    pub(super) fn owned_len(&self) -> u64 {
        self.owned.len()
    }

    /// An ephemeral was created.
    pub(super) fn own(&mut self, session: SessionId, path: &str) {
        self.owned.insert(&owned_key(session, path), &[], None);
    }

    /// An ephemeral was deleted.
    pub(super) fn disown(&mut self, session: SessionId, path: &str) {
        self.owned.remove(&owned_key(session, path));
    }

    /// The ephemerals of a session, in byte order.
    pub(super) fn owned_by(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.owned
            .iter_prefix(id_key(session))
            .map(|entry| entry.text_from(ID_LEN))
    }

    /// The lengths of those paths.
    pub(super) fn path_lens(&self, session: SessionId) -> impl Iterator<Item = usize> {
        let entries = self.owned.iter_prefix(id_key(session));
        entries.map(|entry| entry.key_len() - ID_LEN)
    }

    /// All ephemerals with their owners.
    pub(super) fn owned(&self) -> impl Iterator<Item = (SessionId, String)> {
        self.owned
            .iter()
            .map(|entry| (session_of(&entry), entry.text_from(ID_LEN)))
    }
}
