//! Tests how an ensemble without a status continues on retained, restored or copied volumes.

use kube::ResourceExt;
use quorate_crd::{CLONE_ANNOTATION, PeerTlsPhase, SiteRole};
use serde_json::{from_value, json};

use super::*;
use crate::ensemble::build::server_line;
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::{ServerVolume, VolumeOrigin};
use crate::ensemble::record::Record;
use crate::ensemble::validate::validate;
use crate::fixtures::{backup, defaults, ensemble, from_backup, healthy, set_owner, valid, volume};
use crate::members::ConfigVersion;

const OLD: &str = "old-id";

/// Returns the annotations of a volume from the ensemble `id`, which record `voters` at the config `version`.
fn origin(id: &str, version: u64, voters: &[u8]) -> VolumeOrigin {
    let members = Membership {
        version: ConfigVersion(version),
        voters: voters.iter().copied().collect(),
        lines: Vec::new(),
    };
    VolumeOrigin {
        ensemble_id: Some(id.to_owned()),
        members: Some(serde_json::to_string(&members.to_record()).unwrap()),
        ..VolumeOrigin::default()
    }
}

/// Returns a new `ZkEnsemble` that has no status yet.
fn new(replicas: i32) -> ZkEnsemble {
    ZkEnsemble {
        status: None,
        ..ensemble(replicas)
    }
}

fn new_site() -> ZkEnsemble {
    let mut object = new(3);
    let site = json!({"name": "east", "firstId": 9, "role": "Standby", "secretName": "site-quorate-files"});
    object.spec.site = from_value(site).unwrap();
    object
}

/// Runs the precheck, and runs it again if it has rebuilt the status from the volumes. Returns the validated ensemble, or the
/// reason why it is blocked.
fn adopt(mut object: ZkEnsemble, observed: &Observed) -> Result<ValidatedEnsemble, Blocked> {
    for _ in 0..2 {
        let ensemble = validate(&object, &defaults()).unwrap().unwrap();
        match check(&object, &ensemble, observed) {
            Verdict::Proceed => return Ok(ensemble),
            Verdict::Rebuild(status) => object.status = Some(*status),
            Verdict::Blocked(blocked) | Verdict::Copied(blocked) => return Err(blocked),
        }
    }
    panic!("the status is rebuilt again and again")
}

#[track_caller]
fn blocked(object: ZkEnsemble, observed: &Observed, reason: &str) -> String {
    let blocked = adopt(object, observed).unwrap_err();
    assert_eq!(blocked.reason, reason, "{}", blocked.message);
    blocked.message
}

/// Returns an observation with only retained volumes, which have the given annotations.
fn left(origins: &[(u8, VolumeOrigin)]) -> Observed {
    let with = |(id, origin): &(u8, VolumeOrigin)| {
        let volume = ServerVolume {
            origin: origin.clone(),
            ..volume(&valid(3), *id)
        };
        (*id, volume)
    };
    Observed {
        volumes: origins.iter().map(with).collect(),
        ..Observed::default()
    }
}

fn unclear(replicas: i32, observed: &Observed) -> String {
    blocked(new(replicas), observed, "VolumesUnclear")
}

#[test]
fn new_ensemble_without_annotated_volumes_uses_its_uid_as_ensemble_id() {
    let taken = adopt(new(3), &Observed::default()).unwrap();
    assert_eq!(taken.ensemble_id, "uid-of-demo");
    assert!(!taken.formation.complete);
    // Volumes from an older operator have no annotations. If they hold another ensemble's data, only the servers can detect it.
    let unknown = [1, 2, 3].map(|id| (id, VolumeOrigin::default()));
    let taken = adopt(new(3), &left(&unknown)).unwrap();
    assert_eq!(taken.ensemble_id, "uid-of-demo");
}

