//! The size limits of the simulated servers, which the invariants must know as well.

/// Maximum transaction size. Every workload request fits, but a `closeSession` that lists all ephemeral nodes of a
/// heavy client may not, and neither may a recursive remove of them.
pub(crate) const TXN_BYTES: u64 = 150_000;

/// Maximum size of the results of a multiRead. The workload's longest multiReads exceed it.
pub(crate) const MULTI_READ_BYTES: u64 = 40_000;

/// A size of the request and reply budgets that is large enough for all slow clients together, unless readers stall.
pub(crate) const AMPLE_BYTES: u64 = 4 << 20;
