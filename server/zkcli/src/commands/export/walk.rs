//! Reads a subtree in the order of the export file, with many requests in flight across parents.
//!
//! The *frontier* lists the known znodes that have not been returned, in the order of the file. A znode takes two steps:
//! its ACL and `Stat` are read, which gives its size, and then its value and children. Each round advances all znodes in a
//! window at the head of the frontier by one step. The window is bounded in znodes and in bytes, so that memory grows only
//! with the depth of the tree and with its longest lists of children.

use bytes::Bytes;
use futures::future::try_join_all;
use zk_client::{Client, ClientError, validate};
use zk_wire::client::ErrorCode;
use zk_wire::{Acl, Stat};

use crate::commands::export_file::{Node, below};
use crate::commands::subtree::{
    BATCH_BYTES, BATCH_LEN, counter, masked_user, read_acl, resume, sequence_number,
};
use crate::failure::Failure;

/// Maximum number of znodes in the window, with the children that they have announced.
const WINDOW_LEN: usize = 4 * BATCH_LEN;

/// The requests of a walk.
pub(super) trait Tree {
    async fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError>;
    async fn data(&self, path: &str) -> Result<Option<Bytes>, ClientError>;
    async fn children(&self, path: &str) -> Result<(Vec<String>, Stat), ClientError>;
}

impl Tree for Client {
    async fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        read_acl(self, path).await
    }

    async fn data(&self, path: &str) -> Result<Option<Bytes>, ClientError> {
        Ok(resume(self, async |_| self.get_data(path, false).await)
            .await?
            .data)
    }

    async fn children(&self, path: &str) -> Result<(Vec<String>, Stat), ClientError> {
        let (mut names, stat) = resume(self, async |_| self.children(path, false).await).await?;
        // The servers' own subtree describes their members and quotas.
        names.retain(|name| path != "/" || name != "zookeeper" || self.has_chroot());
        Ok((names, stat))
    }
}

/// The result for one znode. Only a line is followed by the znode's children.
pub(super) enum Found {
    Line(String),
    Ephemeral,
    /// The session may not read the znode, or an import could not read its line.
    Refused(Failure),
}

/// A znode of the frontier. Paths are relative to the root.
enum Entry {
    Listed(String),
    Sized(String, Vec<Acl>, Stat),
    Done(Found),
}

impl Entry {
    /// Returns the number of znodes and of bytes that this entry takes in the window.
    fn weight(&self) -> (usize, usize) {
        let size = |number: i32| usize::try_from(number).unwrap_or(0);
        match self {
            Self::Sized(_, _, stat) => (1 + size(stat.num_children), size(stat.data_length)),
            Self::Done(Found::Line(line)) => (1, line.len()),
            Self::Listed(_) | Self::Done(_) => (1, 0),
        }
    }
}

pub(super) struct Walk<'a, T> {
    tree: &'a T,
    pub(super) root: &'a str,
    /// The frontier, with its head last.
    frontier: Vec<Entry>,
}

impl<'a, T: Tree> Walk<'a, T> {
    pub(super) fn new(tree: &'a T, root: &'a str) -> Self {
        Self {
            tree,
            root,
            frontier: vec![Entry::Listed("/".to_owned())],
        }
    }

    /// Returns the next znode that still exists.
    pub(super) async fn next(&mut self) -> Result<Option<Found>, Failure> {
        loop {
            match self.frontier.pop() {
                None => return Ok(None),
                Some(Entry::Done(found)) => return Ok(Some(found)),
                Some(head) => self.frontier.push(head),
            }
            let (mut window, mut len, mut bytes) = (Vec::new(), 0, 0);
            while len < WINDOW_LEN
                && bytes < BATCH_BYTES
                && let Some(entry) = self.frontier.pop()
            {
                let weight = entry.weight();
                (len, bytes) = (len + weight.0, bytes + weight.1);
                window.push(entry);
            }
            let advanced =
                try_join_all(window.into_iter().map(|entry| self.advance(entry))).await?;
            self.frontier.extend(advanced.into_iter().flatten().rev());
        }
    }

    /// Takes a znode's next step, and returns the entries that replace it.
    async fn advance(&self, entry: Entry) -> Result<Vec<Entry>, Failure> {
        let (outcome, path) = match entry {
            Entry::Done(_) => return Ok(vec![entry]),
            Entry::Listed(path) => (self.read_size(&path).await.map(|entry| vec![entry]), path),
            Entry::Sized(path, acl, stat) => (self.read_rest(&path, acl, stat).await, path),
        };
        outcome.or_else(|error| {
            let failure = Failure::from_client_error(&error, Some(&below(self.root, &path)));
            if error.is(ErrorCode::NoAuth) {
                return Ok(vec![Entry::Done(Found::Refused(failure))]);
            }
            error.is(ErrorCode::NoNode).then(Vec::new).ok_or(failure)
        })
    }

    async fn read_size(&self, path: &str) -> Result<Entry, ClientError> {
        let absolute = below(self.root, path);
        let (acl, stat) = self.tree.acl(&absolute).await?;
        Ok(if stat.ephemeral_owner != 0 {
            Entry::Done(Found::Ephemeral)
        } else if acl.iter().any(|entry| masked_user(entry).is_some()) {
            refused(format!(
                "the server hides the password hashes in the ACL of {absolute}; log in as a user with the permission a on it"
            ))
        } else {
            Entry::Sized(path.to_owned(), acl, stat)
        })
    }

    async fn read_rest(
        &self,
        path: &str,
        acl: Vec<Acl>,
        stat: Stat,
    ) -> Result<Vec<Entry>, ClientError> {
        let absolute = below(self.root, path);
        let children = async {
            match stat.num_children {
                0 => Ok((Vec::new(), stat)),
                _ => self.tree.children(&absolute).await,
            }
        };
        let (data, (mut names, stat)) = futures::try_join!(self.tree.data(&absolute), children)?;
        names.sort_unstable();
        names.dedup();
        // Children that turn out to be ephemeral are not in the file, so the import must count them too.
        let has_sequential_names = names.iter().any(|name| sequence_number(name).is_some());
        let counter = Some(counter(&stat))
            .filter(|counter| has_sequential_names || *counter as usize > names.len());
        let node = Node {
            path: path.to_owned(),
            data,
            acl,
            counter,
        };
        let line = match node.to_line() {
            Ok(line) => Entry::Done(Found::Line(line)),
            Err(why) => return Ok(vec![refused(format!("{absolute}: {why}"))]),
        };
        let child = |name: String| {
            let suffix = format!("/{name}");
            match !name.is_empty() && !name.contains('/') && validate(&suffix, false).is_ok() {
                true => Entry::Listed(below(path, &suffix)),
                false => refused(format!(
                    "{absolute}: ZooKeeper does not allow the name of its child {name:?}"
                )),
            }
        };
        Ok(std::iter::once(line)
            .chain(names.into_iter().map(child))
            .collect())
    }
}

fn refused(why: String) -> Entry {
    Entry::Done(Found::Refused(Failure::new(why)))
}
