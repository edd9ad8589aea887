//! Sessions: those that all know as the leader tracks them, those that only this server knows, and
//! the ids of new ones.

mod check;
mod expiry;
mod ids;
mod local;
mod moves;
mod tracker;

pub(crate) use check::{LocalView, SessionCheck};
pub(crate) use ids::SessionIds;
pub(crate) use local::LocalSessions;
pub(crate) use moves::MoveTable;
pub(crate) use tracker::{Owner, SessionTracker};
