//! Checks safety invariants from the fake cluster's state and the calls that it receives, independently of the
//! operator's logic.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ensemble::membership::VOTER_ID_MAX;
use crate::ensemble::model::{too_many_observers_away, too_many_voters_away};

/// Records the events of a simulation and its first invariant violation.
#[derive(Clone, Debug, Default)]
pub(super) struct InvariantChecker {
    /// Event log for debugging a failed test.
    pub(super) scenario: Vec<String>,
    pub(super) wrong: Option<String>,
    /// Ids of the servers whose pods were deleted while they were serving, and that have not recovered yet.
    away: BTreeSet<u8>,
    /// The largest desired observer count since the last time that no deleted server was down.
    observers: usize,
    /// Whether the last written status had a completed bootstrap. Neither this flag nor the config version may regress.
    formed: bool,
    version: u64,
    /// For each server that received a bootstrap request, the instance id that the request named.
    reported: BTreeMap<u8, String>,
}

impl InvariantChecker {
    pub(super) fn tell(&mut self, what: String) {
        self.scenario.push(what);
    }

    pub(super) fn violation(&mut self, what: String) {
        self.scenario.push(format!("WRONG: {what}"));
        self.wrong.get_or_insert(what);
    }

    /// Records the disruptive action `what`, which is a violation unless `caller` holds the Lease.
    pub(super) fn disruptive(&mut self, caller: &str, holder: &str, what: &str) {
        self.tell(format!("{caller} {what}"));
        if caller != holder {
            self.violation(format!("{caller} {what}, and the Lease is with {holder:?}"));
        }
    }

    /// Records that the pod of serving server `id` was deleted, and checks that not too many servers are down at once.
    /// `observers` is the desired observer count.
    pub(super) fn takes_away(&mut self, id: u8, observers: usize) {
        self.away.insert(id);
        self.observers = self.observers.max(observers);
        let (voters, others) = self
            .away
            .iter()
            .partition::<Vec<u8>, _>(|id| **id <= VOTER_ID_MAX);
        if too_many_voters_away(voters.len()) {
            self.violation(format!("the voters {voters:?} are away at once"));
        }
        if too_many_observers_away(others.len(), self.observers) {
            self.violation(format!("the observers {others:?} are away at once"));
        }
    }

    /// Stops counting a deleted server as down once `is_back` reports that it has recovered or is no longer needed.
    pub(super) fn looks(&mut self, is_back: impl Fn(u8) -> bool) {
        self.away.retain(|id| !is_back(*id));
        if self.away.is_empty() {
            self.observers = 0;
        }
    }

    /// Records a bootstrap request to server `id`. It is a violation if the ensemble is already bootstrapped (`began`),
    /// or if the same server process gets a second request.
    pub(super) fn reported(&mut self, id: u8, instance_id: &str, began: bool) {
        if began {
            self.violation(format!(
                "server {id} is asked to begin, and the ensemble has begun"
            ));
        }
        if self.reported.insert(id, instance_id.to_owned()).as_deref() == Some(instance_id) {
            self.violation(format!("server {id} is asked to begin twice"));
        }
    }

    /// Checks a newly written status: a completed bootstrap must stay complete, and the config version must not
    /// decrease.
    pub(super) fn status(&mut self, status: &Value) {
        let formed = status.pointer("/formation/complete") == Some(&Value::Bool(true));
        let version = status
            .pointer("/membership/version")
            .and_then(Value::as_str);
        let version = version.and_then(|text| u64::from_str_radix(text, 16).ok());
        let version = version.unwrap_or(0);
        if (self.formed && !formed) || version < self.version {
            self.violation(format!("the record goes back to {status}"));
        }
        self.formed = formed;
        self.version = version;
    }
}
