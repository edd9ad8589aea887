//! Applies reloaded authentication settings to the open client connections.

use std::sync::Arc;

use super::Clients;
use crate::config::AuthSettings;
use crate::request::auth;

impl Clients {
    /// Replaces the authentication settings, and revokes the superuser rights of connections whose digest no longer
    /// grants them. Requests that are already queued keep their identities.
    pub(crate) fn set_auth_settings(&mut self, settings: &AuthSettings) {
        for conn in self.conns.values_mut() {
            if auth::loses_super(&self.settings, settings, &conn.identities) {
                conn.identities = auth::without_super(&conn.identities);
            }
        }
        self.settings = Arc::new(settings.clone());
        self.auditor.settings = Arc::clone(&self.settings);
    }
}
