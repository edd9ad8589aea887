//! Tests that run the whole operator in the simulated world of `model`. The ensemble must converge to its spec, and
//! the model must find no violation of an invariant.
//!
//! - `process` and `scenario` run successive operator processes, which crash, get an error or hang at a failpoint.
//! - `harness` interleaves reconciles with other events, for `walks` and the tests of `plan/site`; `seeds` repeats them.
//!   `probes` tests the conditions that they write.
//! - All other modules contain tests.

mod api_errors;
mod crashes;
mod credentials;
mod failpoint_coverage;
mod fleet;
pub(super) mod harness;
mod hung_calls;
mod leader_changes;
mod manual_edits;
mod migrations;
mod namespace_deletion;
mod peer_tls;
mod pod_dry_runs;
mod privileges;
mod probes;
mod process;
mod rebalancing;
mod recreated;
mod rejected_objects;
mod scenario;
pub(super) mod seeds;
mod settings;
mod sites;
mod tenants;
mod two_operators;
mod upgrades;
mod walks;
