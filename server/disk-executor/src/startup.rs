//! Recovers the core's state from a data directory, and classifies the history as whole, lost or damaged.

use std::borrow::BorrowMut;

use tracing::{error, info, warn};
use zk_core::{HistoryLimits, HistoryState, Recovery, RecoveryBuilder, VoteAfterLoss};
use zk_storage::{
    Fs, LossRequest, Recovered, RecoverySink, Storage, StorageConfig, StorageError, restored,
};
use zk_wire::membership::Membership;
use zk_wire::timeline::Timeline;
use zk_wire::{Epoch, Sid, Zxid};

/// The settings that decide how a server continues after it may have lost data.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryPolicy {
    /// `db.autocreate`. If false, an empty server has no vote until it is bootstrapped or synchronized.
    pub db_autocreate: bool,
    /// `quorate.voteAfterDataLoss`: Apache's rule, by which an empty or shortened history votes like a complete one.
    pub vote_after_data_loss: bool,
    /// The limits on the recent transactions that are kept in memory.
    pub history: HistoryLimits,
}

impl Default for RecoveryPolicy {
    fn default() -> Self {
        Self {
            db_autocreate: true,
            vote_after_data_loss: false,
            history: HistoryLimits::default(),
        }
    }
}

impl RecoveryPolicy {
    /// Returns an empty builder for [`recover`].
    #[must_use]
    pub fn builder(self) -> RecoveryBuilder {
        RecoveryBuilder::new().with_history_limits(self.history)
    }
}

/// Whether the ensemble has a voter other than `sid`, from which that server could recover damaged data.
#[must_use]
pub fn has_other_voters(membership: &Membership, sid: Sid) -> bool {
    // A server of a site has an empty membership until it has learned who the other voters are.
    membership.servers.is_empty() || membership.voters().any(|voter| voter != sid)
}

/// Recovers the state through `sink`, which is or wraps [`RecoveryPolicy::builder`]. Of a damaged history, the result
/// has the part that can be read, and the files stay unchanged. Transactions that were never flushed are durable once the
/// first disk operation is.
///
/// # Errors
/// Fails on an I/O error. Fails on damage if this is the only voter, unless a person has accepted the loss.
pub fn recover<F: Fs>(
    storage: &mut Storage<F>,
    policy: RecoveryPolicy,
    sink: &mut (impl RecoverySink + BorrowMut<RecoveryBuilder>),
) -> Result<Recovery, StorageError> {
    let (fs, dir) = (storage.fs().clone(), storage.config().data_dir.clone());
    restored::finish_commit(&fs, &dir, &storage.config().log_dir)?;
    let mut recovery = recover_history(storage, policy, sink)?;
    if storage.has_snapshot() && has_only_run_alone(storage.config(), &recovery) {
        info!(
            "this server has only run without other voters, and no client has written to it: it starts empty"
        );
        let timeline = Timeline {
            epoch: recovery.timeline.epoch,
            voters: recovery.timeline.voters,
            ..Timeline::default()
        };
        storage.clear(&timeline)?;
        recovery = recover_history(storage, policy, &mut policy.builder())?;
    }
    recovery.has_purge_hold = storage.has_purge_hold()?;
    let Some(zxid) = restored::pending_zxid(&fs, &dir)? else {
        return Ok(recovery);
    };
    let (path, is_whole) = (
        restored::path(&dir),
        recovery.history_state == HistoryState::Whole,
    );
    let path = path.display();
    if is_whole && recovery.database.last_applied() > Zxid::ZERO {
        info!("this server has data: removing the restored state in {path}");
        restored::discard(&fs, &dir)?;
        return Ok(recovery);
    }
    info!(
        "a restored state with zxid {zxid} waits in {path}: this server does not vote before it is used to bootstrap \
         the ensemble, or a leader has sent its data"
    );
    if is_whole {
        recovery.history_state = HistoryState::Lost;
    }
    recovery.vote_after_loss = VoteAfterLoss::Never;
    Ok(recovery)
}

