//! `quorate restore`: restores a whole data directory, or with `--path` one subtree of a running ensemble.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use quorate_backup::subtree::staged::StagedRequest;
use quorate_backup::{BackupError, RestoreTarget, Restored, StateSource, has_data, is_keeper};
use serde::{Deserialize, Serialize};
use serde_json::json;
use zk_storage::{StdFs, restored};
use zk_wire::Zxid;

use super::{BackupCommandError, arguments, print, reader, subtree, until_interrupted};

/// The arguments of `quorate restore`.
#[derive(Debug, Args)]
pub struct RestoreArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER; or the data directory of a stopped server, or a snapshot
    /// file. Also takes a snapshot of ClickHouse Keeper, or a folder with such snapshots
    url: String,
    /// Data directory to write; it must not have data yet
    #[arg(long, value_name = "DIR", required_unless_present = "path")]
    to: Option<PathBuf>,
    /// Restore only this subtree into a running ensemble, instead of --to. Shows a preview unless --yes is given
    #[arg(long, value_name = "ZNODE", requires = "data_dir", conflicts_with_all = ["to", "bootstrap"])]
    path: Option<String>,
    /// With --path: the dataDir of a running server on this machine
    #[arg(long, value_name = "DIR", conflicts_with = "to")]
    data_dir: Option<PathBuf>,
    /// With --path: URL of the server's admin port
    #[arg(
        long,
        value_name = "URL",
        default_value = "http://127.0.0.1:8080",
        conflicts_with = "to"
    )]
    admin: String,
    /// With --path: apply the changes instead of showing a preview
    #[arg(long, conflicts_with = "to")]
    yes: bool,
    /// Restore the state at this time, such as "2026-07-01 12:00 UTC" or "2 hours ago"
    #[arg(long, value_name = "TIME", conflicts_with = "zxid", value_parser = quorate_zkcli::time::parse)]
    at: Option<Timestamp>,
    /// Restore the state after this transaction
    #[arg(long, value_parser = arguments::zxid)]
    zxid: Option<Zxid>,
    /// Restore the state just before this znode and its subtree were last deleted
    #[arg(long, value_name = "ZNODE", conflicts_with_all = ["at", "zxid"], value_parser = arguments::znode)]
    before_delete: Option<String>,
    /// File with the age key of an encrypted backup
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The dataLogDir of a stopped server, if it has one; or the log directory of ClickHouse Keeper
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// For an init container: stage the restored state in the data directory, to be used when the ensemble is
    /// bootstrapped. Does nothing if there is data, or in a pod whose name does not end in -0
    #[arg(long)]
    bootstrap: bool,
    /// Print only the recovery point, as JSON, for `quorate drill`
    #[arg(long, hide = true, conflicts_with_all = ["path", "bootstrap"])]
    print_recovery_point: bool,
    /// Name of the pod
    #[arg(long, env = "QUORATE_POD_NAME", hide = true)]
    pod_name: Option<String>,
}

/// The last transaction of the source that a restored copy has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RecoveryPoint {
    pub(crate) zxid: String,
    /// The time of the transaction; `None` if only a snapshot was read.
    pub(crate) at: Option<Timestamp>,
}

impl RecoveryPoint {
    fn of(restored: &Restored) -> Self {
        Self {
            zxid: restored.through.to_string(),
            at: restored.at,
        }
    }
}

pub(super) async fn run(arguments: RestoreArguments) -> Result<(), BackupCommandError> {
    if let (Some(path), Some(data_dir)) = (arguments.path.clone(), &arguments.data_dir) {
        let reading = quorate_backup::read_state(restore_source(&arguments)?, target(&arguments));
        let state = download(reading).await?;
        let request = StagedRequest {
            path,
            preview: !arguments.yes,
        };
        return subtree::restore(state, request, data_dir, &arguments.admin).await;
    }
    let to = arguments
        .to
        .clone()
        .ok_or_else(|| std::io::Error::other("give --to or --path"))?;
    if !arguments.bootstrap {
        let restored = restore(&arguments, &to).await?;
        print(&match arguments.print_recovery_point {
            true => json!(RecoveryPoint::of(&restored)).to_string(),
            false => summary_text(&restored, &to),
        });
        return Ok(());
    }
    if let Some(why) = skip_reason(arguments.pod_name.as_deref(), &to)? {
        print(&format!("nothing is restored: {why}"));
        return Ok(());
    }
    let part = restored::begin(&StdFs, &to)?;
    let done = restore(&arguments, &part).await?;
    restored::publish(&StdFs, &to)?;
    print(&summary_text(&done, &restored::path(&to)));
    Ok(())
}

