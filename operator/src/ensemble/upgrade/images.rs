//! Finds out which images the operator has given to an ensemble's pods. Does no I/O.
//!
//! An admission webhook may rewrite the image of a pod or a template, for example to a mirror or a digest. So the image in
//! a pod's spec is the last resort.

use k8s_openapi::jiff::Timestamp;

use crate::ensemble::build::StoredTemplate;
use crate::ensemble::observe::{Observed, ServerPod, server_image};
use crate::ensemble::plan::proven_template;
use crate::ensemble::validate::ValidatedEnsemble;

/// The images of an ensemble.
pub(super) struct Images<'a> {
    /// The last image with which a voter has served; `None` in a new ensemble.
    pub(super) running: Option<String>,
    /// Whether the voters' desired template differs from the one with which a voter has served.
    is_on_trial: bool,
    of_pods: Vec<(&'a ServerPod, Option<String>)>,
}

impl<'a> Images<'a> {
    pub(super) fn read(
        ensemble: &ValidatedEnsemble,
        observed: &'a Observed,
        now: Timestamp,
    ) -> Self {
        let proven = proven_template(observed, now);
        let desired =
            (observed.voter_set.as_ref()).and_then(|set| set.template_fingerprint.as_ref());
        let is_on_trial = proven
            .as_ref()
            .is_some_and(|proven| Some(&proven.fingerprint) != desired);
        let running = running(ensemble, observed, proven);
        let pods = Vec::from_iter(observed.all_pods().map(|(_, pod)| pod));
        // A revision is a hash of the template, and so differs between StatefulSets.
        let of_revision = |pod: &ServerPod| {
            let mut sets = observed.sets();
            let set = sets
                .find(|set| set.update_revision.is_some() && set.update_revision == pod.revision)?;
            set.image.clone()
        };
        let outdated = || pods.iter().filter(|pod| of_revision(pod).is_none());
        let is_voter_updated = observed
            .voters
            .values()
            .any(|pod| of_revision(pod).is_some());
        let image_of = |pod: &ServerPod| {
            let is_alike = |other: &&&ServerPod| other.image == pod.image;
            let are_unchanged = !is_voter_updated && outdated().all(|other| is_alike(&other));
            of_revision(pod)
                .or_else(|| {
                    pods.iter()
                        .filter(is_alike)
                        .find_map(|other| of_revision(other))
                })
                .or_else(|| running.clone().filter(|_| are_unchanged))
                .or_else(|| pod.image.clone())
        };
        let of_pods = pods.iter().map(|pod| (*pod, image_of(pod))).collect();
        Self {
            running,
            is_on_trial,
            of_pods,
        }
    }

    /// Iterates over the pods that have `image`.
    pub(super) fn pods_with(&self, image: &str) -> impl Iterator<Item = &'a ServerPod> {
        let pods = self.of_pods.iter();
        pods.filter_map(move |(pod, own)| (own.as_deref() == Some(image)).then_some(*pod))
    }

    /// Whether a voter has served with `image`, but none with the rest of the desired template.
    pub(super) fn has_untried_spec(&self, image: &str) -> bool {
        self.is_on_trial && self.running.as_deref() == Some(image)
    }

    pub(super) fn are_all(&self, image: &str) -> bool {
        self.pods_with(image).count() == self.of_pods.len()
    }
}

fn running(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    proven: Option<StoredTemplate>,
) -> Option<String> {
    if let Some(proven) = proven {
        return (proven.image)
            .or_else(|| server_image(proven.template.spec.as_ref()?).map(str::to_owned));
    }
    let of_set = observed
        .voter_set
        .as_ref()
        .and_then(|set| set.image.clone());
    let of_voter = || {
        observed
            .voters
            .values()
            .find_map(|voter| voter.image.clone())
    };
    of_set
        .or_else(of_voter)
        .filter(|_| ensemble.formation.complete)
}
