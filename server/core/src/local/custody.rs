//! Protects the committed transactions of this server from a leader that lacks them.
//!
//! Zab lets a leader overwrite its learners, because a quorum has vouched for its history. That fails if the quorum has
//! lost data or belongs to another ensemble. So every DIFF, TRUNC and SNAP is admitted here first:
//!
//! | the leader's history | effect |
//! |---|---|
//! | has all local transactions | the replaced files are deleted |
//! | has the committed ones | the rest of the log is set aside |
//! | cannot be compared (an Apache leader, or a gap in the terms) | the state is set aside |
//! | lacks committed ones | this server refuses, until a person accepts the loss, unless no client has ever written |
//!
//! After a forced recovery, all logged transactions count as committed: no quorum has ruled out that they were acknowledged.

use zk_wire::recovery::SetAside;
use zk_wire::timeline::{ForkKind, LeaderHistory, LineageClaim, Presence, Timeline};
use zk_wire::{Epoch, Sid, Zxid};

use super::Local;
use crate::db::Database;
use crate::io::{DiskOp, Output, Outputs};
use crate::status::{Blocker, PeerEvent};
use crate::time::Mono;

/// Time in ms before a server that has refused a leader compares their histories again.
const RETRY_MS: u64 = 1_000;

/// Time in ms after the retry was due within which a running leader has been refused again.
const REFUSAL_FRESH_MS: u64 = 3_000;

/// The identity of this server's history, and the extent to which it is committed.
#[derive(Debug)]
pub(crate) struct Custody {
    timeline: Timeline,
    /// The last transaction that is known to be committed. Invariant: it decreases only when the history is replaced.
    committed: Zxid,
    /// The leader that this server refuses, and the time before which it does not contact a leader again.
    refused: Option<(Sid, Mono)>,
    /// The last zxid that the refused leader shares, if a forced recovery separates the histories.
    forked: Option<Zxid>,
    /// True after a refusal. An unrelated leader's zxids eventually overtake the local ones, so from then on a
    /// history that cannot be compared is refused as well.
    needs_proof: bool,
    /// Whether this process has served or installed a leader's snapshot. Until then, another program may have appended to
    /// the log within the last term, so the timeline proves nothing about the transactions after `committed`.
    knows_tail: bool,
}

/// A leader that offers to synchronize this server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer<'a> {
    pub(crate) leader: Sid,
    pub(crate) epoch: Epoch,
    /// `None` for Apache servers.
    pub(crate) history: Option<&'a LeaderHistory>,
}

impl Offer<'_> {
    fn lineage(self) -> Option<LineageClaim> {
        self.history
            .and_then(|leader| leader.timeline.claim(leader.last))
    }
}

