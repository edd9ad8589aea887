//! Runs one schedule on one ensemble: start, warm-up, faults, recovery, and the check for lost writes.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use jiff::Timestamp;
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::client::create_op;
use quorate_testkit::peers::{Client, Kind, Settings, apache, wait_for};
use quorate_testkit::progress::Progress;

use super::schedule::{Profile, Schedule, Traffic};
use super::verdict::{Measure, Measurements};
use super::watchers::Watchers;
use super::workload::{LOCKS, VALUES, WRITES, Workload};
use crate::lab::drivers::{Drivers, LIBRARIES};
use crate::lab::injector::{FOREVER, Injector};
use crate::lab::{Lab, Mix};

/// Resolution of the timers of clients and faults.
const TICK: Duration = Duration::from_millis(5);

/// The time to recover is capped at this value.
const RECOVERY_MAX_MS: u64 = 30_000;

/// The clients count as recovered once they have stayed healthy for this long.
const STABLE_MS: u64 = 1000;

/// Timeout of the steps that run without faults.
const LIMIT: Duration = Duration::from_secs(40);

/// Makes concurrent test runs start their ensembles one at a time, because starting JVMs take CPU time from the other runs.
static STARTING: Mutex<()> = Mutex::new(());

/// The implementations in an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lineup {
    Apache,
    Quorate,
    /// Apache and Quorate servers alternate by id. The first leader is an Apache server if the schedule's seed is odd.
    Mixed,
}

fn mix(schedule: &Schedule, lineup: Lineup) -> Mix {
    let kind = |id: usize| match lineup {
        Lineup::Apache => Kind::Apache,
        Lineup::Mixed if (id % 2 == schedule.leader % 2) == (schedule.seed % 2 == 1) => {
            Kind::Apache
        }
        Lineup::Quorate | Lineup::Mixed => Kind::Quorate,
    };
    Mix {
        voters: (1..=schedule.voters).map(kind).collect(),
        observers: (schedule.voters + 1..=schedule.servers).map(kind).collect(),
    }
}

fn settings(profile: Profile) -> Settings {
    // The test's disks are held in memory, so use a small preallocation size for the transaction logs.
    let (mut extra, mut properties) = (vec!["preAllocSize=1024"], Vec::new());
    if profile == Profile::Image {
        extra.extend(["initLimit=5", "syncLimit=2"]);
    } else {
        extra.extend([
            "initLimit=10",
            "syncLimit=5",
            "reconfigEnabled=true",
            "standaloneEnabled=false",
        ]);
        properties.push("zookeeper.db.autocreate=false".to_owned());
    }
    if profile == Profile::NoHeartbeats {
        extra.push("quorate.heartbeat.timeoutMs=0");
    }
    Settings {
        tick: Duration::from_secs(2),
        extra: extra.into_iter().map(str::to_owned).collect(),
        properties,
        in_memory: true,
        place: None,
    }
}

/// Runs a trial, and leaves its logs in the directory `logs`.
pub(super) fn run(
    progress: &Progress,
    schedule: &Schedule,
    lineup: Lineup,
    logs: &Path,
) -> Result<Measurements> {
    let mut lab = Lab::in_network(
        &mix(schedule, lineup),
        &settings(schedule.profile),
        schedule.seed,
    )?;
    let mut injector = Injector::new(&lab)?;
    let result = measure(progress, schedule, &mut lab, &mut injector, logs);
    let mut timeline = std::mem::take(&mut injector.timeline);
    injector.shut_down(&mut lab)?;
    for server in lab
        .ensemble
        .servers
        .iter()
        .filter(|server| server.log_path().exists())
    {
        fs::copy(
            server.log_path(),
            logs.join(format!("server-{}.log", server.id)),
        )?;
    }
    timeline.sort_by_key(|(at, _)| *at);
    let mut text = format!(
        "{schedule}\nimplementations by id: {}\n",
        mix(schedule, lineup)
    );
    for (at, event) in timeline {
        writeln!(
            text,
            "{:.3} {event}",
            Timestamp::from_millisecond(at.try_into()?)?
        )?;
    }
    fs::write(logs.join("timeline.log"), text)?;
    result
}

fn measure(
    progress: &Progress,
    schedule: &Schedule,
    lab: &mut Lab,
    injector: &mut Injector,
    logs: &Path,
) -> Result<Measurements> {
    let starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
    let leader = start_servers(lab, schedule)?;
    let mut drivers = Drivers::start(progress, &LIBRARIES, logs)?;
    populate(lab.server(leader)?.client_address(), schedule)?;
    drop(starting);
    let mut order = lab.ids();
    order.sort_by_key(|id| *id != leader);
    injector.arm(&schedule.faults, &order)?;
    injector
        .timeline
        .push((now_ms(), format!("server ids by position: {order:?}")));
    let addresses = order.iter().map(|id| Ok(lab.server(*id)?.client_address()));
    let addresses: Vec<SocketAddr> = addresses.collect::<Result<_>>()?;
    let mut workload = Workload::new(
        &schedule.clients,
        addresses.iter().map(SocketAddr::to_string).collect(),
        now_ms(),
    );
    let warm_up = drive(&mut workload, &mut drivers, now_ms())?;
    ensure!(
        warm_up.get(Measure::Recovery) < RECOVERY_MAX_MS,
        "the clients did not connect"
    );

    let watchers = schedule.has_watchers().then(|| Watchers::start(&addresses));
    let watchers = watchers.transpose()?;
    injector.advance(lab, 0)?;
    let began = now_ms();
    workload.begin(began);
    let mut result = thread::scope(|scope| {
        let clients =
            scope.spawn(|| drive(&mut workload, &mut drivers, began + schedule.healed_at()));
        while !clients.is_finished() {
            injector.advance(lab, now_ms().saturating_sub(began))?;
            thread::sleep(TICK);
        }
        clients
            .join()
            .map_err(|_| anyhow!("the workload panicked"))?
    })?;
    result.values.extend(workload.finish(now_ms()));
    if let Some(watchers) = watchers {
        watchers.finish(&mut result);
    }
    drop(drivers);
    injector.timeline.append(&mut workload.timeline);
    injector
        .timeline
        .push((now_ms(), "the measurement ended".to_owned()));

    result
        .values
        .extend(check_servers(lab, injector, &workload)?);
    Ok(result)
}