/// Returns the reason why `--bootstrap` should skip the restore, or `None` if it should restore.
fn skip_reason(pod: Option<&str>, to: &Path) -> Result<Option<String>, BackupError> {
    if let Some(pod) = pod.filter(|pod| !pod.ends_with("-0")) {
        return Ok(Some(format!("{pod} gets its data from the other servers")));
    }
    let to_show = to.display();
    Ok(if has_data(to)? {
        Some(format!("{to_show} has data"))
    } else if restored::exists(&StdFs, to)? {
        Some(format!("{to_show} has a restored state"))
    } else {
        None
    })
}

/// Runs a download that is safe to repeat. After a signal or a transient error, the error tells the user to run it
/// again.
async fn download<T>(
    work: impl Future<Output = Result<T, BackupError>>,
) -> Result<T, BackupCommandError> {
    let advise = |error: BackupError| match error.is_transient() {
        true => BackupCommandError::Download(error),
        false => error.into(),
    };
    until_interrupted(async { work.await.map_err(advise) }).await
}

async fn restore(arguments: &RestoreArguments, to: &Path) -> Result<Restored, BackupCommandError> {
    let restored = download(quorate_backup::restore(
        restore_source(arguments)?,
        target(arguments),
        to,
    ))
    .await?;
    // Wait for the next wall-clock second. The first leader of a restored ensemble derives its epoch from the time in
    // seconds, so waiting keeps it from reusing the epoch of an earlier restore.
    let elapsed_ms = Timestamp::now().subsec_millisecond().unsigned_abs();
    tokio::time::sleep(Duration::from_millis(u64::from(1000 - elapsed_ms))).await;
    Ok(restored)
}

fn target(arguments: &RestoreArguments) -> RestoreTarget {
    match (arguments.at, arguments.zxid) {
        (Some(at), _) => RestoreTarget::Time(at),
        (None, Some(zxid)) => RestoreTarget::Zxid(zxid),
        (None, None) => (arguments.before_delete.clone())
            .map_or(RestoreTarget::Newest, RestoreTarget::BeforeDelete),
    }
}

/// Classifies the source argument: a backup URL, a local backup directory, files of ClickHouse Keeper, a
/// snapshot file, or a server's data directory.
fn restore_source(arguments: &RestoreArguments) -> Result<StateSource, BackupError> {
    let backup = |url: &str| reader(url, arguments.key_file.as_ref()).map(StateSource::Backup);
    if arguments.url.contains("://") {
        return backup(&arguments.url);
    }
    let given = PathBuf::from(&arguments.url);
    let failed = |source| BackupError::File {
        path: given.clone(),
        source,
    };
    let path = std::fs::canonicalize(&given).map_err(failed)?;
    if ["manifest", "journal"]
        .iter()
        .any(|name| path.join(name).is_dir())
    {
        let url = url::Url::from_directory_path(&path).map_err(|()| BackupError::InvalidUrl {
            url: arguments.url.clone(),
            reason: "it has no absolute path".into(),
        })?;
        return backup(url.as_str());
    }
    if is_keeper(&path)? {
        return Ok(StateSource::Keeper(path, arguments.data_log_dir.clone()));
    }
    if path.is_file() {
        return Ok(StateSource::Snapshot(path));
    }
    Ok(StateSource::Server(path, arguments.data_log_dir.clone()))
}

fn summary_text(restored: &Restored, to: &Path) -> String {
    let Restored {
        through,
        at,
        zxid,
        sessions,
        nodes,
        keeper,
    } = restored;
    let at = at.map_or(String::new(), |at| format!(", of {at}"));
    let keeper = (keeper.as_ref()).map_or(String::new(), |summary| format!("{summary}\n"));
    format!(
        "{keeper}restored the state after {through}{at} to {}\n{nodes} nodes; {sessions} sessions closed; the zxid is {zxid}",
        to.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_container_restore_is_skipped_if_data_exists_or_pod_is_not_first() {
        let dir = tempfile::tempdir().unwrap();
        let needless = |pod| skip_reason(pod, dir.path()).unwrap();
        assert_eq!(needless(None), None);
        assert_eq!(needless(Some("demo-voter-0")), None);
        assert!(needless(Some("demo-voter-1")).is_some());
        assert!(needless(Some("demo-voter-10")).is_some());
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        assert_eq!(needless(None), None, "epochs are no data");
        std::fs::write(dir.path().join("version-2/snapshot.0"), "").unwrap();
        assert!(needless(None).is_some());
    }
}
