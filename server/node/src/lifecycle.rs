//! The lifecycle of the server process: startup, settings reload, leadership transfer and shutdown.

pub mod dev;
pub mod memory;
pub(crate) mod peer_config;
pub mod reload;
pub mod serve;
pub mod shutdown;
pub mod transfer;