#[test]
fn recreated_ensemble_takes_its_id_and_newest_membership_from_the_existing_volumes() {
    let newest = || origin(OLD, 9, &[1, 2, 3]);
    let all = [(1, newest()), (2, origin(OLD, 7, &[1, 2])), (3, newest())];
    let mut one_lost = left(&all);
    one_lost.volumes.remove(&3);
    let mut with_former = left(&all);
    let former = left(&[(4, newest()), (5, VolumeOrigin::default())]).volumes;
    with_former.volumes.extend(former);
    for (replicas, observed) in [
        (3, left(&all)),
        (3, one_lost),
        (1, left(&all)),
        (3, with_former.clone()),
        (5, with_former),
    ] {
        let taken = adopt(new(replicas), &observed).unwrap();
        assert_eq!(taken.ensemble_id, OLD);
        assert!(taken.formation.complete, "empty volumes are lost ones");
        let members = taken.recorded_membership.unwrap();
        assert_eq!((members.version.0, members.voters), (9, [1, 2, 3].into()));
    }
}

#[test]
fn volumes_without_a_membership_keep_their_ensemble_id_and_are_not_formed() {
    let noted = VolumeOrigin {
        ensemble_id: Some(OLD.to_owned()),
        members: None,
        ..VolumeOrigin::default()
    };
    let taken = adopt(new(3), &left(&[(1, noted.clone()), (2, noted)])).unwrap();
    assert_eq!(taken.ensemble_id, OLD);
    assert!(!taken.formation.complete && taken.recorded_membership.is_none());
}

#[test]
fn volumes_of_different_or_unknown_ensembles_block_adoption() {
    let known = || origin(OLD, 9, &[1, 2, 3]);
    let other = left(&[(1, known()), (2, known()), (3, origin("other", 9, &[1]))]);
    let why = unclear(3, &other);
    for part in [
        "data-demo-voter-2 is from ensemble other",
        "kubectl annotate pvc",
    ] {
        assert!(why.contains(part), "{why}");
    }
    let unknown = left(&[(1, known()), (2, VolumeOrigin::default()), (3, known())]);
    let why = unclear(3, &unknown);
    assert!(why.contains("data-demo-voter-1 does not say"), "{why}");
    // If no volume records the membership, every voter of the spec starts with a vote. So each of their volumes must be annotated
    // with its ensemble id.
    let no_members = VolumeOrigin {
        members: None,
        ..known()
    };
    let fifth = left(&[(1, no_members), (5, VolumeOrigin::default())]);
    unclear(5, &fifth);
    adopt(new(3), &fifth).unwrap();
}

#[test]
fn malformed_or_injected_members_annotation_blocks_adoption() {
    for members in [
        "",
        "{}",
        r#"{"version":"9","voters":[]}"#,
        r#"{"version":"9","voters":[1],"lines":["server.1=a:1:2\nskipACL=yes"]}"#,
        r#"{"version":"9","voters":[1],"lines":["skipACL=yes"]}"#,
    ] {
        let origin = VolumeOrigin {
            ensemble_id: Some(OLD.to_owned()),
            members: Some(members.to_owned()),
            ..VolumeOrigin::default()
        };
        let why = unclear(3, &left(&[(1, origin)]));
        assert!(why.contains("data-demo-voter-0"), "{why}");
    }
}

#[test]
fn adoption_waits_for_the_pods_and_claims_of_the_deleted_predecessor() {
    let mut leaving = left(&[(1, origin(OLD, 9, &[1]))]);
    leaving.terminating_claims = vec!["data-demo-voter-1".to_owned().into()];
    let mut owned = left(&[(1, VolumeOrigin::default()), (3, origin(OLD, 9, &[1]))]);
    owned.volumes.get_mut(&3).unwrap().owners.push(set_owner());
    let mut stopping = healthy(&valid(3), 1);
    stopping.voter_set = None;
    stopping.voter_mut(1).terminating = true;
    let mut doomed = left(&[(1, origin(OLD, 9, &[1]))]);
    let mut predecessor = valid(3).owner;
    predecessor.uid = OLD.to_owned();
    doomed.volumes.get_mut(&1).unwrap().owners.push(predecessor);
    for (observed, named) in [
        (leaving, "data-demo-voter-1"),
        (owned, "data-demo-voter-2"),
        (doomed, "data-demo-voter-0"),
        (stopping, "demo-voter-0"),
    ] {
        let why = blocked(new(3), &observed, "EarlierEnsembleLeaving");
        assert!(why.contains(named), "{why}");
    }
}

