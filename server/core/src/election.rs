//! Fast leader election (Apache's `FastLeaderElection`).
//!
//! Every voter starts by voting for itself, adopts any better vote that it receives, and broadcasts its new vote. Votes
//! are ordered by epoch, then zxid, then server id, so the winner has the longest history of the newest epoch. The
//! election ends when a quorum agrees on one vote: immediately if all voters agree, otherwise after 200 ms without a
//! better vote.
//!
//! A server that already has a leader replies with that leader. A looking server joins an existing leader only if a
//! quorum reports following it and the leader itself reports that it is leading.
//!
//! `eligibility.rs` has the rules of who may vote and lead, and `memory.rs` the state that outlives an election.
//!
//! During a reconfiguration, votes go to the voters of both the committed and the proposed config, and a quorum of each
//! must agree.
//!
//! Not implemented: Apache's oracle for two-server ensembles (`oraclePath`).

pub(crate) mod eligibility;
mod looking;
mod memory;
mod suffrage;
mod tally;
mod vote;

pub(crate) use looking::{Entrant, Looking, Outcome};
pub(crate) use memory::{ElectionMemory, NextRole, Successor};
pub(crate) use vote::Vote;
