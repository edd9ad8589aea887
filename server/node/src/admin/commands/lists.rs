//! The `dump`, `hash` and watch commands. They query the core state machine directly, because the status that it
//! publishes lacks their data.
//!
//! Mirrors `Commands.DumpCommand`, `DigestCommand`, `WatchCommand` and related classes of Apache ZooKeeper 3.9.

use std::collections::BTreeMap;

use zk_core::report::SessionReport;
use zk_wire::SessionId;
use zk_wire::txn::DIGEST_VERSION;

use super::ResponseFields;
use crate::admin::json::Json;
use crate::core_handle::QuerySender;
use crate::net::client_port::ClientPort;
use crate::net::client_port::by_path;

/// Lists the sessions by expiry time, and the ephemeral nodes by session.
pub(super) async fn dump(port: &ClientPort) -> Option<ResponseFields> {
    let (sessions, ephemerals) = port
        .core
        .queries
        .inspect(|peer| (peer.session_report(), peer.ephemeral_report()))
        .await?;
    let expiry: Vec<(String, Json)> = match sessions {
        SessionReport::ByDeadline(buckets) => buckets
            .into_iter()
            .map(|(at, ids)| (port.context.clock.wall_ms_at(at).to_string(), list(&ids)))
            .collect(),
        SessionReport::ByTimeout(_) => Vec::new(),
    };
    let paths = ephemerals
        .into_iter()
        .map(|(id, paths)| (id.0.to_string(), Json::texts(paths)));
    Some(vec![
        ("expiry_time_to_session_ids".into(), Json::Object(expiry)),
        (
            "session_id_to_ephemeral_paths".into(),
            Json::Object(paths.collect()),
        ),
    ])
}

fn list(ids: &[SessionId]) -> Json {
    Json::List(ids.iter().map(|id| Json::Int(id.0)).collect())
}

/// Lists recent tree digests with their zxids (the `hash` command).
pub(super) async fn digests(core: &QuerySender) -> Option<ResponseFields> {
    let digests = core.inspect(zk_core::Peer::digest_report).await?;
    let rows = digests.into_iter().map(|(zxid, digest)| {
        Json::object([
            ("zxid", Json::Int(zxid.to_wire())),
            ("digest", Json::Number(digest.to_string())),
            ("digest_version", Json::Int(i64::from(DIGEST_VERSION))),
        ])
    });
    Some(vec![("digests".into(), Json::List(rows.collect()))])
}

async fn watch_report(core: &QuerySender) -> Option<BTreeMap<SessionId, Vec<String>>> {
    core.inspect(zk_core::Peer::watch_report).await
}

/// Counts the data watches, the watched paths, and the connections that have such watches.
pub(super) async fn watch_summary(core: &QuerySender) -> Option<ResponseFields> {
    let counts = core.inspect(zk_core::Peer::watch_counts).await?;
    let [connections, paths, total] = counts.map(Json::count);
    Some(vec![
        ("num_connections".into(), connections),
        ("num_paths".into(), paths),
        ("num_total_watches".into(), total),
    ])
}

/// Lists the watched paths of each session.
pub(super) async fn watches(core: &QuerySender) -> Option<ResponseFields> {
    let watches = watch_report(core).await?;
    let rows = watches
        .into_iter()
        .map(|(id, paths)| (id.0.to_string(), Json::texts(paths)));
    let rows = Json::Object(rows.collect());
    Some(vec![("session_id_to_watched_paths".into(), rows)])
}

/// Lists the watching sessions of each watched path.
pub(super) async fn watches_by_path(core: &QuerySender) -> Option<ResponseFields> {
    let watches = watch_report(core).await?;
    let rows = by_path(&watches)
        .into_iter()
        .map(|(path, ids)| (path.to_owned(), list(&ids)));
    let rows = Json::Object(rows.collect());
    Some(vec![("path_to_session_ids".into(), rows)])
}
