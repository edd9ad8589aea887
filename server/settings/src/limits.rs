//! Limits on the size and rate of client requests and connections, and on the memory that clients use.
//!
//! The keys follow `ZooKeeperServer`, `RequestThrottler` and `BlueThrottle` of Apache ZooKeeper 3.9.

use std::time::Duration;

use quorate_zoo_cfg::keys;
use quorate_zoo_cfg::parser::{ConfigError, Reader, ms, to_usize};
use zk_core::config::MultiReadLimits;

use super::mode::Mode;

/// Upper limit of `jute.maxbuffer` in bytes, because a frame length must fit a positive `i32`. Users set larger values
/// to mean "unlimited", so those are clamped silently.
const MAXBUFFER_MAX: i64 = 0x7fff_0000;

/// A `jute.maxbuffer` below this many bytes causes a warning, because ordinary client requests may not fit.
const MAXBUFFER_WARN_BELOW: i64 = 1024;

/// The client port limits that need a restart to change. Reloadable limits are in `RuntimeSettings`.
#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    /// This server's share of `globalOutstandingLimit`: the number of in-flight client requests at which it stops
    /// reading from clients.
    pub outstanding_max: usize,
    /// `jute.maxbuffer`: the maximum length of a client frame in bytes.
    pub jute_maxbuffer: usize,
    /// `jute.maxbuffer.extrasize`: the bytes by which log records and server-to-server packets may exceed
    /// `jute.maxbuffer`.
    pub jute_extra: usize,
    /// Throttling of requests before they are processed.
    pub requests: RequestThrottle,
    /// The limit on the total size of large requests in flight.
    pub large_requests: LargeRequests,
    /// The rate limit for connect requests.
    pub connections: ConnectionThrottle,
    /// `netty.server.outstandingHandshake.limit`: the maximum number of concurrent TLS handshakes. `None` means
    /// unlimited.
    pub handshakes_max: Option<usize>,
    /// Limits on the server memory that clients can occupy.
    pub memory: MemoryLimits,
    /// Limits on the operation count and response size of a multi-read (`multiRead.*`).
    pub multi_read: MultiReadLimits,
}

/// Limits on the server memory that clients can occupy. A limit that is `None` is derived from the available memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimits {
    /// `quorate.replies.bytesMax`: the maximum size of one reply, and a third of the memory for all slow clients.
    pub replies_bytes: Option<u64>,
    /// `quorate.watches.bytesMax`: the maximum memory for the watches of this server's clients.
    pub watches_bytes: Option<u64>,
    /// `quorate.sessions.max`: the ensemble-wide session count at which this server rejects new sessions.
    pub sessions: Option<u64>,
}

/// Settings of the throttle that delays requests before they enter the pipeline. Mirrors Apache's `RequestThrottler`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestThrottle {
    /// `request_throttle_max_requests`: the maximum number of in-flight requests. `None` disables the throttle.
    pub max: Option<usize>,
    /// `request_throttle_drop_stale`: whether to drop a stale request and close its connection.
    pub drop_stale: bool,
    /// `request_stale_latency_check`: whether a request older than its session timeout counts as stale.
    pub stale_by_latency: bool,
    /// `request_stale_connection_check`: whether a request from a closed connection counts as stale.
    pub stale_by_connection: bool,
    /// `throttled_op_wait_time`: a request that waits longer than this fails with `THROTTLEDOP`. `None` disables the
    /// check.
    pub throttled_op_wait: Option<Duration>,
}

/// The limit on the total size of large requests in flight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeRequests {
    /// `largeRequestThreshold`: the size in bytes above which a request counts as large. `None` disables the limit.
    pub threshold: Option<u64>,
    /// `largeRequestMaxBytes`: the maximum total size of large requests in flight.
    pub max_bytes: u64,
}

/// Settings of the token bucket that rate-limits connect requests. Mirrors Apache's `BlueThrottle`.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionThrottle {
    /// `connection_throttle_tokens`: the capacity of the token bucket. `None` disables the throttle.
    pub tokens: Option<u64>,
    /// `connection_throttle_fill_time`: the interval between refills of the token bucket.
    pub fill_time_ms: u64,
    /// `connection_throttle_fill_count`: the number of tokens added at each refill.
    pub fill_count: u64,
    /// `connection_throttle_freeze_time`: the interval between adjustments of the probability of dropping a connection.
    /// `None` disables random dropping.
    pub freeze_time_ms: Option<u64>,
    /// `connection_throttle_drop_increase`: the step by which the drop probability rises when the token bucket is
    /// empty.
    pub drop_increase: f64,
    /// `connection_throttle_drop_decrease`: the step by which the drop probability falls once the token bucket has
    /// recovered.
    pub drop_decrease: f64,
    /// `connection_throttle_decrease_ratio`: the fill ratio of the token bucket above which the drop probability falls.
    pub decrease_ratio: f64,
    /// The token cost per session type, if `connection_throttle_weight_enabled` is set. Otherwise each connect request
    /// costs one token.
    pub weights: Option<SessionWeights>,
}

