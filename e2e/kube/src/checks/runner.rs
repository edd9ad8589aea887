//! Runs the selected checks through libtest-mimic: first the concurrent ones, each on an ensemble from a pool, and then
//! the exclusive ones, one at a time.

use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result};
use libtest_mimic::{Arguments, Completion, Trial};
use quorate_testkit::cluster::Layout;
use quorate_testkit::progress::Progress;

use super::catalog::{CHECKS, CLUSTER_CHECKS, Check, LONG_CHECKS};
use super::node_loss::wait_nodes_recovered;
use super::parallel::CheckQueue;
use super::report::{self, Outcome};
use super::{CheckContext, CheckSelection, ENSEMBLE, failpoints, manifest, reset_ensemble};
use crate::zke::Zke;
use crate::{Kubectl, demo, ownership};

/// Number of [`CHECKS`] that run concurrently, each on its own ensemble.
const ENSEMBLES: usize = 3;

/// The state that the checks of one run share.
struct Run {
    progress: Progress,
    layout: Layout,
    kubectl: Kubectl,
    choice: CheckSelection,
    /// The namespaces whose ensembles no check is using.
    idle: Mutex<Vec<String>>,
    outcomes: Mutex<Vec<Outcome>>,
}

/// Runs the selected checks in this process, which must be able to reach Service and pod addresses.
///
/// # Errors
/// As [`super::run`].
pub fn run_checks(
    progress: &Progress,
    layout: &Layout,
    choice: &CheckSelection,
) -> Result<ExitCode> {
    ownership::check_disposable(layout)?;
    let run = Arc::new(Run {
        progress: progress.clone(),
        layout: layout.clone(),
        kubectl: Kubectl::new(demo::kubeconfig(layout))?,
        choice: choice.clone(),
        idle: Mutex::default(),
        outcomes: Mutex::default(),
    });
    failpoints::disable_failpoints(&run.kubectl)?;
    let concurrent = choice.among(CHECKS);
    let further =
        (2..=ENSEMBLES.min(concurrent.len())).map(|n| format!("{}-{n}", choice.namespace));
    let namespaces: Vec<_> = [choice.namespace.clone()]
        .into_iter()
        .chain(further)
        .collect();
    // Apply all manifests before waiting, so that the ensembles start concurrently.
    for namespace in &namespaces {
        run.kubectl.ensure_namespace(namespace)?;
        run.kubectl.apply(namespace, &manifest())?;
    }
    for namespace in &namespaces {
        reset_ensemble(&run.context(namespace))?;
    }
    let mut passed = run.phase(concurrent, &namespaces);
    for namespace in namespaces.iter().skip(1) {
        run.kubectl.run(&["delete", "namespace", namespace])?;
    }
    let exclusive = choice.among(&[CLUSTER_CHECKS, LONG_CHECKS].concat());
    passed &= run.phase(exclusive, std::slice::from_ref(&choice.namespace));
    run.kubectl
        .run(&["delete", "namespace", &choice.namespace])?;
    if let Some(file) = &choice.junit {
        let xml = report::junit(&lock(&run.outcomes))?;
        std::fs::write(file, xml).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(ExitCode::from(u8::from(!passed)))
}

impl Run {
    /// Runs the checks with one thread for each namespace. Returns true if none failed.
    fn phase(self: &Arc<Self>, checks: Vec<Check>, namespaces: &[String]) -> bool {
        *lock(&self.idle) = namespaces.to_vec();
        let arguments = Arguments {
            test_threads: Some(namespaces.len()),
            ..Arguments::default()
        };
        let trial = |check: Check| {
            let run = Arc::clone(self);
            Trial::ignorable_test(check.name, move || {
                Ok(run.check(check).map_err(|error| format!("{error:#}"))?)
            })
        };
        let trials: Vec<_> = checks.into_iter().map(trial).collect();
        trials.is_empty() || !libtest_mimic::run(&arguments, trials).has_failed()
    }

    fn check(&self, Check { name, run, .. }: Check) -> Result<Completion> {
        let claims = self.choice.claims.as_deref().map(CheckQueue);
        if let Some(claims) = &claims
            && !claims.take(name)?
        {
            return Ok(Completion::ignored_with("runs on another cluster"));
        }
        let namespace = lock(&self.idle).pop();
        let namespace = namespace.context("no ensemble is left after a panic")?;
        let context = self.context(&namespace);
        self.progress.say(format!("check: {name}"));
        let began = Instant::now();
        let result = wait_nodes_recovered(&context).and_then(|()| run(&context));
        let seconds = began.elapsed().as_secs_f32();
        let failure = result.as_ref().err().map(|error| format!("{error:#}"));
        // Print the result now, because libtest-mimic prints errors only at the end of the run, which can be hours later.
        let summary = result
            .as_ref()
            .ok()
            .or(failure.as_ref())
            .map_or("", String::as_str);
        self.progress
            .say(format!("{name} ({seconds:.0} s): {summary}"));
        lock(&self.outcomes).push(Outcome {
            name,
            seconds,
            failure,
        });
        if result.is_err()
            && let Err(error) = reset_ensemble(&context)
        {
            self.progress.say(format!(
                "cannot reset the ensemble for the next check: {error:#}"
            ));
        }
        lock(&self.idle).push(namespace);
        result?;
        claims.map_or(Ok(()), |claims| claims.mark_passed(name))?;
        Ok(Completion::Completed)
    }

    fn context<'a>(&'a self, namespace: &'a str) -> CheckContext<'a> {
        CheckContext {
            progress: &self.progress,
            layout: &self.layout,
            zke: Zke {
                kubectl: &self.kubectl,
                namespace,
                name: ENSEMBLE,
            },
            is_soak: self.choice.soak,
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
