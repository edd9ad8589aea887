//! Backups of a server's data in an object store, in the layout of Apache ZooKeeper.
//!
//! ```text
//! version-2/snapshot.<hex zxid>    a snapshot, as a server wrote it
//! version-2/log.<hex zxid>         committed transactions, the first one in the name
//! manifest/<hex zxid>.json         a chain: that snapshot, and the logs up to the next chain
//! manifest/agent.json              who writes here
//! ```
//! An object counts once a manifest names it, and never changes then. So whoever is killed between two uploads leaves
//! nothing behind but an object that the next attempt replaces.
//!
//! A chain goes on where the one before it ended, unless transactions were lost before they were uploaded: then it says
//! so, and nothing is restored to a point between the two.
//!
//! What is left out: any talk with the server. Whoever calls says up to where its transactions are committed.

mod agent;
mod archive;
mod catalog;
mod error;
mod keys;
mod manifest;
mod prove;
mod replay;
mod restore;
mod retention;
mod source;
mod store;
mod tail;
#[cfg(test)]
mod tests;
mod upload;

pub use agent::Place;
pub use archive::{Archive, Options, Pass, Server};
pub use catalog::{Catalog, Target};
pub use error::BackupError;
pub use keys::Keys;
pub use manifest::{Chain, Piece, Proof};
pub use object_store::client::{DnsError, DnsFuture, DnsResolver};
pub use prove::prove;
pub use replay::Replay;
pub use restore::{Origin, Restored, has_data, read_state, restore};
pub use store::Store;
