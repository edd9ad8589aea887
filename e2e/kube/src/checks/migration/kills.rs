//! Kills operators and leaders during a migration, and checks the resulting write gaps.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use crate::OPERATOR_NAMESPACE;
use crate::checks::CheckContext;
use crate::checks::faults::delete_by_force;
use crate::checks::operators::operator_pods;
use crate::watch::Watch;

/// Maximum allowed time without an acknowledged write while two of three voters run.
const PAUSE_LIMIT: Duration = Duration::from_secs(5);

/// Maximum time that a leader may keep running after its pod's deletion was requested.
const DEATH_LIMIT: Duration = Duration::from_secs(3);

/// Interval at which the killer thread checks whether the migration has finished.
const POLL: Duration = Duration::from_millis(200);

/// A record of one injected pod kill.
pub(super) struct Kill {
    /// The interval from the delete request to the API server's response.
    asked: Range<Instant>,
    /// Name of the killed leader pod, or `None` if the operators were killed.
    leader: Option<String>,
}

/// Runs `work`, and at each step of the migration kills the operators or, every third time, the leader. Returns the kills.
pub(super) fn during(
    context: &CheckContext<'_>,
    work: impl FnOnce() -> Result<()>,
) -> Result<Vec<Kill>> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let killer = scope.spawn(|| {
            let zke = &context.zke;
            let watch = Watch::start(zke.kubectl, zke.namespace, "zkensemble", zke.name)?;
            let (mut seen, mut kills) = (Vec::new(), Vec::new());
            while !is_done.load(Ordering::Relaxed) {
                let Some(object) = watch.next_within(POLL)? else {
                    continue;
                };
                let at = |pointer: &str| object.pointer(pointer).cloned().unwrap_or_default();
                let members = at("/status/migration/oldServers")
                    .as_array()
                    .map_or(0, Vec::len);
                let state = at("/status/migration/state");
                let moved = at("/status/migration/moved");
                let point = (at("/metadata/generation"), moved.clone(), members);
                if (state != "Switching" && state != "RollingBack") || seen.contains(&point) {
                    continue;
                }
                seen.push(point);
                let leader = at("/status/leader/pod");
                let leader = leader.as_str().filter(|_| seen.len() % 3 == 0);
                context.progress.say(format!(
                    "{state}, moved {moved}, {members} old pods: killing {}",
                    leader.unwrap_or("the operators")
                ));
                kills.push(kill(context, leader)?);
            }
            Ok(kills)
        });
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        let kills = killer.join().map_err(|_| anyhow!("the killer panicked"))?;
        worked.and(kills)
    })
}

/// Kills the pod `leader`, or all operator pods if `leader` is `None`.
fn kill(context: &CheckContext<'_>, leader: Option<&str>) -> Result<Kill> {
    let kubectl = context.zke.kubectl;
    let began = Instant::now();
    if let Some(pod) = leader {
        // Avoid a force deletion, which could let two servers with the same id run at once.
        let options = ["--grace-period=1", "--wait=false", "--ignore-not-found"];
        let words = ["delete", "pod", pod, "--namespace", context.zke.namespace];
        kubectl.run(&[&words[..], &options].concat())?;
    } else {
        delete_by_force(kubectl, OPERATOR_NAMESPACE, &operator_pods(kubectl)?)?;
    }
    Ok(Kill {
        asked: began..Instant::now(),
        leader: leader.map(str::to_owned),
    })
}

/// Fails if a pause between acknowledged writes is too long. Returns a summary of the pauses.
///
/// Pauses caused by killing a leader are reported but have no limit: if another voter is stopped for the migration at that time,
/// there is no quorum until Kubernetes has restarted the leader's pod.
pub(super) fn check_pauses(pauses: &[Range<Instant>], kills: &[Kill]) -> Result<String> {
    let mut longest = Duration::ZERO;
    let mut after_leaders = Vec::new();
    for kill in kills {
        let Some(pod) = &kill.leader else { continue };
        let caused = pauses.iter().filter(|pause| kill.may_cause(pause));
        let pause = caused.map(length).max().unwrap_or_default();
        after_leaders.push(format!("{} ms ({pod})", pause.as_millis()));
    }
    for pause in pauses {
        if !kills.iter().any(|kill| kill.may_cause(pause)) {
            longest = longest.max(length(pause));
        }
    }
    let mut said = format!("at most {} ms apart", longest.as_millis());
    if !after_leaders.is_empty() {
        said = format!(
            "{said}, and after the kills of leaders {}",
            after_leaders.join(", ")
        );
    }
    ensure!(longest < PAUSE_LIMIT, "writes were {said}");
    Ok(said)
}

impl Kill {
    fn may_cause(&self, pause: &Range<Instant>) -> bool {
        self.leader.is_some()
            && self.asked.start < pause.end
            && pause.start < self.asked.end + DEATH_LIMIT
    }
}

fn length(pause: &Range<Instant>) -> Duration {
    pause.end - pause.start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_write_pause_is_tolerated_only_after_leader_kill() {
        let zero = Instant::now();
        let span = |from, to| zero + Duration::from_secs(from)..zero + Duration::from_secs(to);
        let kill = |at, leader: Option<&str>| Kill {
            asked: span(at, at + 1),
            leader: leader.map(str::to_owned),
        };
        let kills = [kill(10, None), kill(40, Some("zookeeper-1"))];

        let said = check_pauses(&[span(11, 15), span(42, 51)], &kills).unwrap();
        assert_eq!(
            said,
            "at most 4000 ms apart, and after the kills of leaders 9000 ms (zookeeper-1)"
        );
        for too_long in [span(11, 16), span(34, 40), span(44, 50)] {
            assert!(check_pauses(&[too_long], &kills).is_err());
        }
    }
}