/// Ends all faults, and counts the lost writes and the servers that do not serve.
fn check_servers(
    lab: &mut Lab,
    injector: &mut Injector,
    workload: &Workload,
) -> Result<[(Measure, u64); 2]> {
    injector.advance(lab, FOREVER)?;
    let (mut lost, mut stuck, healed) = (0, 0, Instant::now());
    for address in lab.ensemble.addresses() {
        let counted = wait_for(
            "the final check",
            LIMIT.saturating_sub(healed.elapsed()),
            || {
                let counted = injector
                    .advance(lab, FOREVER)
                    .and_then(|()| lost_writes(address, workload));
                counted.context(address)
            },
        );
        match counted {
            Ok(count) => lost = count.max(lost),
            Err(error) => {
                stuck += 1;
                injector.timeline.push((now_ms(), error.to_string()));
            }
        }
    }
    Ok([(Measure::LostWrites, lost), (Measure::StuckServers, stuck)])
}

/// Starts the servers, and returns the leader's id. Only a minimal quorum starts at first, in which the intended leader has the
/// highest id and so wins the election.
fn start_servers(lab: &mut Lab, schedule: &Schedule) -> Result<u8> {
    lab.ensemble.configure()?;
    let quorum = schedule.leader - schedule.voters / 2..=schedule.leader;
    for server in &mut lab.ensemble.servers {
        let options = apache::TEST_OPTIONS
            .into_iter()
            .chain(apache::QUICK_START_OPTIONS);
        server.give_java_options(options.map(str::to_owned).collect());
        fs::write(server.data_directory().join("initialize"), "")?;
        if quorum.contains(&usize::from(server.id)) {
            server.start()?;
        }
    }
    for server in lab
        .ensemble
        .servers
        .iter_mut()
        .filter(|server| server.is_started())
    {
        server.wait_serving(LIMIT)?;
    }
    lab.start_servers()?;
    lab.ensemble.leader()
}

fn populate(leader: SocketAddr, schedule: &Schedule) -> Result<()> {
    let mut client = Client::connect(leader, LIMIT)?;
    let values = (0..schedule.clients.len()).map(|id| format!("{VALUES}/{id}"));
    let paths = [WRITES, LOCKS, VALUES]
        .map(str::to_owned)
        .into_iter()
        .chain(values);
    client.multi(paths.map(|path| create_op(&path, &[])).collect())?;
    if schedule.traffic == Traffic::Steady {
        // Write more transactions than a leader keeps for a DIFF sync, so that an empty server needs a snapshot.
        for n in 0..625 {
            client.create(&format!("/ballast-{n}"), &[1; 32_000], 0)?;
        }
    }
    Ok(client.close()?)
}

/// Runs the clients until they have recovered from the faults that end at `healed_at`.
fn drive(workload: &mut Workload, drivers: &mut Drivers, healed_at: u64) -> Result<Measurements> {
    let (mut recovery, mut harness_lag_ms, mut now) = (0, 0, now_ms());
    while now < healed_at + recovery + STABLE_MS && recovery < RECOVERY_MAX_MS {
        thread::sleep(TICK);
        let previous = std::mem::replace(&mut now, now_ms());
        harness_lag_ms = now.saturating_sub(previous).max(harness_lag_ms);
        drivers
            .events
            .try_iter()
            .try_for_each(|line| workload.handle(&line))?;
        for (library, line) in workload.commands(now) {
            drivers.send(library, &line)?;
        }
        if now > healed_at && !workload.has_recovered_since(healed_at) {
            recovery = RECOVERY_MAX_MS.min(now - healed_at);
        }
    }
    let values = [(Measure::Recovery, recovery)].into();
    Ok(Measurements {
        values,
        harness_lag_ms,
    })
}

/// Counts the acknowledged writes that a server lacks.
fn lost_writes(server: SocketAddr, workload: &Workload) -> Result<u64> {
    let mut client = Client::connect(server, Duration::from_secs(5))?;
    client.sync()?;
    let sorted = client.children(WRITES)?;
    let missing = workload
        .created
        .iter()
        .filter(|name| sorted.binary_search(&name.to_string()).is_err());
    let mut lost = missing.count().try_into()?;
    for (id, acknowledged) in &workload.versions {
        let (_, stat) = client.get(&format!("{VALUES}/{id}"), false)?;
        lost += acknowledged.saturating_sub(stat.version.try_into()?);
    }
    Ok(lost)
}
