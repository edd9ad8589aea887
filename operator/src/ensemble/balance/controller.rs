//! The kube-rs controller that runs the balancer for the ensembles with `spec.rebalance`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::StreamExt;
use kube::ResourceExt;
use kube::runtime::controller::{Action, Config, Controller, Error};
use kube::runtime::watcher;
use quorate_crd::ZkEnsemble;

use super::{IDLE, Runs, step};
use crate::ensemble::context::Context;
use crate::ensemble::schedule::Schedule;
use crate::error::ReconcileError;
use crate::members::Members;
use crate::scope::api;

/// Number of ensembles in each watched namespace that take a round at once.
const CONCURRENCY: u16 = 8;

struct State<M> {
    context: Arc<Context<M>>,
    /// Nothing brings a round forward: clients need the time to reconnect.
    schedule: Schedule<()>,
    runs: Mutex<HashMap<String, Runs>>,
}

impl<M> State<M> {
    fn runs(&self) -> MutexGuard<'_, HashMap<String, Runs>> {
        // Ignore poisoning: entries are only ever replaced as a whole.
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn forget(&self, key: &str) {
        self.schedule.forget(key);
        self.runs().remove(key);
    }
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
        runs: Mutex::default(),
    });
    Controller::new(ensembles, watcher::Config::default())
        .with_config(Config::default().concurrency(CONCURRENCY))
        .run(run_one, |_, _, _| Action::requeue(IDLE), state.clone())
        .for_each(|result| {
            match result {
                Ok(_) => {}
                Err(Error::ObjectNotFound(object)) => {
                    state.forget(&format!("{}/{}", object.namespace.unwrap_or_default(), object.name));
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
        state.forget(&key);
        return Ok(Action::await_change());
    }
    if let Some(delay) = state.schedule.remaining(&key, &()) {
        return Ok(Action::requeue(delay));
    }
    let mut runs = state.runs().remove(&key).unwrap_or_default();
    let delay = step(&state.context, (&namespace, &name), &mut runs).await;
    state.runs().insert(key.clone(), runs);
    let delay = delay?;
    state.schedule.set(key, (), delay);
    Ok(Action::requeue(delay))
}