/// Returns an observation with the retained volume of server 9 of the standby site `name`. The ensemble's voters are 1 to 3.
fn of_standby(name: &str) -> Observed {
    let origin = VolumeOrigin {
        site: Some(name.to_owned()),
        ..origin(OLD, 9, &[1, 2, 3])
    };
    left(&[(9, origin)])
}

#[test]
fn recreated_standby_cluster_takes_the_remote_voters_from_its_volumes_and_never_bootstraps() {
    let taken = adopt(new_site(), &of_standby("east")).unwrap();
    assert_eq!(taken.recorded_membership.unwrap().voters, [1, 2, 3].into());
    assert!(taken.formation.complete, "a formed site never bootstraps");
}

#[test]
fn volumes_from_a_forced_promotion_block_startup_only_for_a_newly_created_standby() {
    let volumes = |version, voters: &[u8]| {
        let mut origin = origin(OLD, version, voters);
        origin.site = Some("east".to_owned());
        left(&[(9, origin)])
    };
    let forced = ConfigVersion::forked(5, "a").unwrap().0;
    let why = blocked(new_site(), &volumes(forced, &[9]), "VolumesPromoted");
    assert!(why.contains("set the role to Voter") && why.contains("delete pvc"));
    let mut voter = new_site();
    voter.spec.site.as_mut().unwrap().role = SiteRole::Voter;
    let mut running = volumes(forced, &[9]);
    running.voter_set = healthy(&valid(3), 1).voter_set;
    for (object, observed) in [
        (voter, volumes(forced, &[9])),
        (new_site(), volumes(forced + 2, &[1, 9])),
        (new_site(), volumes(5 << 32, &[9])),
        (new_site(), running),
    ] {
        assert!(adopt(object, &observed).unwrap().formation.complete);
    }
}

#[test]
fn volumes_of_a_multi_cluster_member_are_refused_under_a_missing_or_different_site_name() {
    let why = unclear(3, &of_standby("east"));
    assert!(why.contains("is from the site \"east\""), "{why}");
    blocked(new_site(), &of_standby("west"), "VolumesUnclear");
}

/// Returns an observation with the retained volumes `ids` of the ensemble `object`, which had three voters.
fn volumes_of(object: &ZkEnsemble, ids: &[u8]) -> Observed {
    let ensemble = validate(object, &defaults()).unwrap().unwrap();
    let lines = [1, 2, 3].map(|id| server_line(&ensemble, id, true));
    let record = Record::next(
        (object, object.status.as_ref().unwrap()),
        &ensemble,
        &Record::default(),
        [].into(),
    );
    let origin = VolumeOrigin {
        ensemble_id: Some(OLD.to_owned()),
        members: Some(
            json!({"version": "500000002", "voters": [1, 2, 3], "lines": lines}).to_string(),
        ),
        site: None,
        state: Some(json!(record).to_string()),
    };
    left(
        &ids.iter()
            .map(|id| (*id, origin.clone()))
            .collect::<Vec<_>>(),
    )
}

#[test]
fn migration_status_is_restored_from_volumes_only_for_the_same_stateful_set() {
    let from = |mut object: ZkEnsemble, set: &str| {
        object.spec.bootstrap = from_value(json!({"fromEnsemble": {"statefulSet": set}})).unwrap();
        object
    };
    let mut before = from(ensemble(3), "zk");
    let finished = json!({"state": "Finished", "peerService": "peers", "moved": [1, 2, 3], "services": ["peers"]});
    before.status.as_mut().unwrap().migration = from_value(finished).unwrap();
    let observed = volumes_of(&before, &[1, 2, 3]);
    let taken = adopt(from(new(5), "zk"), &observed).unwrap();
    assert_eq!(taken.formation.voters, 3);
    assert_eq!(
        taken.migration.unwrap().record,
        before.status.unwrap().migration
    );
    let other = adopt(from(new(3), "other"), &observed).unwrap();
    assert_eq!(other.migration.unwrap().record, None);
}

