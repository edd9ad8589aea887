//! Finishes an imported znode once its children exist: raises its counter, and sets its final ACL.
//!
//! No request sets the counter of sequential names, but each created child adds one. So the import creates and deletes a
//! scratch child in multis, which no reader can observe halfway.

use futures::future::try_join_all;
use tokio::sync::Semaphore;
use zk_client::{Client, ClientError};
use zk_wire::Acl;
use zk_wire::client::request::NO_TTL;
use zk_wire::client::{CreateOp, CreateRequest, ErrorCode, MultiOp};
use zk_wire::data::perms::ALL;
use zk_wire::path::is_within;

use super::step::{Difference, Step};
use crate::commands::export_file::{below, parent_of};
use crate::commands::subtree::{counter, resume, sequence_number};
use crate::failure::{AtPath, Failure};

/// The most by which one counter is raised. Each step is two operations in the servers' logs.
const RAISE_MAX: u32 = 1_000_000;

/// The size of one multi, well below the smallest usual limit of a request.
const MULTI_BYTES: usize = 256 << 10;

/// Returns the path of a child that no other client uses.
pub(super) fn scratch_child(client: &Client, parent: &str) -> String {
    below(
        parent,
        &format!(
            "/quorate-import-{:x}",
            client.session().map_or(0, |session| session.0)
        ),
    )
}

pub(super) fn create_op(path: String, acl: Vec<Acl>) -> MultiOp {
    let create = CreateRequest {
        path,
        data: None,
        acl: Some(acl),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    MultiOp::Create {
        create,
        op: CreateOp::Create,
    }
}

pub(super) struct Parent {
    path: String,
    /// The counter in the file.
    counter: Option<u32>,
    /// The highest number in the name of a child.
    highest_number: Option<u32>,
    /// The ACL that replaces an interim one.
    final_acl: Option<Vec<Acl>>,
}

/// The imported znodes that are not finished yet.
#[derive(Default)]
pub(super) struct Parents {
    /// The ancestors of the last znode, and that znode.
    open: Vec<Parent>,
    complete: Vec<Parent>,
}

impl Parents {
    /// Adds a written znode. The znodes must come in the order of the file.
    pub(super) fn add(
        &mut self,
        Step {
            node, interim_acl, ..
        }: Step,
        found: Difference,
    ) {
        self.complete.extend(
            self.open
                .extract_if(.., |open| !is_within(&node.path, &open.path)),
        );
        if let Some(parent) = self.open.last_mut() {
            debug_assert_eq!(parent_of(&node.path), Some(parent.path.as_str()));
            parent.highest_number = parent.highest_number.max(sequence_number(&node.path));
        }
        let is_interim = interim_acl.is_some() && (found.change.sets_acl() || found.is_unfinished);
        self.open.push(Parent {
            path: node.path,
            counter: node.counter,
            highest_number: None,
            final_acl: is_interim.then_some(node.acl),
        });
    }

    /// Removes the znodes whose children all exist.
    pub(super) fn take_complete(&mut self, is_complete: impl Fn(&str) -> bool) -> Vec<Parent> {
        self.complete
            .extend(self.open.extract_if(.., |open| is_complete(&open.path)));
        std::mem::take(&mut self.complete)
    }
}

/// Finishes `parents`, and returns a warning for each whose counter stays too low.
pub(super) async fn finish(client: &Client, parents: &[Parent]) -> Result<Vec<String>, Failure> {
    // One permit for each KiB of the multis in flight. They are expensive, and other clients wait behind them.
    let budget = Semaphore::new(4 * MULTI_BYTES / 1024);
    let warnings =
        try_join_all(parents.iter().map(|parent| parent.finish(client, &budget))).await?;
    Ok(warnings.into_iter().flatten().collect())
}

impl Parent {
    async fn finish(&self, client: &Client, budget: &Semaphore) -> Result<Option<String>, Failure> {
        let path = &self.path;
        // Exports of earlier releases lack the field `counter`, so derive it from the children's sequence numbers.
        let wanted = self
            .counter
            .or(self.highest_number.map(|number| number.saturating_add(1)));
        let mut shortfall = None;
        if let Some(wanted) = wanted {
            shortfall = self.raise_counter(client, wanted, budget).await.at(path)?;
        }
        if let Some(acl) = &self.final_acl {
            let set_acl = async |is_repeated| match client.set_acl(path, acl.clone(), -1).await {
                // The interim ACL gives the permission, so the lost attempt has replaced that ACL.
                Err(error) if is_repeated && error.is(ErrorCode::NoAuth) => Ok(()),
                set => set.map(drop),
            };
            resume(client, set_acl).await.at(path)?;
        }
        Ok(wanted
            .zip(shortfall)
            .map(|(wanted, why)| format!("The counter of {path} stays below {wanted}: {why}")))
    }

    /// Returns the reason if the counter cannot reach `wanted`.
    async fn raise_counter(
        &self,
        client: &Client,
        wanted: u32,
        budget: &Semaphore,
    ) -> Result<Option<String>, ClientError> {
        let scratch = scratch_child(client, &self.path);
        let pair = [
            create_op(scratch.clone(), vec![Acl::world(ALL)]),
            MultiOp::Delete {
                path: scratch.clone(),
                version: -1,
            },
        ];
        let pair_bytes = 2 * scratch.len() + 128;
        let raise = async |is_repeated| {
            if is_repeated {
                client.sync(&self.path).await?;
            }
            let stat = match client.exists(&self.path, false).await {
                Err(error) if error.is(ErrorCode::NoAuth) => {
                    return Ok(Some("this login may not read it".to_owned()));
                }
                found => found?,
            };
            let missing = wanted.saturating_sub(counter(&stat));
            if missing > RAISE_MAX {
                return Ok(Some(format!(
                    "an import leaves a counter that is more than {RAISE_MAX} too low"
                )));
            }
            let mut missing = missing as usize;
            while missing > 0 {
                let pairs = missing.min(MULTI_BYTES / pair_bytes).max(1);
                let kib = (pairs * pair_bytes).min(MULTI_BYTES).div_ceil(1024);
                let _permit = budget.acquire_many(u32::try_from(kib).unwrap_or(1)).await;
                let ops = pair.iter().cycle().take(2 * pairs).cloned().collect();
                if let Some((_, error)) = client.multi(ops).await? {
                    return Ok(Some(format!(
                        "creating and deleting a child fails: {error}. Repeat the import with a login that may do both"
                    )));
                }
                missing -= pairs;
            }
            Ok(None)
        };
        resume(client, raise).await
    }
}
