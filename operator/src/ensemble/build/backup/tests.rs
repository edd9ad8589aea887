//! Tests the pod templates for backup and restore: arguments, volumes, and which containers receive credentials.

use quorate_crd::{Bootstrap, FromBackup};
use serde_json::{Value, json};

use crate::ensemble::build::{ClaimSettings, ConfigHashes, DesiredObjects, Zones, build};
use crate::ensemble::validate::{ValidatedEnsemble, validate};
use crate::fixtures::{
    backup, defaults, ensemble, from_backup, valid, valid_from_backup, valid_with_backup,
};

fn built(ensemble: &ValidatedEnsemble) -> DesiredObjects {
    let (members, claims) = (
        ensemble.initial_membership(),
        ClaimSettings::from_spec(ensemble),
    );
    let (config_hashes, zones) = (ConfigHashes::default(), Zones::default());
    build(ensemble, &members, 3, &claims, &config_hashes, &zones)
}

fn with_volume(volume: Value) -> ValidatedEnsemble {
    let mut object = ensemble(3);
    let mut backup = json!(backup());
    (backup["url"], backup["volume"]) = (Value::Null, volume);
    backup["encryptionKeySecretName"] = json!("key-quorate-backup");
    object.spec.backup = Some(serde_json::from_value(backup).unwrap());
    validate(&object, &defaults()).unwrap().unwrap()
}

#[test]
fn backup_server_is_an_observer_without_client_ports() {
    let ensemble = valid_with_backup();
    let set = json!(built(&ensemble).backup);
    assert_eq!(set["metadata"]["name"], "demo-backup");
    assert_eq!(set["spec"]["replicas"], 1);
    let retention = &set["spec"]["persistentVolumeClaimRetentionPolicy"];
    assert_eq!(
        retention,
        &json!({"whenDeleted": "Delete", "whenScaled": "Retain"})
    );
    let pod = &set["spec"]["template"];
    assert_eq!(pod["metadata"]["labels"]["quorate.dev/role"], "backup");
    let server = &pod["spec"]["containers"][0];
    let args = server["args"].as_array().unwrap();
    assert!(
        args.contains(&json!("--observer")) && args.contains(&json!("63")),
        "{args:?}"
    );
    // Services select target ports by name, so the backup pod must have no port with a client port's name.
    let ports = server["ports"].as_array().unwrap();
    let names: Vec<&Value> = ports.iter().map(|port| &port["name"]).collect();
    assert_eq!(names, ["quorum", "election", "admin"]);
    assert_eq!(server.get("envFrom"), None);
}

#[test]
fn backup_credentials_go_to_the_agent_and_not_to_the_voters() {
    let ensemble = valid_with_backup();
    let built = built(&ensemble);
    let set = json!(built.backup);
    let agent = &set["spec"]["template"]["spec"]["containers"][1];
    assert_eq!(
        agent["args"],
        json!([
            "backup",
            "run",
            "s3://backups/demo",
            "--data-dir",
            "/data",
            "--admin",
            "http://127.0.0.1:8080",
            "--snapshot-every",
            "24h",
            "--keep",
            "14d",
            "--listen",
            "0.0.0.0:8081"
        ])
    );
    let secret = json!([{"secretRef": {"name": "demo-quorate-backup"}}]);
    assert_eq!(agent["envFrom"], secret);
    assert_eq!(json!(built.voters), json!(self::built(&valid(3)).voters));
}

#[test]
fn backup_volume_and_encryption_key_are_passed_to_the_agent_as_paths() {
    let ensemble = with_volume(json!({"claimName": "nas", "path": "a/b"}));
    let set = json!(built(&ensemble).backup);
    let pod = &set["spec"]["template"]["spec"];
    let args = pod["containers"][1]["args"].as_array().unwrap();
    assert_eq!(args[2], "file:///backups/a/b");
    assert_eq!(args.last(), Some(&json!("/backup-key/key.txt")));
    let volumes = pod["volumes"].as_array().unwrap();
    let claim = json!({"name": "quorate-backups", "persistentVolumeClaim": {"claimName": "nas"}});
    assert!(volumes.contains(&claim), "{volumes:?}");
}

