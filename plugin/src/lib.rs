//! `kubectl quorate`: looks at ensembles, transfers the leadership, restarts servers, opens a shell.
//!
//! ```text
//! arguments --> cluster (objects) ---+
//!               admin (servers) -----+--> view --> tree, advice --> text
//! ```
//! Only `cluster`, `admin`, `forward`, `exec` and the commands themselves talk to the outside; what is shown
//! follows from a view, and is made by functions without any other input.

pub mod admin;
pub mod advice;
mod agent;
pub mod arguments;
pub mod backup;
pub mod cluster;
mod confirm;
pub mod events;
mod exec;
pub mod failure;
pub mod forward;
#[cfg(test)]
mod made_up_api;
pub mod migrate;
pub mod names;
pub mod operators;
pub mod pods;
pub mod proxy;
pub mod recover;
pub mod report;
pub mod restart;
pub mod restore;
pub mod status;
pub mod text;
pub mod transfer;
pub mod tree;
pub mod view;
mod wait;
pub mod zk;
