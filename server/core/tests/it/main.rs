//! Integration tests of `zk-core` in virtual time. They run either a whole ensemble on a reliable network (`cluster`)
//! or one server against scripted peers (`scripted`).

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

mod apache_members;
mod bootstrap;
mod capacity;
mod client_stats;
mod cluster;
mod containers;
mod databases;
mod deadlines;
mod digest_mismatches;
mod early_commits;
mod elections;
mod flow;
mod forced_recovery;
mod gray_failures;
mod heartbeats;
mod helpers;
mod identities;
mod impairments;
mod in_flight;
mod interrupted_sync;
mod keeper;
mod lags;
mod leader;
mod learner;
mod leases;
mod limits;
mod lost_data;
mod member_lists;
mod memory;
mod observer_links;
mod observer_masters;
mod overload;
mod quorums;
mod read_only;
mod reads;
mod reconfig;
mod regressions;
mod rejected_requests;
mod restores;
mod role_changes;
mod scenarios;
mod scripted;
mod segments;
mod session_key;
mod session_moves;
mod sessions;
mod shared_reads;
mod silent_learners;
mod slow_sync;
mod stray_packets;
mod superseded_links;
mod suspended_connections;
mod sync_pacing;
mod syncs;
mod traffic;
mod unlisted;
mod witnesses;
