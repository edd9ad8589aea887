//! Lease-based leader election among operator replicas: the holder reconciles, the others stand by.
//!
//! `candidate` is the pure decision logic and `lease` does the I/O. A holder that cannot renew stops before another
//! replica can acquire the Lease, and each destructive step first rereads it (`Leadership::confirm`). `probe` checks
//! from outside whether any operator is active.

mod candidate;
mod lease;
mod probe;

pub use candidate::{Candidate, ElectionRecord, LeaseAction};
pub use lease::Leadership;
pub use probe::{LeaseProbeError, wait_for_active_operator};
