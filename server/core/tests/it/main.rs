//! Integration tests of `zk-core` in virtual time. They run either a whole ensemble on a reliable network (`cluster`)
//! or one server against scripted peers (`scripted`).

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::indexing_slicing, reason = "a test fails by panicking")]

mod asks;
mod cluster;
mod containers;
mod databases;
mod deadlines;
mod differing;
mod elections;
mod figures;
mod forming;
mod gray_failures;
mod heartbeats;
mod held;
mod identities;
mod interrupted;
mod lags;
mod layers;
mod leading;
mod learning;
mod leases;
mod limits;
mod moves;
mod observer_links;
mod observer_masters;
mod overload;
mod pinned;
mod quorums;
mod read_only;
mod reads;
mod reconfig;
mod recovered;
mod refused;
mod restores;
mod role_changes;
mod scenarios;
mod scripted;
mod sessions;
mod shared_reads;
mod stray_packets;
mod superseded_links;
mod syncs;
mod traffic;
mod under_way;
