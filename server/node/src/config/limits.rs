//! How much clients may ask for.
//!
//! Source: sections 3.4 and 8 of the keys of Apache ZooKeeper 3.9: `ZooKeeperServer`,
//! `RequestThrottler`, `BlueThrottle`.

use std::time::Duration;

use zk_core::config::MultiReadLimits;

use super::error::ConfigError;
use super::reader::{Instead, Reader};
use super::settings::{Mode, ms, to_usize};

/// Longest `jute.maxbuffer`, bytes: a frame's length is a positive 32-bit number. More is asked for to have no limit.
const MAXBUFFER_MAX: i64 = 0x7fff_0000;

/// Least of `jute.maxbuffer.extrasize`, bytes.
const EXTRA_MIN: i64 = 1024;

/// Shortest `jute.maxbuffer` that clients get along with, bytes.
const MAXBUFFER_USUAL: i64 = 1024;

/// The limits of the client port that hold from a start to the next; the others are in `runtime`.
#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    /// `globalOutstandingLimit`, as it applies to this server: requests of clients under way at
    /// once, before reading stops.
    pub outstanding_max: usize,
    /// `jute.maxbuffer`: longest frame of a client, bytes.
    pub jute_maxbuffer: usize,
    /// `jute.maxbuffer.extrasize`: what records of the log and between servers may have on top.
    pub jute_extra: usize,
    /// Holding requests back.
    pub requests: RequestThrottle,
    /// Large requests at once.
    pub large_requests: LargeRequests,
    /// New connections per time.
    pub connections: ConnectionThrottle,
    /// `netty.server.outstandingHandshake.limit`: TLS handshakes at once; `None`: no limit.
    pub handshakes_max: Option<usize>,
    /// What clients may keep in memory.
    pub memory: MemoryLimits,
    /// `multiRead.*`.
    pub multi_read: MultiReadLimits,
}

/// What clients may keep in memory; `None`: as much as fits this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimits {
    /// `quorate.replies.bytesMax`: replies that clients do not read, of all connections.
    pub replies_bytes: Option<u64>,
    /// `quorate.watches.bytesMax`: watches of this server's clients.
    pub watches_bytes: Option<u64>,
    /// `quorate.sessions.max`: sessions of the ensemble, before new ones are refused here.
    pub sessions: Option<u64>,
}

/// `RequestThrottler`: requests wait before they enter the pipeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestThrottle {
    /// `request_throttle_max_requests`: under way at once; `None`: off.
    pub max: Option<usize>,
    /// `request_throttle_drop_stale`: stale ones are dropped, with their connection.
    pub drop_stale: bool,
    /// `request_stale_latency_check`: older than the session's time-out is stale.
    pub stale_by_latency: bool,
    /// `request_stale_connection_check`: of a closed connection is stale.
    pub stale_by_connection: bool,
    /// `throttled_op_wait_time`: who waited longer is answered THROTTLEDOP; `None`: off.
    pub throttled_op_wait: Option<Duration>,
}

/// Large requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeRequests {
    /// `largeRequestThreshold`, bytes: longer is large; `None`: off.
    pub threshold: Option<u64>,
    /// `largeRequestMaxBytes`: sum of those in progress.
    pub max_bytes: u64,
}

/// `BlueThrottle`: tokens for connect requests.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionThrottle {
    /// `connection_throttle_tokens`: size of the bucket; `None`: off.
    pub tokens: Option<u64>,
    /// `connection_throttle_fill_time`, ms.
    pub fill_time_ms: u64,
    /// `connection_throttle_fill_count`: tokens per fill time.
    pub fill_count: u64,
    /// `connection_throttle_freeze_time`, ms: how often the chance of dropping changes; `None`: it
    /// does not.
    pub freeze_time_ms: Option<u64>,
    /// `connection_throttle_drop_increase`.
    pub drop_increase: f64,
    /// `connection_throttle_drop_decrease`.
    pub drop_decrease: f64,
    /// `connection_throttle_decrease_ratio`.
    pub decrease_ratio: f64,
    /// `connection_throttle_weight_enabled` and the weights; `None`: each costs one token.
    pub weights: Option<SessionWeights>,
}

/// Tokens that a connect request costs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionWeights {
    /// `connection_throttle_global_session_weight`: a new global session.
    pub global: u64,
    /// `connection_throttle_local_session_weight`: a new local session.
    pub local: u64,
    /// `connection_throttle_renew_session_weight`: a session that comes back.
    pub renew: u64,
}

impl Limits {
    pub(super) fn read(r: &Reader, mode: &Mode) -> Result<Self, ConfigError> {
        let maxbuffer = maxbuffer(r)?;
        let extra = r.corrected(
            "jute.maxbuffer.extrasize",
            maxbuffer.max(EXTRA_MIN),
            EXTRA_MIN..=i64::from(i32::MAX),
            Instead::Lowest,
        )?;
        Ok(Self {
            outstanding_max: outstanding(r, mode)?,
            jute_maxbuffer: to_usize(maxbuffer.unsigned_abs()),
            jute_extra: to_usize(extra.min(MAXBUFFER_MAX).unsigned_abs()),
            requests: requests(r)?,
            multi_read: MultiReadLimits {
                ops: r.count_or_off("multiRead.maxOps", 0, "1000")?,
                bytes: r.count_or_off("multiRead.maxResponseBytes", 0, "67108864")?,
            },
            large_requests: LargeRequests {
                threshold: r.count_or_off("largeRequestThreshold", -1, "-1")?,
                max_bytes: r.at_least("largeRequestMaxBytes", 100 << 20, 1, Instead::Default)?,
            },
            connections: connections(r)?,
            handshakes_max: r
                .count_or_off("netty.server.outstandingHandshake.limit", -1, "250")?
                .map(to_usize),
            memory: MemoryLimits {
                replies_bytes: r.count_or_off("quorate.replies.bytesMax", 0, "268435456")?,
                watches_bytes: r.count_or_off("quorate.watches.bytesMax", 0, "268435456")?,
                sessions: r.count_or_off("quorate.sessions.max", 0, "1000000")?,
            },
        })
    }
}

