//! Decides whether an ensemble is new, so that its sessions get secret passwords from the start.
//!
//! The first leader proposes the key before any session. Its followers do not wait for the key: they reach the same
//! decision, and choose covered ids at once. A session's password is sent only after its creation is applied.

use zk_wire::SessionId;
use zk_wire::tenant::SessionKey;

use super::Local;
use crate::config::SessionSecret;

impl Local {
    /// Returns this server's secret if the ensemble lacks a key, has never had data, and has no session and no known Apache
    /// member, which would expire protected sessions.
    pub(crate) fn secret_for_new_ensemble(&self) -> Option<SessionSecret> {
        let db = &self.db;
        self.cfg.session_secret.filter(|_| {
            db.session_count() == 0
                && db.tenant_registry_len() == 0
                && self.election.members_on_apache().is_empty()
                && db.is_unused()
        })
    }

    /// Returns the id for a new session, which selects the kind of its password. A local session gets its password at
    /// once, so it cannot rely on a key that is still to come.
    pub(crate) fn next_session_id(&mut self, is_local: bool) -> SessionId {
        let id = self.session_ids.next();
        let expects_key = || !is_local && self.secret_for_new_ensemble().is_some();
        match self.db.protects_sessions() || expects_key() {
            true => SessionKey::cover(id),
            false => id,
        }
    }
}
