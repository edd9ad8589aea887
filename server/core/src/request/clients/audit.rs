//! Emits audit log events for the writes and logins of clients.

use std::sync::Arc;

use zk_wire::{Id, SessionId};

use super::conn::{Conn, InFlightWrite, PendingRequest};
use super::keeper_write;
use crate::audit::{AuditEntry, AuditedClient};
use crate::config::AuthSettings;
use crate::db::{Change, TxnOutcome};
use crate::io::{Output, Outputs};
use crate::request::auth;
use crate::status::PeerEvent;

/// Emits the audit events of client connections. Callers of `write` and `login` must check `enabled` first.
#[derive(Debug)]
pub(super) struct Auditor {
    pub(super) enabled: bool,
    pub(super) settings: Arc<AuthSettings>,
}

/// An authentication attempt and its result.
#[derive(Debug)]
pub(super) struct Login {
    pub(super) scheme: Option<String>,
    /// The identities that the client gained; `None` if authentication failed.
    pub(super) identities: Option<Vec<Id>>,
}

impl AuditedClient {
    /// Describes a client for the audit log, with the IP address from `identities` and the user names from `named`.
    fn new(settings: &AuthSettings, session: SessionId, identities: &[Id], named: &[Id]) -> Self {
        let is_address = |id: &&Id| id.scheme.as_deref() == Some("ip");
        let address = identities.iter().find(is_address);
        let names = auth::client_info(settings, named).into_iter();
        let names: Vec<String> = names
            .map(|info| info.user)
            .filter(|name| !name.trim().is_empty())
            .collect();
        Self {
            session,
            users: names.join(","),
            ip: address.and_then(|id| id.id.clone()).unwrap_or_default(),
        }
    }
}

impl Auditor {
    /// Audits a write. `outcome` is `None` if the connection closed before the outcome was known.
    pub(super) fn write(
        &self,
        conn: &Conn,
        write: &InFlightWrite,
        outcome: Option<TxnOutcome>,
        changes: &[Change],
        out: &mut Outputs,
    ) {
        let (op, body, outcome) = match &write.keeper {
            Some(batch) => keeper_write::as_standard(batch, outcome, changes),
            None => (write.op, write.body.clone(), outcome),
        };
        let identities = &write.identities;
        let audited = AuditEntry::Write {
            client: AuditedClient::new(&self.settings, conn.session, identities, identities),
            op,
            body,
            outcome,
        };
        out.push(Output::Event(PeerEvent::Audited(Box::new(audited))));
    }

    /// Audits the in-flight writes of a closing connection, with an unknown outcome.
    pub(super) fn connection_closed(&self, conn: &Conn, out: &mut Outputs) {
        if !self.enabled {
            return;
        }
        for waiting in &conn.queue {
            if let PendingRequest::Write { write: kept, .. } = waiting {
                self.write(conn, kept, None, &[], out);
            }
        }
    }

    /// Audits an authentication attempt.
    pub(super) fn login(&self, conn: &Conn, login: Login, out: &mut Outputs) {
        let proven = login.identities.is_some();
        let named = login.identities.unwrap_or_default();
        let audited = AuditEntry::Login {
            client: AuditedClient::new(&self.settings, conn.session, &conn.identities, &named),
            scheme: login.scheme,
            succeeded: proven,
        };
        out.push(Output::Event(PeerEvent::Audited(Box::new(audited))));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::client::OpCode;
    use zk_wire::{SessionId, Xid};

    use super::super::backlog::Backlog;
    use super::super::conn::KeeperUse;
    use super::super::deferred::Deferred;
    use super::*;

    /// Returns a connection of the user alice with one write in flight.
    fn conn() -> Conn {
        let identities = [("ip", "10.0.0.1"), ("digest", "alice:hash"), ("super", "")];
        let identities: Arc<[Id]> = identities.map(|(scheme, id)| Id::new(scheme, id)).into();
        let kept = InFlightWrite {
            op: OpCode::Delete,
            body: Bytes::from_static(b"body"),
            identities: Arc::clone(&identities),
            keeper: None,
            create2_at: Vec::new(),
        };
        Conn {
            session: SessionId(7),
            timeout_ms: 4000,
            identities,
            sasl: None,
            read_only: None,
            established: true,
            lease: None,
            move_id: None,
            suspended_until: None,
            moved: false,
            closing: false,
            is_internal: false,
            last_write_at: crate::time::Mono::default(),
            keeper: KeeperUse::None,
            token: None,
            backlog: Backlog::default(),
            account: Default::default(),
            deferred: Deferred::default(),
            behind_read: None,
            queue: [PendingRequest::Write {
                xid: Xid(1),
                write: kept,
            }]
            .into(),
        }
    }

    #[test]
    fn write_pending_at_connection_close_is_audited_without_an_outcome() {
        let mut auditor = Auditor {
            enabled: true,
            settings: Arc::default(),
        };
        let mut out = Outputs::new();
        auditor.connection_closed(&conn(), &mut out);
        let [Output::Event(PeerEvent::Audited(audited))] = out.as_slice() else {
            panic!("{out:?}");
        };
        let who = AuditedClient {
            session: SessionId(7),
            users: "10.0.0.1,alice".to_owned(),
            ip: "10.0.0.1".to_owned(),
        };
        let expected = AuditEntry::Write {
            client: who,
            op: OpCode::Delete,
            body: Bytes::from_static(b"body"),
            outcome: None,
        };
        assert_eq!(**audited, expected);
        auditor.enabled = false;
        out.clear();
        auditor.connection_closed(&conn(), &mut out);
        assert!(out.is_empty());
    }

    #[test]
    fn login_audit_entry_names_only_the_newly_authenticated_user() {
        let auditor = Auditor {
            enabled: true,
            settings: Arc::default(),
        };
        for (proven, users) in [
            (Some(vec![Id::new("digest", "bob:hash")]), "bob"),
            (None, ""),
        ] {
            let login = Login {
                scheme: Some("digest".to_owned()),
                identities: proven.clone(),
            };
            let mut out = Outputs::new();
            auditor.login(&conn(), login, &mut out);
            let who = AuditedClient {
                session: SessionId(7),
                users: users.to_owned(),
                ip: "10.0.0.1".to_owned(),
            };
            let expected = AuditEntry::Login {
                client: who,
                scheme: Some("digest".to_owned()),
                succeeded: proven.is_some(),
            };
            let [Output::Event(PeerEvent::Audited(audited))] = out.as_slice() else {
                panic!("{out:?}");
            };
            assert_eq!(**audited, expected);
        }
    }
}
