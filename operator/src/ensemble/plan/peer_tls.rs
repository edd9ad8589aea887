//! Turns TLS between the servers of a running ensemble on or off, through the phases `Disabled`, `Accept`, `Prefer` and
//! `Require`, with one rolling restart for each step. `peer_trust.rs` chooses the certificate.
//!
//! Invariant: running servers are at most one phase apart, so any two can connect. The phase is recorded in the status
//! before any object changes. It rises only when every server has reported that it runs with the current phase. It falls
//! as soon as no pod or template has a later one, so a pod that does not start cannot block a rollback.
//!
//! Each site publishes a number `n`, which promises that its servers are in the phases `n` or `n + 1`, counted from 0. A
//! site rises to `n + 1` only if all have published at least `n`, and falls to `n` only if all have published at most
//! `n`. The phase of an external member is unknown.

use std::cmp::Ordering;

use quorate_crd::{PeerTlsMode, PeerTlsPhase, SiteRole};

use super::directory::Directory;
use super::peer_trust::TrustView;
use super::{serves, settings};
use crate::ensemble::build::{
    FileSettings, ServerGroup, peer_tls_of_revision, settings_revision, template_fingerprint,
};
use crate::ensemble::certificates;
use crate::ensemble::observe::{Observed, ServerPod, SurveyedState};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::MemberReport;

use PeerTlsPhase::{Accept, Disabled, Prefer, Require};

/// The reason why TLS between servers is not as desired yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Pending {
    /// The ensemble is on its way to its spec.
    Converging(String),
    /// The default waits for members elsewhere. That can take indefinitely, so the ensemble counts as converged.
    Elsewhere(String),
}

/// Returns `ensemble` with the phase and the trust that new pods get.
pub(super) fn advanced(mut ensemble: ValidatedEnsemble, observed: &Observed) -> ValidatedEnsemble {
    let elsewhere = serving_elsewhere(observed);
    let ca = elsewhere.and_then(|(_, ca)| ca);
    ensemble.tls.peer_trust = TrustView::new(&ensemble, observed).next(ca);
    let phase = ensemble.tls.peer_phase;
    ensemble.tls.awaits_rollout = has_previous_template(&ensemble, observed);
    let adopted = elsewhere.and_then(|found| phase_to_adopt(&ensemble, observed, found));
    let next = step_towards(phase, target(&ensemble));
    if !ensemble.suspend && ensemble.migrating().is_none() {
        let may_step = || next != phase && check_step(&ensemble, observed, next).is_ok();
        ensemble.tls.peer_phase = adopted
            .or_else(|| may_step().then_some(next))
            .unwrap_or(phase);
    }
    ensemble
}

/// Whether the spec yields the voters' template as an operator of 0.4.0 built it without TLS between servers. An upgrade
/// of the operator alone then restarts nothing, and reverting a failed first rollout restarts only its pods.
fn has_previous_template(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    let mut previous = ensemble.clone();
    (previous.tls.peer_phase, previous.tls.awaits_rollout) = (Disabled, true);
    let hashes = settings::config_hashes(&previous, observed);
    let wanted = template_fingerprint(&previous, ServerGroup::Voters, &hashes);
    let of_set = observed
        .voter_set
        .iter()
        .flat_map(|set| &set.template_fingerprint);
    let mut existing = of_set.chain(observed.proven.iter().map(|proven| &proven.fingerprint));
    !ensemble.tls.is_for_peers() && existing.any(|fingerprint| *fingerprint == wanted)
}

fn target(ensemble: &ValidatedEnsemble) -> PeerTlsPhase {
    match ensemble.tls.peer {
        Some(mode) => mode.into(),
        None if ensemble.tls.awaits_rollout || ensemble.migrating().is_some() => Disabled,
        None => Require,
    }
}

fn step_towards(phase: PeerTlsPhase, target: PeerTlsPhase) -> PeerTlsPhase {
    match (phase, target.cmp(&phase)) {
        (_, Ordering::Equal) => phase,
        (Disabled, _) | (Prefer, Ordering::Less) => Accept,
        (Accept, Ordering::Greater) | (Require, _) => Prefer,
        (Accept, Ordering::Less) => Disabled,
        (Prefer, Ordering::Greater) => Require,
    }
}

