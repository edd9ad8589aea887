//! Zab, ZooKeeper's atomic broadcast protocol (Junqueira, Reed and Serafini, DSN 2011).
//!
//! Every server must apply the same transactions in the same order, although servers crash and connections break. One
//! leader turns requests into transactions and replicates them to its learners (followers and observers). It prepares
//! each transaction on top of earlier ones that may still be uncommitted, so a change of leader may drop the end of a
//! history but never a transaction from its middle. The paper calls this primary order.
//!
//! Each leadership has its own epoch, and a zxid is an epoch plus a counter. Besides its log, a server persists
//! `acceptedEpoch`, its promise to follow no earlier epoch, and `currentEpoch`, the last epoch whose initial history it
//! has. Histories are ordered by (`currentEpoch`, last zxid).
//!
//! # Phases
//!
//! An election (`election.rs`) only picks a prospective leader, which then runs three phases.
//!
//! 1. **Discovery.** A quorum reports its `acceptedEpoch`, and the leader picks a higher epoch. Each learner persists
//!    that promise and replies with the end of its history. The leader needs a quorum with no newer history than its
//!    own. That quorum overlaps every quorum that committed a transaction, so the leader has all of them.
//! 2. **Synchronization.** The leader makes each learner's history equal to its own: DIFF appends, TRUNC first removes
//!    an uncommitted tail, and SNAP replaces the whole state. Once a quorum has this history and the new `currentEpoch`
//!    on disk, the history is committed, the leader is established, and clients are served.
//! 3. **Broadcast.** The leader proposes transactions without waiting for earlier ones, and commits each once a quorum
//!    has it on disk. Observers receive only committed transactions, from the leader or, if `observerMasterPort` is
//!    set, from a follower. A learner that joins later does the same handshake, without waiting for a quorum.
//!    If a backup needs its log, it repeats ACKEPOCH and DIFF until it has caught up (`leader/segments.rs`).
//!
//! ```text
//! phase            paper      packet                      zk_wire::quorum::Packet
//! discovery        CEPOCH     FOLLOWERINFO, OBSERVERINFO  FollowerInfo, ObserverInfo
//!                  NEWEPOCH   LEADERINFO                  LeaderInfo
//!                  ACK-E      ACKEPOCH                    AckEpoch
//! synchronization  NEWLEADER  DIFF, TRUNC or SNAP,        Diff, Trunc, Snap
//!                             then NEWLEADER              NewLeader
//!                  ACK-LD     ACK of zxid (epoch, 0)      Ack
//!                  COMMIT-LD  UPTODATE                    UpToDate
//! broadcast        PROPOSE    PROPOSAL                    Proposal
//!                  ACK        ACK                         Ack
//!                  COMMIT     COMMIT, INFORM (observers)  Commit, Inform
//! ```
//!
//! A reconfiguration is a transaction. Until it commits, the leader needs a quorum of both the old and the new config
//! in every phase (`ensemble.rs`; `leader/epoch_acks.rs` covers joining members with a newer history). It is committed
//! by COMMITANDACTIVATE (INFORMANDACTIVATE for observers), which also names the leader of the new config.
//!
//! # Invariants
//!
//! - An epoch has at most one established leader. `acceptedEpoch` never decreases, and a learner that has already
//!   accepted an epoch does not count towards the ACKEPOCH quorum for that epoch again.
//! - A promise, a proposal or NEWLEADER is acknowledged only once it is durable. This includes the leader's own
//!   acknowledgements.
//! - On NEWLEADER, a learner writes the history, then `currentEpoch`, and then acknowledges. An epoch without its
//!   history could win an election with too little data (`learner/new_leader.rs`).
//! - Transactions are logged, committed and applied in zxid order, without gaps within an epoch.
//! - An acknowledgement counts only while it describes the follower's disk. The leader discards a follower's older
//!   links and acknowledgements before it synchronizes that follower again (`leader/admission.rs`).
//! - A server that may have lost acknowledged data counts towards an election, and towards the ACKEPOCH quorum, only
//!   if all voters take part, or if it is new and the witnesses overlap every quorum. It begins an epoch only after
//!   those witnesses (`election/eligibility.rs`).
//! - A learner refuses a leader that lacks one of its committed transactions (`local/custody.rs`).
//! - Timeouts and election results affect only the liveness of Zab. A prospective leader that lacks a committed
//!   transaction fails in discovery.
//!
//! The simulator checks the resulting guarantees (`server/sim/src/invariants/`).
//!
//! # Beyond Apache ZooKeeper
//!
//! Quorate and Apache servers can form one ensemble: a learner announces the extensions that it supports in
//! FOLLOWERINFO, and the leader uses only those. `docs/internals/safety.md` argues why the extensions are safe.
//!
//! - `sync` is linearizable, because a quorum confirms the leader before it answers (`leader/confirmation.rs`). Under
//!   an Apache leader, a learner has an empty multi committed instead, unless the two servers are a quorum
//!   (`learner/barrier.rs`).
//! - The same confirmation renews session leases. Session reconnects are replicated, so that client connections can
//!   outlive a leader (`leader/sessions.rs`).
//! - A follower that is a quorum together with the leader commits a transaction as soon as both have it on disk, one
//!   round trip before the COMMIT arrives (`leader/early_commit.rs`).
//! - A leadership transfer replaces the election, but none of the three phases. The leader also transfers to itself to
//!   start a new epoch before its zxids run out (`leader/transfer.rs`).
//! - Heartbeats detect failures sooner than `syncLimit` (`heartbeat.rs`), and a leader whose disk stalls steps down
//!   (`leader/step_down.rs`).
//! - A server whose tree digest differs from a quorum's discards its state (`leader/comparison.rs`).
//! - A second running server with the id of a serving learner is rejected (`leader/admission.rs`).
//!
//! # Left out
//!
//! - Unlike in the paper, a leader never fetches a newer history from a follower. As in Apache, the election is
//!   expected to pick the newest history. If too many voters have a newer one, the leader steps down.
//! - Byzantine faults, and Apache's oracle for two-server ensembles (`oraclePath`).
//! - IO. The shell carries out sends and disk writes, and reports durability as an input (`io.rs`). Preparing
//!   transactions is in `request/`, and applying them is in `db/`.

mod capabilities;
pub(crate) mod leader;
pub(crate) mod learner;
mod serve_learners;
mod sessions;
mod synchronize;

pub(crate) use sessions::Renewer;

/// Once the core has produced this many outputs for one input event, further commits are deferred to a later input. A
/// single commit can notify every connection.
const OUTPUTS_MAX: usize = 16_384;
