//! Tests the backup condition and alert while the object store fails. Four ensembles each have their own store, with a
//! different fault.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;

use super::{AlertMonitor, ExpectedAlert, MINUTE};
use crate::checks::backups::{UPLOADED_LIMIT, begin, delete, in_s3, with_name};
use crate::checks::broken_pods::{ExpectedCondition, wait_reported};
use crate::checks::disaster_recovery::wait_proven;
use crate::checks::faults::check_writes;
use crate::checks::plugin::plugin;
use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT};
use crate::connect;
use crate::library_clients::LibraryClients;
use crate::load::Load;
use crate::s3::{S3, StoreFault};
use crate::zke::Zke;

const FAULTS: [(&str, StoreFault); 4] = [
    ("away", StoreFault::Away),
    ("slow", StoreFault::Slow),
    ("denied", StoreFault::WrongCredentials),
    ("full", StoreFault::Full),
];

/// Minimum duration of the faults. They also last until all alerts have fired.
const FAULT_TIME: Duration = Duration::from_secs(600);

/// Timeout for `BackupHealthy` to report the object store's fault. It covers the wait for the next upload, and that upload's
/// timeout.
const NOTICED_LIMIT: Duration = Duration::from_secs(360);

/// Time for which the backup condition must be false before the alert fires.
const ALERT_FOR: Duration = Duration::from_secs(300);

/// Maximum allowed time without an acknowledged write.
const GAP_LIMIT: Duration = Duration::from_secs(5);

/// An ensemble under load, its object store, and the fault to inject.
struct Case<'a> {
    zke: Zke<'a>,
    fault: StoreFault,
    store: S3,
    place: Value,
    load: Load,
}

/// Checks that writes continue while the object store fails, that `BackupHealthy` and `ZkBackupFailing` report the failure, and
/// that the backup catches up afterwards.
pub(in crate::checks) fn stores_fail(context: &CheckContext<'_>) -> Result<String> {
    let mut cases = concurrently(FAULTS, |(name, fault)| Case::start(context, name, fault))?;
    let watch = AlertMonitor::start(context)?;
    let first = cases.first().map(|case| case.zke.client_address());
    let locks = first
        .map(|address| LibraryClients::start(context.progress, address?))
        .transpose()?;

    let began = Instant::now();
    for case in &mut cases {
        case.store.fail(case.fault)?;
    }
    let failed = Instant::now();
    let mut reported = Vec::new();
    let due = NOTICED_LIMIT + watch.scale.wait(ALERT_FOR);
    for case in &cases {
        watch.fires(&case.alert(&watch), failed, due)?;
        reported.push(case.condition()?);
    }
    thread::sleep(
        watch
            .scale
            .wait(FAULT_TIME)
            .saturating_sub(failed.elapsed()),
    );

    for case in &mut cases {
        case.store.repair(case.fault)?;
    }
    let repaired = Instant::now();
    for case in &cases {
        watch.ends(&case.alert(&watch), repaired, 3 * MINUTE)?;
        let gap = case.load.longest_gap_since(began);
        ensure!(gap < GAP_LIMIT, "{}: no write for {gap:?}", case.zke.name);
    }
    reported.push(format!(
        "all alerts ended within {:.0} s",
        repaired.elapsed().as_secs_f32()
    ));
    watch.check_fired_only(&["ZkBackupFailing"])?;
    reported.extend(locks.map(LibraryClients::finish).transpose()?);
    reported.extend(concurrently(cases, |case| case.has_caught_up(context))?);
    Ok(reported.join("\n      "))
}

/// Runs `work` on each item in a thread of its own, and returns the results in order.
fn concurrently<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    thread::scope(|scope| {
        let spawn = |item| scope.spawn(|| work(item));
        let threads: Vec<_> = items.into_iter().map(spawn).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .map(|result| result.map_err(|_| anyhow!("a case panicked"))?)
            .collect()
    })
}

impl<'a> Case<'a> {
    fn start(context: &CheckContext<'a>, name: &'a str, fault: StoreFault) -> Result<Self> {
        let zke = Zke {
            name,
            ..context.zke.clone()
        };
        let store = S3::start(context.layout.node(1)?.address().parse()?)?;
        let place = in_s3(context, name, &store)?;
        let mut manifest = with_name(&zke, 1)?;
        set(&mut manifest, "/spec/backup", place.clone())?;
        zke.kubectl.apply(zke.namespace, &manifest)?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
        wait_proven(&zke, UPLOADED_LIMIT)?;
        let load = Load::start(zke.client_address()?, "/load", 1)?;
        Ok(Self {
            zke,
            fault,
            store,
            place,
            load,
        })
    }

    fn alert(&self, watch: &AlertMonitor<'_>) -> ExpectedAlert {
        watch.expected("ZkBackupFailing", "warning", &[("ensemble", self.zke.name)])
    }

    fn condition(&self) -> Result<String> {
        let said = ExpectedCondition {
            kind: "BackupHealthy",
            reason: "BackupFailed",
            words: &["s3://backups/"],
        };
        let said = wait_reported(&self.zke, &said, MINUTE, Instant::now())?;
        Ok(format!("{:?}: {said}", self.fault))
    }

    /// Restores the backup, and checks that it has all acknowledged writes, including those made while the object store was
    /// failing.
    fn has_caught_up(self, context: &CheckContext<'_>) -> Result<String> {
        let (zke, written) = (&self.zke, self.load.finish()?);
        ensure!(!written.is_empty(), "nothing was written");
        plugin(context, &["backup", zke.name])?;
        delete(zke)?;
        begin(zke, 1, &self.place)?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
        check_writes(&mut connect::client(zke.client_address()?)?, &written)?;
        delete(zke)?;
        Ok(format!(
            "{:?}: all {} writes restored",
            self.fault,
            written.len()
        ))
    }
}
