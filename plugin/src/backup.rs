//! `kubectl quorate backup` uploads an ensemble's latest writes and prints the backup status. `kubectl quorate backup
//! history` prints the change history of a subtree.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use quorate_admin::BackupPage;
use quorate_crd::{Backup as Wanted, ZkEnsemble};

use crate::admin;
use crate::agent::Agent;
use crate::arguments::Backup;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::names::backup_pod;
use crate::text::{pad, sanitize};

/// Runs `kubectl quorate backup` or `backup history`, and returns the exit code.
///
/// # Errors
/// Fails if the ensemble has no backup configured, its agent does not respond, or the upload fails.
pub async fn run(cluster: &Cluster, args: &Backup) -> Result<u8, Failure> {
    if let (Some(name), Some(path)) = (&args.history_of, &args.path) {
        return history(cluster, args, name, path).await;
    }
    let object: ZkEnsemble = cluster.ensemble(&args.name).await?;
    let namespace = object.namespace().unwrap_or_default();
    let Some(wanted) = &object.spec.backup else {
        return Err(Failure::NoBackup {
            name: args.name.clone(),
            namespace,
        });
    };
    let pod = backup_pod(&args.name);
    let report = admin::backup(cluster, &namespace, &pod).await?;
    if let Some(error) = &report.error {
        return Err(Failure::Refused {
            pod,
            why: sanitize(error),
        });
    }
    anstream::print!("{}", format_status(&args.name, wanted, &report));
    Ok(0)
}

async fn history(cluster: &Cluster, args: &Backup, name: &str, path: &str) -> Result<u8, Failure> {
    if args.name != "history" {
        let usage =
            "write kubectl quorate backup NAME, or kubectl quorate backup history NAME PATH";
        return Err(Failure::Command(usage.to_owned()));
    }
    let agent = Agent::find_and_flush(cluster, name).await?;
    let mut command = agent.command(&["backup", "history"], &["--key-file"]);
    command.extend(args.since.map(|since| format!("--since={since}")));
    command.extend(args.limit.map(|limit| format!("--limit={limit}")));
    command.extend(["--".to_owned(), path.to_owned()]);
    agent.run_and_print(cluster, &command).await?;
    Ok(0)
}

/// Formats the backup status for the terminal: gaps, location, last archived zxid, last snapshot and last verification.
fn format_status(name: &str, spec: &Wanted, report: &BackupPage) -> String {
    let location = match (&spec.url, &spec.volume) {
        (Some(url), _) => url.clone(),
        (None, Some(volume)) => format!("volume {}, {}/", volume.claim_name, volume.path),
        (None, None) => String::new(),
    };
    let time = |time: Option<Timestamp>| {
        let whole = time.and_then(|time| Timestamp::from_second(time.as_second()).ok());
        whole.map_or_else(|| "none yet".to_owned(), |time| time.to_string())
    };
    let zxid = report.archived_zxid.map(|zxid| zxid.to_string());
    let rows = [
        ("stored in", sanitize(&location)),
        (
            "last transaction",
            zxid.unwrap_or_else(|| "none yet".to_owned()),
        ),
        ("last snapshot", time(report.snapshot_at)),
        ("last verified", time(report.proven_at)),
    ];
    let rows = rows.map(|(title, value)| format!("  {}{value}\n", pad(title, 18)));
    let summary = match report.describe_gaps() {
        Some(gaps) => format!("the latest writes of {name} are in the backup, but it has {gaps}"),
        None => format!("all writes of {name} are in the backup"),
    };
    format!("{summary}\n{}", rows.concat())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::arguments::{Arguments, Command};
    use crate::mock_api;
    use crate::view::fixtures;

    #[test]
    fn backup_status_prints_location_last_zxid_snapshot_and_verification() {
        let wanted = json!({ "url": "s3://backups/orders" });
        let wanted: Wanted = serde_json::from_value(wanted).unwrap();
        let report = json!({
            "archivedZxid": "0x500000012", "archivedAt": "2026-03-01T12:00:00.5Z", "behindSeconds": 0,
            "snapshotAt": "2026-03-01T06:00:00.123Z", "provenAt": null, "error": null, "gaps": 0,
        });
        let report: BackupPage = serde_json::from_value(report).unwrap();
        let expected = "\
all writes of orders are in the backup
  stored in         s3://backups/orders
  last transaction  0x500000012
  last snapshot     2026-03-01T06:00:00Z
  last verified     none yet
";
        assert_eq!(format_status("orders", &wanted, &report), expected);
    }

    #[test]
    fn backup_status_claims_all_writes_only_if_the_agent_knows_of_no_gap() {
        let wanted: Wanted = serde_json::from_value(json!({ "url": "s3://b/o" })).unwrap();
        let summary = |report| {
            let text = format_status("orders", &wanted, &serde_json::from_value(report).unwrap());
            text.lines().next().unwrap().to_owned()
        };
        let gap = json!({
            "from": "2026-03-01T11:00:00Z", "until": "2026-03-01T11:20:00Z", "foundAt": "2026-03-01T11:21:00Z",
        });
        assert_eq!(
            summary(json!({ "gaps": 2, "lastGap": gap })),
            "the latest writes of orders are in the backup, but it has 2 gaps; in the newest, the period from \
             2026-03-01T11:00:00Z to 2026-03-01T11:20:00Z cannot be restored"
        );
        let whole = summary(json!({ "gaps": 0 }));
        assert_eq!(whole, "all writes of orders are in the backup");
    }

    #[tokio::test]
    async fn backup_commands_without_a_backup_fail_with_a_hint_to_spec_backup() {
        let object = json!(fixtures::healthy().observed().object);
        let cluster = mock_api::cluster(move |_, _| Ok(object.clone()));
        for words in ["quorate backup orders", "quorate backup history orders /a"] {
            let Command::Backup(asked) = Arguments::parse_from(words.split(' ')).command else {
                panic!("{words} is another command");
            };
            let text = run(&cluster, &asked).await.unwrap_err();
            assert!(text.to_string().contains("spec.backup"), "{text}");
        }
    }
}
