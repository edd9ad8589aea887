//! Routes the Services of a running ensemble to the new servers during a live migration.
//!
//! The new servers first follow the old ensemble without a vote. Then each old server is stopped, and the new server
//! with the same id votes in its place. The old ensemble is never reconfigured, so it need not support reconfiguration.
//! `plan/migration.rs` decides the steps.

mod selectors;
mod services;

pub(super) use self::selectors::selector_patches;
pub(super) use self::services::endpoint_slices;
