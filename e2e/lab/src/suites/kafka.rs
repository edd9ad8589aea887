//! Tests Apache Kafka 3.9 in ZooKeeper mode: a broker starts on three servers, creates topics, accepts and delivers
//! messages, and survives the kill of the ZooKeeper leader.

use std::path::PathBuf;

use anyhow::Result;
use quorate_testkit::applications::kafka::Broker;
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use super::checks::{self, Check, Program};
use super::result::TestResults;
use super::servers::Servers;

const CHECKS: [Check<Kafka>; 6] = [
    ("1 the broker starts on three servers", |kafka| {
        kafka.broker.start()
    }),
    ("2 makes a topic, produces and consumes", |kafka| {
        kafka.broker.messages("first")
    }),
    ("3 goes on after kill -9 of the servers' leader", |kafka| {
        kafka.servers.kill_leader()?;
        kafka.broker.messages("first")
    }),
    ("4 makes another topic, produces and consumes", |kafka| {
        kafka.broker.messages("second")
    }),
    ("5 goes on when the killed server is back", |kafka| {
        kafka.servers.start_killed()?;
        kafka.broker.messages("third")
    }),
    ("6 stops, starts again and still has its topics", |kafka| {
        kafka.broker.stop()?;
        kafka.broker.start()?;
        kafka.broker.messages("second")
    }),
];

/// A Kafka broker and its ZooKeeper servers.
#[derive(Debug)]
struct Kafka {
    broker: Broker,
    servers: Servers,
}

/// Runs the checks.
///
/// # Errors
/// When Java, Maven or the packages are not to be had.
pub fn run(progress: &Progress, kind: Kind) -> Result<TestResults> {
    let servers = Servers::start(kind)?;
    let broker = Broker::configured(progress, &format!("{}/kafka", servers.connect_string()))?;
    let kafka = Kafka { broker, servers };
    Ok(checks::run(progress, kind, kafka, &CHECKS))
}

impl Program for Kafka {
    const NAME: &'static str = "Kafka";

    fn keep(self) -> [PathBuf; 2] {
        self.servers.keep(self.broker.into_directory())
    }
}
