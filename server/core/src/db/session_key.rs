//! The passwords of sessions: Apache's, which follow from the id, or secret ones from the ensemble's [`SessionKey`].

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zk_wire::SessionId;
use zk_wire::client::connect::{PASSWORD_LEN, session_password};
use zk_wire::tenant::{SESSION_KEY_PATH, SessionKey};

use super::Database;

impl Database {
    fn session_key(&self) -> Option<SessionKey<'_>> {
        SessionKey::parse(self.node(SESSION_KEY_PATH)?.data()?)
    }

    /// Whether new sessions get passwords from the key.
    #[must_use]
    pub fn protects_sessions(&self) -> bool {
        self.session_key().is_some_and(|key| key.is_on)
    }

    /// Whether `session` is unknown, and its password is derived from a key that this state does not have.
    pub(crate) fn lacks_key_for(&self, session: SessionId) -> bool {
        SessionKey::covers(session)
            && self.session_key().is_none()
            && self.session_timeout_ms(session).is_none()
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
}
