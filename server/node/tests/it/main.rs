//! Integration tests that run the `quorate` binary with real sockets and data directories.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that finds something else than expected is over"
)]

mod access;
mod admin_parameters;
mod apache_metrics;
mod audit;
mod backup;
mod backup_gaps;
mod check;
mod cli;
mod compose;
mod connections;
mod credentials;
mod defaults;
mod dev;
mod differences;
mod digest_mismatches;
mod drill;
mod ensemble;
mod env_files;
mod export;
mod failover;
mod first_steps;
mod forced_recovery;
mod hostname_verification;
mod https;
mod inspect;
mod inspect_after;
mod keeper_extensions;
mod keeper_handshakes;
mod keeper_import;
mod key_stores;
mod limits;
mod loading;
mod lost_data;
mod member_lists;
mod members;
mod memory;
mod metrics;
mod overview_stream;
mod pod_shutdown;
mod process;
mod refusal_logs;
mod reload;
mod restores;
mod rolling_sasl;
mod shedding;
mod sidecars;
mod sites;
mod slow_readers;
mod standalone;
mod startup_errors;
mod stored_formats;
mod strangers;
mod subtrees;
mod tenant_access;
mod tenant_guard;
mod tenants;
mod tls;
mod traces;
mod version;
