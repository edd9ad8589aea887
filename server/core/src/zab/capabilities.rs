//! The extensions of Apache's protocol that both ends of a quorum connection support.

use zk_wire::quorum::LearnerInfo;

use crate::config::PeerConfig;

/// The negotiated extensions of one learner's link. The default, without any, describes an Apache server.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Capabilities {
    /// The packets `Sessions`, `DuplicateId` and `ForeignHistory`.
    pub(crate) sessions: bool,
    /// The learner checks and stores the leader's timeline.
    pub(crate) timeline: bool,
    /// Leadership transfer, digest comparison, and TRUNC across epochs.
    pub(crate) transfer: bool,
    /// The learner probes a successor on request, and answers probes.
    pub(crate) probes: bool,
    pub(crate) heartbeats: bool,
    /// A second connection for lease renewals, and reports of progress and capacity.
    pub(crate) lease_link: bool,
    pub(crate) early_commit: bool,
    /// A write of the learner can be refused without a transaction.
    pub(crate) unlogged_refusals: bool,
    /// Both servers have Keeper's extensions enabled.
    pub(crate) keeper: bool,
}

impl Capabilities {
    /// Combines the announcement of a learner with the settings `cfg` of the server to which it has connected.
    pub(crate) fn negotiate(info: &LearnerInfo, is_observer: bool, cfg: &PeerConfig) -> Self {
        let sessions = info.instance.is_some() && !cfg.like_apache;
        Self {
            sessions,
            timeline: Self::has_timeline(info, cfg),
            transfer: info.supports_transfer,
            probes: sessions && info.supports_probes,
            heartbeats: info.supports_heartbeats,
            lease_link: sessions && info.supports_lease_link,
            early_commit: info.commits_early && cfg.early_commit && !is_observer,
            unlogged_refusals: info.accepts_no_room,
            keeper: info.supports_keeper && cfg.keeper.is_some(),
        }
    }

    /// Whether both sides support timelines. The leader needs this before it admits the learner.
    pub(crate) fn has_timeline(info: &LearnerInfo, cfg: &PeerConfig) -> bool {
        info.instance.is_some() && !cfg.like_apache && info.has_timeline()
    }
}
