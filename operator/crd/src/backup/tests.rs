//! Tests the CRD's CEL validation rules for backups and restores, evaluated as the API server would evaluate them.

use super::*;
use crate::cel_rules::{validate_cel, validate_cel_update};
use crate::fixtures::{backup, ensemble, from_backup};
use crate::{Bootstrap, ZkEnsemble};

#[track_caller]
fn refused(object: &ZkEnsemble, part: &str) {
    let text = validate_cel(object).unwrap_err().to_string();
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

fn with(change: impl FnOnce(&mut Backup)) -> ZkEnsemble {
    let (mut object, mut backup) = (ensemble(3), backup());
    change(&mut backup);
    object.spec.backup = Some(backup);
    object
}

fn volume(path: &str) -> Option<BackupVolume> {
    Some(BackupVolume {
        claim_name: "backups".to_owned(),
        path: path.to_owned(),
    })
}

#[test]
fn backup_requires_exactly_one_valid_url_or_volume() {
    for url in ["s3://backups", "s3://a-b.c/x/Y_1", "gs://b/x/", "az://c/x"] {
        let object = with(|backup| backup.url = Some(url.to_owned()));
        assert!(validate_cel(&object).is_ok(), "{url}");
    }
    for url in [
        "/backups",
        "file:///x",
        "s3://",
        "s3://a/$(HOME)",
        "s3://key:secret@a/x",
        "https://a",
    ] {
        let object = with(|backup| backup.url = Some(url.to_owned()));
        refused(&object, "s3://BUCKET/PATH");
    }
    refused(&with(|backup| backup.url = None), "either url or volume");
    refused(
        &with(|backup| backup.volume = volume("")),
        "either url or volume",
    );
    for (path, good) in [
        ("", true),
        ("a/b.c", true),
        ("/a", false),
        ("a/../..", false),
        ("a/", false),
    ] {
        let object = with(|backup| (backup.url, backup.volume) = (None, volume(path)));
        assert_eq!(validate_cel(&object).is_ok(), good, "{path}");
    }
}

#[test]
fn backup_secret_and_service_account_names_must_end_in_quorate_backup() {
    let named = |name: &str| Some(name.to_owned());
    for change in [
        (|backup| &mut backup.credentials_secret_name) as fn(&mut Backup) -> &mut Option<String>,
        |backup| &mut backup.service_account_name,
        |backup| &mut backup.encryption_key_secret_name,
    ] {
        let object = with(|backup| *change(backup) = named("shop-passwords"));
        refused(&object, "ends in -quorate-backup");
        let object = with(|backup| *change(backup) = named("a-quorate-backup"));
        assert!(validate_cel(&object).is_ok());
    }
}

#[test]
fn bootstrap_cannot_be_added_or_changed_after_creation() {
    let mut begun = ensemble(3);
    let from_backup = from_backup();
    begun.spec.bootstrap = Some(Bootstrap::from(from_backup));
    assert!(validate_cel(&begun).is_ok());
    let mut changed = begun.clone();
    changed.spec.voters.replicas = 5;
    assert!(validate_cel_update(&changed, &begun).is_ok());
    if let Some(bootstrap) = &mut changed.spec.bootstrap {
        bootstrap.from_backup.as_mut().unwrap().zxid = Some("0x1".to_owned());
    }
    for (new, old) in [(&changed, &begun), (&begun, &ensemble(3))] {
        let text = validate_cel_update(new, old).unwrap_err().to_string();
        assert!(text.contains("bootstrap cannot be changed"), "{text}");
    }
    if let Some(bootstrap) = &mut changed.spec.bootstrap {
        bootstrap.from_backup.as_mut().unwrap().at = Some("2026-03-01T12:00:00Z".to_owned());
    }
    refused(&changed, "at or zxid, not both");
}

#[test]
fn backup_defaults_to_14d_retention_and_24h_snapshots() {
    let backup: Backup = serde_json::from_value(serde_json::json!({"url": "s3://a"})).unwrap();
    assert_eq!(
        (backup.keep_for.as_str(), backup.snapshot_every.as_str()),
        ("14d", "24h")
    );
}