/// The reason for which a synchronization must end, for the log.
#[derive(Debug)]
pub(crate) struct Refusal(pub(crate) &'static str);

impl Custody {
    pub(super) fn new(timeline: Timeline, committed: Zxid) -> Self {
        let committed = timeline.last_txn(committed);
        Self {
            timeline,
            committed,
            refused: None,
            forked: None,
            needs_proof: false,
            knows_tail: false,
        }
    }

    pub(super) fn check_invariants(&self) {
        let terms = &self.timeline.terms;
        assert!(
            terms.is_sorted_by(|a, b| a.base < b.base),
            "the terms are out of order: {terms:?}"
        );
        assert!(
            terms
                .last()
                .is_none_or(|term| term.epoch <= self.timeline.epoch),
            "the timeline of epoch {} has a later term: {terms:?}",
            self.timeline.epoch
        );
        assert!(
            self.refused.is_none() || self.needs_proof,
            "a refused leader could be admitted without a proof"
        );
    }

    pub(crate) fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    pub(crate) fn committed(&self) -> Zxid {
        self.committed
    }

    /// The committed zxid as a lower bound for other histories. A zxid with counter 0 is no transaction, and bounds
    /// nothing.
    pub(crate) fn floor(&self) -> Zxid {
        match self.committed.counter() {
            0 => Zxid::ZERO,
            _ => self.committed,
        }
    }

    pub(crate) fn lineage(&self) -> Option<LineageClaim> {
        self.timeline.claim(self.committed)
    }

    /// Whether this server's lineage is final, and `other` is another one.
    pub(crate) fn is_foreign(&self, other: Option<LineageClaim>) -> bool {
        (self.lineage().zip(other)).is_some_and(|(own, other)| own.is_final && own.id != other.id)
    }

    /// Whether this server has refused a leader too recently to contact one again.
    pub(crate) fn is_backing_off(&self, now: Mono) -> bool {
        self.refused.is_some_and(|(_, until)| now < until)
    }

    /// Whether the refused leader was still leading a moment ago.
    pub(crate) fn has_just_refused(&self, now: Mono) -> bool {
        self.refused
            .is_some_and(|(_, retry_at)| now < retry_at.plus(REFUSAL_FRESH_MS))
    }

    /// Ends the conflict with the server `sid`, which no longer leads.
    pub(crate) fn leader_resigned(&mut self, sid: Sid) {
        self.refused.take_if(|(leader, _)| *leader == sid);
    }

    /// Records that the transaction `zxid` is committed.
    pub(super) fn commit(&mut self, zxid: Zxid) {
        let committed = self.committed;
        assert!(committed < zxid, "{zxid} is committed after {committed}");
        self.committed = zxid;
    }

    /// Gives up the committed transactions after `last`, because the history is replaced or its loss is accepted.
    pub(super) fn forget_commits_after(&mut self, last: Zxid) {
        self.committed = self.committed.min(last);
    }

    pub(super) fn set_timeline(&mut self, timeline: &Timeline) {
        self.timeline.clone_from(timeline);
    }

    /// Shortens the timeline to a log that ends at `to`.
    pub(super) fn truncate(&mut self, to: Zxid) {
        self.timeline.truncate(to);
    }

    /// Records that a leader's snapshot has replaced the log, so that the timeline describes the whole history.
    pub(super) fn record_snapshot_installed(&mut self) {
        self.knows_tail = true;
    }

    /// Records that a leader is established, which commits the history up to `last`.
    pub(crate) fn commit_history(&mut self, last: Zxid) {
        let last = self.timeline.last_txn(last);
        assert!(
            last >= self.floor(),
            "the history ends with {last}, but {} is committed",
            self.committed
        );
        (self.committed, self.refused, self.needs_proof) = (last, None, false);
        self.knows_tail = true;
    }

    /// Whether the leader has the local transaction `zxid`. Without a timeline, `end` is the end of its history.
    fn presence(&self, offer: Offer<'_>, zxid: Zxid, end: Option<Zxid>) -> Presence {
        match (offer.history, end) {
            (Some(leader), _) => leader.timeline.includes(leader.last, &self.timeline, zxid),
            (None, Some(end)) => Timeline::default().includes(end, &self.timeline, zxid),
            (None, None) => Presence::Unknown,
        }
    }
}

impl Local {
    /// Describes the current refusal of a leader, if any.
    pub(crate) fn conflict(&self) -> Option<Blocker> {
        Some(Blocker::Conflict {
            leader: self.custody.refused?.0,
            committed: self.custody.committed,
            nodes: self.db.client_node_count(),
            forked: self.custody.forked,
        })
    }

    /// Whether this server has a whole history, in which no client has written.
    pub(crate) fn has_unused_history(&self) -> bool {
        self.has_whole_history() && !self.is_unloaded() && self.database_with_tail().is_unused()
    }

    /// Refuses the leader of `offer`, and reports the conflict if it is new. A history in which no client has written is
    /// abandoned instead.
    pub(crate) fn refuse_leader(&mut self, offer: Offer<'_>, out: &mut Outputs) -> Refusal {
        if self.has_unused_history() {
            self.abandon_history(out);
            return Refusal("no client has written to its history, so it takes the leader's");
        }
        let leader = offer.leader;
        // Let the others elect their next leader first: they would refuse this server in turn.
        self.election.abstain();
        let custody = &mut self.custody;
        let before = custody
            .refused
            .replace((leader, self.awake.now().plus(RETRY_MS)));
        custody.needs_proof = true;
        let theirs = offer
            .history
            .filter(|_| !custody.is_foreign(offer.lineage()));
        custody.forked = theirs.and_then(|history| custody.timeline.fork_point(&history.timeline));
        if before.is_none_or(|(sid, _)| sid != leader) {
            out.extend(self.conflict().map(PeerEvent::Blocked).map(Output::Event));
        }
        Refusal("the leader lacks committed transactions of this server")
    }

    /// Refuses a leader of another lineage, whatever its epoch.
    pub(crate) fn admit_lineage(
        &mut self,
        offer: Offer<'_>,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let custody = &self.custody;
        let mut forks = offer
            .history
            .iter()
            .flat_map(|leader| &leader.timeline.forks);
        let is_restored = forks
            .any(|fork| fork.kind == ForkKind::Restore && fork.epoch > custody.committed.epoch());
        // With Apache members, one ensemble can get a second lineage. Its history then continues the first.
        let may_continue =
            !is_restored && custody.presence(offer, custody.committed, None) != Presence::Absent;
        if custody.is_foreign(offer.lineage()) && !may_continue {
            return Err(self.refuse_leader(offer, out));
        }
        Ok(())
    }

    /// Refuses a prospective leader whose history has diverged, before it counts this server towards its quorum. A
    /// leader that is merely behind fails in discovery anyway.
    pub(crate) fn admit_candidate(
        &mut self,
        offer: Offer<'_>,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let custody = &self.custody;
        let has_diverged = offer.history.is_some_and(|leader| {
            let is_further = self.election.vote().epoch > Some(self.epochs.current())
                || leader.last.counter() > 0 && leader.last >= custody.committed;
            is_further && custody.presence(offer, custody.committed, None) == Presence::Absent
        });
        match has_diverged {
            true => Err(self.refuse_leader(offer, out)),
            false => Ok(()),
        }
    }

    /// Whether the leader may be of another ensemble, but the timelines cannot tell, so that the trees are compared. The
    /// leader has another lineage and a gap in its terms, or was founded with a timeline while this data has none.
    fn may_be_unrelated(&self, offer: Offer<'_>) -> bool {
        let custody = &self.custody;
        if custody.is_foreign(offer.lineage()) {
            return custody.presence(offer, custody.committed, None) == Presence::Unknown;
        }
        let first = offer
            .history
            .and_then(|leader| leader.timeline.terms.first());
        first.is_some_and(|term| term.base == Zxid::ZERO)
            && self.custody.timeline.terms.is_empty()
            && !self.shares_lineage(offer)
            && self.integrity.restored().is_none()
            && self.has_whole_history()
            && top_level_nodes(&self.db).next().is_some()
    }

    /// Refuses a leader that a quorum has elected although it lacks committed transactions of this server. `end` is
    /// the end of its history, if that is known from a snapshot.
    pub(crate) fn admit_leader(
        &mut self,
        offer: Offer<'_>,
        end: Option<Zxid>,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        self.admit_lineage(offer, out)?;
        let custody = &self.custody;
        let reuses_epoch = self.reuses_epoch(offer);
        let lacks_committed = match custody.presence(offer, custody.committed, end) {
            Presence::Absent => true,
            Presence::SameZxid | Presence::Unknown => {
                custody.needs_proof && !self.shares_lineage(offer)
            }
            Presence::Proven => custody.needs_proof && self.may_be_unrelated(offer),
        };
        match lacks_committed || reuses_epoch || self.is_tail_abandoned(offer) {
            true => Err(self.refuse_leader(offer, out)),
            false => Ok(()),
        }
    }

    /// Whether a forced recovery has left out logged transactions of this server. An incomplete history is set aside in
    /// any case, also after a person has given it up.
    fn is_tail_abandoned(&self, offer: Offer<'_>) -> bool {
        let last = self.custody.timeline.last_txn(self.log.last());
        let is_intact =
            self.has_whole_history() && self.integrity.restored().is_none() && last.counter() > 0;
        is_intact
            && offer
                .history
                .is_some_and(|h| h.timeline.has_abandoned(last))
    }

    /// Whether another leader has used the offered epoch too. A leader has all transactions of its own epoch.
    fn reuses_epoch(&self, offer: Offer<'_>) -> bool {
        offer.epoch == self.reported_zxid().epoch()
            && self.custody.presence(offer, self.log.last(), None) == Presence::Absent
    }

    /// Returns false only if [`Local::admit_snapshot`] will admit the snapshot `zxid`, whatever it contains.
    pub(super) fn may_refuse_snapshot(&self, offer: Offer<'_>, zxid: Zxid) -> bool {
        let custody = &self.custody;
        custody.needs_proof && !self.shares_lineage(offer)
            || custody.is_foreign(offer.lineage())
            || custody.presence(offer, custody.committed, Some(zxid)) == Presence::Absent
            || self.reuses_epoch(offer)
            || self.may_be_unrelated(offer)
    }

    fn shares_lineage(&self, offer: Offer<'_>) -> bool {
        let theirs = offer.history.and_then(|history| history.timeline.lineage);
        (self.custody.timeline.lineage.zip(theirs)).is_some_and(|(own, theirs)| own.id == theirs.id)
    }

    /// Admits a DIFF that continues the local history after `common`.
    pub(crate) fn admit_diff(
        &mut self,
        offer: Offer<'_>,
        common: Zxid,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        self.admit_leader(offer, None, out)?;
        if common < self.custody.floor()
            || self.may_be_unrelated(offer)
            || self.custody.presence(offer, common, None) == Presence::Absent
        {
            self.integrity.request_snapshot();
        }
        match self.integrity.wants_snapshot() {
            true => Err(Refusal(
                "the leader sent DIFF or TRUNC, but this server needs a snapshot",
            )),
            false => Ok(()),
        }
    }

    /// Admits a TRUNC, and starts truncating the log after `to`.
    pub(crate) fn truncate_log(
        &mut self,
        offer: Offer<'_>,
        to: Zxid,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        // An Apache leader may truncate and resend commits of its own epoch that it has not applied yet. In that case,
        // this server asks for a snapshot, which shows the real end of the leader's history.
        let committed = self.custody.floor();
        if to < committed && offer.history.is_none() && committed.epoch() != offer.epoch {
            return Err(self.refuse_leader(offer, out));
        }
        self.admit_diff(offer, to, out)?;
        if self.is_tree_large() {
            self.integrity.request_snapshot();
            return Err(Refusal(
                "it lacks the memory for TRUNC, and asks for a snapshot",
            ));
        }
        let keeps_tail = !self.custody.knows_tail
            || self.custody.presence(offer, self.log.last(), None) != Presence::Proven;
        self.submit_to_disk(DiskOp::Truncate { to, keeps_tail }, None, out);
        Ok(())
    }

    /// Admits a SNAP that, with the commits after it, ends at `end`. Returns the part of the local history to keep.
    pub(super) fn admit_snapshot(
        &mut self,
        offer: Offer<'_>,
        snapshot: &Database,
        end: Zxid,
        out: &mut Outputs,
    ) -> Result<SetAside, Refusal> {
        self.admit_leader(offer, Some(end), out)?;
        // A leader that has only inherited the lineage from a voter confirms it anew, which proves no common past.
        let lineage = offer.history.and_then(|history| history.timeline.lineage);
        let is_related = lineage.is_some() && lineage == self.custody.timeline.lineage
            || have_common_past(&self.db, snapshot);
        if !is_related && self.may_be_unrelated(offer) {
            return Err(self.refuse_leader(offer, out));
        }
        let leader_has = |zxid| match self.custody.presence(offer, zxid, Some(end)) {
            // Two restores can give different states the same zxid.
            _ if self.integrity.restored().is_some() => snapshot.digest() == self.db.digest(),
            Presence::Proven => true,
            Presence::SameZxid => is_related,
            Presence::Unknown => {
                offer.history.is_none() && is_related && has_write_since(snapshot, zxid)
            }
            Presence::Absent => false,
        };
        let after = self.custody.committed;
        let (last, timeline) = (self.log.last(), &self.custody.timeline);
        let is_accounted_for = self.custody.knows_tail
            || self.integrity.restored().is_some()
            || timeline.last_txn(last) <= after;
        // Without a mark, a whole epoch is not known to be committed. That is too much to let expire.
        let is_short_tail =
            after > Zxid::ZERO && (after.epoch() == last.epoch() || !timeline.terms.is_empty());
        Ok(if is_accounted_for && leader_has(last) {
            SetAside::Nothing
        } else if is_short_tail && leader_has(after) {
            SetAside::Tail { after }
        } else {
            SetAside::State
        })
    }

    /// Gives up the history and the epochs, so that any leader can replace them. The files are set aside then.
    pub(crate) fn abandon_history(&mut self, out: &mut Outputs) {
        self.custody = Custody::new(Timeline::default(), Zxid::ZERO);
        self.epochs.abandon();
        self.integrity.mark_abandoned();
        self.submit_to_disk(DiskOp::AbandonHistory, None, out);
    }
}

/// The paths of the root's children that clients have created.
fn top_level_nodes(db: &Database) -> impl Iterator<Item = String> {
    db.children("/")
        .filter(|name| name != "zookeeper")
        .map(|name| format!("/{name}"))
}

/// Whether a node was written at or after `zxid` in the same epoch, which shows that the history includes that zxid.
fn has_write_since(db: &Database, zxid: Zxid) -> bool {
    let is_since = |written: Zxid| written.epoch() == zxid.epoch() && written >= zxid;
    // The servers write `/zookeeper/config` outside of the history.
    let mut nodes = db
        .descendants("/")
        .filter(|(path, _)| !path.starts_with("/zookeeper"));
    nodes.any(|(_, node)| {
        let stat = node.stat();
        [stat.czxid, stat.mzxid, stat.pzxid]
            .map(Zxid::from_wire)
            .into_iter()
            .any(is_since)
    })
}

/// Whether two states share a session or a top-level node. Session ids and creation times come from clocks, so
/// unrelated ensembles share none.
fn have_common_past(a: &Database, b: &Database) -> bool {
    let creation = |db: &Database, path: &str| {
        db.node(path)
            .map(|node| (node.stat().czxid, node.stat().ctime))
    };
    a.sessions()
        .any(|(session, _)| b.session_timeout_ms(session).is_some())
        || top_level_nodes(a).any(|path| creation(a, &path) == creation(b, &path))
}
