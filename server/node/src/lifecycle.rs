//! The lifecycle of the server process: startup, settings reload, and the leadership transfer before shutdown.

pub mod dev;
pub(crate) mod peer_config;
pub mod reload;
pub mod serve;
pub mod transfer;
