//! The invariants that every run must satisfy, one per module. Most modules cite their source and test their checker
//! against a hand-made violation.
//!
//! `Checks` feeds the checkers with the actions of servers and clients, and the first violation ends the run. The
//! checkers do not inspect the core's internal state. They observe logs, epochs, packets and replies.

use std::collections::BTreeMap;
use std::fmt;

pub(crate) mod agreement;
pub(crate) mod configs;
pub(crate) mod container_cleanup;
pub(crate) mod convergence;
pub(crate) mod damage_reports;
pub(crate) mod durability;
pub(crate) mod empty_disk;
pub(crate) mod epochs;
pub(crate) mod exactly_once;
pub(crate) mod failover;
pub(crate) mod flow_control;
pub(crate) mod keeper_replies;
pub(crate) mod keeper_support;
pub(crate) mod leadership;
pub(crate) mod ledger;
pub(crate) mod liveness;
pub(crate) mod local_sessions;
pub(crate) mod mutual_exclusion;
pub(crate) mod persistent_watches;
pub(crate) mod progress;
pub(crate) mod protocol_errors;
pub(crate) mod real_time;
pub(crate) mod replies;
pub(crate) mod restore;
pub(crate) mod session_expiry;
pub(crate) mod session_order;
pub(crate) mod stays_connected;
pub(crate) mod total_order;
pub(crate) mod transfer;
pub(crate) mod watches;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// A description of the observed behavior that violates the invariant.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// The result of an invariant check.
pub(crate) type CheckResult = Result<(), Violation>;

/// Returns a violation of `invariant` if `holds` is false.
pub(crate) fn ensure(
    holds: bool,
    invariant: &'static str,
    detail: impl FnOnce() -> String,
) -> CheckResult {
    if holds {
        return Ok(());
    }
    Err(Violation {
        invariant,
        detail: detail(),
    })
}

/// Swaps the entries of servers `a` and `b` in a per-server map.
fn swap_servers<T>(known: &mut BTreeMap<u8, T>, a: u8, b: u8) {
    let (of_a, of_b) = (known.remove(&a), known.remove(&b));
    known.extend(of_a.map(|value| (b, value)));
    known.extend(of_b.map(|value| (a, value)));
}
