//! The rules for timeouts: of sessions, of heartbeats, and between leader and learners.

use super::error::ConfigError;
use super::reader::Reader;

/// Reads the minimum and maximum session timeout in milliseconds. They default to 2 and 20 ticks.
///
/// # Errors
/// Fails if a value is invalid, or the minimum is above the maximum.
pub fn session_timeouts_ms(r: &Reader, tick_ms: u64) -> Result<(i32, i32), ConfigError> {
    let ticks = |n: i64| i64::try_from(tick_ms).unwrap_or(i64::MAX).saturating_mul(n);
    let bound = |key, default: i64| -> Result<i32, ConfigError> {
        let value = r.int(key)?;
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
    Ok((min, max))
}

/// Minimum heartbeat timeout. Shorter timeouts are unsafe because a healthy process can easily pause for 100 ms.
const HEARTBEAT_TIMEOUT_MIN_MS: u64 = 500;

/// Reads the heartbeat timeout between a Quorate leader and its Quorate learners. 0 disables heartbeats, so that only
/// `syncLimit` applies.
///
/// # Errors
/// Fails if the value is invalid or too short.
pub fn heartbeat_timeout_ms(r: &Reader) -> Result<u64, ConfigError> {
    let key = "quorate.heartbeat.timeoutMs";
    let timeout_ms = r.count(key)?;
    if (1..HEARTBEAT_TIMEOUT_MIN_MS).contains(&timeout_ms) {
        let why = format!(
            "servers that only pause for a moment would be disconnected; write at least \
             {HEARTBEAT_TIMEOUT_MIN_MS}, or 0 to turn heartbeats off"
        );
        return Err(r.invalid(key, why));
    }
    Ok(timeout_ms)
}

/// Reads `initLimit` or `syncLimit`, in ticks.
///
/// # Errors
/// Fails if the value is invalid. In an ensemble, also fails if it is unset or 0.
pub fn tick_limit(r: &Reader, in_ensemble: bool, key: &'static str) -> Result<u64, ConfigError> {
    let ticks = r.count(key)?;
    if in_ensemble && ticks == 0 {
        let remedy =
            "an ensemble needs it; write for example initLimit=10 and syncLimit=5, in ticks";
        return Err(r.missing(key, remedy));
    }
    Ok(ticks)
}
