//! One znode of an import: reading it from the file, comparing it with the tree, and writing it.

use zk_client::{Client, ClientError, CreateMode};
use zk_wire::client::ErrorCode;
use zk_wire::data::perms::{ADMIN, CREATE, DELETE};
use zk_wire::path::is_within;
use zk_wire::{Acl, Id};

use crate::commands::export_file::{Node, Nodes, below};
use crate::commands::subtree::{BATCH_BYTES, BATCH_LEN, counter, masked_user, read_acl, resume};
use crate::failure::{AtPath, Failure};

/// Marks an interim ACL: one that the import has widened so that it can create the znode's children. It is the id of an
/// entry without permissions. After an interruption, the next import finds it and sets the final ACL.
const UNFINISHED: &str = "quorate-import:unfinished";

/// The write that a znode of the file needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Create,
    /// The znode exists, and this session may not read it.
    Unreadable,
    /// The versions of the data and of the ACL, for each that differs.
    Overwrite {
        data: Option<i32>,
        acl: Option<i32>,
    },
}

impl Change {
    pub(super) fn sets_acl(self) -> bool {
        matches!(self, Self::Create | Self::Overwrite { acl: Some(_), .. })
    }
}

/// The difference between a znode of the file and the tree.
#[derive(Debug, Clone, Copy)]
pub(super) struct Difference {
    pub(super) change: Change,
    /// Whether the znode in the tree has an interim ACL.
    pub(super) is_unfinished: bool,
    pub(super) is_ephemeral: bool,
    /// Whether the znode exists with a lower counter than in the file.
    pub(super) has_low_counter: bool,
}

/// A znode to import, with the absolute path and the ACL that it will have on the server.
pub(super) struct Step {
    pub(super) node: Node,
    pub(super) has_children: bool,
    /// The ACL until the znode's children exist and its counter is set, if its own lets nobody do that.
    pub(super) interim_acl: Option<Vec<Acl>>,
    /// Whether an existing znode keeps its ACL.
    keeps_acl: bool,
}

pub(super) fn no_auth() -> ClientError {
    ClientError::Code(ErrorCode::NoAuth.to_wire())
}

/// Whether a server may show the ACL `wanted` as `shown`.
fn is_shown_as(wanted: &[Acl], shown: &[Acl]) -> bool {
    let is_same = |(wanted, shown): (&Acl, &Acl)| {
        let user = wanted.id.id.as_deref().and_then(|id| id.split(':').next());
        let is_masked = masked_user(shown).is_some_and(|masked| Some(masked) == user);
        wanted == shown
            || is_masked && (wanted.perms, &wanted.id.scheme) == (shown.perms, &shown.id.scheme)
    };
    wanted.len() == shown.len() && wanted.iter().zip(shown).all(is_same)
}

impl Step {
    /// The ACL with which the znode is written.
    pub(super) fn first_acl(&self) -> &Vec<Acl> {
        self.interim_acl.as_ref().unwrap_or(&self.node.acl)
    }

    pub(super) async fn compare(&self, client: &Client) -> Result<Difference, ClientError> {
        self.compare_existing(client).await.or_else(|error| {
            let change = if error.is(ErrorCode::NoNode) {
                Change::Create
            } else if error.is(ErrorCode::NoAuth) {
                Change::Unreadable
            } else {
                return Err(error);
            };
            Ok(Difference {
                change,
                is_unfinished: false,
                is_ephemeral: false,
                has_low_counter: false,
            })
        })
    }

    async fn compare_existing(&self, client: &Client) -> Result<Difference, ClientError> {
        let Node {
            path,
            data,
            acl: wanted,
            ..
        } = &self.node;
        let (acl, stat) = read_acl(client, path).await?;
        let data = data.clone().unwrap_or_default();
        // Only a value of the same length is read, which bounds the memory of a batch.
        let is_same_data = usize::try_from(stat.data_length) == Ok(data.len())
            && (data.is_empty()
                || resume(client, async |_| client.get_data(path, false).await)
                    .await?
                    .data
                    == Some(data));
        // The server replaces an entry of the scheme `auth` by the identities of the creator.
        let is_expanded = wanted
            .iter()
            .any(|entry| entry.id.scheme.as_deref() == Some("auth"));
        let is_unfinished = self.interim_acl.is_some()
            && acl
                .iter()
                .any(|entry| entry.id.id.as_deref() == Some(UNFINISHED));
        let is_same_acl =
            self.keeps_acl || is_expanded || is_shown_as(wanted, &acl) || is_unfinished;
        let change = match is_same_data && is_same_acl {
            true => Change::None,
            false => Change::Overwrite {
                data: (!is_same_data).then_some(stat.version),
                acl: (!is_same_acl).then_some(stat.aversion),
            },
        };
        Ok(Difference {
            change,
            is_unfinished,
            is_ephemeral: stat.ephemeral_owner != 0,
            has_low_counter: self.node.counter > Some(counter(&stat)),
        })
    }

