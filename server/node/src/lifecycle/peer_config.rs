//! Translates the server's settings into the core's `PeerConfig`.

use quorate_process::clock::Clock;
use quorate_process::memory::{MemoryBudgets, history_limits};
use quorate_process::nonce;
use quorate_settings::{Limits, Mode, Settings, Zones};
use zk_core::config::{ClientLimits, SessionSecret};
use zk_core::{KeeperSettings, Peer, PeerConfig, RecoveryBuilder, Status};
use zk_storage::TXN_LEN_MAX;
use zk_wire::{EnsembleId, Epoch, Sid};

use crate::net::client_port::{flow_limits, keeper_request_len_max};
use crate::net::quorum_port::field_len_max;

/// The server id that a standalone server embeds in its session ids.
const STANDALONE_SID: Sid = Sid(1);

/// Returns the maximum transaction size that both Apache's servers and the log format accept.
fn txn_bytes(limits: &Limits) -> u64 {
    let apache = limits.jute_maxbuffer.saturating_add(limits.jute_extra);
    let len = apache.min(field_len_max(limits.jute_maxbuffer)) as u64;
    len.min(TXN_LEN_MAX.into())
}

/// Returns the content of `/keeper/max_request_size`. ClickHouse counts a request's length prefix, which
/// the server's limit excludes, and ignores a value above 2^31-1. Both count the whole xid, whatever its width.
fn request_bytes_max(limits: &Limits) -> u64 {
    (keeper_request_len_max(limits) as u64 + 4).min(i32::MAX as u64)
}

/// Returns the zone that `zones` assigns to the server with these settings.
pub(crate) fn own_zone(settings: &Settings, zones: &Zones) -> Option<String> {
    let own = settings.own_id().unwrap_or(STANDALONE_SID);
    zones.zone_of(own, own).map(str::to_owned)
}

/// Returns the id that this server exchanges with others. The sites of an ensemble have different ones, and exchange none.
pub(crate) fn ensemble_id(settings: &Settings) -> Option<EnsembleId> {
    let setting = settings.ensemble_id.as_deref();
    setting
        .filter(|_| settings.site.is_none())
        .map(zk_core::trust::ensemble_id)
}

/// Returns the status of a server without data, which stands in for the real status while the data directory loads.
pub(crate) fn empty_status(clock: Clock, settings: &Settings) -> Status {
    let nothing = RecoveryBuilder::new().finish(Epoch::default(), Epoch::default());
    Peer::new(peer_config(clock, settings), nothing, clock.now()).status()
}

/// Builds the core's configuration from the settings and the memory budgets.
pub(crate) fn peer_config(clock: Clock, s: &Settings) -> PeerConfig {
    let (sid, membership) = match &s.mode {
        Mode::Standalone => (STANDALONE_SID, None),
        Mode::Ensemble { sid, membership } => (*sid, Some(membership.clone())),
    };
    let shares = MemoryBudgets::for_process(&s.limits.memory);
    PeerConfig {
        sid,
        membership,
        proposed: s.proposed.clone(),
        joining: s.joining.as_ref().map(|line| line.role),
        ensemble_id: ensemble_id(s),
        admits_unlisted: s.admits_unlisted,
        site_round_ms: s.site.as_ref().map(|_| crate::site::ROUND_MS),
        tick_ms: s.tick_ms,
        init_limit: s.init_limit,
        sync_limit: s.sync_limit,
        heartbeat_timeout_ms: s.heartbeat_timeout_ms,
        session_timeout_min_ms: s.sessions.timeout_min_ms,
        session_timeout_max_ms: s.sessions.timeout_max_ms,
        snap_count: s.snap_count,
        snap_bytes: s.snap_bytes,
        history: history_limits(s),
        seed: clock.seed(),
        session_secret: Some(SessionSecret(nonce::fresh())),
        auth: s.auth.clone(),
        session_modes: s.sessions.kinds,
        node_settings: s.node_settings,
        roll_over_at: zk_core::config::ROLL_OVER_AT,
        observer_masters: s.observer_master_port.is_some(),
        transfer: s.leadership_transfer,
        early_commit: s.early_commit,
        like_apache: false,
        hold: s.suspension_limits,
        limits: ClientLimits {
            replies_bytes: shares.replies_bytes,
            flow: flow_limits(&s.limits),
            watches_bytes: shares.watches_bytes,
            sessions: shares.sessions,
            txn_bytes: txn_bytes(&s.limits),
            identities_bytes: s.limits.jute_maxbuffer as u64,
            disk_backlog_bytes: shares.disk_backlog_bytes,
            // Only a listing outside the lock is checked against the limit of replies.
            locked_listing_cost: ClientLimits::LOCKED_LISTING_COST_MAX.min(shares.replies_bytes),
            multi_read: s.limits.multi_read,
        },
        reconfig: s.reconfig,
        audit: s.audit.is_some(),
        keeper: s.keeper_extensions.then(|| KeeperSettings {
            request_bytes_max: request_bytes_max(&s.limits),
            zone: own_zone(s, &s.runtime.zones),
        }),
    }
}
