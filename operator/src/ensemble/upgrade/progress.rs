//! The states of one ensemble's upgrade to the default image. Does no I/O.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::UpgradeState::{self, Done, Failed, Rolling, Skipped, Waiting};
use quorate_crd::{Reason, Upgrade, ZkEnsemble, condition_type};

use super::Decision;
use super::images::Images;
use crate::ensemble::condition::Finding;
use crate::ensemble::context::turns::{Turns, is_pinned};
use crate::ensemble::observe::{Fault, Observed, ServerPod};
use crate::ensemble::plan::{STABILIZATION_S, START_GRACE_S, seconds_since, serves};
use crate::ensemble::validate::ValidatedEnsemble;

/// The inputs of the decision about one ensemble.
pub(super) struct Progress<'a> {
    pub(super) object: &'a ZkEnsemble,
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) images: Images<'a>,
    /// The operator's default image.
    pub(super) image: &'a str,
    pub(super) now: Timestamp,
}

/// Whether a container of the pod does not run, for a reason that an image can cause.
fn crashes(pod: &ServerPod) -> bool {
    (pod.fault).is_some_and(|fault| !matches!(fault, Fault::Unschedulable | Fault::DiskFull))
}

/// Returns the recorded upgrade if it is about `image`. An ensemble with an image of its own keeps only a failure.
fn recorded<'a>(object: &'a ZkEnsemble, image: &str) -> Option<&'a Upgrade> {
    let upgrade = object.status.as_ref()?.upgrade.as_ref()?;
    (upgrade.image == image && (upgrade.state == Failed || !is_pinned(object, image)))
        .then_some(upgrade)
}

fn upgrade(image: &str, state: UpgradeState, message: String) -> Upgrade {
    Upgrade {
        image: image.to_owned(),
        state,
        message,
    }
}

/// Returns `status.upgrade` of an ensemble that the operator leaves unchanged for `reason`.
pub(super) fn of_blocked(object: &ZkEnsemble, reason: Reason, image: &str) -> Option<Upgrade> {
    let recorded = recorded(object, image);
    let message = format!("Degraded has the reason {reason}");
    match recorded.map(|upgrade| upgrade.state) {
        Some(Done | Failed) => recorded.cloned(),
        Some(Rolling) if reason == Reason::ServersOutdated => Some(upgrade(image, Failed, message)),
        Some(Rolling | Waiting | Skipped) | None => {
            (!is_pinned(object, image)).then(|| upgrade(image, Skipped, message))
        }
    }
}

