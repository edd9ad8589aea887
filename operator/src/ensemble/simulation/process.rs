//! Runs one simulated operator process, from acquiring the Lease until it converges, crashes or loses the Lease.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kube::runtime::controller::Action;
use kube::runtime::events::{Recorder, Reporter};
use serde_json::Value;
use tokio::time::timeout;

use crate::ensemble::model::api::client;
use crate::ensemble::model::members::FakeMembers;
use crate::ensemble::model::{NAME, NAMESPACE, World, clock};
use crate::ensemble::plan::REQUEUE_IDLE;
use crate::ensemble::{Context, reconcile};
use crate::failpoints::{FailpointMembers, Failpoints, Killed};
use crate::key::{self, OperatorKey};
use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::traces::ReconcileTraces;

/// Virtual time between reconciles, in seconds.
const RECONCILE_INTERVAL_S: i64 = 3;

/// Virtual time, in seconds, that passes after a reconcile that has changed nothing. It is long enough for a new ready pod to
/// count as stable.
const WAITING_INTERVAL_S: i64 = 10;

/// The ensemble counts as converged after more than this many consecutive idle reconciles.
const CONVERGED_STREAK: u32 = 2;

/// Timeout, in real time, of one attempt to acquire the Lease.
const ACQUIRE_WITHIN: Duration = Duration::from_millis(20);

/// Maximum number of attempts to acquire the Lease.
const ACQUIRE_MAX: u32 = 40;

/// The reason why a simulated operator process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProcessExit {
    /// The ensemble has converged after all spec edits.
    Converged,
    /// The process was killed at a failpoint.
    Killed,
    /// The process lost the Lease.
    LostLease,
    /// The process failed to start.
    Failed(String),
    /// The process used up its allowed number of reconciles.
    Exhausted,
}

/// Builds the reconcile context of the simulated operator process `name`.
pub(super) fn context(
    world: &World,
    name: &str,
    failpoints: &Failpoints,
    leadership: Arc<Leadership>,
    key: OperatorKey,
) -> Context<FailpointMembers<FakeMembers>> {
    let client = client(world, name, failpoints);
    let reach = FakeMembers {
        worlds: vec![world.clone()],
        caller: name.to_owned(),
    };
    let mut defaults = crate::fixtures::defaults();
    defaults.key = key;
    defaults.issuing = world.cluster().rules.clone();
    Context {
        client: client.clone(),
        members: FailpointMembers::new(reach, failpoints.clone()),
        leadership,
        defaults,
        metrics: Metrics::new().unwrap(),
        clock,
        recorder: Recorder::new(client, Reporter::from("quorate-operator")),
        cache: Arc::default(),
        ownership: Arc::default(),
        fleet: Arc::default(),
        traces: ReconcileTraces::default(),
    }
}

/// Creates a leader election candidate with the identity `name` for the default Lease.
pub(super) fn leadership(world: &World, name: &str, failpoints: &Failpoints) -> Arc<Leadership> {
    leadership_in(world, "quorate-operator", name, failpoints)
}

/// Creates a leader election candidate with the identity `name` for the Lease `lease`, using the virtual clock.
pub(super) fn leadership_in(
    world: &World,
    lease: &str,
    name: &str,
    failpoints: &Failpoints,
) -> Arc<Leadership> {
    let client = client(world, name, failpoints);
    let (name, started) = (name.to_owned(), clock());
    let passed = move || Duration::try_from(clock().duration_since(started)).unwrap_or_default();
    Arc::new(Leadership::with_clock(
        client, NAMESPACE, lease, name, passed,
    ))
}

/// Acquires or renews the Lease. Returns false if another operator holds it or all attempts fail.
async fn acquire(world: &World, name: &str, leadership: &Leadership) -> bool {
    for _ in 0..ACQUIRE_MAX {
        // `Leadership::acquire` sleeps for seconds of real time between attempts, so cancel it early and call it again.
        if timeout(ACQUIRE_WITHIN, leadership.acquire()).await.is_ok() {
            return true;
        }
        let holder = world.cluster().holder();
        if !holder.is_empty() && holder != name {
            return false;
        }
    }
    false
}