/// Returns the phase and the signing CA of a server that serves elsewhere, if none serves here. An answer that shows no TLS
/// counts as `Disabled`.
fn serving_elsewhere(observed: &Observed) -> Option<(PeerTlsPhase, Option<&str>)> {
    if observed.all_pods().any(|(_, pod)| serves(pod)) {
        return None;
    }
    let serving = observed.site.remote.values().filter_map(|server| {
        let report = server.report.as_ref().filter(|report| report.serving)?;
        let is_signed = matches!(server.state, SurveyedState::Site { .. });
        let settings = report.settings.as_ref().filter(|_| is_signed);
        let shown = settings.and_then(|settings| peer_tls_of_revision(&settings.revision));
        Some(shown.map_or((Disabled, None), |(phase, ca)| (phase, Some(ca))))
    });
    serving.max()
}

/// Returns the phase of the members elsewhere, if it keeps this site from connecting to them. The site is then new, or
/// was removed while they changed their phase.
fn phase_to_adopt(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    (theirs, _): (PeerTlsPhase, Option<&str>),
) -> Option<PeerTlsPhase> {
    let phase = ensemble.tls.peer_phase;
    let reports = || observed.voters.values().filter_map(|v| v.report.as_ref());
    // External members may use TLS without showing it. So only a new site gives it up, once its handshakes have failed.
    let is_refused = reports().all(MemberReport::is_blank)
        && reports()
            .flat_map(|r| &r.peer_failure)
            .any(|why| why.contains("TLS"));
    let is_allowed = match ensemble.tls.peer {
        Some(PeerTlsMode::Disabled) => theirs < phase,
        Some(PeerTlsMode::Require) => theirs != Disabled,
        None => theirs != Disabled || is_refused,
    };
    (is_allowed && step_towards(phase, theirs) != theirs).then_some(theirs)
}

/// Checks that all servers can connect to one in the adjacent phase `next`.
fn check_step(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    next: PeerTlsPhase,
) -> Result<(), Pending> {
    let phase = ensemble.tls.peer_phase;
    let converging = |message: String| Err(Pending::Converging(message));
    if next < phase {
        let setups = observed.peer_setups();
        if phase != Require && setups.iter().any(|s| s.phase.is_none_or(|own| own > phase)) {
            return converging(format!(
                "waiting until all servers run with the phase {phase:?} of TLS between servers"
            ));
        }
    } else if !certificates::usable(ensemble, observed.certificates.as_ref()) {
        return converging("TLS between servers needs a usable certificate".to_owned());
    } else if phase != Disabled {
        check_trust(ensemble, observed)?;
        if let Some(pod) = lagging(ensemble, observed) {
            return converging(format!(
                "waiting until {pod} runs with the phase {phase:?} of TLS between servers; delete the pod if it does \
                 not within five minutes"
            ));
        }
    }
    check_members_elsewhere(ensemble, observed, next)
}

/// Reports a wait for other members. It keeps an ensemble from being ready only if the spec sets a mode.
fn elsewhere(ensemble: &ValidatedEnsemble, message: String) -> Result<(), Pending> {
    Err(match ensemble.tls.peer {
        Some(_) => Pending::Converging(message),
        None => Pending::Elsewhere(message),
    })
}