impl Progress<'_> {
    /// Returns the image that the ensemble has without a new turn. It returns to its running image until a pod has got
    /// the default one, or may be about to. A rejection of the image must stay reported, or the turn would begin again.
    pub(super) fn kept_image(&self) -> String {
        let status = self.object.status.as_ref();
        let has_begun = status.and_then(|status| status.image.as_deref()) == Some(self.image)
            && (self.updated().next().is_some()
                || self.absent_pod().is_some()
                || self.ensemble.was_rejected);
        // After a failure, the next default image is meant as the repair.
        let has_failed = status
            .and_then(|status| status.upgrade.as_ref())
            .is_some_and(|u| u.state == Failed);
        let running = (self.images.running.clone()).filter(|_| !has_begun && !has_failed);
        (self.object.spec.image.clone().or(running)).unwrap_or_else(|| self.image.to_owned())
    }

    /// Whether the decision depends on the other ensembles.
    pub(super) fn needs_turn(&self) -> bool {
        self.object.spec.image.is_none() && !self.is_upgraded() && self.images.running.is_some()
    }

    pub(super) fn decide(&self, turns: &Turns<'_>) -> Decision {
        let decision = |image: String, status, wait| Decision {
            image,
            status,
            wait,
        };
        if is_pinned(self.object, self.image) {
            let failure = recorded(self.object, self.image).cloned();
            return decision(self.kept_image(), failure, None);
        }
        let checked = match self.updated().next() {
            _ if !self.needs_turn() => Ok(()),
            Some(_) => turns.check_continuation(),
            None => turns.check(),
        };
        let turn = (checked.err()).map(|why| Finding::new(Reason::WaitingForTurn, why));
        let with = |state, message| Some(upgrade(self.image, state, message));
        let begun =
            |state, message| decision(self.image.to_owned(), with(state, message), turn.clone());
        if let Some(message) = self.failure() {
            return begun(Failed, message);
        }
        if self.has_turn() && self.is_restarting() {
            return begun(Rolling, String::new());
        }
        if self.is_upgraded() {
            return begun(Done, String::new());
        }
        if self.images.running.is_none() {
            return decision(self.image.to_owned(), None, None);
        }
        if !self.needs_turn() {
            return begun(
                Skipped,
                "spec.image names the image, so it needs no turn".to_owned(),
            );
        }
        let own_hold = self.own_hold();
        let obstacle = own_hold.as_ref().map(|hold| hold.message.clone());
        let Some(obstacle) = obstacle.or_else(|| self.trouble()) else {
            return match &turn {
                None => begun(Rolling, String::new()),
                Some(wait) => decision(
                    self.kept_image(),
                    with(Waiting, wait.message.clone()),
                    turn.clone(),
                ),
            };
        };
        // The image may repair a crashing voter, as in a rollback. A further crash would prove nothing, and so could not
        // stop the others. So without a turn, healthy servers get the image only once a voter has served with it.
        let is_repair = self.observed.voters.values().any(crashes)
            && own_hold.is_none()
            && turns.check_last().is_ok();
        let is_untried = self.images.running.as_deref() != Some(self.image);
        let untried = is_untried.then(|| Finding::new(Reason::WaitingForTurn, &obstacle));
        let image = if is_repair {
            self.image.to_owned()
        } else {
            self.kept_image()
        };
        decision(
            image,
            with(Skipped, obstacle),
            own_hold.or(turn).or(untried),
        )
    }

    fn state(&self) -> Option<UpgradeState> {
        recorded(self.object, self.image).map(|upgrade| upgrade.state)
    }

    fn has_turn(&self) -> bool {
        matches!(self.state(), Some(Rolling | Failed))
    }

    fn is_upgraded(&self) -> bool {
        self.images.are_all(self.image) && self.images.running.as_deref() == Some(self.image)
    }

    /// Iterates over the pods that have the default image.
    fn updated(&self) -> impl Iterator<Item = &ServerPod> {
        (self.images.pods_with(self.image)).filter(|pod| !pod.terminating)
    }

    fn is_stable(&self, pod: &ServerPod) -> bool {
        (pod.ready_since).is_some_and(|since| seconds_since(since, self.now) >= STABILIZATION_S)
    }

    /// Whether a pod without a fault has been ready for less than `STABILIZATION_S`, or unready for at most `START_GRACE_S`.
    fn is_starting(&self, pod: &ServerPod) -> bool {
        let is_recent = |since| seconds_since(since, self.now) <= START_GRACE_S;
        !self.is_stable(pod) && pod.fault.is_none() && pod.unready_since.is_none_or(is_recent)
    }

    /// Returns the status message if a pod fails on the default image during the ensemble's turn.
    ///
    /// A pod that is merely unready may be on a lost node, so it counts only while no other pod is stable on the image. A
    /// failure lasts until all pods with the image are stable. If the spec was edited during the turn, and the pods have
    /// not yet run with that edit, a crash is attributed to the edit and not to the image.
    fn failure(&self) -> Option<String> {
        let recorded = recorded(self.object, self.image).filter(|_| self.has_turn())?;
        if recorded.state == Rolling && self.images.has_untried_spec(self.image) {
            return None;
        }
        let is_untried = !self.updated().any(|pod| self.is_stable(pod));
        let is_late = |pod: &ServerPod| is_untried && pod.fault.is_none() && !self.is_starting(pod);
        if let Some(pod) = self.updated().find(|pod| crashes(pod) || is_late(pod)) {
            let (pod, image) = (&pod.pod, self.image);
            return Some(format!(
                "{pod} does not run with {image}, so no other ensemble gets that image; repair the pod, or change \
                 the operator's serverImage"
            ));
        }
        let is_repaired = !is_untried && self.updated().all(|pod| self.is_stable(pod));
        (recorded.state == Failed && !is_repaired).then(|| recorded.message.clone())
    }

    /// Whether a pod is being replaced, so that the effect of the image on it is still unknown.
    fn is_restarting(&self) -> bool {
        let is_stopping = |pod: &ServerPod| {
            (pod.deletion_deadline)
                .is_some_and(|end| seconds_since(end, self.now) <= STABILIZATION_S)
        };
        let is_recreating =
            self.lacks_pod() && !self.ensemble.was_rejected && !self.ensemble.suspend;
        is_recreating
            || self.observed.all_pods().any(|(_, pod)| is_stopping(pod))
            || self.updated().any(|pod| self.is_starting(pod))
    }

    fn lacks_pod(&self) -> bool {
        let wanted: usize = self
            .observed
            .sets()
            .map(|set| usize::from(set.replicas))
            .sum();
        self.observed.all_pods().count() < wanted
    }

    /// Describes a pod that is missing, or whose server is not known to serve.
    fn absent_pod(&self) -> Option<String> {
        let mut pods = self.observed.all_pods().map(|(_, pod)| pod);
        match pods.find(|pod| !serves(pod) || pod.ready_since.is_none()) {
            Some(pod) => Some(format!("{} does not serve, or does not answer", pod.pod)),
            None => self.lacks_pod().then(|| "a pod is missing".to_owned()),
        }
    }

    /// Returns the reason why the spec lets no healthy server restart now.
    fn own_hold(&self) -> Option<Finding> {
        match (self.ensemble.suspend, self.ensemble.stopped) {
            (true, _) => Some(Finding::new(Reason::Suspended, "spec.suspend is set")),
            (_, true) => Some(Finding::new(Reason::Stopped, "spec.stopped is set")),
            _ => self.ensemble.updates.restart_hold(self.now),
        }
    }

    /// Describes a problem that would keep a rollout from finishing. A turn outlasts a brief absence, such as in an election.
    fn trouble(&self) -> Option<String> {
        let mut conditions = self.object.status.iter().flat_map(|s| &s.conditions);
        let degraded = conditions.find(|condition| {
            let is_full =
                condition.reason == Reason::MemoryFull || condition.reason == Reason::DiskFull;
            condition.type_ == condition_type::DEGRADED && condition.status == "True" && !is_full
        });
        let degraded = degraded.map(|found| format!("Degraded has the reason {}", found.reason));
        degraded.or_else(|| self.absent_pod().filter(|_| !self.has_turn()))
    }
}
