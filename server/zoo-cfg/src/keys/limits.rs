//! The keys for limits and throttling.

use super::declaration::Kind::{Boolean, Fraction};
use super::declaration::Scope::Prefixed;
use super::declaration::{INT_MAX, Key, integer, key, positive, raised};

pub(super) const LIMITS: &[Key] = &[
    key("globalOutstandingLimit", Prefixed, raised(1000, 1, INT_MAX))
        .doc("requests in progress before the server stops reading. Shared by the voters"),
    key("quorate.replies.bytesMax", Prefixed, integer(0, "268435456"))
        .effective_default("by memory")
        .doc("maximum bytes of one reply. [Slow clients](limits.md#slow-clients) may together take three times as much"),
    key("quorate.watches.bytesMax", Prefixed, integer(0, "268435456"))
        .effective_default("by memory")
        .doc("bytes of all watches on this server"),
    key("quorate.sessions.max", Prefixed, integer(0, "1000000"))
        .effective_default("by memory")
        .doc("sessions of the ensemble"),
    key("largeRequestMaxBytes", Prefixed, positive(100 << 20))
        .doc("bytes of large requests in progress. Clients that use Keeper's extensions are exempt"),
    key("largeRequestThreshold", Prefixed, integer(-1, "-1"))
        .doc("bytes. Longer requests are large. -1: off"),
    key("request_throttle_max_requests", Prefixed, integer(0, "0"))
        .doc("requests in progress before others wait. 0: off"),
    key("request_throttle_drop_stale", Prefixed, Boolean(true))
        .doc("drop stale waiting requests with their connection"),
    key("request_stale_latency_check", Prefixed, Boolean(false))
        .doc("a request is stale when it has waited longer than the session timeout"),
    key("request_stale_connection_check", Prefixed, Boolean(true))
        .doc("a request is stale when its connection is closed"),
    key("throttled_op_wait_time", Prefixed, integer(0, "0"))
        .doc("ms. Requests that waited longer fail with `THROTTLEDOP`, unless the client uses Keeper's extensions. \
             0: off"),
    key("connection_throttle_tokens", Prefixed, integer(0, "0"))
        .doc("new connections allowed at once (token bucket). 0: off"),
    key("connection_throttle_fill_time", Prefixed, raised(1, 1, INT_MAX))
        .doc("ms between refills of the bucket"),
    key("connection_throttle_fill_count", Prefixed, raised(1, 1, INT_MAX))
        .doc("tokens per refill"),
    key("connection_throttle_freeze_time", Prefixed, integer(-1, "-1"))
        .doc("ms between changes of the drop probability. -1: off"),
    key("connection_throttle_drop_increase", Prefixed, Fraction(0.02))
        .doc("increase of the drop probability, 0 to 1"),
    key("connection_throttle_drop_decrease", Prefixed, Fraction(0.002))
        .doc("decrease of the drop probability, 0 to 1"),
    key("connection_throttle_decrease_ratio", Prefixed, Fraction(0.0))
        .doc("the drop probability decreases while more than this fraction of the bucket's tokens is available, 0 to \
             1"),
    key("connection_throttle_weight_enabled", Prefixed, Boolean(false))
        .doc("new, renewed and local sessions cost different numbers of tokens"),
    key("connection_throttle_global_session_weight", Prefixed, positive(3))
        .doc("tokens of a new session"),
    key("connection_throttle_local_session_weight", Prefixed, positive(1))
        .doc("tokens of a new local session"),
    key("connection_throttle_renew_session_weight", Prefixed, positive(2))
        .doc("tokens of a session that reconnects"),
    key("netty.server.outstandingHandshake.limit", Prefixed, integer(-1, "250"))
        .doc("concurrent TLS handshakes. -1: no limit"),
];
