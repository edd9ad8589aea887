//! Reads the registry of tenants (`zk_wire::tenant`), and gives the code that provisions tenants a view of the tree.

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zk_wire::client::connect::{PASSWORD_LEN, session_password};
use zk_wire::tenant::{
    PasswordEntry, REGISTRY_PATH, ROOTS_PATH, RecordedRoot, SESSION_KEY_PATH, SessionKey,
    USER_PREFIX, login_path, root_record_path,
};
use zk_wire::txn::TxnBody;
use zk_wire::{Acl, SessionId, Stat};

use super::Database;
use super::node::Node;

/// Whether `path` is the registry of tenants or one of its descendants.
pub(crate) fn is_tenant_registry(path: &str) -> bool {
    zk_wire::path::is_within(path, REGISTRY_PATH)
}

impl Database {
    /// Whether the registry of tenants exists.
    pub(crate) fn has_tenants(&self) -> bool {
        self.node(REGISTRY_PATH).is_some()
    }

    /// Whether `path` is the root of a tenant.
    pub(super) fn is_tenant_root(&self, path: &str) -> bool {
        !path.contains(':') && self.node(&root_record_path(path)).is_some()
    }

    /// Iterates over the records of the tenants' roots and their parents, from the top. They have no password.
    pub(super) fn root_records(&self) -> impl Iterator<Item = (String, Node<'_>)> {
        let registry = self.node(REGISTRY_PATH);
        let registry = registry.map(|node| (REGISTRY_PATH.to_owned(), node));
        registry.into_iter().chain(self.tree.subtree(ROOTS_PATH))
    }

    /// Returns the write that gives `root` back to its tenant, if restoring it from `earlier` needs one. It must not
    /// precede the creation of the root.
    pub(super) fn root_record_renewal(&self, earlier: &Self, root: &str) -> Option<TxnBody> {
        if !earlier.has_tenants() || !self.is_tenant_root(root) {
            return None;
        }
        let path = root_record_path(root);
        let (now, then) = (self.node(&path)?, earlier.node(&path)?);
        let is_regained =
            (self.recorded_root(root, &now)).is_regained_from(earlier.recorded_root(root, &then));
        is_regained.then(|| TxnBody::SetData {
            path,
            data: now.to_bytes(),
            version: now.header.stat.version.wrapping_add(1),
            reconfig: false,
        })
    }

    fn recorded_root<'a>(&self, root: &str, record: &Node<'a>) -> RecordedRoot<'a> {
        RecordedRoot {
            record: record.data().unwrap_or_default(),
            record_mzxid: record.stat().mzxid,
            root_czxid: self.node(root).map(|node| node.stat().czxid),
        }
    }

    /// Returns the password verifiers with which `user` may log in by `scheme`; `None` if it is no tenant's user name.
    pub(crate) fn tenant_verifiers(&self, scheme: &str, user: &str) -> Option<Vec<String>> {
        if !user.starts_with(USER_PREFIX) || !self.has_tenants() {
            return None;
        }
        let node = self.node(&login_path(user));
        let data = node.as_ref().and_then(|node| node.data());
        let entries = PasswordEntry::parse_all(data.unwrap_or_default());
        let entries = entries.filter(|entry| entry.scheme == scheme);
        Some(entries.map(|entry| entry.verifier.to_owned()).collect())
    }

    fn session_key(&self) -> Option<SessionKey<'_>> {
        SessionKey::parse(self.node(SESSION_KEY_PATH)?.data()?)
    }

    /// Returns the id for a new session that would otherwise get `id`. It selects the kind of the session's password.
    pub(crate) fn new_session_id(&self, id: SessionId) -> SessionId {
        self.session_key().map_or(id, |key| key.id_for(id))
    }

    /// Returns the password with which a client resumes `session`.
    pub(crate) fn session_password(&self, session: SessionId) -> [u8; PASSWORD_LEN] {
        let Some(key) = SessionKey::covers(session)
            .then(|| self.session_key())
            .flatten()
        else {
            return session_password(session);
        };
        let mac = Hmac::<Sha256>::new_from_slice(key.secret).expect("HMAC takes any key");
        let tag = mac
            .chain_update(session.0.to_be_bytes())
            .finalize()
            .into_bytes();
        *tag.first_chunk()
            .expect("the tag is longer than a password")
    }

    /// Whether `password` is that of `session`. The time taken does not depend on where they differ.
    pub(crate) fn is_session_password(&self, session: SessionId, password: &[u8]) -> bool {
        let expected = u128::from_be_bytes(self.session_password(session));
        password
            .try_into()
            .map(u128::from_be_bytes)
            .is_ok_and(|given| given ^ expected == 0)
    }

    /// Returns the data, ACL and `Stat` of a znode, regardless of its ACL. An empty ACL is open to everyone.
    #[must_use]
    pub fn znode(&self, path: &str) -> Option<(Bytes, &[Acl], Stat)> {
        let node = self.node(path)?;
        let acl = self.acl_ref(&node).unwrap_or_default();
        Some((node.to_bytes().unwrap_or_default(), acl, node.stat()))
    }

    /// Iterates over the path, ACL and `Stat` of each znode of the subtree at `path`, children before parents.
    pub fn subtree_upwards(&self, path: &str) -> impl Iterator<Item = (String, &[Acl], Stat)> {
        let nodes = self.tree.subtree_upwards(path);
        nodes.map(|(path, node)| (path, self.acl_ref(&node).unwrap_or_default(), node.stat()))
    }
}