fn check_members_elsewhere(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    next: PeerTlsPhase,
) -> Result<(), Pending> {
    let phase = ensemble.tls.peer_phase;
    let Some(site) = ensemble.site.as_ref().filter(|_| phase != Require) else {
        return Ok(());
    };
    let unregistered = || Pending::Converging("waiting for the sites' registry".to_owned());
    let found = observed
        .site
        .registry
        .as_ref()
        .filter(|_| ensemble.recorded_membership.is_some());
    let found = found.ok_or_else(unregistered)?;
    if next != Disabled && Directory::read(ensemble, observed).has_external(ensemble) {
        let message = "TLS between servers stays as it is while there are external members";
        return elsewhere(ensemble, message.to_owned());
    }
    // Restarts would delay the additions of voters, and after a forced promotion stop the only one.
    let votes = match site.role {
        SiteRole::Voter => ensemble.replicas.into(),
        SiteRole::Standby => 0,
    };
    if phase == Disabled && ensemble.recorded_voter_count() != votes {
        let message = "TLS between servers begins when this site has the votes of its role";
        return elsewhere(ensemble, message.to_owned());
    }
    let blocks = |published: u8| match next > phase {
        true => published < phase as u8,
        false => published > next as u8,
    };
    let records = &found.registry.sites;
    if (records.get(&site.name)).is_none_or(|record| blocks(record.peer_tls_phases)) {
        return Err(unregistered());
    }
    if let Some((name, _)) = records.iter().find(|(_, r)| blocks(r.peer_tls_phases)) {
        let message = format!(
            "waiting for site {name} to turn TLS between servers {} too; give all sites the same tls.peer, and \
             restart that site if its servers have not restarted since the operator's upgrade",
            if next > phase { "on" } else { "off" }
        );
        return elsewhere(ensemble, message);
    }
    match TrustView::new(ensemble, observed).differing_site() {
        Some(name) if next > phase && phase != Disabled => wait_for_ca(ensemble, name),
        Some(_) | None => Ok(()),
    }
}

/// Checks that no change of the CA is in progress.
fn check_trust(ensemble: &ValidatedEnsemble, observed: &Observed) -> Result<(), Pending> {
    let view = TrustView::new(ensemble, observed);
    if ensemble.tls.peer_phase == Disabled || view.is_settled() {
        return Ok(());
    }
    if let Some(name) = view.awaited_site() {
        return wait_for_ca(ensemble, name);
    }
    let message = "the servers change the CA of TLS between them";
    Err(Pending::Converging(message.to_owned()))
}

fn wait_for_ca(ensemble: &ValidatedEnsemble, site: &str) -> Result<(), Pending> {
    let message = format!(
        "waiting for site {site} to change to the same CA for TLS between servers; all sites need the same password \
         and tls.peer, and operators and servers of 0.5.0 or later"
    );
    elsewhere(ensemble, message)
}

