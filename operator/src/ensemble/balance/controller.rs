//! The kube-rs controller that runs the balancer for the ensembles with `spec.rebalance`.

use std::sync::Arc;

use futures::StreamExt;
use kube::ResourceExt;
use kube::runtime::controller::{Action, Config, Controller, Error};
use kube::runtime::watcher;
use quorate_crd::ZkEnsemble;

use super::schedule::Schedule;
use super::{IDLE, Runs, step};
use crate::ensemble::context::Context;
use crate::error::ReconcileError;
use crate::members::Members;
use crate::scope::api;

/// Number of ensembles in each watched namespace that take a round at once.
const CONCURRENCY: u16 = 64;

struct State<M> {
    context: Arc<Context<M>>,
    /// Nothing brings a round forward: clients need the time to reconnect.
    schedule: Schedule<Runs>,
}

/// Runs the controller for one namespace, or for the whole cluster if `namespace` is `None`, until it is dropped.
pub(in crate::ensemble) async fn run<M: Members>(
    context: Arc<Context<M>>,
    namespace: Option<&str>,
) {
    let ensembles = api::<ZkEnsemble>(&context.client, namespace);
    let state = Arc::new(State {
        context,
        schedule: Schedule::default(),
    });
    Controller::new(ensembles, watcher::Config::default())
        .with_config(Config::default().concurrency(CONCURRENCY))
        .run(run_one, |_, _, _| Action::requeue(IDLE), state.clone())
        .for_each(|result| {
            match result {
                Ok(_) => {}
                Err(Error::ObjectNotFound(object)) => {
                    state.schedule.take(&format!("{}/{}", object.namespace.unwrap_or_default(), object.name));
                }
                Err(Error::ReconcilerFailed(error, object)) => {
                    tracing::warn!(ensemble = object.name, namespace = object.namespace, %error, "cannot rebalance");
                    state.context.metrics.count_error(&error);
                }
                Err(error) => tracing::debug!(%error, "controller event"),
            }
            std::future::ready(())
        })
        .await;
}

async fn run_one<M: Members>(
    object: Arc<ZkEnsemble>,
    state: Arc<State<M>>,
) -> Result<Action, ReconcileError> {
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let key = format!("{namespace}/{name}");
    if object.spec.rebalance.is_none() {
        state.schedule.take(&key);
        return Ok(Action::await_change());
    }
    if let Some(delay) = state.schedule.remaining(&key) {
        return Ok(Action::requeue(delay));
    }
    let mut runs = state.schedule.take(&key).unwrap_or_default();
    let delay = step(&state.context, (&namespace, &name), &mut runs).await;
    // A failed round keeps its runs, and is due again at once.
    let due_in = delay.as_ref().copied().unwrap_or_default();
    state.schedule.set(key, runs, due_in);
    delay.map(Action::requeue)
}
