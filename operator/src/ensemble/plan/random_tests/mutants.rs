//! Deliberately broken planners that reproduce bugs of other operators. The random tests must detect them.

use quorate_crd::Recovery;
use quorate_crd::recovery_request::Request;

use super::world::World;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{Plan, RestartReason, Step, TargetServer, plan_towards};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::ReportedHistory;

/// A bug that is injected into the planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    /// Scales the StatefulSet down immediately, even if the removed pods are still members.
    ShrinksFirst,
    /// Bootstraps any server that has an empty disk, which gives it a vote.
    BootstrapsAnyEmptyServer,
    /// Always starts servers with the ensemble's initial membership.
    ForgetsMembers,
    /// Restarts outdated pods regardless of the health of the other voters.
    RestartsAtOnce,
    /// Forces a recovery although the other voters are only unreachable and may still have their data.
    RecoversWhileUnreachable,
}

impl Mutant {
    /// The mutants that the random tests are expected to catch.
    pub(super) const OF_RANDOM_TESTS: [Self; 4] = [
        Self::RecoversWhileUnreachable,
        Self::ShrinksFirst,
        Self::BootstrapsAnyEmptyServer,
        Self::RestartsAtOnce,
    ];

    /// Makes a plan foolish.
    pub(super) fn spoil(self, plan: &mut Plan, world: &World, observed: &Observed) {
        match self {
            Self::ShrinksFirst => plan.voter_replicas = world.wish.replicas,
            Self::ForgetsMembers => {}
            Self::RecoversWhileUnreachable => give_up_the_silent(plan, world, observed),
            Self::BootstrapsAnyEmptyServer => {
                let empty = observed.voters.iter().find_map(|(id, voter)| {
                    let report = voter.report.as_ref()?;
                    let lost = report.history == ReportedHistory::Lost && report.is_blank();
                    lost.then_some(TargetServer {
                        server_id: *id,
                        pod: voter.pod.clone(),
                        ip: voter.ip?,
                        instance_id: report.instance_id.clone(),
                    })
                });
                if let Some(empty) = empty {
                    let servers = vec![empty];
                    let restored = false;
                    plan.step = Some(Step::Bootstrap { servers, restored });
                }
            }
            Self::RestartsAtOnce => {
                let template = world.template();
                let outdated = observed
                    .voters
                    .iter()
                    .filter(|(_, voter)| !voter.terminating)
                    .find(|(_, voter)| voter.revision.as_ref() != Some(&template));
                if let Some((id, voter)) = outdated {
                    plan.step = Some(Step::Restart {
                        server_id: *id,
                        pod: voter.pod.clone(),
                        uid: voter.uid.clone(),
                        reason: RestartReason::OutdatedFollower,
                        changes: Vec::new(),
                    });
                }
            }
        }
    }
}

/// Decides a request as if the person had given up everybody who does not answer.
fn give_up_the_silent(plan: &mut Plan, world: &World, observed: &Observed) {
    let ensemble = world.ensemble();
    let decided = ensemble.recovery.as_ref().map(|known| &known.request);
    let asked = ensemble.recovery_request.clone();
    let Some(asked) = asked.filter(|asked| Some(asked) != decided) else {
        return;
    };
    let Ok(request) = asked.parse::<Request>() else {
        return;
    };
    let answers = |id: &u8| {
        let voter = observed.voters.get(id);
        voter.is_some_and(|voter| voter.report.is_some())
    };
    let silent = plan.members.voters.iter().filter(|id| !answers(id));
    let abandoned = silent.map(|id| ensemble.pod_of(*id)).collect();
    let bold = Request {
        abandoned,
        ..request
    };
    let bold = ValidatedEnsemble {
        recovery_request: Some(bold.to_string()),
        ..ensemble
    };
    let template = world.template();
    let decided = plan_towards(&bold, &|_| template.clone(), observed, world.timestamp());
    let accepted = decided
        .recovery
        .filter(|recovery| recovery.refused.is_none());
    if let Some(accepted) = accepted {
        plan.members = decided.members;
        plan.recovery = Some(Recovery {
            request: asked,
            ..accepted
        });
    }
}
