//! Settings for session timeouts, client connections that stay open during a leader change, heartbeats, and optional
//! session and znode types.

use zk_core::config::HEARTBEAT_TIMEOUT_MS;
use zk_core::{HoldSettings, NodeSettings, SessionModes};

use super::error::ConfigError;
use super::reader::{Fallback, Reader};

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

/// Reads the session settings. The minimum and maximum timeouts default to 2 and 20 ticks.
pub(super) fn sessions(r: &Reader, tick_ms: u64) -> Result<SessionSettings, ConfigError> {
    let ticks = |n: i64| i64::try_from(tick_ms).unwrap_or(i64::MAX).saturating_mul(n);
    let bound = |key, default: i64| -> Result<i32, ConfigError> {
        let value = r.int(key, -1, i64::from(i32::MIN)..=i64::from(i32::MAX), "4000")?;
        let value = if value == -1 { default } else { value.max(0) };
        Ok(i32::try_from(value).unwrap_or(i32::MAX))
    };
    let min = bound("minSessionTimeout", ticks(2))?;
    let max = bound("maxSessionTimeout", ticks(20))?;
    if min > max {
        let why = format!(
            "minSessionTimeout ({min} ms) is above maxSessionTimeout ({max} ms), whose defaults are 2 and 20 \
             times tickTime; raise maxSessionTimeout"
        );
        return Err(r.contradiction(why));
    }
    Ok(SessionSettings {
        timeout_min_ms: min,
        timeout_max_ms: max,
        kinds: SessionModes {
            local: r.boolean("localSessionsEnabled", false)?,
            local_upgrading: r.boolean("localSessionsUpgradingEnabled", false)?,
            read_only_mode: r.boolean("readonlymode.enabled", false)?,
        },
    })
}

/// Reads the limits on client connections and requests that are suspended during a leader change (`quorate.hold.*`).
pub(super) fn suspension_limits(r: &Reader) -> Result<HoldSettings, ConfigError> {
    let default = HoldSettings::default();
    Ok(HoldSettings {
        time_max_ms: r.count("quorate.hold.timeMaxMs", default.time_max_ms, 0, "10000")?,
        waits_if_isolated: r.text("quorate.hold.timeMaxMs").is_some(),
        requests_max: r.count("quorate.hold.requestsMax", default.requests_max, 1, "10000")?,
        bytes_max: r.count("quorate.hold.bytesMax", default.bytes_max, 1, "67108864")?,
    })
}

/// Minimum heartbeat timeout. Shorter timeouts are unsafe because a healthy process can easily pause for 100 ms.
const HEARTBEAT_TIMEOUT_MIN_MS: u64 = 500;

/// Reads the heartbeat timeout between a Quorate leader and its Quorate learners. 0 disables heartbeats, so that only
/// `syncLimit` applies.
pub(super) fn heartbeat_timeout_ms(r: &Reader) -> Result<u64, ConfigError> {
    let key = "quorate.heartbeat.timeoutMs";
    let timeout_ms = r.count(key, HEARTBEAT_TIMEOUT_MS, 0, "2000")?;
    if (1..HEARTBEAT_TIMEOUT_MIN_MS).contains(&timeout_ms) {
        let why = format!(
            "servers that only pause for a moment would be disconnected; write at least \
             {HEARTBEAT_TIMEOUT_MIN_MS}, or 0 to turn heartbeats off"
        );
        return Err(r.invalid(key, why));
    }
    Ok(timeout_ms)
}

/// Reads the settings for container znodes, TTL znodes and quota enforcement.
pub(super) fn node_settings(r: &Reader) -> Result<NodeSettings, ConfigError> {
    let default = NodeSettings::default();
    let (interval, per_minute) = (
        default.container_check_interval_ms,
        default.containers_per_minute_max,
    );
    Ok(NodeSettings {
        extended_types: r.boolean("extendedTypesEnabled", false)?,
        container_check_interval_ms: r.count(
            "znode.container.checkIntervalMs",
            interval,
            1,
            "60000",
        )?,
        // Replace values below 1 with the default. With such a value, Apache would never delete any container znode.
        containers_per_minute_max: r.at_least(
            "znode.container.maxPerMinute",
            per_minute,
            1,
            Fallback::Default,
        )?,
        container_never_used_max_ms: r.count_or_off(
            "znode.container.maxNeverUsedIntervalMs",
            0,
            "0",
        )?,
        enforce_quota: r.boolean("enforceQuota", false)?,
    })
}
