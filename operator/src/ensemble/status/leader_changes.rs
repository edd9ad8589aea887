//! Merges the servers' records of leader changes. Each change begins an epoch, so the epoch identifies it, also if the same
//! server wins again.

use std::collections::BTreeMap;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use quorate_admin::status::LeaderChangePage;

use crate::ensemble::observe::Observed;

/// The default time for which Kubernetes keeps an Event. An older change is ignored, because its Event may have expired.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(1);

/// The cause that a server records for its first election.
const START: &str = "start";

/// The beginning of an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// The new epoch.
    pub epoch: u32,
    /// The time of the election or leadership transfer.
    pub at: Timestamp,
    /// Whether a start or a request caused the change, and not a failure.
    pub is_planned: bool,
    /// The Event note, with the leader, the epoch and the cause.
    pub text: String,
}

/// Returns the recent leader changes that any voter has recorded, oldest first.
pub fn leader_changes(observed: &Observed, now: Timestamp) -> Vec<LeaderChange> {
    let mut by_epoch: BTreeMap<u32, Vec<(bool, &LeaderChangePage)>> = BTreeMap::new();
    for report in observed.voters.values().filter_map(|v| v.report.as_ref()) {
        for record in &report.leader_changes {
            let has_won = record.leader == i64::from(report.server_id);
            // A server that starts as a follower may join an epoch that began long ago.
            if has_won || record.cause != START {
                let records = by_epoch.entry(record.epoch).or_default();
                records.push((has_won, record));
            }
        }
    }
    let changes = by_epoch.into_values().filter_map(|records| {
        // Each server records why it looked for a leader itself. Prefer the winner's cause, unless the winner was restarted
        // and a follower has seen it fail.
        let (_, record) = records
            .into_iter()
            .min_by_key(|(has_won, record)| (record.cause == START, !has_won, record.at_ms))?;
        let at = Timestamp::from_millisecond(record.at_ms).ok()?;
        (now.duration_since(at) < AGE_MAX).then(|| describe(observed, record, at))
    });
    changes.collect()
}

fn describe(observed: &Observed, record: &LeaderChangePage, at: Timestamp) -> LeaderChange {
    let LeaderChangePage {
        epoch,
        leader,
        cause,
        ..
    } = record;
    let (is_planned, why) = match cause.as_str() {
        START => (true, "the servers have started"),
        "hand_over" => (true, "the leadership was transferred"),
        "reconfig" => (true, "the membership has changed"),
        "roll_over" => (true, "the zxids of the previous epoch ran out"),
        "leader_lost" => (false, "the voters lost contact with the previous leader"),
        "quorum_lost" => (false, "the previous leader lost contact with its quorum"),
        _ => (false, "the cause is unknown to this operator"),
    };
    // During a migration, the vote of an id may still be with the old server.
    let pod = observed.voters.iter().find(|(id, voter)| {
        let migration = voter.report.as_ref().and_then(|r| r.migration.as_ref());
        i64::from(**id) == *leader && migration.is_none_or(|migration| migration.votes)
    });
    let name = pod.map_or_else(|| format!("server {leader}"), |(_, pod)| pod.pod.clone());
    LeaderChange {
        epoch: *epoch,
        at,
        is_planned,
        text: format!("{name} became the leader in epoch {epoch}: {why} ({cause})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{healthy, now, valid};

    /// Merges records of the form (recording server, epoch, leader, cause, age in seconds).
    fn merged(records: &[(u8, u32, i64, &str, i64)]) -> Vec<String> {
        let mut observed = healthy(&valid(3), 1);
        for (id, epoch, leader, cause, age_s) in records {
            let report = observed.voter_mut(*id).report.as_mut().unwrap();
            report.leader_changes.push(LeaderChangePage {
                epoch: *epoch,
                leader: *leader,
                cause: (*cause).to_owned(),
                at_ms: now().as_millisecond() - age_s * 1000,
            });
        }
        let changes = leader_changes(&observed, now());
        changes.into_iter().map(|change| change.text).collect()
    }

    #[test]
    fn frozen_leader_that_rejoins_does_not_determine_the_cause() {
        let records = [
            (1, 2, 3, "quorum_lost", 7),
            (2, 2, 3, "leader_lost", 10),
            (3, 2, 3, "leader_lost", 10),
        ];
        let text = "demo-voter-2 became the leader in epoch 2: the voters lost contact with the previous leader \
                    (leader_lost)";
        assert_eq!(merged(&records), [text]);
    }

    #[test]
    fn leader_that_wins_again_has_its_own_cause_unless_it_was_restarted() {
        let texts = merged(&[
            (1, 2, 1, "quorum_lost", 20),
            (2, 2, 1, "leader_lost", 21),
            (1, 3, 1, "start", 10),
            (2, 3, 1, "leader_lost", 9),
        ]);
        assert_eq!(texts.len(), 2);
        assert!(texts[0].ends_with("(quorum_lost)"), "{texts:?}");
        assert!(texts[1].ends_with("(leader_lost)"), "{texts:?}");
    }

    #[test]
    fn joining_an_old_epoch_is_no_leader_change() {
        let records = [
            (1, 2, 9, "hand_over", 7200),
            (2, 2, 9, "leader_lost", 5),
            (3, 3, 9, "start", 5),
        ];
        assert_eq!(merged(&records), [""; 0]);
    }

    #[test]
    fn leader_of_another_site_and_unknown_cause_are_named_as_reported() {
        let text =
            "server 9 became the leader in epoch 4: the cause is unknown to this operator (odd)";
        assert_eq!(merged(&[(1, 4, 9, "odd", 5)]), [text]);
    }
}
