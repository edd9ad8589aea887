//! Backs up an ensemble that takes writes as fast as it can, with purging on and the agent's default settings.
//! `QUORATE_BACKUP_SECONDS` sets the duration.

use std::net::SocketAddr;
use std::sync::RwLock;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{Client, Ensemble, Kind, Process, Settings};
use quorate_testkit::random::Random;
use zk_wire::client::Request;

use super::Backup;
use crate::interop::LIMIT;

const WRITERS: usize = 4;
const NODES_PER_WRITER: usize = 200;
const MOMENTS: usize = 20;

/// The `quorate restore` option that selects a point in time, and the expected tree at that point.
type Moment = (String, Tree);

/// Creates this writer's znodes and rewrites them until `end`, except while `pause` is locked for
/// writing. Returns the number of rewrites.
fn write_until(
    address: SocketAddr,
    writer: usize,
    end: Instant,
    pause: &RwLock<()>,
) -> Result<u64> {
    let mut client = Client::connect(address, LIMIT)?;
    let (mut requests, mut writes) = (Vec::new(), 0);
    for node in 0..NODES_PER_WRITER {
        let _writing = pause.read();
        requests.push(Request::SetData {
            path: client.create(&format!("/{writer}-{node}"), b"", PERSISTENT)?,
            data: Some(vec![b'x'; 100].into()),
            version: -1,
        });
    }
    while Instant::now() < end {
        let _writing = pause.read();
        ensure!(
            client.call_all(&requests)?.iter().all(Result::is_ok),
            "a write was refused"
        );
        writes += requests.len() as u64;
    }
    Ok(writes)
}

/// Reads the tree at random times within `seconds`. The restore option for each state alternates between `--zxid` and `--at`.
fn sample(address: SocketAddr, seconds: usize, pause: &RwLock<()>) -> Result<Vec<Moment>> {
    let (began, mut random) = (Instant::now(), Random::new(0));
    let mut offsets =
        [(); MOMENTS].map(|()| Duration::from_millis(random.below(1000 * seconds) as u64));
    offsets.sort();
    let mut moments = Vec::new();
    for offset in offsets {
        thread::sleep(offset.saturating_sub(began.elapsed()));
        let _paused = pause.write();
        let (time, tree) = (Timestamp::now(), tree::read(address)?);
        let zxid = tree
            .values()
            .map(|(_, stat)| stat.mzxid)
            .max()
            .context("no nodes")?;
        moments.push(match moments.len() % 2 {
            0 => (format!("--zxid={zxid:#x}"), tree),
            _ => (format!("--at={time}"), tree),
        });
    }
    Ok(moments)
}

fn bytes_read(process: &Process) -> Result<u64> {
    let counters = fs::read_to_string(format!("/proc/{}/io", process.id()))?;
    let read = counters
        .lines()
        .find_map(|line| line.strip_prefix("rchar: "));
    Ok(read.context("no rchar")?.parse()?)
}

#[test]
fn backup_under_full_write_load_restores_random_points_exactly() -> Result<()> {
    let seconds: usize = env::var("QUORATE_BACKUP_SECONDS").map_or(Ok(40), |text| text.parse())?;
    let settings = Settings {
        tick: Duration::from_secs(2),
        extra: vec!["autopurge.purgeInterval=1".to_owned()],
        ..Settings::default()
    };
    let (mut ensemble, home) = (
        Ensemble::start(Kind::Quorate, 3, &settings)?,
        tempfile::tempdir()?,
    );
    let leader = ensemble.leader()?;
    let address = ensemble.server(leader)?.client_address();
    let follower = ensemble.server(leader % 3 + 1)?;
    let backup = Backup {
        url: format!("file://{}/backup", home.path().display()),
        variables: Vec::new(),
    };
    let mut agent = Process::start(
        &mut backup.default_agent(follower)?,
        &home.path().join("agent.log"),
    )?;
    let (pause, end) = (
        &RwLock::new(()),
        Instant::now() + Duration::from_secs(seconds as u64),
    );
    let (moments, writes) = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|n| scope.spawn(move || write_until(address, n, end, pause)))
            .collect();
        let moments = sample(address, seconds, pause);
        (
            moments,
            writers
                .into_iter()
                .map(|writer| writer.join().unwrap())
                .sum::<Result<u64>>(),
        )
    });
    let (read, rate) = (bytes_read(&agent)?, writes? / seconds as u64);
    let objects = fs::read_dir(home.path().join("backup/version-2"))?;
    // Skip entries that vanish, because the agent may be renaming an object.
    let uploaded: u64 = objects
        .filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len()))
        .sum();
    ensure!(agent.terminate()?.success(), "{}", agent.log_tail());
    println!("{rate} writes a second; the agent read {read} bytes and uploaded {uploaded}");
    ensure!(!agent.said()?.contains("WARN"), "{}", agent.log_tail());
    ensure!(read <= 2 * uploaded, "the agent reads too much");
    drop(ensemble);
    for (option, expected) in moments? {
        tree::check_equal(&expected, &backup.restored(&[&option])??).context(option)?;
    }
    Ok(())
}
