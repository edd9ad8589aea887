//! Derives the limits on client requests from the settings and the memory of the process.

use quorate_process::memory::MemoryBudgets;
use quorate_settings::Limits;
use zk_core::config::FlowLimits;
use zk_core::socket::MULTI_READ_EXPANSION;

/// Maximum length of a multiRead in Keeper's dialect on a server with ample memory: about 250,000 of ClickHouse's paths.
/// Limits the time for which one request occupies a network thread, and then the thread for large reads.
const KEEPER_REQUEST_MAX_BYTES: usize = 32 << 20;

/// Returns the maximum length of a frame in Keeper's dialect: that of the longest multiRead that fits into the memory
/// budget for requests, and at least `jute.maxbuffer`.
pub(crate) fn keeper_request_len_max(limits: &Limits) -> usize {
    let budget = MemoryBudgets::for_process(&limits.memory).requests_bytes;
    let fitting = usize::try_from(budget / MULTI_READ_EXPANSION).unwrap_or(usize::MAX);
    fitting
        .min(KEEPER_REQUEST_MAX_BYTES)
        .max(limits.jute_maxbuffer)
}

/// Returns the limits of the core's flow control.
pub(crate) fn flow_limits(limits: &Limits) -> FlowLimits {
    let large = &limits.large_requests;
    FlowLimits {
        requests_bytes: MemoryBudgets::for_process(&limits.memory).requests_bytes,
        window_bytes: FlowLimits::WINDOW_BYTES,
        outstanding: limits.outstanding_max as u64,
        throttle: limits.requests.max.map(|max| max as u64),
        large: large
            .threshold
            .map(|threshold| (threshold, large.max_bytes)),
    }
}
