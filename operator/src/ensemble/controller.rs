//! The kube-rs controller around `reconcile`: its watches, concurrency, timeout and backoff.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::{join, join_all};
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::runtime::controller::{self, Action, Config, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use quorate_crd::{ENSEMBLE_LABEL, ZkEnsemble};

use super::build::MANAGED_BY_SELECTOR;
use super::{Context, balance, lag_poll, reconcile, tenant};
use crate::error::{ReconcileError, with_timeout};
use crate::members::Members;
use crate::scope::{Scope, api};

/// Backoff after the first failed reconcile; doubles with each consecutive failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// Maximum backoff, kept short so that reconciles resume soon after the API server recovers.
const BACKOFF_MAX: Duration = Duration::from_secs(20);

/// Watch events within this window trigger a single reconcile; a pod rollout produces them in bursts.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// Number of concurrent reconciles in each watched namespace, or in the cluster. An ensemble has one at a time, which
/// waits for seconds if its servers are unreachable.
const CONCURRENCY: u16 = 64;

/// Timeout of one reconcile; leaves room for a reconfiguration, which takes up to 35 s. On expiry the reconcile is
/// cancelled, as if the operator had been killed, and retried.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);

/// The reconcile context plus each ensemble's count of consecutive failures.
struct ControllerState<M> {
    context: Arc<Context<M>>,
    failures: Mutex<HashMap<String, u32>>,
}

/// Runs all controllers until `shutdown` resolves and the ensembles' reconciles in progress have finished.
pub async fn run<M: Members + Clone>(
    context: Arc<Context<M>>,
    scope: &Scope,
    shutdown: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let state = Arc::new(ControllerState {
        context,
        failures: Mutex::new(HashMap::new()),
    });
    let shutdown = shutdown.shared();
    let (context, namespaces) = (&state.context, scope.watch_targets());
    let ensembles =
        (namespaces.iter()).map(|namespace| run_in(*namespace, state.clone(), shutdown.clone()));
    let balancers =
        (namespaces.iter()).map(|namespace| balance::controller::run(context.clone(), *namespace));
    tokio::select! {
        _ = join_all(ensembles) => {}
        _ = join(tenant::controller::run(context, scope), join_all(balancers)) => {}
    }
}

/// Runs the controller for one namespace, or for the whole cluster if `namespace` is `None`.
async fn run_in<M: Members + Clone>(
    namespace: Option<&str>,
    state: Arc<ControllerState<M>>,
    shutdown: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let client = &state.context.client.clone();
    let managed = watcher::Config::default().labels(MANAGED_BY_SELECTOR);
    let config = Config::default()
        .debounce(DEBOUNCE)
        .concurrency(CONCURRENCY);
    let gone = state.clone();
    let ensembles = api::<ZkEnsemble>(client, namespace);
    Controller::new(ensembles, watcher::Config::default())
        .with_config(config)
        .owns(api::<StatefulSet>(client, namespace), managed.clone())
        .owns(api::<Service>(client, namespace), managed.clone())
        .owns(api::<ConfigMap>(client, namespace), managed.clone())
        .owns(
            api::<PodDisruptionBudget>(client, namespace),
            managed.clone(),
        )
        .owns(api::<NetworkPolicy>(client, namespace), managed.clone())
        .watches(api::<Pod>(client, namespace), managed, |pod| {
            ensemble_of(&pod)
        })
        .reconcile_on(lag_poll::triggers(
            state.context.clone(),
            namespace.map(str::to_owned),
        ))
        .graceful_shutdown_on(shutdown)
        .run(run_one, back_off, state)
        .for_each(|result| {
            let forget = |namespace: &str, name: &str| gone.context.forget(namespace, name);
            handle_result(&result, forget, &gone.failures);
            std::future::ready(())
        })
        .await;
}

/// Handles one result of the controller stream. Errors are logged at debug level only: `back_off` already logs failed
/// reconciles.
fn handle_result<T>(
    result: &Result<T, controller::Error<ReconcileError, watcher::Error>>,
    forget: impl Fn(&str, &str),
    failures: &Mutex<HashMap<String, u32>>,
) {
    match result {
        Ok(_) => {}
        // The ZkEnsemble was deleted and will not be reconciled again, so drop its state here.
        Err(controller::Error::ObjectNotFound(object)) => {
            let namespace = object.namespace.as_deref().unwrap_or_default();
            forget(namespace, &object.name);
            lock(failures).remove(&format!("{namespace}/{}", object.name));
        }
        Err(error) => tracing::debug!(%error, "controller event"),
    }
}

/// Maps a pod to its ensemble by label, because the pod's owner reference points to the StatefulSet.
fn ensemble_of(pod: &Pod) -> Option<ObjectRef<ZkEnsemble>> {
    let name = pod.labels().get(ENSEMBLE_LABEL)?;
    Some(ObjectRef::new(name).within(&pod.namespace()?))
}

async fn run_one<M: Members + Clone>(
    object: Arc<ZkEnsemble>,
    state: Arc<ControllerState<M>>,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let namespace = object
        .namespace()
        .ok_or(ReconcileError::Incomplete("namespace"))?;
    let name = object.name_any();
    let context = &state.context;
    let reconcile = async {
        match context.traces.client(&context.client) {
            Some(client) => {
                let traced = Context {
                    client,
                    ..(**context).clone()
                };
                reconcile(&traced, &namespace, &name).await
            }
            None => reconcile(context, &namespace, &name).await,
        }
    };
    let reconcile = with_timeout(RECONCILE_TIMEOUT, reconcile);
    let traces = &context.traces;
    let result = traces.reconcile(&namespace, &name, reconcile).await;
    state
        .context
        .metrics
        .record_reconcile(started.elapsed(), result.as_ref().err());
    if result.is_ok() {
        lock(&state.failures).remove(&format!("{namespace}/{name}"));
    }
    result
}

fn back_off<M: Members + Clone>(
    object: Arc<ZkEnsemble>,
    error: &ReconcileError,
    state: Arc<ControllerState<M>>,
) -> Action {
    let key = format!(
        "{}/{}",
        object.namespace().unwrap_or_default(),
        object.name_any()
    );
    let mut failures = lock(&state.failures);
    let count = failures.entry(key.clone()).or_insert(0);
    *count = count.saturating_add(1);
    let wait = backoff_delay(*count, RandomState::new().hash_one(&key));
    tracing::warn!(ensemble = %key, failures = *count, wait_ms = wait.as_millis(), %error,
        "reconcile failed");
    Action::requeue(wait)
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // Ignore poisoning: a panic cannot leave the failure counts inconsistent.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Exponential backoff with jitter: between half and all of the nominal delay, so that ensembles that failed together
/// do not retry together.
fn backoff_delay(failures: u32, random: u64) -> Duration {
    let doublings = failures.saturating_sub(1).min(16);
    let step = BACKOFF_MIN.saturating_mul(1 << doublings).min(BACKOFF_MAX);
    let half = step / 2;
    let jitter_ms = random % (u64::try_from(half.as_millis()).unwrap_or(u64::MAX).max(1));
    half + Duration::from_millis(jitter_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::status::compose_blocked;
    use crate::fixtures::{ensemble, now};
    use crate::metrics::{MetricInputs, Metrics};

    #[test]
    fn deleting_an_ensemble_drops_its_metrics_and_failure_count() {
        let metrics = Metrics::new().unwrap();
        let object = ensemble(3);
        let status = compose_blocked(
            &object,
            quorate_crd::Reason::InvalidSpec,
            "for the test",
            now(),
        );
        metrics.update_ensemble(&object, &status, &MetricInputs::default(), now());
        let failures = Mutex::new(HashMap::from([("default/demo".to_owned(), 3)]));
        let shown = || metrics.text().unwrap().contains("zke_");
        let deleted = |name: &str| {
            let object = ObjectRef::<ZkEnsemble>::new(name).within("default");
            let error = controller::Error::ObjectNotFound(Box::new(object.erase()));
            handle_result::<()>(&Err(error), |ns, name| metrics.forget(ns, name), &failures);
        };
        deleted("other");
        assert!(shown() && !lock(&failures).is_empty());
        deleted("demo");
        assert!(!shown() && lock(&failures).is_empty());
    }

    #[tokio::test]
    async fn hung_reconcile_fails_with_a_timeout_error() {
        let limit = Duration::from_millis(5);
        let hangs = std::future::pending::<Result<(), ReconcileError>>();
        let ended = with_timeout(limit, hangs).await.unwrap_err();
        assert_eq!(ended.kind(), "too_long");
        assert!(with_timeout(limit, async { Ok(()) }).await.is_ok());
    }

    #[test]
    fn backoff_doubles_with_jitter_up_to_a_maximum() {
        for (failures, low_ms, high_ms) in [
            (1, 500, 1000),
            (2, 1000, 2000),
            (5, 8000, 16000),
            (40, 10_000, 20_000),
        ] {
            for random in [0, 1, 12345, u64::MAX] {
                let wait = backoff_delay(failures, random).as_millis();
                assert!(
                    (low_ms..=high_ms).contains(&wait),
                    "{failures} failures: {wait} ms"
                );
            }
        }
    }
}