#[test]
fn voters_have_a_restore_init_container_until_formation_is_complete() {
    let mut begins = valid_from_backup(3);
    assert_eq!(begins.initial_membership().voters, [1].into());
    let set = json!(built(&begins).voters);
    let restorer = &set["spec"]["template"]["spec"]["initContainers"][0];
    assert_eq!(
        restorer["args"],
        json!([
            "restore",
            "s3://backups/old",
            "--bootstrap",
            "--to",
            "/data"
        ])
    );
    assert_eq!(restorer["env"][0]["name"], "QUORATE_POD_NAME");
    begins.formation.complete = true;
    assert_eq!(json!(built(&begins).voters), json!(built(&valid(3)).voters));
}

#[test]
fn restore_source_claim_is_mounted_read_only() {
    let mut object = ensemble(3);
    object.status = None;
    let mut from = json!(from_backup());
    from["url"] = Value::Null;
    from["volume"] = json!({"claimName": "data-zookeeper-0", "path": "data"});
    from["at"] = json!("2026-03-01T12:00:00+01:00");
    let from_backup: FromBackup = serde_json::from_value(from).unwrap();
    object.spec.bootstrap = Some(Bootstrap::from(from_backup));
    let ensemble = validate(&object, &defaults()).unwrap().unwrap();
    let set = json!(built(&ensemble).voters);
    let pod = &set["spec"]["template"]["spec"];
    let args = pod["initContainers"][0]["args"].as_array().unwrap();
    assert_eq!(args[1], "/backups/data");
    assert_eq!(args[5..], [json!("--at"), json!("2026-03-01T11:00:00Z")]);
    let volumes = pod["volumes"].as_array().unwrap();
    let claim = json!({"claimName": "data-zookeeper-0", "readOnly": true});
    assert!(
        volumes
            .iter()
            .any(|volume| volume["persistentVolumeClaim"] == claim)
    );
}

#[test]
fn a_separate_log_directory_is_restored_from_the_same_or_another_claim() {
    for (claim, directory, claims) in [("data", "/backups/log", 1), ("log", "/old-log/log", 2)] {
        let mut object = ensemble(3);
        let from = json!({"volume": {"claimName": "data"}, "logVolume": {"claimName": claim, "path": "log"}});
        object.spec.bootstrap = serde_json::from_value(json!({"fromBackup": from})).unwrap();
        object.status = None;
        let set = json!(built(&validate(&object, &defaults()).unwrap().unwrap()).voters);
        let pod = &set["spec"]["template"]["spec"];
        let args = pod["initContainers"][0]["args"].as_array().unwrap();
        assert!(
            args.ends_with(&[json!("--data-log-dir"), json!(directory)]),
            "{args:?}"
        );
        let volumes = pod["volumes"].as_array().unwrap().iter();
        assert_eq!(
            volumes
                .filter(|v| v["persistentVolumeClaim"]["readOnly"] == true)
                .count(),
            claims
        );
    }
}

#[test]
fn backup_agent_gets_the_after_restore_flag_only_if_its_url_is_the_restore_source() {
    for (url, continues) in [("s3://backups/demo", true), ("s3://backups/other", false)] {
        let mut object = ensemble(3);
        object.spec.backup = Some(backup());
        object.spec.bootstrap =
            serde_json::from_value(json!({"fromBackup": {"url": url}})).unwrap();
        let set = json!(built(&validate(&object, &defaults()).unwrap().unwrap()).backup);
        assert_eq!(
            set.to_string().contains("--after-restore"),
            continues,
            "{url}"
        );
    }
}

#[test]
fn backup_region_is_set_as_aws_region_on_the_agent_and_the_restore_container() {
    let mut object = ensemble(3);
    object.status = None;
    let region = Some("eu-west-1".to_owned());
    object.spec.backup = Some(quorate_crd::Backup {
        region: region.clone(),
        ..backup()
    });
    object.spec.bootstrap = Some(Bootstrap::from(FromBackup {
        url: backup().url,
        region,
        ..FromBackup::default()
    }));
    let built = built(&validate(&object, &defaults()).unwrap().unwrap());
    let (agent, voters) = (json!(built.backup), json!(built.voters));
    let wanted = json!({"name": "AWS_REGION", "value": "eu-west-1"});
    assert_eq!(
        agent["spec"]["template"]["spec"]["containers"][1]["env"][0],
        wanted
    );
    assert_eq!(
        voters["spec"]["template"]["spec"]["initContainers"][0]["env"][0],
        wanted
    );
}
