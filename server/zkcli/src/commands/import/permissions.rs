//! Tests an import's permissions before its first write.
//!
//! Only the server knows all identities of a session, and whether it is a super user. So a *probe* is a real write with a
//! version that no znode has. The server checks ACLs before versions, so its error tells which of the two was wrong.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use zk_client::{Client, ClientError, State};
use zk_wire::Acl;
use zk_wire::client::{ErrorCode, MultiOp};
use zk_wire::data::perms::ALL;
use zk_wire::path::is_within;

use super::parents::{create_op, scratch_child};
use super::step::{Change, Difference, Step};
use crate::commands::export_file::parent_of;
use crate::commands::subtree::resume;
use crate::failure::{AtPath, Failure};

const IMPOSSIBLE_VERSION: i32 = -2;

/// Maximum number of probes that are remembered, so that they are not repeated.
const REMEMBERED_MAX: usize = 10_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Probe {
    /// A znode with `acl` can be created below the existing `parent`. With `has_children`, it accepts a child.
    Create {
        parent: String,
        acl: Vec<Acl>,
        has_children: bool,
    },
    SetData(String),
    SetAcl(String, Vec<Acl>),
}

#[derive(Default)]
pub(super) struct Probes {
    /// The existing ancestors of the current znode, each with whether the import replaces its ACL.
    existing: Vec<(String, bool)>,
    /// The top of the current new subtree.
    new_root: Option<String>,
    sent: BTreeSet<Probe>,
}

impl Probes {
    /// Probes the writes of a batch. The batches must come in the order of the file.
    pub(super) async fn check(
        &mut self,
        client: &Client,
        batch: &[(Step, Difference)],
    ) -> Result<(), Failure> {
        if client.state() == State::ConnectedReadOnly {
            return Ok(());
        }
        if self.sent.len() > REMEMBERED_MAX {
            self.sent.clear();
        }
        let mut probes = Vec::new();
        for (step, difference) in batch {
            let needed = self.needed(step, difference.change).into_iter();
            probes.extend(
                needed
                    .filter(|probe| self.sent.insert(probe.clone()))
                    .map(|probe| (probe, &step.node.path)),
            );
        }
        let sent = probes.iter().map(async |(probe, path)| {
            resume(client, async |_| probe.send(client).await)
                .await
                .at(path)
        });
        try_join_all(sent).await.map(drop)
    }

    fn needed(&mut self, step: &Step, change: Change) -> Vec<Probe> {
        let path = &step.node.path;
        self.existing
            .retain(|(ancestor, _)| is_within(path, ancestor));
        if change != Change::Create {
            self.existing.push((path.clone(), change.sets_acl()));
        }
        match change {
            Change::None | Change::Unreadable => Vec::new(),
            Change::Overwrite { data, acl } => {
                let set_acl = acl.map(|_| Probe::SetAcl(path.clone(), step.first_acl().clone()));
                data.map(|_| Probe::SetData(path.clone()))
                    .into_iter()
                    .chain(set_acl)
                    .collect()
            }
            // The ancestor's present ACL says nothing about the one that it will have.
            Change::Create
                if self
                    .existing
                    .last()
                    .is_some_and(|(_, is_replaced)| *is_replaced) =>
            {
                Vec::new()
            }
            Change::Create => {
                let new_root = self.new_root.take().filter(|root| is_within(path, root));
                let new_root = self
                    .new_root
                    .insert(new_root.unwrap_or_else(|| path.clone()));
                vec![Probe::Create {
                    parent: parent_of(new_root).unwrap_or("/").to_owned(),
                    acl: step.first_acl().clone(),
                    has_children: step.has_children,
                }]
            }
        }
    }
}

impl Probe {
    /// Fails if the server refuses the permission or the ACL. Any other refusal is left to the write itself.
    async fn send(&self, client: &Client) -> Result<(), ClientError> {
        let refusal = match self {
            Self::SetData(path) => client
                .set_data(path, bytes::Bytes::new(), IMPOSSIBLE_VERSION)
                .await
                .err(),
            Self::SetAcl(path, acl) => client
                .set_acl(path, acl.clone(), IMPOSSIBLE_VERSION)
                .await
                .err(),
            Self::Create {
                parent,
                acl,
                has_children,
            } => {
                let path = scratch_child(client, parent);
                let mut ops = vec![create_op(path.clone(), acl.clone())];
                ops.extend(
                    has_children.then(|| create_op(format!("{path}/child"), vec![Acl::world(ALL)])),
                );
                let creates = ops.len();
                ops.push(MultiOp::Check {
                    path,
                    version: IMPOSSIBLE_VERSION,
                });
                let refusal = client.multi(ops).await?;
                refusal
                    .filter(|(at, _)| *at < creates)
                    .map(|(_, error)| error)
            }
        };
        let is_final = |error: &ClientError| {
            [
                ErrorCode::NoAuth,
                ErrorCode::InvalidAcl,
                ErrorCode::SessionMoved,
            ]
            .iter()
            .any(|code| error.is(*code))
                || error
                    .code()
                    .is_none_or(|code| code == zk_client::code::CONNECTION_LOSS)
        };
        refusal.filter(is_final).map_or(Ok(()), Err)
    }
}
