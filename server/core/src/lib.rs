//! The deterministic core of a ZooKeeper ensemble member.
//!
//! [`Peer`] makes every decision of a server: election, discovery, synchronization, broadcast, request preparation,
//! sessions, watches and the tree. It is a sans-IO state machine, without a clock, socket, file, thread or random
//! source. A shell feeds it [`Input`]s together with the time, and carries out its [`Output`]s:
//!
//! ```text
//!   sockets, disk, clock                                   sockets, disk
//!         |                                                      ^
//!         v                                                      |
//!      Input ---> Peer::handle(now, input, out) ---> Outputs: Disk, ToLink, ToClient, Notify ..
//! ```
//!
//! There are two shells: the server (tokio and real disks) and the simulator (a seeded world). The same inputs produce
//! the same outputs, byte for byte.
//!
//! Durability is an input: the core emits a message that promises durability only after [`Input::DiskDone`] has
//! reported the write. Only the core sends acknowledgements, so a shell cannot acknowledge too early.
//!
//! Sources: Reed and Junqueira, "A simple totally ordered broadcast protocol" (LADIS 2008); Junqueira, Reed, Serafini,
//! "Zab: High-performance broadcast for primary-backup systems" (DSN 2011); and the behaviour of Apache ZooKeeper 3.9.

pub mod audit;
pub mod capacity;
pub mod config;
pub mod db;
mod dialect;
mod election;
mod ensemble;
mod hash;
mod heartbeat;
pub mod hosts;
pub mod io;
mod local;
mod namespaces;
mod peer;
mod reply_frame;
pub mod report;
mod request;
pub mod sasl;
mod session;
pub mod site;
pub mod socket;
pub mod status;
pub mod time;
pub mod trust;
mod virtual_nodes;
pub mod vote_move;
mod watch;
mod zab;

pub use config::{
    AuthSettings, Credentials, DigestAlgorithm, HistoryLimits, HoldSettings, KeeperSettings,
    NodeSettings, PeerConfig, ReconfigSettings, Secret, SessionModes,
};
pub use db::{
    Database, HistoryState, PartLoader, Recovery, RecoveryBuilder, SnapshotChunks, SnapshotPart,
    VoteAfterLoss,
};
pub use dialect::Dialect;
pub use ensemble::Configs;
pub use io::{
    ClientFrame, CloseCause, ConnId, Discarded, DiskOp, DiskSeq, Input, LargeRead, LargeReply,
    LinkId, MemoryPressure, Output, Outputs, SHED_REASON, SharedRead, ShedScope,
};
pub use peer::Peer;
pub use reply_frame::{ReplyFrame, SharedValue};
pub use sasl::NONCE_LEN;
pub use status::{Blocker, ElectionCause, HoldEndReason, PeerEvent, Status};
pub use time::{Mono, Now};
