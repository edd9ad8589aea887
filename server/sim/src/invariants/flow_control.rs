//! Flow control: the memory of client connections stays within its budgets, a healthy client is served whatever its
//! neighbours do, and a client and its server never wait for each other.

use zk_core::config::ClientLimits;
use zk_core::socket::CREDIT_BYTES;

use super::{CheckResult, ensure};
use crate::queue::Us;

pub(crate) const HEALTHY: &str = "healthy client";
pub(crate) const DEADLOCK: &str = "flow deadlock";
const MEMORY: &str = "client memory";

/// The time for which the server tolerates a full memory budget before it evicts a connection, plus the interval of that check.
const EVICTION_DELAY_US: Us = 2_100_000;

/// Returns the longest time for which a request may wait for memory behind stalled clients that ask for `stalled_bytes`.
/// The server detects a stalled client only after granting it memory, so each eviction round clears only half a `budget`
/// of them.
pub(crate) fn wait_max_us(stalled_bytes: u64, budget: u64) -> Us {
    (2 + stalled_bytes.div_ceil(budget / 2)) * EVICTION_DELAY_US
}

/// The memory that the connections of one server keep alive.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    connections: u64,
    request_bytes: u64,
    largest_request: u64,
    pub reply_bytes: u64,
}

impl Memory {
    pub(crate) fn add_connection(&mut self, requests: impl Iterator<Item = u64>) {
        self.connections += 1;
        for bytes in requests {
            self.request_bytes += bytes;
            self.largest_request = self.largest_request.max(bytes);
        }
    }

    /// Checks that the memory for requests and replies stays within its budgets, plus a tolerance. Requests may exceed
    /// their budget by one request, plus the bytes that each connection may read without asking for memory. Replies may
    /// reach four times their budget, because the server cuts them back only at three times and more accumulate
    /// meanwhile.
    pub(crate) fn check(&self, sid: u8, limits: &ClientLimits) -> CheckResult {
        let slack = self.largest_request + self.connections * 2 * CREDIT_BYTES;
        ensure(
            self.request_bytes <= limits.flow.requests_bytes.saturating_add(slack)
                && self.reply_bytes <= limits.replies_bytes.saturating_mul(4),
            MEMORY,
            || format!("server {sid} holds {self:?}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use zk_core::config::FlowLimits;

    use super::*;

    #[test]
    fn detects_requests_or_replies_beyond_their_budget() {
        let limits = ClientLimits {
            replies_bytes: 1 << 20,
            flow: FlowLimits {
                requests_bytes: 1 << 20,
                ..FlowLimits::default()
            },
            ..ClientLimits::default()
        };
        for (requests, reply_bytes, holds) in
            [(11, 4 << 20, true), (20, 0, false), (0, 5 << 20, false)]
        {
            let mut memory = Memory {
                reply_bytes,
                ..Memory::default()
            };
            memory.add_connection(std::iter::repeat_n(100_000, requests));
            assert_eq!(memory.check(1, &limits).is_ok(), holds, "{memory:?}");
        }
    }
}
