//! Tests that data directories move between this version, the previous release and Apache, under load. No write may be lost,
//! and no server may report damage, refuse a leader, or need manual intervention.

mod formats;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_lab::lab::{Lab, alarms};
use quorate_testkit::peers::{Kind, Settings, admin};
use quorate_testkit::released;

/// Pause of a writer after each write.
const PAUSE: Duration = Duration::from_millis(10);

/// Number of writes between two replacements, enough for a snapshot and a new log.
const BETWEEN: u64 = 150;

/// Number of writes that a lagging server misses. That is more than a leader keeps in memory for a DIFF.
const MISSED: u64 = 700;

#[derive(Debug, Clone, Copy)]
enum Version {
    Current,
    Released,
    Apache,
}

#[derive(Debug, Clone, Copy)]
enum Stop {
    Clean,
    Kill,
}

/// Runs `scenario` under load on servers that begin with `version` and later run `other`, and checks the writes and the logs.
fn under_load(
    (version, other): (Version, Version),
    servers: usize,
    scenario: impl FnOnce(&mut Lab) -> Result<()>,
) -> Result<()> {
    // With autopurge on, each start also purges old files, including those that the other version wrote.
    let extra = [
        "snapCount=100",
        "preAllocSize=64",
        "autopurge.purgeInterval=1",
    ];
    let settings = Settings {
        extra: extra.map(str::to_owned).into(),
        ..Settings::default()
    };
    Lab::on_loopback(&vec![Kind::Quorate; servers], &settings, 1)?.run(|lab| {
        start_as(lab, version)?;
        if matches!(other, Version::Apache) {
            lab.ensemble.unprotect_sessions()?;
        }
        let nodes = lab.under_load(PAUSE, |lab| {
            lab.wait_writes(BETWEEN)?;
            scenario(lab)
        })?;
        let set_aside = alarms::set_aside(&lab.ensemble)?;
        println!("{nodes} nodes; set aside: {set_aside:?}");
        Ok(())
    })
}

/// Starts the stopped servers with `version`, and waits until all serve.
fn start_as(lab: &mut Lab, version: Version) -> Result<()> {
    let (kind, binary) = match version {
        Version::Current => (Kind::Quorate, None),
        Version::Apache => (Kind::Apache, None),
        Version::Released => (Kind::Quorate, Some(released::directory()?.join("quorate"))),
    };
    for server in lab.ensemble.servers.iter_mut().filter(|s| !s.is_started()) {
        server.become_kind(kind)?;
        server.binary.clone_from(&binary);
    }
    lab.ensemble.configure()?;
    lab.start_servers()
}

fn replace(lab: &mut Lab, ids: &[u8], stop: Stop, version: Version) -> Result<()> {
    match stop {
        Stop::Clean => ids.iter().try_for_each(|id| lab.terminate(*id))?,
        Stop::Kill => lab.kill(ids)?,
    }
    start_as(lab, version)
        .and_then(|()| lab.wait_writes(BETWEEN))
        .with_context(|| format!("servers {ids:?} as {version:?} after {stop:?}"))
}

/// Switches servers to the version `other` and back: first a follower, whose epoch stays the same, then the leader, then all.
fn round_trips(other: Version, servers: usize) -> Result<()> {
    under_load((Version::Current, other), servers, |lab| {
        for stop in [Stop::Clean, Stop::Kill] {
            let all = lab.ensemble.restart_order()?;
            let groups = match *all.as_slice() {
                [follower, .., leader] => vec![vec![follower], vec![leader], all],
                _ => vec![all],
            };
            for ids in groups {
                replace(lab, &ids, stop, other)?;
                replace(lab, &ids, stop, Version::Current)?;
            }
        }
        check_one_lineage(lab)
    })
}

fn check_one_lineage(lab: &Lab) -> Result<()> {
    let mut lineages = Vec::new();
    for server in &lab.ensemble.servers {
        let status = admin::status(server.admin_address())?;
        ensure!(
            status.blocker.is_none() && status.forks.is_empty(),
            "{status:?}"
        );
        lineages.push(status.lineage.map(|lineage| lineage.id));
    }
    lineages.dedup();
    ensure!(
        matches!(lineages.as_slice(), [Some(_)]),
        "the lineages are {lineages:?}"
    );
    Ok(())
}

/// Upgrades, downgrades and upgrades again, one server at a time. Each server misses `missed` writes.
fn roll(leader_first: bool, missed: u64) -> Result<()> {
    under_load((Version::Released, Version::Current), 3, |lab| {
        for version in [Version::Current, Version::Released, Version::Current] {
            let mut order = lab.ensemble.restart_order()?;
            if leader_first {
                order.reverse();
            }
            for id in order {
                lab.terminate(id)?;
                lab.wait_writes(missed)?;
                start_as(lab, version).with_context(|| format!("server {id} as {version:?}"))?;
                lab.wait_writes(BETWEEN)?;
            }
            if matches!(version, Version::Current) {
                check_one_lineage(lab)?;
            }
        }
        Ok(())
    })
}

#[test]
fn standalone_data_directory_survives_round_trip_through_apache() -> Result<()> {
    round_trips(Version::Apache, 1)
}

#[test]
fn ensemble_data_directories_survive_round_trip_through_apache() -> Result<()> {
    round_trips(Version::Apache, 3)
}

#[test]
fn standalone_data_directory_survives_round_trip_through_the_previous_release() -> Result<()> {
    round_trips(Version::Released, 1)
}

#[test]
fn ensemble_data_directories_survive_round_trip_through_the_previous_release() -> Result<()> {
    round_trips(Version::Released, 3)
}

#[test]
fn rolling_upgrade_downgrade_and_upgrade_leave_all_servers_with_same_data_history_id() -> Result<()>
{
    roll(false, 1)
}

#[test]
fn rolling_upgrade_under_load_succeeds_with_leader_restarted_first_and_lagging_servers()
-> Result<()> {
    roll(true, MISSED)
}
