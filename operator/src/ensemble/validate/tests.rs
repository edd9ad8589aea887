//! Tests the operator's validation of the spec, and its parsing of the records in the status.

use quorate_crd::PeerTlsMode;

use super::permission::Permission;
use super::*;
use crate::fixtures::{defaults, ensemble};

#[track_caller]
fn check(change: impl FnOnce(&mut ZkEnsemble), expected: Result<(), InvalidSpec>) {
    let mut object = ensemble(3);
    change(&mut object);
    assert_eq!(
        validate(&object, &defaults()).unwrap().map(|_| ()),
        expected
    );
}

#[test]
fn valid_spec_passes_and_an_invalid_one_is_rejected_with_its_field() {
    let with = |key: &'static str, value: &'static str| {
        move |object: &mut ZkEnsemble| {
            object.spec.config.insert(key.to_owned(), value.to_owned());
        }
    };
    check(|_| {}, Ok(()));
    check(with("maxClientCnxns", "200"), Ok(()));
    check(
        |o| o.spec.voters.replicas = 2,
        Err(InvalidSpec::Replicas(2)),
    );
    check(
        |o| o.spec.voters.replicas = -1,
        Err(InvalidSpec::Replicas(-1)),
    );
    check(
        |o| o.spec.voters.storage.size = "big".into(),
        Err(InvalidSpec::StorageSize("big".into())),
    );
    let after = |text: &'static str| {
        move |o: &mut ZkEnsemble| o.spec.voters.replace_unavailable_after = Some(text.to_owned())
    };
    check(after("1h30m"), Ok(()));
    for text in ["", "soon", "59s", "-5m", "9999999999999h"] {
        check(after(text), Err(InvalidSpec::ReplaceAfter(text.to_owned())));
    }
    let long = "a".repeat(31);
    check(
        |o| o.metadata.name = Some(long.clone()),
        Err(InvalidSpec::Name(long.clone())),
    );
    check(
        |o| o.metadata.name = Some("a.b".into()),
        Err(InvalidSpec::Name("a.b".into())),
    );
    check(
        with("dataDir", "/x"),
        Err(InvalidSpec::ConfigKeyOwned("dataDir".into())),
    );
    check(
        with("server.9", "x"),
        Err(InvalidSpec::ConfigKeyOwned("server.9".into())),
    );
    check(
        with("quorate.handOver", "false"),
        Err(InvalidSpec::ConfigKeyOwned("quorate.handOver".into())),
    );
    check(with("quorate.log.level", "info"), Ok(()));
    // Servers ignore the prefix `zookeeper.`, so the operator's own keys are rejected with that prefix too.
    for key in [
        "zookeeper.dataDir",
        "zookeeper.clientPort",
        "zookeeper.server.9",
        "zookeeper.admin.enableServer",
        "zookeeper.quorate.handOver",
        "quorate.leadershipTransfer",
        "zookeeper.quorate.leadershipTransfer",
    ] {
        check(with(key, "x"), Err(InvalidSpec::ConfigKeyOwned(key.into())));
    }
    check(with("zookeeper.maxCnxns", "7"), Ok(()));
    check(with("zookeeper.quorate.log.level", "info"), Ok(()));
    check(with("a b", "1"), Err(InvalidSpec::ConfigKey("a b".into())));
    check(
        with("a", "1\nb=2"),
        Err(InvalidSpec::ConfigValue("a".into())),
    );
}

#[test]
fn initial_membership_uses_the_voter_count_recorded_in_the_status() {
    let mut object = ensemble(5);
    let fresh = validate(&object, &defaults()).unwrap().unwrap();
    assert_eq!(
        fresh.initial_membership().voters,
        BTreeSet::from([1, 2, 3, 4, 5])
    );
    object.status.as_mut().unwrap().formation = Some(Formation {
        voters: 3,
        complete: false,
    });
    let later = validate(&object, &defaults()).unwrap().unwrap();
    assert_eq!(later.initial_membership().voters, BTreeSet::from([1, 2, 3]));
    assert_eq!(later.desired_voter_ids().len(), 5);
}

#[test]
fn corrupt_formation_or_membership_in_the_status_is_rejected() {
    let mut object = ensemble(3);
    object.status.as_mut().unwrap().formation = Some(Formation {
        voters: 2,
        complete: true,
    });
    let found = validate(&object, &defaults()).unwrap().map(|_| ());
    assert_eq!(found, Err(InvalidSpec::CorruptStatus("formation")));
    object.status.as_mut().unwrap().formation = None;
    for (version, voters) in [("x", vec![1]), ("1", vec![]), ("1", vec![1, 32])] {
        let version = version.to_owned();
        object.status.as_mut().unwrap().membership = Some(quorate_crd::Membership {
            version,
            voters,
            lines: Vec::new(),
        });
        let found = validate(&object, &defaults()).unwrap().map(|_| ());
        assert_eq!(found, Err(InvalidSpec::CorruptStatus("membership")));
    }
}

#[test]
fn ensemble_id_is_the_uid_unless_the_status_records_another() {
    let mut object = ensemble(3);
    let fresh = validate(&object, &defaults()).unwrap().unwrap();
    assert_eq!(fresh.ensemble_id, "uid-of-demo");
    object.status.as_mut().unwrap().ensemble_id = Some("restored".to_owned());
    assert_eq!(
        validate(&object, &defaults()).unwrap().unwrap().ensemble_id,
        "restored"
    );
}

#[test]
fn reserved_or_malformed_tls_secret_name_is_rejected() {
    let with = |name: &'static str| {
        move |object: &mut ZkEnsemble| {
            let (client, peer) = (ClientTlsMode::Allow, PeerTlsMode::Disabled);
            object.spec.tls = Some(crate::fixtures::tls(client, peer, Some(name)));
        }
    };
    check(with("from.elsewhere"), Ok(()));
    for bad in ["demo-tls", "demo-ca", "", "a/b"] {
        check(with(bad), Err(InvalidSpec::SecretName(bad.to_owned())));
    }
}

#[test]
fn every_example_is_valid() {
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");
    let mut checked = 0;
    for entry in std::fs::read_dir(examples).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|e| e != "yaml") || path.ends_with("compose.yaml") {
            continue;
        }
        let mut settings = defaults();
        if path.ends_with("platform.yaml") {
            // Grant the permissions that the example's header comment tells users to set in the chart's values.
            settings.pods.permissions = vec![Permission::Containers, Permission::SecurityContext];
            settings.pods.service_accounts = vec!["orders".to_owned()];
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let documents: Vec<serde_json::Value> = serde_saphyr::from_multiple(&text).unwrap();
        for document in documents.into_iter().filter(|d| d["kind"] == "ZkEnsemble") {
            let object = serde_json::from_value(document);
            let mut object: ZkEnsemble = object.unwrap_or_else(|e| panic!("{path:?}: {e}"));
            // The API server sets these fields.
            object.metadata.namespace = Some("default".to_owned());
            object.metadata.uid = Some("uid".to_owned());
            let validated = validate(&object, &settings).unwrap();
            assert_eq!(validated.err(), None, "{path:?}");
            checked += 1;
        }
    }
    assert!(checked >= 16, "found only {checked} examples");
}