/// Returns the reason why the phase or the CA is not the desired one, if so.
pub(super) fn pending(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<Pending> {
    let phase = ensemble.tls.peer_phase;
    let next = step_towards(phase, target(ensemble));
    if next == phase {
        return check_trust(ensemble, observed).err();
    }
    let message = format!("TLS between servers changes to the phase {next:?} next");
    let blocked = check_step(ensemble, observed, next).err();
    blocked.or(Some(Pending::Converging(message)))
}

/// Returns the value of `peer_tls_phases` for this site's record.
pub(super) fn completed_phases(ensemble: &ValidatedEnsemble, observed: &Observed) -> u8 {
    let phase = ensemble.tls.peer_phase;
    let may_be_above = || {
        let rises = target(ensemble) > phase;
        (rises && lagging(ensemble, observed).is_none())
            || observed.peer_setups().iter().any(|s| s.phase > Some(phase))
    };
    match phase {
        Disabled => 0,
        Accept => u8::from(may_be_above()),
        Prefer => 1 + u8::from(may_be_above()),
        Require => 2,
    }
}

/// Finds a pod that may still run with the previous TLS phase. A pod without an IP address is skipped: it has no
/// process yet, and will start with the current config or a later one. Voters are never skipped, because the next
/// rollout needs them anyway.
fn lagging(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<String> {
    let revision = settings_revision(ensemble);
    let desired = FileSettings::of(ensemble);
    let is_current = |pod: &ServerPod| {
        let settings = pod.report.as_ref().and_then(|r| r.settings.as_ref());
        // The file of an outdated pod has the current revision too, but keeps its phase.
        pod.config_fingerprint
            .iter()
            .all(|own| desired.has_fingerprint(own))
            && settings.is_some_and(|s| s.revision == revision && s.pending.is_empty())
    };
    let members = ensemble
        .recorded_membership
        .clone()
        .unwrap_or_else(|| ensemble.initial_membership());
    let is_missing = |id: &&u8| !observed.voters.get(id).is_some_and(is_current);
    let mut voters = members.voters.iter().filter(|id| ensemble.manages(**id));
    let voter = voters.find(is_missing);
    voter.map(|id| ensemble.pod_of(*id)).or_else(|| {
        let mut pods = observed.all_pods().map(|(_, pod)| pod);
        let pod = pods.find(|pod| pod.ip.is_some() && !is_current(pod))?;
        Some(pod.pod.clone())
    })
}

#[cfg(test)]
mod tests {
    use quorate_crd::condition_type;

    use super::*;
    use crate::ensemble::plan::plan;
    use crate::ensemble::plan::tests::condition;
    use crate::fixtures::{healthy, now, valid_with_backup, valid_with_tls};

    /// Builds an ensemble with a backup server, in which all servers run with the TLS phase `phase`.
    fn in_phase(phase: PeerTlsPhase) -> (ValidatedEnsemble, Observed) {
        let mut ensemble = valid_with_backup();
        ensemble.tls = valid_with_tls(None).tls;
        ensemble.tls.peer_phase = phase;
        let mut observed = healthy(&ensemble, 2);
        observed.certificates = Some(crate::fixtures::certificates(&[], 10_000_000));
        (ensemble, observed)
    }

    #[test]
    fn peer_tls_advances_through_accept_prefer_and_require_one_rollout_at_a_time() {
        for (phase, next) in [(Disabled, Accept), (Accept, Prefer), (Prefer, Require)] {
            let (ensemble, observed) = in_phase(phase);
            let first = plan(&ensemble, &observed, now());
            assert_eq!(first.tls.peer_phase, next);
            let ready = condition(&first, condition_type::READY);
            assert_eq!(ready.reason, "UpdatingObjects");
            // The phase does not advance again while the servers still report the previous phase.
            assert_eq!(
                plan(&in_phase(next).0, &observed, now()).tls.peer_phase,
                next
            );
        }
        let (ensemble, observed) = in_phase(Require);
        assert!(plan(&ensemble, &observed, now()).is_converged());
    }

    #[test]
    fn peer_tls_phase_does_not_advance_until_every_server_reports_the_current_one() {
        let (ensemble, observed) = in_phase(Accept);
        let mut stale = observed.clone();
        let report = stale.voter_mut(3).report.as_mut().unwrap();
        report.settings.as_mut().unwrap().pending = vec!["portUnification".to_owned()];
        let mut silent_backup = observed.clone();
        silent_backup.backup.pod.as_mut().unwrap().report = None;
        let away = [observed.clone().silent(1), observed.missing(3)];
        for observed in away.iter().chain([&stale, &silent_backup]) {
            let held = plan(&ensemble, observed, now());
            assert_eq!((held.tls.peer_phase, held.is_converged()), (Accept, false));
        }
        let held = plan(&ensemble, &stale, now());
        let message = &condition(&held, condition_type::READY).message;
        assert!(message.contains("until demo-voter-2 runs"), "{message}");
    }

    #[test]
    fn ensemble_of_the_previous_release_changes_only_with_its_next_rollout() {
        for (mode, next) in [(None, Accept), (Some(PeerTlsMode::Disabled), Disabled)] {
            let mut ensemble = valid_with_backup();
            (ensemble.tls.peer, ensemble.tls.peer_phase) = (mode, Disabled);
            let mut previous = ensemble.clone();
            previous.tls.awaits_rollout = true;
            assert!(!FileSettings::of(&previous).text().contains("admitUnlisted"));
            let observed = healthy(&previous, 2);
            let kept = plan(&ensemble, &observed, now());
            assert_eq!((kept.is_converged(), kept.tls), (true, previous.tls));
            ensemble.image = "registry.example/quorate:2".to_owned();
            let changed = plan(&ensemble, &observed, now()).tls;
            assert_eq!((changed.peer_phase, changed.awaits_rollout), (next, false));
        }
    }

    #[test]
    fn peer_tls_stays_disabled_without_a_certificate_or_while_the_ensemble_is_suspended() {
        let (mut ensemble, mut observed) = in_phase(Disabled);
        ensemble.suspend = true;
        assert_eq!(plan(&ensemble, &observed, now()).tls.peer_phase, Disabled);
        (ensemble.suspend, observed.certificates) = (false, None);
        let waiting = plan(&ensemble, &observed, now());
        assert_eq!(waiting.tls.peer_phase, Disabled);
        let ready = condition(&waiting, condition_type::READY);
        assert_eq!(ready.reason, "EnablingPeerTls");
    }
}