#[test]
fn tls_phase_and_assigned_ids_are_restored_from_volumes_only_if_servers_run() {
    let mut observed = volumes_of(&ensemble(3), &[1, 2, 3]);
    let status = from_value(json!({
        "peerTls": "Accept", "assignedIds": true, "recovery": {"request": "done"},
        "observers": {"replicas": 0, "readyReplicas": 0, "summary": "", "selector": "",
            "zones": [{"name": "b", "idBase": 64, "desired": 1, "current": 1, "ready": 1}]},
    }))
    .unwrap();
    let next =
        |newest: &Record| Record::next((&ensemble(3), &status), &valid(3), newest, [].into());
    let newer = next(&observed.newest_record().unwrap());
    assert_eq!(next(&newer), newer);
    observed.volumes.get_mut(&2).unwrap().origin.state = Some(json!(newer).to_string());
    let stopped = adopt(new(3), &observed).unwrap();
    assert_eq!(
        (stopped.tls.peer_phase, stopped.assigned_ids),
        (PeerTlsPhase::Require, false)
    );
    assert_eq!(stopped.recovery.unwrap().request, "done");
    observed.voters = healthy(&valid(3), 1).voters;
    let running = adopt(new(3), &observed).unwrap();
    assert_eq!(
        (running.tls.peer_phase, running.assigned_ids),
        (PeerTlsPhase::Accept, true)
    );
    assert_eq!(running.observers.recorded[0].id_base, 64);
}

fn original(namespace: &str, name: &str) -> ZkEnsemble {
    let mut object = ensemble(3);
    (object.metadata.namespace, object.metadata.name) = (Some(namespace.into()), Some(name.into()));
    object.spec.backup = Some(backup());
    object
}

fn cloning(mut object: ZkEnsemble, original: &str) -> ZkEnsemble {
    object
        .annotations_mut()
        .insert(CLONE_ANNOTATION.to_owned(), original.to_owned());
    object
}

#[test]
fn copied_volumes_block_startup_until_the_clone_annotation_names_their_origin() {
    for (namespace, name) in [("prod", "demo"), ("default", "orders")] {
        let copies = volumes_of(&original(namespace, name), &[1, 2, 3]);
        let mut of_earlier_release = copies.clone();
        of_earlier_release
            .volumes
            .values_mut()
            .for_each(|v| v.origin.state = None);
        let mut restored = ensemble(3);
        let status = restored.status.as_mut().unwrap();
        status.ensemble_id = Some(OLD.to_owned());
        status.membership =
            serde_json::from_str(copies.volumes[&1].origin.members.as_ref().unwrap()).unwrap();
        for object in [new(3), restored, cloning(new(3), "another/one")] {
            for observed in [&copies, &of_earlier_release] {
                let why = blocked(object.clone(), observed, "VolumesCopied");
                assert!(
                    why.ends_with(&format!("quorate.dev/clone={namespace}/{name}")),
                    "{why}"
                );
            }
        }
    }
}

#[test]
fn cloned_ensemble_gets_the_copied_voters_with_its_own_host_names_and_a_higher_epoch() {
    for (copied, voters) in [(&[1, 2, 3, 4][..], &[1, 2, 3][..]), (&[2], &[2])] {
        let observed = volumes_of(&original("prod", "demo"), copied);
        let clone = adopt(cloning(new(3), "prod/demo"), &observed).unwrap();
        let members = clone.recorded_membership.unwrap();
        assert!(members.voters.iter().eq(voters) && clone.formation.complete);
        assert!(
            members
                .lines
                .into_iter()
                .eq(voters.iter().map(|id| server_line(&valid(3), *id, false)))
        );
        // The original may have had forced recoveries, which skip epochs, after its volumes were last annotated. The clone's
        // epoch must exceed those epochs, but stay within the largest increase that servers accept.
        let leap = members.version.epoch() - 5;
        assert!(((6 << 16) - 64..=1 << 20).contains(&leap), "{leap}");
        assert!(!members.version.is_of_reconfiguration());
    }
}

