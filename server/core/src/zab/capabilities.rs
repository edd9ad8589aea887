//! The extensions of Apache's protocol that both ends of a quorum connection support.

use zk_wire::quorum::LearnerInfo;

use crate::config::PeerConfig;

/// The negotiated extensions of one learner's link. The default, without any, describes an Apache server.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Capabilities {
    /// Both servers run Quorate. They exchange sessions and timelines, probe successors, and have a second connection
    /// for lease renewals and for reports of progress and capacity.
    pub(crate) quorate: bool,
    /// Leadership transfer, digest comparison, and TRUNC across epochs.
    pub(crate) transfer: bool,
    pub(crate) heartbeats: bool,
    pub(crate) early_commit: bool,
    /// A write of the learner can be refused without a transaction.
    pub(crate) unlogged_refusals: bool,
    /// Both servers have Keeper's extensions enabled.
    pub(crate) keeper: bool,
}

impl Capabilities {
    /// Combines the announcement of a learner with the settings `cfg` of the server to which it has connected.
    pub(crate) fn negotiate(info: &LearnerInfo, is_observer: bool, cfg: &PeerConfig) -> Self {
        Self {
            quorate: Self::are_both_quorate(info, cfg),
            transfer: info.supports_transfer,
            heartbeats: info.supports_heartbeats,
            early_commit: info.commits_early && cfg.early_commit && !is_observer,
            unlogged_refusals: info.accepts_no_room,
            keeper: info.supports_keeper && cfg.keeper.is_some(),
        }
    }

    /// Whether both servers run Quorate. The leader needs this before it admits the learner.
    pub(crate) fn are_both_quorate(info: &LearnerInfo, cfg: &PeerConfig) -> bool {
        info.instance.is_some() && !cfg.like_apache
    }
}
