//! Integration tests that run the `quorate` binary with real sockets and data directories.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that finds something else than expected is over"
)]

mod access;
mod audit;
mod backup;
mod cli;
mod connections;
mod credentials;
mod differences;
mod differing;
mod docs;
mod ensemble;
mod env_files;
mod hosts;
mod https;
mod inspect;
mod limits;
mod member_lists;
mod memory;
mod metrics;
mod moves;
mod page;
mod pki;
mod process;
mod raw_client;
mod reading;
mod recovered;
mod refusal_logs;
mod refusals;
mod released;
mod reload;
mod restores;
mod sidecars;
mod standalone;
mod stores;
mod tls;
mod traces;
mod version;
