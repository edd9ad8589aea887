//! Migration from a running ensemble: its Services lead to the new servers.
//!
//! The new servers first follow it without a vote. Then each old server is stopped, and the new server with its id
//! votes in its place. The old ensemble is never reconfigured, so it does not matter whether it could be.
//! `plan/migration.rs` decides the steps.

mod selectors;
mod services;

pub(super) use self::selectors::selector_patches;
pub(super) use self::services::endpoint_slices;
