//! Settings for session timeouts, client connections that stay open during a leader change, and optional session and
//! znode types.

use quorate_zoo_cfg::parser::{ConfigError, Reader, timeouts};
use zk_core::{HoldSettings, NodeSettings, SessionModes};

/// The allowed range of session timeouts and the enabled session types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionSettings {
    /// `minSessionTimeout`: the shortest session timeout that a client can negotiate.
    pub timeout_min_ms: i32,
    /// `maxSessionTimeout`: the longest session timeout that a client can negotiate.
    pub timeout_max_ms: i32,
    /// Whether local sessions and read-only mode are enabled.
    pub kinds: SessionModes,
}

/// Reads the session settings.
pub(super) fn sessions(r: &Reader, tick_ms: u64) -> Result<SessionSettings, ConfigError> {
    let (min, max) = timeouts::session_timeouts_ms(r, tick_ms)?;
    Ok(SessionSettings {
        timeout_min_ms: min,
        timeout_max_ms: max,
        kinds: SessionModes {
            local: r.boolean("localSessionsEnabled")?,
            local_upgrading: r.boolean("localSessionsUpgradingEnabled")?,
            read_only_mode: r.boolean("readonlymode.enabled")?,
        },
    })
}

/// Reads the limits on client connections and requests that are suspended during a leader change (`quorate.hold.*`).
pub(super) fn suspension_limits(r: &Reader) -> Result<HoldSettings, ConfigError> {
    Ok(HoldSettings {
        time_max_ms: r.count("quorate.hold.timeMaxMs")?,
        waits_if_isolated: r.text("quorate.hold.timeMaxMs").is_some(),
        requests_max: r.count("quorate.hold.requestsMax")?,
        bytes_max: r.count("quorate.hold.bytesMax")?,
    })
}

/// Reads the settings for container znodes, TTL znodes and quota enforcement.
pub(super) fn node_settings(r: &Reader) -> Result<NodeSettings, ConfigError> {
    Ok(NodeSettings {
        extended_types: r.boolean("extendedTypesEnabled")?,
        container_check_interval_ms: r.count("znode.container.checkIntervalMs")?,
        containers_per_minute_max: r.count("znode.container.maxPerMinute")?,
        container_never_used_max_ms: r.count_or_off("znode.container.maxNeverUsedIntervalMs")?,
        enforce_quota: r.boolean("enforceQuota")?,
    })
}