/// Runs the operator process `name` for at most `reconciles` reconciles, and returns why it ended.
pub(super) async fn run_operator(
    world: &World,
    name: &str,
    failpoints: &Failpoints,
    reconciles: u32,
) -> ProcessExit {
    let process = async {
        let leadership = leadership(world, name, failpoints);
        if !acquire(world, name, &leadership).await {
            return ProcessExit::LostLease;
        }
        let client = client(world, name, failpoints);
        let key = match key::ensure(&client, NAMESPACE, "quorate-operator-key").await {
            Ok(key) => key,
            Err(error) => return ProcessExit::Failed(error.to_string()),
        };
        let context = context(world, name, failpoints, leadership, key);
        work(world, name, &context, reconciles).await
    };
    let end = match AssertUnwindSafe(process).catch_unwind().await {
        Ok(end) => end,
        Err(panic) if panic.is::<Killed>() => ProcessExit::Killed,
        Err(panic) => resume_unwind(panic),
    };
    world.zab().journal.record(format!("{name} ends: {end:?}"));
    end
}

async fn work(
    world: &World,
    name: &str,
    context: &Context<FailpointMembers<FakeMembers>>,
    reconciles: u32,
) -> ProcessExit {
    let mut streak = 0;
    // Whether the last reconcile succeeded and found nothing to do.
    let mut was_idle = false;
    for _ in 0..reconciles {
        streak = if world.with(|cluster, zab| cluster.is_converged(zab)) {
            streak + 1
        } else {
            0
        };
        if streak > CONVERGED_STREAK {
            streak = 0;
            let agreement = agrees(&context.metrics, world.cluster().ensemble());
            if was_idle && let Err(why) = agreement {
                world.zab().journal.fail(why);
            }
            // After the last spec edit, turn off any API fault injection and let the ensemble converge once more
            // without it.
            if world.with(|cluster, zab| {
                !cluster.apply_next_edit(zab) && cluster.api_faults.take().is_none()
            }) {
                return ProcessExit::Converged;
            }
        }
        let changes = world.cluster().checks.changes_by_operators;
        let reconciled = reconcile(context, NAMESPACE, NAME).await;
        was_idle = matches!(&reconciled, Ok(next) if *next == Action::requeue(REQUEUE_IDLE));
        if let Err(error) = reconciled {
            world.zab().journal.record(format!("{name}: {error}"));
        }
        let has_acted = world.cluster().checks.changes_by_operators != changes;
        world.pass(if has_acted {
            RECONCILE_INTERVAL_S
        } else {
            WAITING_INTERVAL_S
        });
        if !acquire(world, name, &context.leadership).await {
            return ProcessExit::LostLease;
        }
    }
    ProcessExit::Exhausted
}

/// Checks that the metrics show exactly the conditions in the status, and no operation in progress.
fn agrees(metrics: &Metrics, ensemble: &Value) -> Result<(), String> {
    let text = metrics.text().map_err(|error| error.to_string())?;
    let shown: BTreeSet<&str> = text
        .lines()
        .filter(|line| line.starts_with("zke_condition{") || line.starts_with("zke_operation_in"))
        .collect();
    let conditions = ensemble["status"]["conditions"].as_array();
    let expected: Vec<String> = conditions
        .into_iter()
        .flatten()
        .map(|c| {
            format!(
                "zke_condition{{ensemble=\"{NAME}\",namespace=\"{NAMESPACE}\",reason={},status={},type={}}} 1",
                c["reason"], c["status"], c["type"]
            )
        })
        .collect();
    if shown == expected.iter().map(String::as_str).collect() {
        return Ok(());
    }
    Err(format!(
        "the status has {expected:?}, and the metrics {shown:?}"
    ))
}
