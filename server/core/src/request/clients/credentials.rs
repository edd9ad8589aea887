//! Logins are judged by other credentials than before.

use std::sync::Arc;

use super::Clients;
use crate::config::AuthSettings;
use crate::request::auth;

impl Clients {
    /// Judges what clients say they are by these settings from here on, and again who is super. What a client
    /// asked before was asked by whoever it was then.
    pub(crate) fn judge_by(&mut self, settings: &AuthSettings) {
        for conn in self.conns.values_mut() {
            if auth::is_super_no_more(&self.settings, settings, &conn.identities) {
                conn.identities = auth::without_super(&conn.identities);
            }
        }
        self.settings = Arc::new(settings.clone());
        self.auditor.settings = Arc::clone(&self.settings);
    }
}
