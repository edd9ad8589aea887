//! Flow control: the memory of client connections stays within its limits, the latency of a healthy client does not
//! depend on its neighbours, and a client and its server never wait for each other.

use zk_core::config::ClientLimits;
use zk_core::socket::CREDIT_BYTES;

use super::{CheckResult, ensure};
use crate::queue::Us;

pub(crate) const HEALTHY: &str = "healthy client";
pub(crate) const DEADLOCK: &str = "flow deadlock";
const MEMORY: &str = "client memory";

/// The longest time for which a healthy client may wait for a reply, with any neighbours or none.
pub(crate) const WAIT_MAX_US: Us = 600_000;

/// The memory that the connections of one server keep alive.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// The complete requests that can only be waiting for the server.
    server_bytes: u64,
    /// Uploads, unsent frames, and the requests that may be waiting for a client to read.
    pub client_bytes: u64,
    /// The tolerance: each connection may complete one request, and pass on short ones, without asking the core.
    slack: u64,
}

impl Memory {
    /// Adds the unanswered requests of one connection.
    pub(crate) fn add_requests(
        &mut self,
        requests: impl Iterator<Item = u64>,
        may_be_parked: bool,
    ) {
        let (sum, largest) = requests.fold((0, 0), |(sum, largest), bytes| {
            (sum + bytes, bytes.max(largest))
        });
        self.slack += largest + 2 * CREDIT_BYTES;
        match may_be_parked {
            true => self.client_bytes += sum,
            false => self.server_bytes += sum,
        }
    }

    /// Checks the budget for requests, and the limit for slow clients on top of it. That limit is three reply budgets. A
    /// fourth is tolerated, because the server finds replaced values only at its next periodic check.
    pub(crate) fn check(&self, sid: u8, limits: &ClientLimits) -> CheckResult {
        let requests_max = limits.flow.requests_bytes.saturating_add(self.slack);
        let total_max = requests_max.saturating_add(limits.replies_bytes.saturating_mul(4));
        ensure(
            self.server_bytes <= requests_max && self.server_bytes + self.client_bytes <= total_max,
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
    fn detects_requests_or_replies_beyond_their_limits() {
        let limits = ClientLimits {
            replies_bytes: 1 << 20,
            flow: FlowLimits {
                requests_bytes: 1 << 20,
                ..FlowLimits::default()
            },
            ..ClientLimits::default()
        };
        for (requests, may_be_parked, client_bytes, holds) in [
            (11, false, 4 << 20, true),
            (20, false, 0, false),
            (20, true, 0, true),
            (20, true, 4 << 20, false),
            (0, false, 6 << 20, false),
        ] {
            let mut memory = Memory {
                client_bytes,
                ..Memory::default()
            };
            memory.add_requests(std::iter::repeat_n(100_000, requests), may_be_parked);
            assert_eq!(memory.check(1, &limits).is_ok(), holds, "{memory:?}");
        }
    }
}
