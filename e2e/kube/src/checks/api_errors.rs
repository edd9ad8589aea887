//! Restarts the API server and injects 409, 429 and 500 errors while an ensemble under load is restarted, scaled and
//! reconfigured. Every spec change must converge, and at most one voter may be unavailable at a time.

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_testkit::cluster::control_plane::restart_api_server;
use quorate_testkit::cluster::faulty_api::FaultyApiProxy;
use quorate_testkit::random::Random;

use super::faults::delete_by_force;
use super::operators::operator_pods;
use super::{CheckContext, READY_LIMIT, spec_changes};
use crate::OPERATOR_NAMESPACE;

/// Maximum API server downtime, and maximum delay before it is killed, in milliseconds.
const PAUSE_MAX_MS: usize = 6000;

/// Minimum number of injections of each fault for the check to be meaningful.
const INJECTIONS_MIN: u64 = 3;

/// Kills and restarts the API server during each spec change.
pub(super) fn api_server_is_restarted(context: &CheckContext<'_>) -> Result<String> {
    let mut random = Random::new(1);
    let mut restarts = 0;
    let figures = spec_changes::under_load(context, "/restarted-api", || {
        let restart = || {
            let mut pause = || Duration::from_millis(random.below(PAUSE_MAX_MS) as u64);
            // The random delay interrupts the operator at a different step each time.
            std::thread::sleep(pause());
            restarts += 1;
            restart_api_server(context.progress, context.layout, pause())
        };
        spec_changes::apply_all(context, restart, || Ok(()))
    })?;
    Ok(format!("{restarts} restarts of the API server, {figures}"))
}

/// Applies the spec changes while a proxy between the operators and the API server injects errors.
pub(super) fn api_server_returns_errors(context: &CheckContext<'_>) -> Result<String> {
    let bad = FaultyApiProxy::start(context.layout, 1)?;
    reconnect_operators(context)?;
    let figures = spec_changes::under_load(context, "/api-errors", || {
        spec_changes::apply_all(context, || Ok(()), || Ok(()))
    })?;
    let dealt = bad.dealt().to_string();
    ensure!(
        bad.dealt().rarest() >= INJECTIONS_MIN,
        "too few faults to have been a test: {dealt}"
    );
    drop(bad);
    reconnect_operators(context)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    Ok(format!("{dealt}; {figures}"))
}

/// Restarts the operators, because their open connections are not rerouted when the proxy is added or removed.
fn reconnect_operators(context: &CheckContext<'_>) -> Result<()> {
    let kubectl = context.zke.kubectl;
    delete_by_force(kubectl, OPERATOR_NAMESPACE, &operator_pods(kubectl)?)
}
