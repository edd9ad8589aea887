//! `kubectl quorate backup`: has the last writes of an ensemble uploaded, and shows how far its backup is.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use quorate_admin::BackupPage;
use quorate_crd::{Backup as Wanted, ZkEnsemble};

use crate::admin;
use crate::arguments::Backup;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::text::{clean, pad};

/// Uploads what is not in the backup yet; returns the exit code.
///
/// # Errors
/// When the ensemble has no backup, its agent does not answer, or the upload fails.
pub async fn run(cluster: &Cluster, asked: &Backup) -> Result<u8, Failure> {
    let object: ZkEnsemble = cluster.ensemble(&asked.name).await?;
    let namespace = object.namespace().unwrap_or_default();
    let Some(wanted) = &object.spec.backup else {
        return Err(Failure::NoBackup {
            name: asked.name.clone(),
            namespace,
        });
    };
    let pod = format!("{}-backup-0", asked.name);
    let report = admin::backup(cluster, &namespace, &pod).await?;
    if let Some(error) = &report.error {
        return Err(Failure::Refused {
            pod,
            why: clean(error),
        });
    }
    anstream::print!("{}", text(&asked.name, wanted, &report));
    Ok(0)
}

/// How far the backup is, in lines.
fn text(name: &str, wanted: &Wanted, report: &BackupPage) -> String {
    let place = match (&wanted.url, &wanted.volume) {
        (Some(url), _) => url.clone(),
        (None, Some(volume)) => format!("volume {}, {}/", volume.claim_name, volume.path),
        (None, None) => String::new(),
    };
    let time = |time: Option<Timestamp>| {
        let whole = time.and_then(|time| Timestamp::from_second(time.as_second()).ok());
        whole.map_or_else(|| "none yet".to_owned(), |time| time.to_string())
    };
    let zxid = report.archived_zxid.as_deref().unwrap_or("none yet");
    let rows = [
        ("stored in", clean(&place)),
        ("last transaction", clean(zxid)),
        ("last snapshot", time(report.snapshot_at)),
        ("last proof", time(report.proven_at)),
    ];
    let rows = rows.map(|(title, value)| format!("  {}{value}\n", pad(title, 18)));
    format!("all writes of {name} are in the backup\n{}", rows.concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::made_up_api;
    use crate::view::made_up;

    #[test]
    fn the_backup_is_shown_with_what_is_known() {
        let wanted = json!({ "url": "s3://backups/orders" });
        let wanted: Wanted = serde_json::from_value(wanted).unwrap();
        let report = json!({
            "archivedZxid": "0x500000012", "archivedAt": "2026-03-01T12:00:00.5Z", "behindSeconds": 0,
            "snapshotAt": "2026-03-01T06:00:00.123Z", "provenAt": null, "error": null,
        });
        let report: BackupPage = serde_json::from_value(report).unwrap();
        let expected = "\
all writes of orders are in the backup
  stored in         s3://backups/orders
  last transaction  0x500000012
  last snapshot     2026-03-01T06:00:00Z
  last proof        none yet
";
        assert_eq!(text("orders", &wanted, &report), expected);
    }

    #[tokio::test]
    async fn an_ensemble_without_a_backup_says_how_to_have_one() {
        let object = json!(made_up::healthy().looked().object);
        let cluster = made_up_api::cluster(move |_, _| Ok(object.clone()));
        let name = "orders".to_owned();
        let text = run(&cluster, &Backup { name }).await.unwrap_err();
        assert!(text.to_string().contains("spec.backup"), "{text}");
    }
}
