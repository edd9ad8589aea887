//! From the start of the process to its end.

pub mod dev;
pub mod memory;
pub(crate) mod peer_config;
pub mod reload;
pub mod serve;
pub mod shutdown;
pub mod transfer;
