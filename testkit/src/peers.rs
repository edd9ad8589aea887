//! Runs real Quorate and Apache ZooKeeper servers on loopback, and provides a client for them. The server's process tests,
//! the interop tests, the fault tests and the benchmarks build on this module.

pub mod admin;
pub mod apache;
pub mod apache_crashes;
pub mod clickhouse;
pub mod client;
pub mod config;
pub mod connection;
pub mod ensemble;
pub mod files;
pub mod four_letter;
pub mod kdc;
pub mod ports;
pub mod process;
pub mod programs;
pub mod quorate;
pub mod server;
pub mod tree;

pub use client::{Client, Failure};
pub use connection::Connection;
pub use ensemble::Ensemble;
pub use process::Process;
pub use server::{Kind, Server, Settings};

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Polling interval of `wait_for`.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls `check` until it returns `Ok`, and returns that value.
///
/// # Errors
/// Fails after `limit`, with the last error of `check` in the message.
pub fn wait_for<T>(what: &str, limit: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match check() {
            Ok(value) => return Ok(value),
            Err(why) if began.elapsed() > limit => {
                bail!("{what}: not within {:.1} s: {why:#}", limit.as_secs_f32())
            }
            Err(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}