/// The number of connection throttle tokens that a connect request costs, by session type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionWeights {
    /// `connection_throttle_global_session_weight`: the token cost of a new global session.
    pub global: u64,
    /// `connection_throttle_local_session_weight`: the token cost of a new local session.
    pub local: u64,
    /// `connection_throttle_renew_session_weight`: the token cost of reconnecting to an existing session.
    pub renew: u64,
}

impl Limits {
    pub(super) fn read(r: &Reader, mode: &Mode) -> Result<Self, ConfigError> {
        let maxbuffer = maxbuffer(r)?;
        let extra = extra_size(r, maxbuffer)?;
        Ok(Self {
            outstanding_max: outstanding(r, mode)?,
            jute_maxbuffer: to_usize(maxbuffer.unsigned_abs()),
            jute_extra: to_usize(extra.min(MAXBUFFER_MAX).unsigned_abs()),
            requests: requests(r)?,
            multi_read: MultiReadLimits {
                ops: r.count_or_off("multiRead.maxOps")?,
                bytes: r.count_or_off("multiRead.maxResponseBytes")?,
            },
            large_requests: LargeRequests {
                threshold: r.count_or_off("largeRequestThreshold")?,
                max_bytes: r.count("largeRequestMaxBytes")?,
            },
            connections: connections(r)?,
            handshakes_max: r
                .count_or_off("netty.server.outstandingHandshake.limit")?
                .map(to_usize),
            memory: MemoryLimits {
                replies_bytes: r.count_or_off("quorate.replies.bytesMax")?,
                watches_bytes: r.count_or_off("quorate.watches.bytesMax")?,
                sessions: r.count_or_off("quorate.sessions.max")?,
            },
        })
    }
}

fn maxbuffer(r: &Reader) -> Result<i64, ConfigError> {
    const KEY: &str = "jute.maxbuffer";
    let len = r.int(KEY)?;
    if len < MAXBUFFER_WARN_BELOW {
        r.warn(format!(
            "{KEY}={len}: very low, in bytes; the server disconnects clients that send longer requests"
        ));
    }
    Ok(len.min(MAXBUFFER_MAX))
}

fn extra_size(r: &Reader, maxbuffer: i64) -> Result<i64, ConfigError> {
    const KEY: &str = "jute.maxbuffer.extrasize";
    r.int_or(KEY, maxbuffer.max(keys::integer(KEY).min))
}

fn requests(r: &Reader) -> Result<RequestThrottle, ConfigError> {
    let wait = r.count_or_off("throttled_op_wait_time")?;
    Ok(RequestThrottle {
        max: r
            .count_or_off("request_throttle_max_requests")?
            .map(to_usize),
        drop_stale: r.boolean("request_throttle_drop_stale")?,
        stale_by_latency: r.boolean("request_stale_latency_check")?,
        stale_by_connection: r.boolean("request_stale_connection_check")?,
        throttled_op_wait: wait.map(ms),
    })
}

fn connections(r: &Reader) -> Result<ConnectionThrottle, ConfigError> {
    // Local sessions are the cheapest kind, so their weight is the minimum for the global and renew weights.
    let local = weight(r, "local", 1)?;
    let weights = SessionWeights {
        global: weight(r, "global", local)?,
        local,
        renew: weight(r, "renew", local)?,
    };
    let weighted = r.boolean("connection_throttle_weight_enabled")?;
    Ok(ConnectionThrottle {
        tokens: r.count_or_off("connection_throttle_tokens")?,
        fill_time_ms: r.count("connection_throttle_fill_time")?,
        fill_count: r.count("connection_throttle_fill_count")?,
        freeze_time_ms: r.count_or_off("connection_throttle_freeze_time")?,
        drop_increase: r.ratio("connection_throttle_drop_increase")?,
        drop_decrease: r.ratio("connection_throttle_drop_decrease")?,
        decrease_ratio: r.ratio("connection_throttle_decrease_ratio")?,
        weights: weighted.then_some(weights),
    })
}

/// Reads the token cost of a session type, and raises it to `local` (the cost of a local session) if it is lower.
fn weight(r: &Reader, kind: &str, local: u64) -> Result<u64, ConfigError> {
    let key = format!("connection_throttle_{kind}_session_weight");
    let value = r.count(&key)?;
    if value < local {
        r.warn(format!(
            "{key}={value}: lower than the weight of a local session; {local} is used"
        ));
    }
    Ok(value.max(local))
}

/// Computes this server's share of `globalOutstandingLimit` by dividing it among the followers. Every member uses the
/// same formula. Compare Apache's `ZooKeeperServer.getInflight` and its callers.
fn outstanding(r: &Reader, mode: &Mode) -> Result<usize, ConfigError> {
    let limit = to_usize(r.count("globalOutstandingLimit")?);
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
    use crate::JvmFlags;

    fn limits(text: &str) -> (Limits, String) {
        let r = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        let limits = Limits::read(&r, &Mode::Standalone).unwrap();
        (limits, r.check_unread_keys().unwrap().join("\n"))
    }

    #[test]
    fn jute_maxbuffer_parses_as_in_apache_and_warns_on_bad_values() {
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
    fn session_weights_below_local_weight_are_raised_with_warning() {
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
