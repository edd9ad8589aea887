//! The upgrade states of all ensembles, from which each one decides whether it is its turn.
//!
//! The states are stored in each ensemble's `status.upgrade`, so a restarted operator continues the rollout. This process's
//! decisions take precedence over the listed statuses, or two concurrent reconciles could both begin before either has
//! written its status.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Client, ResourceExt};
use quorate_crd::{Upgrade, UpgradeState, ZkEnsemble};

use super::turns::{Standing, Standings, Turns, is_pinned};
use crate::ensemble::validate::upgrade_rules::UpgradeRules;
use crate::error::{ApiResultExt, ReconcileError};
use crate::scope::{Scope, api};

/// Seconds for which a list of the ensembles is used.
const LIST_MAX_AGE_S: i64 = 30;

/// The upgrade states of the ensembles that this operator manages.
#[derive(Debug, Default)]
pub struct Fleet {
    scope: Scope,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    standings: Standings,
    /// The ensembles whose standing is a decision of this process, and not from a list.
    decided: BTreeSet<String>,
    /// The waiting ensembles that `next_due` has returned since their last decision.
    notified: BTreeSet<String>,
    listed_at: Option<Timestamp>,
}

impl Standing {
    /// Derives the standing of `object` towards the default `image`, if its `status.upgrade` is `upgrade`.
    pub(in crate::ensemble) fn of(
        object: &ZkEnsemble,
        upgrade: Option<&Upgrade>,
        image: &str,
    ) -> Self {
        let is_pinned = is_pinned(object, image);
        let formation = object.status.as_ref().and_then(|s| s.formation.as_ref());
        let is_formed = formation.is_some_and(|formation| formation.complete);
        let state = match upgrade {
            Some(upgrade) if upgrade.image == image => Some(upgrade.state),
            _ if is_pinned => None,
            // The status describes an earlier default image. A running or failed rollout keeps its turn for the new one.
            Some(Upgrade {
                state: state @ (UpgradeState::Rolling | UpgradeState::Failed),
                ..
            }) => Some(*state),
            Some(_) => Some(UpgradeState::Waiting),
            None => is_formed.then_some(UpgradeState::Waiting),
        };
        Self { state, is_pinned }
    }
}

impl Fleet {
    /// Creates the fleet of an operator that manages the ensembles in `scope`.
    pub fn new(scope: Scope) -> Self {
        Self {
            scope,
            state: Mutex::default(),
        }
    }

    /// Reads the standings of the ensembles that this process has not reconciled, unless they are recent. `lease`
    /// identifies this operator.
    pub(in crate::ensemble) async fn refresh(
        &self,
        client: &Client,
        (lease, image): (&str, &str),
        now: Timestamp,
    ) -> Result<(), ReconcileError> {
        let is_recent = |at| (0..LIST_MAX_AGE_S).contains(&now.duration_since(at).as_secs());
        if self.lock().listed_at.is_some_and(is_recent) {
            return Ok(());
        }
        let mut listed = Standings::new();
        for namespace in self.scope.watch_targets() {
            let ensembles = api::<ZkEnsemble>(client, namespace);
            let found = ensembles.list(&ListParams::default()).await;
            let found = match found.api_context("list the ZkEnsembles") {
                // The operator's role ends with a watched namespace.
                Err(error) if error.is_rejection() && namespace.is_some() => continue,
                found => found?,
            };
            for object in found {
                let status = object.status.as_ref();
                let operator = status.and_then(|status| status.operator.as_ref());
                if object.metadata.deletion_timestamp.is_none()
                    && operator.is_some_and(|operator| operator.lease == lease)
                {
                    let upgrade = status.and_then(|status| status.upgrade.as_ref());
                    let namespace = object.namespace().unwrap_or_default();
                    let home = format!("{namespace}/{}", object.name_any());
                    listed.insert(home, Standing::of(&object, upgrade, image));
                }
            }
        }
        let state = &mut *self.lock();
        (state.standings).retain(|home, _| state.decided.contains(home));
        listed.append(&mut state.standings);
        (state.standings, state.listed_at) = (listed, Some(now));
        Ok(())
    }

    /// Lets the ensemble `home` decide from the standings of the others, and records its new standing atomically.
    pub(in crate::ensemble) fn decide<T>(
        &self,
        rules: &UpgradeRules,
        home: &str,
        decide: impl FnOnce(&Turns<'_>) -> (Standing, T),
    ) -> T {
        let mut state = self.lock();
        let standings = &state.standings;
        let (standing, decision) = decide(&Turns {
            rules,
            standings,
            home,
        });
        state.standings.insert(home.to_owned(), standing);
        state.decided.insert(home.to_owned());
        state.notified.remove(home);
        decision
    }

    /// Returns a waiting ensemble in the `watched` namespace whose turn has come. No watch event signals that.
    pub(in crate::ensemble) fn next_due(
        &self,
        rules: &UpgradeRules,
        watched: Option<&str>,
    ) -> Option<String> {
        let mut state = self.lock();
        let standings = &state.standings;
        let (home, _) = standings.iter().find(|(home, standing)| {
            standing.state == Some(UpgradeState::Waiting)
                && state.decided.contains(*home)
                && !state.notified.contains(*home)
                && watched.is_none_or(|watched| home.split('/').next() == Some(watched))
                && Turns {
                    rules,
                    standings,
                    home,
                }
                .check()
                .is_ok()
        })?;
        let home = home.clone();
        state.notified.insert(home.clone());
        Some(home)
    }

    /// Drops an ensemble that was deleted or is managed by another operator.
    pub(super) fn forget(&self, home: &str) {
        let mut state = self.lock();
        state.standings.remove(home);
        state.decided.remove(home);
        state.notified.remove(home);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: no operation under this lock leaves the state half updated.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
