//! The size limits of the simulated servers, which the invariants must know as well.

/// Maximum transaction size. Every workload request fits, but a `closeSession` that lists all ephemeral nodes of a
/// heavy client may not, and neither may a recursive remove of them.
pub(crate) const TXN_BYTES: u64 = 150_000;

/// Maximum size of the results of a multiRead. The workload's longest multiReads exceed it.
pub(crate) const MULTI_READ_BYTES: u64 = 40_000;

/// The size of each budget at which the slow clients that read all fit together.
pub(crate) const AMPLE_BYTES: u64 = 4 << 20;
