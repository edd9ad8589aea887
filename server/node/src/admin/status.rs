//! `GET /v1/status`: the server's role, zxids, config and settings as JSON, for the operator and the kubectl plugin.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_admin::status::{ConfigPage, LearnerPage, RefusalPage, SettingsPage, StatusPage};
use quorate_observability::capacity::capacity_page;
use quorate_observability::custody::{blocker_page, fork_page, lineage_page};
use quorate_observability::election::{election_page, synchronization_page};
use serde::Serialize;
use zk_core::status::instance_hash;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;

use super::problems;
use super::state::AdminContext;
use crate::context::ActiveSettings;

/// The response of `/v1/status` while the server is still loading its data directory.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct LoadingPage {
    /// A message that explains why the full status is not available yet.
    error: String,
    version: &'static str,
    instance_id: String,
    ensemble_id: Option<String>,
    /// Number of znodes loaded so far.
    nodes_read: u64,
    /// Number of logged transactions replayed so far.
    txns_read: u64,
    uptime_ms: u64,
}

pub(super) async fn status(State(admin): State<Arc<AdminContext>>) -> Response {
    admin.core.refresh().await;
    let Some(error) = admin.core.load_progress.unavailable_reason() else {
        return Json(status_page(&admin)).into_response();
    };
    let (nodes_read, txns_read) = admin.core.load_progress.counts();
    let page = LoadingPage {
        error,
        version: env!("CARGO_PKG_VERSION"),
        instance_id: admin.instance_id.clone(),
        ensemble_id: admin.context.settings.ensemble_id.clone(),
        nodes_read,
        txns_read,
        uptime_ms: admin.context.clock.elapsed_ms(),
    };
    // Respond with 503, so that the operator cannot mistake a server that is still loading for an empty one.
    (StatusCode::SERVICE_UNAVAILABLE, Json(page)).into_response()
}

pub(super) fn status_page(admin: &AdminContext) -> StatusPage {
    let published = admin.core.published();
    let s = &published.status;
    let (server_id, config) = match published.ensemble() {
        None => (0, no_config()),
        Some((sid, membership)) => {
            let proposed = s.configs.as_ref().and_then(|c| c.proposed.as_ref());
            (sid.0, config_page(membership, proposed))
        }
    };
    let leads = s.state == ServerState::Leading && !s.standalone;
    let now = admin.context.clock.now().mono;
    let data_dir = &admin.context.settings.data_dir;
    let set_aside_bytes = admin.context.metrics.set_aside_bytes.value();
    let hex = |value: u64| format!("{value:016x}");
    let learner = |l: &zk_core::status::LearnerStatus| LearnerPage {
        server_id: l.sid.0,
        instance_hash: l.instance_hash.map(hex),
        address: l.address,
        voter: l.voter,
        synced: l.synced,
        lag: l.lag,
        lag_txns: l.lag_txns,
        lag_ms: l.lag_ms(now),
        synchronization: l.sync.map(synchronization_page),
    };
    StatusPage {
        version: env!("CARGO_PKG_VERSION").into(),
        server_id,
        instance_id: admin.instance_id.clone(),
        instance_hash: Some(hex(instance_hash(admin.context.clock.seed()))),
        ensemble_id: admin.context.settings.ensemble_id.clone(),
        role: published.mode_name().into(),
        phase: s.phase.name().into(),
        serving: s.serving,
        history: s.history.name().into(),
        blocker: s.blocker.as_ref().map(|b| blocker_page(b, data_dir)),
        lineage: s.lineage.map(lineage_page),
        forks: s.forks.iter().map(fork_page).collect(),
        restored: admin.staged_restore.zxid(),
        joining: s.joining,
        migration: crate::migration::page(&admin.context.settings, &admin.migration, s),
        leader: s.leader.filter(|_| !s.standalone).map(|sid| sid.0),
        epoch: s.epoch.0,
        zxid_logged: s.zxid_logged,
        zxid_committed: s.zxid_committed,
        zxid_applied: s.zxid_applied,
        digest: hex(s.digest),
        nodes: s.nodes,
        sessions: s.sessions,
        connections: admin.port.clients.count(),
        watches: s.watches,
        outstanding: s.outstanding,
        capacity: capacity_page(&s.capacity, set_aside_bytes),
        config,
        settings: settings_page(&admin.context.active_settings()),
        configured_client_port: admin.context.active_settings().settings.client_port,
        disk_lag_txns: s.disk_lag.txns,
        disk_lag_ms: s.disk_lag.ms(now),
        learners: s.learners.iter().filter(|_| leads).map(learner).collect(),
        election: s.election.as_ref().map(|e| election_page(e, now)),
        leader_changes: (!s.standalone).then(|| admin.context.history.leader_changes()),
        peer_failures: peer_failures(admin),
        duplicate_ids: admin.peer_failures.duplicate_ids(),
        protects_sessions: Some(s.protects_sessions),
        problems: problems::all(admin, &published),
        uptime_ms: admin.context.clock.elapsed_ms(),
    }
}

/// Returns the reasons why this server cannot join its ensemble, and the recent failures of connections to its peers.
fn peer_failures(admin: &AdminContext) -> Option<Vec<String>> {
    let mut lines: Vec<String> = admin
        .site
        .iter()
        .flat_map(|site| site.join_problems())
        .collect();
    lines.extend(admin.peer_failures.lines().unwrap_or_default());
    Some(lines).filter(|lines| !lines.is_empty())
}

/// Returns the empty config, with version 0, that a standalone server reports.
fn no_config() -> ConfigPage {
    ConfigPage {
        version: "0".into(),
        ..ConfigPage::default()
    }
}

fn config_page(membership: &Membership, proposed: Option<&Membership>) -> ConfigPage {
    let ids = |config: &Membership| config.voters().map(|sid| sid.0).collect::<Vec<i64>>();
    let voters = ids(membership);
    let all = membership.servers.keys().map(|sid| sid.0);
    let lines = membership.lines().into_iter();
    ConfigPage {
        version: format!("{:x}", membership.version),
        observers: all.filter(|sid| !voters.contains(sid)).collect(),
        voters,
        proposed: proposed.is_some(),
        proposed_voters: proposed.map(ids).unwrap_or_default(),
        members: lines.filter(|line| line.starts_with("server.")).collect(),
    }
}

fn settings_page(active: &ActiveSettings) -> Option<SettingsPage> {
    Some(SettingsPage {
        revision: active.settings.revision.clone()?,
        refused: active.refused.as_ref().map(|refusal| RefusalPage {
            revision: refusal.revision.clone(),
            error: refusal.error.clone(),
        }),
        pending: active.pending.clone(),
    })
}
