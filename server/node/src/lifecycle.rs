//! The lifecycle of the server process: startup, settings reload, and the leadership transfer or drain before shutdown.

pub mod check;
pub mod dev;
mod drain;
mod exit_delay;
pub mod health;
pub(crate) mod peer_config;
pub mod reload;
pub mod serve;
pub mod transfer;
