//! Control over one reconcile in progress: a test can pause it before any call, read its plan, and inject a bug.
//!
//! The tap is task-local, so it reaches the fake API server, the fake servers and the hooks in `run_stages`. A
//! reconcile without a tap runs undisturbed.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use super::mutants::Mutant;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::Plan;
use crate::ensemble::validate::ValidatedEnsemble;

tokio::task_local! {
    static TAP: Tap;
}

/// The point at which a reconcile pauses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pause {
    #[default]
    Never,
    /// Pause after this many further calls to the API server or to a server.
    After(u64),
    /// Pause before the next call with this failpoint name.
    Before(&'static str),
    /// Pause before the first call after the planner has run.
    Planned,
}

/// A plan with its inputs.
pub(crate) struct Planned {
    pub(crate) ensemble: ValidatedEnsemble,
    pub(crate) observed: Observed,
    pub(crate) plan: Plan,
}

#[derive(Default)]
struct TapState {
    pause: Pause,
    /// The wakers of the calls that are paused until the test resumes the reconcile.
    waiting: Vec<Waker>,
    was_paused: bool,
    mutant: Option<Mutant>,
    planned: Option<Arc<Planned>>,
}

#[derive(Clone)]
pub(crate) struct Tap(Arc<Mutex<TapState>>);

impl Tap {
    pub(crate) fn new(mutant: Option<Mutant>) -> Self {
        Self(Arc::new(Mutex::new(TapState {
            mutant,
            ..TapState::default()
        })))
    }

    fn state(&self) -> MutexGuard<'_, TapState> {
        self.0.lock().unwrap()
    }

    pub(crate) fn planned(&self) -> Option<Arc<Planned>> {
        self.state().planned.clone()
    }

    /// Polls `reconcile` until it reaches `pause` or completes. Returns its result, or `None` if it has paused.
    pub(crate) async fn run<F: Future + Unpin>(
        &self,
        reconcile: &mut F,
        pause: Pause,
    ) -> Option<F::Output> {
        self.state().pause = pause;
        self.state().waiting.drain(..).for_each(Waker::wake);
        let until_paused =
            poll_fn(
                |context| match std::pin::Pin::new(&mut *reconcile).poll(context) {
                    Poll::Pending if !self.state().waiting.is_empty() => Poll::Ready(None),
                    Poll::Pending => Poll::Pending,
                    Poll::Ready(output) => Poll::Ready(Some(output)),
                },
            );
        TAP.scope(self.clone(), until_paused).await
    }
}

fn with_state<T: Default>(read: impl FnOnce(&mut TapState) -> T) -> T {
    TAP.try_with(|tap| read(&mut tap.state()))
        .unwrap_or_default()
}

/// Whether the operator makes `call` right after confirming that it holds the Lease, and with a timeout. Such a call cannot arrive
/// after another operator has taken over, so `Pause::After` never pauses before it.
pub(crate) fn is_time_limited(call: &str) -> bool {
    call.starts_with("delete-")
        || ["form-server", "move-vote", "patch-statefulsets"].contains(&call)
}

/// Waits while the test pauses the reconcile before `call`.
pub(super) async fn before_call(call: &str) {
    poll_fn(|context| {
        let waits = with_state(|state| {
            let waits = match &mut state.pause {
                Pause::Never => false,
                Pause::After(0) => !is_time_limited(call),
                Pause::After(calls) => {
                    *calls -= 1;
                    false
                }
                Pause::Before(name) => *name == call,
                Pause::Planned => state.planned.is_some(),
            };
            state.waiting.extend(waits.then(|| context.waker().clone()));
            state.was_paused |= waits;
            waits
        });
        if waits {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
    .await;
}

/// Whether the test has paused the current reconcile, whose observation may therefore be stale.
pub(super) fn was_paused() -> bool {
    with_state(|state| state.was_paused)
}

pub(super) fn mutant() -> Option<Mutant> {
    with_state(|state| state.mutant)
}

/// Returns the plan of the current reconcile.
pub(super) fn planned() -> Option<Arc<Planned>> {
    with_state(|state| state.planned.clone())
}

/// Called by the reconcile after it has observed the cluster. Lets an injected bug alter the planner's inputs.
pub(crate) fn after_observation(
    mut ensemble: ValidatedEnsemble,
    observed: &mut Observed,
) -> ValidatedEnsemble {
    if let Some(mutant) = mutant() {
        mutant.change_inputs(&mut ensemble, observed);
    }
    ensemble
}

/// Called by the reconcile after planning. Lets an injected bug alter the plan, and records the plan for the test.
pub(crate) fn after_plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    mut plan: Plan,
) -> Plan {
    if let Some(mutant) = mutant() {
        mutant.change_plan(ensemble, observed, &mut plan);
    }
    with_state(|state| {
        state.planned = Some(Arc::new(Planned {
            ensemble: ensemble.clone(),
            observed: observed.clone(),
            plan: plan.clone(),
        }));
    });
    plan
}
