//! `GET /v1/status`: the server's role, zxids, config and settings as JSON, for the operator and the kubectl plugin.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_admin::status::{ConfigPage, LearnerPage, RefusalPage, SettingsPage, StatusPage};
use serde::Serialize;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;

use super::election::{election_page, synchronization_page};
use crate::context::ServerContext;
use crate::lifecycle::reload::ActiveSettings;

/// The response of `/v1/status` while the server is still loading its data directory.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct LoadingPage {
    /// A message that explains why the full status is not available yet.
    error: String,
    version: &'static str,
    #[serde(rename = "life")]
    instance_id: String,
    ensemble_id: Option<String>,
    /// Number of znodes loaded so far.
    nodes_read: u64,
    /// Number of logged transactions replayed so far.
    txns_read: u64,
    uptime_ms: u64,
}

pub(super) async fn status(State(context): State<Arc<ServerContext>>) -> Response {
    context.refresh().await;
    let Some(error) = context.load_progress.unavailable_reason() else {
        return Json(status_page(&context)).into_response();
    };
    let (nodes_read, txns_read) = context.load_progress.counts();
    let page = LoadingPage {
        error,
        version: env!("CARGO_PKG_VERSION"),
        instance_id: context.instance_id.clone(),
        ensemble_id: context.settings.ensemble_id.clone(),
        nodes_read,
        txns_read,
        uptime_ms: context.clock.elapsed_ms(),
    };
    // Respond with 503, so that the operator cannot mistake a server that is still loading for an empty one.
    (StatusCode::SERVICE_UNAVAILABLE, Json(page)).into_response()
}

pub(super) fn role_name(context: &ServerContext) -> &'static str {
    ServerContext::mode_name(&context.published().status).unwrap_or("looking")
}

pub(super) fn status_page(context: &ServerContext) -> StatusPage {
    let published = context.published();
    let s = &published.status;
    let (server_id, config) = match context.ensemble() {
        None => (0, no_config()),
        Some((sid, membership)) => {
            let proposed = s.configs.as_ref().and_then(|c| c.proposed.as_ref());
            (sid.0, config_page(&membership, proposed))
        }
    };
    let leads = s.state == ServerState::Leading && !s.standalone;
    let now = context.clock.now().mono;
    let learner = |l: &zk_core::status::LearnerStatus| LearnerPage {
        server_id: l.sid.0,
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
        instance_id: context.instance_id.clone(),
        ensemble_id: context.settings.ensemble_id.clone(),
        role: role_name(context).into(),
        phase: s.phase.name().into(),
        serving: s.serving,
        history: s.history.name().into(),
        restored: context.restored().map(|zxid| zxid.to_string()),
        joining: s.joining,
        migration: crate::migration::page(context, s),
        leader: s.leader.filter(|_| !s.standalone).map(|sid| sid.0),
        epoch: s.epoch.0,
        zxid_logged: s.zxid_logged.to_string(),
        zxid_committed: s.zxid_committed.to_string(),
        zxid_applied: s.zxid_applied.to_string(),
        digest: format!("{:016x}", s.digest),
        nodes: s.nodes,
        sessions: s.sessions,
        connections: context.connections(),
        watches: s.watches,
        outstanding: s.outstanding,
        config,
        settings: settings_page(&context.active_settings()),
        learners: if leads {
            s.learners.iter().map(learner).collect()
        } else {
            Vec::new()
        },
        election: s.election.as_ref().map(|e| election_page(e, now)),
        peer_failures: context.peer_failures.lines(),
        duplicate_ids: context.peer_failures.duplicate_ids(),
        uptime_ms: context.clock.elapsed_ms(),
    }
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

fn settings_page(in_force: &ActiveSettings) -> Option<SettingsPage> {
    Some(SettingsPage {
        revision: in_force.settings.revision.clone()?,
        refused: in_force.refused.as_ref().map(|refusal| RefusalPage {
            revision: refusal.revision.clone(),
            error: refusal.error.clone(),
        }),
        pending: in_force.pending.clone(),
    })
}