fn maxbuffer(r: &Reader) -> Result<i64, ConfigError> {
    const KEY: &str = "jute.maxbuffer";
    let range = 1..=i64::from(i32::MAX);
    let len = r.corrected(KEY, 0xf_ffff, range, Instead::Default)?;
    if len < MAXBUFFER_USUAL {
        r.warn(format!(
            "{KEY}={len}: very low, in bytes; the server disconnects clients that send longer requests"
        ));
    }
    Ok(len.min(MAXBUFFER_MAX))
}

fn requests(r: &Reader) -> Result<RequestThrottle, ConfigError> {
    let wait = r.count_or_off("throttled_op_wait_time", 0, "0")?;
    Ok(RequestThrottle {
        max: r
            .count_or_off("request_throttle_max_requests", 0, "0")?
            .map(to_usize),
        drop_stale: r.flag("request_throttle_drop_stale", true)?,
        stale_by_latency: r.flag("request_stale_latency_check", false)?,
        stale_by_connection: r.flag("request_stale_connection_check", true)?,
        throttled_op_wait: wait.map(ms),
    })
}

fn connections(r: &Reader) -> Result<ConnectionThrottle, ConfigError> {
    // A session that costs more to have is not cheaper than a local one.
    let local = weight(r, "local", 1, 1)?;
    let weights = SessionWeights {
        global: weight(r, "global", 3, local)?,
        local,
        renew: weight(r, "renew", 2, local)?,
    };
    let weighted = r.flag("connection_throttle_weight_enabled", false)?;
    Ok(ConnectionThrottle {
        tokens: r.count_or_off("connection_throttle_tokens", 0, "0")?,
        fill_time_ms: r.at_least("connection_throttle_fill_time", 1, 1, Instead::Lowest)?,
        fill_count: r.at_least("connection_throttle_fill_count", 1, 1, Instead::Lowest)?,
        freeze_time_ms: r.count_or_off("connection_throttle_freeze_time", -1, "-1")?,
        drop_increase: r.ratio("connection_throttle_drop_increase", 0.02)?,
        drop_decrease: r.ratio("connection_throttle_drop_decrease", 0.002)?,
        decrease_ratio: r.ratio("connection_throttle_decrease_ratio", 0.0)?,
        weights: weighted.then_some(weights),
    })
}

/// Tokens that a kind of session costs; what is below `local`, the price of a local one, is that.
fn weight(r: &Reader, kind: &str, default: u64, local: u64) -> Result<u64, ConfigError> {
    let key = format!("connection_throttle_{kind}_session_weight");
    let value = r.at_least(&key, default, 1, Instead::Default)?;
    if value < local {
        r.warn(format!(
            "{key}={value}: lower than the weight of a local session; {local} is used"
        ));
    }
    Ok(value.max(local))
}

/// The same formula on every member (`ZooKeeperServer.getInflight` and its callers).
fn outstanding(r: &Reader, mode: &Mode) -> Result<usize, ConfigError> {
    let limit = to_usize(r.at_least("globalOutstandingLimit", 1000, 1, Instead::Lowest)?);
    let voters = match mode {
        Mode::Standalone => 1,
        Mode::Ensemble { membership, .. } => membership.voters().count(),
    };
    Ok(if voters > 2 {
        (limit / (voters - 1)).max(1)
    } else {
        limit
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Flags;

    fn limits(text: &str) -> (Limits, String) {
        let r = Reader::new(Path::new("zoo.cfg"), text, &Flags::default());
        let limits = Limits::read(&r, &Mode::Standalone).unwrap();
        (limits, r.judge_rest().unwrap().join("\n"))
    }

    #[test]
    fn the_longest_request_is_what_apache_takes_it_for() {
        for (value, expected, silent) in [
            ("4194304", 4_194_304, true),
            ("0x1000", 4096, true),
            ("2147483647", 0x7fff_0000, true),
            ("100", 100, false),
            ("0", 0xf_ffff, false),
            ("4MB", 0xf_ffff, false),
            ("4294967296", 0xf_ffff, false),
        ] {
            let (limits, said) = limits(&format!("jute.maxbuffer={value}"));
            assert_eq!(limits.jute_maxbuffer, expected, "{value}");
            assert_eq!(said.is_empty(), silent, "{said}");
            assert!(silent || said.contains(&format!("jute.maxbuffer={value}: ")));
        }
        let (limits, said) = limits("jute.maxbuffer.extrasize=5");
        assert_eq!(limits.jute_extra, 1024);
        assert!(said.contains("using 1024"), "{said}");
    }

    #[test]
    fn sessions_cost_at_least_what_a_local_one_does() {
        let lines = "connection_throttle_weight_enabled=true\n\
                     connection_throttle_local_session_weight=4\n\
                     connection_throttle_renew_session_weight=0\n";
        let (limits, said) = limits(lines);
        let expected = SessionWeights {
            global: 4,
            local: 4,
            renew: 4,
        };
        assert_eq!(limits.connections.weights, Some(expected));
        for key in ["global_session_weight=3", "renew_session_weight=0"] {
            assert!(said.contains(key), "{said}");
        }
    }
}
