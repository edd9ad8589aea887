//! Slow link tests: lock holders of real client libraries work off a backlog of several megabytes. Requires root.
//!
//! Curator holds an `InterProcessMutex`, and its `CuratorCache` gets a burst of events. kazoo holds a `Lock`, and sends
//! one asynchronous batch of many reads and then large writes. Each runs in its own network namespace, whose link to a
//! follower the kernel shapes, so that the server's socket buffers fill as in production. Other sessions of that
//! follower stall in mid-upload, or never read their replies. A rival on the leader keeps listing the locks.
//!
//! Each case runs on Apache first. Quorate must keep each session that Apache keeps, and complete each backlog that
//! Apache completes. On Quorate, no holder may be connected after the rival has found its lock free. Apache does not
//! guarantee that, so its lock overlaps are only reported.

mod holder;
mod trial;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use crate::or_all;
use holder::Holder;
use trial::HOSTS;

/// The fault to inject while the clients that hold locks work off a backlog of requests and events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Case {
    /// The holders' links have outages of three seconds.
    Outages,
    /// The holders' server is cut off from the other servers, so their sessions expire.
    Partition,
}

/// Command-line options of the slow link tests.
#[derive(Debug, Clone, Default, Args)]
pub struct Plan {
    /// Cases to run. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    pub cases: Vec<Case>,
    /// Implementations to run. Defaults to both. Without Apache, Quorate must survive all outages.
    #[arg(long, value_delimiter = ',')]
    pub kinds: Vec<Kind>,
}

/// Runs each case on each implementation.
///
/// # Errors
/// When Quorate loses a session or a request that Apache does not, or has a lock overlap.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let mut failures = Vec::new();
    for &case in or_all(&plan.cases) {
        let mut apache = <[Holder; 2]>::default();
        for &kind in or_all(&plan.kinds) {
            let name = format!("{case:?} on {}", kind.name());
            let outcome = trial::run(kind, case, |holders| {
                for (host, holder) in HOSTS.iter().zip(holders) {
                    progress.say(format!("{name}, {}: {holder}", host.name));
                }
                judge(kind, case, holders, &apache)
            });
            match outcome {
                Ok(holders) if kind == Kind::Apache => apache = holders,
                Ok(_) => {}
                Err(error) => failures.push(format!("{name}: {error:#}")),
            }
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn judge(kind: Kind, case: Case, holders: &[Holder; 2], apache: &[Holder; 2]) -> Result<()> {
    if kind == Kind::Apache {
        let is_comparable = case == Case::Partition || holders.iter().any(Holder::has_session);
        ensure!(
            is_comparable,
            "no session survived, so there is nothing to compare"
        );
        return Ok(());
    }
    for ((host, holder), apache) in HOSTS.iter().zip(holders).zip(apache) {
        let name = host.name;
        ensure!(
            holder.overlap_ms() == 0,
            "{name} was connected after its lock was free"
        );
        if case == Case::Outages && apache.has_session() {
            ensure!(holder.has_session(), "{name} lost its session");
            ensure!(
                holder.unsuccessful_requests() == 0 || apache.unsuccessful_requests() > 0,
                "{name} did not complete its backlog"
            );
        }
    }
    Ok(())
}
