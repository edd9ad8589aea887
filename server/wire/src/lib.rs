//! Types and codecs for ZooKeeper's wire protocols and file formats.
//!
//! Each module names the Apache class or record whose layout it must match. The codecs are written by hand, based on
//! the record definitions of Apache ZooKeeper 3.9 (`zookeeper.jute`) and on traffic captured from live servers.
//!
//! This crate does no I/O and does not interpret requests. Limits that are policy, such as the maximum frame size, are
//! parameters of the decoders.

pub mod client;
pub mod data;
pub mod digest_md5;
pub mod election;
pub mod error;
pub mod frame;
pub mod ids;
pub mod jute;
pub mod membership;
pub mod path;
pub mod properties;
pub mod quorum;
pub mod recovery;
mod secret;
pub mod snapshot;
pub mod tenant;
pub mod text_file;
pub mod timeline;
pub mod txn;

/// The Apache ZooKeeper release that Quorate's compatibility is tested against.
pub const APACHE_VERSION: &str = "3.9.7";

pub use data::{Acl, Id, Stat, StatPersisted};
pub use error::DecodeError;
pub use ids::{EnsembleId, Epoch, Round, SessionId, Sid, Xid, Zxid};
pub use secret::Secret;
