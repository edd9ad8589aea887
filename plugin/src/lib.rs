//! The `kubectl quorate` plugin: shows the status of ensembles, runs operations such as leadership transfers and
//! restarts, and opens a ZooKeeper shell.
//!
//! ```text
//! arguments --> cluster (objects) ---+
//!               admin (servers) -----+--> view --> tree, advice --> text
//! ```
//! I/O is confined to `cluster`, `admin`, `forward`, `exec`, `operators` and the commands with their helpers. The
//! status output is a pure function of a `View`.

pub mod admin;
pub mod advice;
mod agent;
pub mod arguments;
pub mod backup;
pub mod blocked;
pub mod bug_report;
pub mod cluster;
pub mod completion;
mod confirm;
pub mod drill;
pub mod events;
mod exec;
pub mod failure;
pub mod forward;
pub mod migrate;
#[cfg(test)]
mod mock_api;
pub mod names;
pub mod operators;
pub mod pods;
pub mod protect_sessions;
pub mod proxy;
pub mod rebalance;
pub mod recover;
pub mod report;
pub mod restart;
pub mod restore;
pub mod site;
pub mod status;
pub mod subtrees;
pub mod tenants;
pub mod text;
pub mod transfer;
pub mod tree;
pub mod view;
mod wait;
pub mod zk;
