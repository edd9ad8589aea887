//! The reasons for which a server refuses a leadership transfer.

use zk_wire::Sid;

/// The reason why a leadership transfer cannot begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferRefusal {
    /// This server does not lead.
    #[error("this server is not the leader")]
    NotLeader,
    /// This server is elected, but has no synchronized quorum yet.
    #[error("this server does not serve as the leader yet")]
    NotEstablished,
    /// This server runs standalone.
    #[error("there is no other server")]
    Standalone,
    /// The setting forbids transfers.
    #[error(
        "leadership transfer is turned off on this server; set quorate.leadershipTransfer=true"
    )]
    Disabled,
    /// Another transfer has not ended.
    #[error("a leadership transfer is already in progress")]
    InProgress,
    /// The requested successor is not a synchronized voter.
    #[error("server {0} is not a voter in sync with the leader")]
    UnfitSuccessor(Sid),
    /// No successor was requested, and no other voter is synchronized.
    #[error("no other voter is in sync")]
    NoSuccessor,
    /// A quorum reached no candidate before the timeout. A later request may succeed.
    #[error(
        "no quorum has connected to a successor in time; a voter may be slow, or a name may still resolve to an old \
         address"
    )]
    NoReachableSuccessor,
}
