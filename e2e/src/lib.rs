//! The end-to-end test harness: local ensembles of Quorate and Apache ZooKeeper, fault injection, and a three-node,
//! three-zone Kubernetes cluster that runs on a plain Linux machine without Docker.
//!
//! The crate's binary exposes the same functions on the command line. A cluster is recorded in a state directory, so
//! that any later process can tear it down.

pub mod browser;
/// The cache directory for built tools and cluster state.
pub mod cache;
pub mod certificates;
pub mod cluster;
pub mod differential;
pub mod disk_faults;
pub mod docs;
pub mod faults;
pub mod fill;
pub mod gray;
pub mod histories;
pub mod image;
pub mod kill_loop;
pub mod kube;
pub mod lab;
pub mod limits;
pub mod linux;
pub mod lost_data;
pub mod migrate;
pub mod mixed;
pub mod monitoring;
pub mod overload;
/// Local Quorate and Apache servers, and clients for them.
pub mod peers;
/// A minimal HTTP client for tests.
pub mod plain_http;
/// Progress output and polling.
pub mod progress;
pub mod reconfig;
pub mod screenshots;
/// Helpers to run external programs.
pub mod shell;
pub mod suites;
pub mod tools;
pub mod transfers;
pub mod twin;
