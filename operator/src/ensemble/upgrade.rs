//! Chooses the image of an ensemble when the operator's default image changes.
//!
//! An ensemble without `spec.image` keeps the image that it runs until it gets a *turn*. The planner sees only the chosen
//! image, so the spec's own changes roll out as usual meanwhile. `context/turns.rs` has the order, the concurrency and the
//! brake, and `progress.rs` the states of one ensemble. Like `images.rs`, both are pure.
//!
//! - A turn is in the status before any object gets the image.
//! - A turn lasts only while the ensemble can restart its servers, so no trouble of its own delays another ensemble.
//! - Only a pod that fails on the image during a turn stops the others.

mod images;
mod progress;

use quorate_crd::{Reason, Upgrade, UpgradeState, ZkEnsemble};

use self::images::Images;
use self::progress::Progress;
use super::condition::Finding;
use super::context::turns::Standing;
use super::context::{Context, name_of};
use super::observe::Observed;
use super::validate::ValidatedEnsemble;
use crate::error::ReconcileError;

/// The result of the stage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decision {
    /// The image that new pods get.
    pub(super) image: String,
    /// The new `status.upgrade`.
    pub(super) status: Option<Upgrade>,
    /// The reason why no healthy server gets the default image now.
    pub(super) wait: Option<Finding>,
}

/// Gives `ensemble` the image that it has unless it gets a turn.
pub(super) fn keep_image<M>(
    context: &Context<M>,
    object: &ZkEnsemble,
    mut ensemble: ValidatedEnsemble,
    observed: &Observed,
) -> ValidatedEnsemble {
    ensemble.image = progress(context, object, &ensemble, observed).kept_image();
    ensemble
}

/// Takes, keeps or gives up the ensemble's turn, and applies the result to `ensemble`.
///
/// # Errors
///
/// Fails if the other ensembles cannot be listed.
pub(super) async fn decide<M>(
    context: &Context<M>,
    object: &ZkEnsemble,
    ensemble: &mut ValidatedEnsemble,
    observed: &Observed,
) -> Result<Decision, ReconcileError> {
    let (fleet, defaults) = (&context.fleet, &context.defaults);
    let progress = progress(context, object, ensemble, observed);
    if progress.needs_turn() {
        let operator = (&*context.leadership.lease_name(), progress.image);
        (fleet.refresh(&context.client, operator, progress.now)).await?;
    }
    let decision = fleet.decide(&defaults.upgrade, &ensemble.home(), |turns| {
        let decision = progress.decide(turns);
        let standing = Standing::of(object, decision.status.as_ref(), progress.image);
        (standing, decision)
    });
    log_change(object, decision.status.as_ref());
    // While the pods' images differ, any restart would continue the upgrade.
    let is_halfway = !progress.images.are_all(&decision.image);
    ensemble.updates.upgrade_hold = decision.wait.clone().filter(|_| is_halfway);
    ensemble.image.clone_from(&decision.image);
    Ok(decision)
}

/// Ends the turn of an ensemble that the operator leaves unchanged for `reason`, and returns its `status.upgrade`.
///
/// # Errors
///
/// Fails if the object has no name.
pub(super) fn skip<M>(
    context: &Context<M>,
    object: &ZkEnsemble,
    reason: Reason,
) -> Result<Option<Upgrade>, ReconcileError> {
    let ((namespace, name), defaults) = (name_of(object)?, &context.defaults);
    let upgrade = progress::of_blocked(object, reason, &defaults.server_image);
    let standing = Standing::of(object, upgrade.as_ref(), &defaults.server_image);
    let home = format!("{namespace}/{name}");
    (context.fleet).decide(&defaults.upgrade, &home, |_| (standing, ()));
    log_change(object, upgrade.as_ref());
    Ok(upgrade)
}

fn progress<'a, M>(
    context: &'a Context<M>,
    object: &'a ZkEnsemble,
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
) -> Progress<'a> {
    let now = (context.clock)();
    Progress {
        images: Images::read(ensemble, observed, now),
        object,
        ensemble,
        observed,
        image: &context.defaults.server_image,
        now,
    }
}

fn log_change(object: &ZkEnsemble, upgrade: Option<&Upgrade>) {
    let before = object.status.as_ref().and_then(|s| s.upgrade.as_ref());
    let state = |upgrade: Option<&Upgrade>| upgrade.map_or(UpgradeState::Done, |u| u.state);
    if let Some(Upgrade { image, message, .. }) =
        upgrade.filter(|_| state(upgrade) != state(before))
    {
        tracing::info!(ensemble = object.metadata.name, namespace = object.metadata.namespace, image,
            state = ?state(upgrade), why = message, "the upgrade's state changed");
    }
}
