//! Runs applications that use ZooKeeper, from the sources and Maven projects in `e2e/suites`.

pub mod clickhouse;
pub mod kafka;
pub mod solr;
mod support;

pub use self::support::{jars, jvm, sources, wait_ready};