    /// Writes `change`. A write whose connection is lost may have taken effect, so its repetition first looks for that effect.
    pub(super) async fn apply(
        &self,
        client: &Client,
        change: Change,
        overwrites: bool,
    ) -> Result<(), Failure> {
        let Node { path, data, .. } = &self.node;
        match change {
            Change::None | Change::Unreadable => Ok(()),
            Change::Create => {
                let create = async |is_repeated| {
                    match client
                        .create(
                            path,
                            data.clone(),
                            self.first_acl().clone(),
                            CreateMode::Persistent,
                        )
                        .await
                    {
                        Err(error) if is_repeated && error.is(ErrorCode::NodeExists) => {
                            client.sync(path).await?;
                            // The new ACL may hide the znode, or its password hashes, from this session.
                            let is_own = matches!(
                                self.compare(client).await?.change,
                                Change::None
                                    | Change::Unreadable
                                    | Change::Overwrite { data: None, .. }
                            );
                            is_own.then_some(()).ok_or(error)
                        }
                        created => created.map(drop),
                    }
                };
                resume(client, create).await.at(path)
            }
            Change::Overwrite { .. } if !overwrites => Err(Failure::new(format!(
                "another client has written {path} meanwhile"
            ))),
            Change::Overwrite {
                data: version,
                acl: acl_version,
            } => {
                let overwrite = async |is_repeated| {
                    let (mut version, mut acl_version) = (version, acl_version);
                    if is_repeated {
                        client.sync(path).await?;
                        // The versions stay those of the first comparison, so another client's write is still noticed.
                        let Change::Overwrite { data, acl } = self.compare(client).await?.change
                        else {
                            return Ok(());
                        };
                        (version, acl_version) = (data.and(version), acl.and(acl_version));
                    }
                    if let Some(version) = version {
                        client
                            .set_data(path, data.clone().unwrap_or_default(), version)
                            .await?;
                    }
                    if let Some(version) = acl_version {
                        client
                            .set_acl(path, self.first_acl().clone(), version)
                            .await?;
                    }
                    Ok(())
                };
                resume(client, overwrite).await.at(path)
            }
        }
    }
}

/// Reads the file's znodes in order. It looks one znode ahead, to know whether the current one has children.
pub(super) struct Steps<'a> {
    nodes: Nodes<'a>,
    /// The name of the file.
    name: &'a str,
    root: &'a str,
    /// The ACL that replaces those of the file.
    acl: Option<&'a [Acl]>,
    /// The znode of the next step, with its path in the file.
    ahead: Option<Node>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(
        nodes: Nodes<'a>,
        name: &'a str,
        root: &'a str,
        acl: Option<&'a [Acl]>,
    ) -> Result<Self, Failure> {
        let mut steps = Self {
            nodes,
            name,
            root,
            acl,
            ahead: None,
        };
        steps.read_ahead()?;
        Ok(steps)
    }

    /// Reads the next znode, and returns the previous one.
    fn read_ahead(&mut self) -> Result<Option<Node>, Failure> {
        let next = self
            .nodes
            .next()
            .map_err(|why| Failure::new(format!("{}: {why}", self.name)))?;
        Ok(std::mem::replace(&mut self.ahead, next))
    }

    pub(super) fn has_more(&self) -> bool {
        self.ahead.is_some()
    }

    pub(super) fn next(&mut self) -> Result<Option<Step>, Failure> {
        let Some(mut node) = self
            .has_more()
            .then(|| self.read_ahead())
            .transpose()?
            .flatten()
        else {
            return Ok(None);
        };
        node.path = below(self.root, &node.path);
        node.acl = self.acl.map_or(node.acl, <[Acl]>::to_vec);
        let has_children = self.is_inside(&node.path);
        let needed = match node.counter {
            Some(_) => CREATE | DELETE,
            None if has_children => CREATE,
            None => 0,
        };
        let is_closed = node.acl.iter().all(|entry| entry.perms & needed != needed);
        let opened = |entry: &Acl| Acl {
            perms: entry.perms | needed | ADMIN,
            id: entry.id.clone(),
        };
        let marker = Acl {
            perms: 0,
            id: Id::new("digest", UNFINISHED),
        };
        let interim_acl = is_closed.then(|| node.acl.iter().map(opened).chain([marker]).collect());
        Ok(Some(Step {
            node,
            has_children,
            interim_acl,
            keeps_acl: self.acl.is_some(),
        }))
    }

    pub(super) fn next_batch(&mut self) -> Result<Vec<Step>, Failure> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_LEN
            && bytes < BATCH_BYTES
            && let Some(step) = self.next()?
        {
            bytes += step.node.data.as_ref().map_or(0, |data| data.len());
            batch.push(step);
        }
        Ok(batch)
    }

    /// Whether the next step is in the subtree at `path`.
    pub(super) fn is_inside(&self, path: &str) -> bool {
        (self.ahead.as_ref()).is_some_and(|next| is_within(&below(self.root, &next.path), path))
    }
}