/// Whether a server with other voters has a history from a trial run, in which no client has written. That history needs
/// no protection. It must not count as a witness's either, because an emptied member may have run alone by mistake.
fn has_only_run_alone(config: &StorageConfig, recovery: &Recovery) -> bool {
    let voters = &recovery.timeline.voters;
    let was_alone = recovery.accepted_epoch == Epoch(0)
        || voters.len() == 1 && voters.first() == config.server_id.as_ref();
    !config.sole_voter
        && was_alone
        && recovery.history_state == HistoryState::Whole
        && recovery.database.is_unused()
}

/// Recovers the snapshot and the log, without the steps that belong only to the start of a process.
pub(crate) fn recover_history<F: Fs>(
    storage: &mut Storage<F>,
    policy: RecoveryPolicy,
    sink: &mut (impl RecoverySink + BorrowMut<RecoveryBuilder>),
) -> Result<Recovery, StorageError> {
    let is_alone = storage.config().sole_voter;
    let result = storage.recover_deferring_sync(sink);
    let builder: RecoveryBuilder = std::mem::take(sink.borrow_mut());
    let is_accepted =
        is_alone && LossRequest::new(storage.fs().clone(), &storage.config().data_dir).take()?;
    let damage = match result {
        Ok(found) => return Ok(undamaged(builder, found, policy, is_alone)),
        Err(damage) if damage.is_damage() => damage,
        Err(other) => return Err(other),
    };
    let found = storage.continue_without_data()?;
    let has_state = builder.has_state();
    let vote_after_loss = if is_accepted && (has_state || found.fully_read) {
        VoteAfterLoss::Always
    } else if !found.fully_read {
        VoteAfterLoss::Supporter
    } else if !has_state && !policy.db_autocreate {
        VoteAfterLoss::Never
    } else if policy.vote_after_data_loss {
        VoteAfterLoss::Always
    } else {
        VoteAfterLoss::Candidate
    };
    match vote_after_loss {
        VoteAfterLoss::Always => {
            error!("{damage}; this loss is accepted, and the damaged files will be set aside")
        }
        _ if is_alone => return Err(damage),
        VoteAfterLoss::Never | VoteAfterLoss::Supporter | VoteAfterLoss::Candidate => error!(
            "{damage}; this server does not vote until a leader has sent its data, unless all voters take part in \
             the election. The damaged files are kept until then, and set aside afterwards"
        ),
    }
    let mut readable = if has_state { builder } else { policy.builder() };
    if !is_alone {
        readable.rewind_to_hole();
    }
    Ok(Recovery {
        history_state: HistoryState::Damaged,
        vote_after_loss,
        ..finish(readable, found)
    })
}

fn undamaged(
    builder: RecoveryBuilder,
    found: Recovered,
    policy: RecoveryPolicy,
    is_alone: bool,
) -> Recovery {
    if let Some(torn) = &found.torn_tail {
        warn!(
            "removing an incomplete transaction at the end of the log, left by a crash: {torn:?}"
        );
    }
    match found.snapshot_zxid {
        Some(snapshot) => info!(
            "recovered all transactions up to {}, beginning with snapshot {snapshot}",
            found.last_zxid
        ),
        None => info!("the data directory is empty"),
    }
    if found.trusted || policy.db_autocreate && (is_alone || policy.vote_after_data_loss) {
        return finish(builder, found);
    }
    let vote_after_loss = if policy.db_autocreate {
        VoteAfterLoss::Candidate
    } else {
        warn!(
            "the data directory is empty, db.autocreate is off, and there is no file `initialize`: this \
             server may have lost data, and does not vote until it is in sync with a leader. Only if the ensemble \
             is new, create that file in dataDir of each voter and restart it"
        );
        VoteAfterLoss::Never
    };
    Recovery {
        history_state: HistoryState::Lost,
        vote_after_loss,
        ..finish(builder, found)
    }
}

fn finish(builder: RecoveryBuilder, found: Recovered) -> Recovery {
    let [accepted, current] =
        [found.accepted_epoch, found.current_epoch].map(Option::unwrap_or_default);
    assert!(
        current <= accepted,
        "epoch {current} has begun, but only {accepted} is accepted"
    );
    let mut recovery = builder.finish(accepted, current);
    recovery.committed = recovery.committed.max(found.committed);
    recovery.timeline = found.timeline;
    recovery
}