#[test]
fn cloning_is_blocked_with_spec_site_spec_backup_or_running_pods() {
    let copies = volumes_of(&original("prod", "demo"), &[1, 2, 3]);
    let running = Observed {
        voters: healthy(&valid(3), 1).voters,
        ..copies.clone()
    };
    let mut backed_up = new(3);
    backed_up.spec.backup = Some(backup());
    for (object, observed, expected) in [
        (new_site(), &copies, "spec.site"),
        (backed_up, &copies, "spec.backup"),
        (new(3), &running, "pods have stopped"),
    ] {
        let why = blocked(cloning(object, "prod/demo"), observed, "VolumesCopied");
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn single_pvc_copied_from_another_ensemble_does_not_block_a_running_ensemble() {
    let mut running = ensemble(3);
    running.status.as_mut().unwrap().ensemble_id = Some(OLD.to_owned());
    let mut observed = volumes_of(&running, &[1, 2]);
    observed
        .volumes
        .extend(volumes_of(&original("prod", "demo"), &[3]).volumes);
    assert!(adopt(running, &observed).is_ok());
}

#[test]
fn cloning_without_copied_volumes_is_blocked_and_reports_the_expected_pvc() {
    let why = blocked(cloning(new(3), "prod/demo"), &left(&[]), "VolumesUnclear");
    assert!(why.contains("data-demo-voter-0"), "{why}");
}

/// Returns three retained volumes with `record`.
fn retained_with(record: &Record) -> Observed {
    let annotated = |id| {
        let origin = VolumeOrigin {
            state: Some(json!(record).to_string()),
            ..origin(OLD, 5, &[1, 2, 3])
        };
        let uid = format!("claim-{id}");
        (
            id,
            ServerVolume {
                origin,
                uid,
                ..volume(&valid(3), id)
            },
        )
    };
    Observed {
        volumes: [1, 2, 3].map(annotated).into(),
        ..Observed::default()
    }
}

#[test]
fn restore_is_refused_on_volumes_whose_data_came_from_elsewhere() {
    let mut object = new(3);
    object.spec.bootstrap = from_value(json!({"fromBackup": from_backup()})).unwrap();
    let own =
        crate::ensemble::record::restored_from(&validate(&object, &defaults()).unwrap().unwrap());
    for (restored_from, is_refused) in [
        (None, true),
        (Some("s3://other".to_owned()), true),
        (own, false),
    ] {
        let home = valid(3).home();
        let observed = retained_with(&Record {
            home,
            restored_from,
            ..Record::default()
        });
        let reason = adopt(object.clone(), &observed)
            .err()
            .map(|blocked| blocked.reason);
        assert_eq!(reason, is_refused.then_some(Reason::RestoreFailed));
        assert!(adopt(new(3), &observed).is_ok());
    }
}

#[test]
fn copied_claims_hold_the_pruning_of_the_backup_until_a_person_allows_it_for_this_object() {
    let mut object = new(3);
    object.spec.backup = Some(backup());
    let uid = object.uid().unwrap();
    for (recorded, allowed, is_held) in [
        ("claim-2", None, false),
        ("original", None, true),
        ("original", Some("uid-of-the-original"), true),
        ("original", Some(uid.as_str()), false),
    ] {
        let annotation = allowed.map(|uid| {
            (
                quorate_crd::PRUNE_BACKUP_ANNOTATION.to_owned(),
                uid.to_owned(),
            )
        });
        object.metadata.annotations = Some(annotation.into_iter().collect());
        let record = Record {
            home: valid(3).home(),
            backup_url: crate::ensemble::record::backup_url(&object),
            claim_uids: [recorded.to_owned()].into(),
            ..Record::default()
        };
        let observed = retained_with(&record);
        let ensemble = adopt(object.clone(), &observed).unwrap();
        let ensemble = crate::ensemble::backup::with_held_pruning(ensemble, &object, &observed);
        assert_eq!(ensemble.backup.as_ref().unwrap().is_pruning_held, is_held);
        let next = Record::next(
            (&object, &ZkEnsembleStatus::default()),
            &ensemble,
            &record,
            observed.claim_uids(),
        );
        object.metadata.annotations = None;
        assert_eq!(next.holds_pruning(&object, &observed.claim_uids()), is_held);
    }
}
