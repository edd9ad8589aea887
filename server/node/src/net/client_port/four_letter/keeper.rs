//! The four-letter words of ClickHouse Keeper, and the lines that Keeper adds to Apache's words.

use std::path::Path;

use tokio::task::spawn_blocking;
use tracing::warn;
use zk_core::Status;
use zk_storage::StorageError;
use zk_storage::inspect::{oldest_log, snapshots, version_dir};
use zk_wire::Zxid;
use zk_wire::client::keeper::{Feature, FeatureFlags};
use zk_wire::election::ServerState;

use crate::context::ServerContext;

/// Renders `ftfl`: each feature's name, a tab, and 1 if it is announced or 0 if not.
pub(super) fn feature_lines(announced: Option<FeatureFlags>) -> String {
    let line = |feature: &Feature| {
        let is_announced = announced.is_some_and(|flags| flags.has(*feature));
        format!("{}\t{}\n", feature.name(), u8::from(is_announced))
    };
    Feature::ALL.iter().map(line).collect()
}

/// Renders the line of `mntr` by which ClickHouse recognizes the leader. Empty on any other server.
pub(super) fn followers_line(status: &Status) -> String {
    if status.state != ServerState::Leading || status.standalone {
        return String::new();
    }
    let followers = status.learners.iter().filter(|learner| !learner.observer);
    format!("zk_followers\t{}\n", followers.count())
}

/// Renders `lgif`, with a zxid for each of Raft's log indexes and its epoch for the term. An unknown value has no line.
pub(super) async fn log_info(context: &ServerContext, status: &Status) -> String {
    let settings = &context.settings;
    let (data, log) = (settings.data_dir.clone(), settings.data_log_dir.clone());
    let listed = spawn_blocking(move || stored_zxids(&data, &log).map_err(|e| e.to_string()));
    let listed = listed.await.unwrap_or_else(|e| Err(e.to_string()));
    let [first, snapshot] = listed.unwrap_or_else(|why| {
        warn!("lgif: {why}");
        [None; 2]
    });
    let index = |zxid: Zxid| zxid.as_u64();
    let term = |zxid: Zxid| u64::from(zxid.epoch().0);
    // After an election, the commit point is the start of the new epoch, which is no transaction in the log.
    let last = status.zxid_logged.max(status.zxid_committed);
    let committed = Some(index(status.zxid_committed));
    let values = [
        ("first_log_idx", first.map(index)),
        ("first_log_term", first.map(term)),
        ("last_log_idx", Some(index(last))),
        ("last_log_term", Some(term(last))),
        ("last_committed_log_idx", Some(index(status.zxid_applied))),
        ("leader_committed_log_idx", committed),
        ("target_committed_log_idx", committed),
        ("last_snapshot_idx", snapshot.map(index)),
    ];
    let line = |(name, value): (&str, Option<u64>)| Some(format!("{name}\t{}\n", value?));
    values.into_iter().filter_map(line).collect()
}

/// Returns the first zxid of the oldest log file, and the zxid of the newest complete snapshot.
fn stored_zxids(data: &Path, log: &Path) -> Result<[Option<Zxid>; 2], StorageError> {
    let mut files = snapshots(&version_dir(data)?)?.into_iter();
    let snapshot = files.find(|file| file.complete || file.compressed);
    let first = oldest_log(&version_dir(log)?)?;
    Ok([first, snapshot.map(|file| file.zxid)])
}
