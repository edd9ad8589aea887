//! Prepares the first transaction of a new ensemble, which creates its session key.

use zk_wire::Acl;
use zk_wire::client::ErrorCode;
use zk_wire::data::perms;
use zk_wire::tenant::{REGISTRY_DIRECTORIES, SESSION_KEY_PATH, SessionKey};
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};

use super::Prep;
use crate::capacity::Growth;
use crate::config::SessionSecret;

impl Prep<'_> {
    pub(super) fn create_session_key(
        &mut self,
        secret: &SessionSecret,
    ) -> Result<TxnBody, ErrorCode> {
        let key = SessionKey {
            is_on: true,
            secret: &secret.0,
        };
        let directories = REGISTRY_DIRECTORIES.map(|path| (path, Vec::new(), perms::READ));
        let nodes = directories
            .into_iter()
            .chain([(SESSION_KEY_PATH, key.encode(), 0)]);
        self.outstanding.set_savepoint();
        let bodies = nodes.map(|(path, data, granted)| {
            self.restore_node(&CreateTxn {
                path: path.to_owned(),
                data: Some(data.into()),
                acl: Some(vec![Acl::world(granted)]),
                kind: CreateKind::Persistent,
                parent_cversion: 0,
                create2: false,
            })
        });
        let bodies: Result<Vec<_>, _> = bodies.collect();
        // The ensemble's own znodes are exempt from its capacity.
        self.growth = Growth::default();
        bodies.map(TxnBody::Multi)
    }
}
