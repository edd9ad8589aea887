//! Backs up a real ensemble through a seeded random history with SNAP and TRUNC syncs, purges, a restore, lost objects
//! and killed agents.
//!
//! Every recovery point that the agent reported must restore exactly. Any other state must either restore exactly or be
//! rejected. `QUORATE_BACKUP_SEED` selects a different order of events.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{Client, Ensemble, Kind, Process, Settings, wait_for};
use quorate_testkit::random::Random;

use super::{Backup, served};
use crate::interop::{LIMIT, SEQUENTIAL};

/// More transactions than a leader retains for a DIFF sync.
const MANY: usize = 650;

#[derive(Debug, Clone, Copy)]
enum Event {
    /// The server that is being backed up goes down and misses `writes` writes. If `election` is set, an election follows.
    Absence {
        writes: usize,
        election: bool,
    },
    /// The leader logs a proposal that no follower receives, and is deposed. It then misses `writes` writes of the next leader.
    Deposition {
        writes: usize,
    },
    KilledAgent,
    LostObject,
    Restore,
}

/// A past state of the ensemble, and the restore options that select it.
struct RecoveryPoint {
    options: [String; 2],
    tree: Tree,
    is_promised: bool,
}

struct Run {
    random: Random,
    ensemble: Ensemble,
    /// The server that is backed up.
    source: u8,
    backup: Backup,
    folder: PathBuf,
    points: Vec<RecoveryPoint>,
}

impl Run {
    fn note(&mut self, option: &str, value: impl ToString, tree: &Tree, is_promised: bool) {
        self.points.push(RecoveryPoint {
            options: [option.to_owned(), value.to_string()],
            tree: tree.clone(),
            is_promised,
        });
    }

    fn write(&mut self, count: usize) -> Result<()> {
        let leader = self.ensemble.leader()?;
        let address = self.ensemble.server(leader)?.client_address();
        let mut client = Client::connect(address, LIMIT)?;
        for _ in 0..count {
            client.create("/n-", b"data", SEQUENTIAL)?;
        }
        let zxid = client.last_zxid();
        client.close()?;
        let tree = tree::read(address)?;
        self.note("--zxid", format!("{zxid:#x}"), &tree, false);
        self.note("--at", Timestamp::now(), &tree, false);
        Ok(())
    }

    fn back_up(&mut self) -> Result<()> {
        let server = self.ensemble.server(self.source)?;
        let tree = tree::read(server.client_address())?;
        let snapshots = ["--snapshot-every=1s", "--snapshot-every=1h"];
        let zxid = self.backup.once(
            server,
            &[self.random.choose(&snapshots).context("no option")?],
        )?;
        self.note("--zxid", zxid, &tree, true);
        Ok(())
    }

    fn kill(&mut self, ids: &[u8]) -> Result<()> {
        ids.iter()
            .try_for_each(|id| self.ensemble.server(*id)?.kill())
    }

    fn start(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            self.ensemble.server(*id)?.start()?;
        }
        for id in ids {
            self.ensemble.server(*id)?.wait_serving(LIMIT * 6)?;
        }
        Ok(())
    }

    fn others(&self) -> Vec<u8> {
        (1..=3).filter(|id| *id != self.source).collect()
    }

    fn depose(&mut self, writes: usize) -> Result<()> {
        self.source = self.ensemble.leader()?;
        let (source, others) = (self.source, self.others());
        let address = self.ensemble.server(source)?.client_address();
        let tree = tree::read(address)?;
        let mut client = Client::connect(address, Duration::from_secs(1))?;
        client.sync()?;
        for id in &others {
            self.ensemble.server(*id)?.process()?.pause()?;
        }
        let created = client.create("/never-committed", b"", PERSISTENT);
        ensure!(created.is_err(), "a leader has committed alone");
        self.note(
            "--zxid",
            format!("{:#x}", client.last_zxid() + 1),
            &tree,
            false,
        );
        self.note("--at", Timestamp::now(), &tree, false);
        self.kill(&[1, 2, 3])?;
        self.start(&others)?;
        self.write(writes)?;
        self.start(&[source])
    }

    fn happen(&mut self, event: Event) -> Result<()> {
        let (source, others) = (self.source, self.others());
        match event {
            Event::Absence { writes, election } => {
                self.kill(&[source])?;
                self.write(writes)?;
                if election {
                    self.kill(&others)?;
                    self.start(&others)?;
                }
                self.start(&[source])
            }
            Event::Deposition { writes } => self.depose(writes),
            Event::KilledAgent => {
                self.write(150)?;
                let (files, log) = (self.objects()?.len(), self.folder.with_extension("log"));
                let mut command = self
                    .backup
                    .agent(self.ensemble.server(source)?, &["--snapshot-every=1s"])?;
                let mut agent = Process::start(&mut command, &log)?;
                wait_for("an upload", LIMIT, || match self.objects() {
                    Ok(now) if now.len() > files => Ok(()),
                    _ => bail!("{}", agent.log_tail()),
                })?;
                agent.kill()
            }
            Event::LostObject => {
                let objects = self.objects()?;
                self.points
                    .iter_mut()
                    .for_each(|point| point.is_promised = false);
                Ok(fs::remove_file(
                    self.random.choose(&objects).context("no object")?,
                )?)
            }
            Event::Restore => {
                self.kill(&[1, 2, 3])?;
                for server in &self.ensemble.servers {
                    fs::remove_dir_all(server.data_directory().join("version-2"))?;
                    self.backup.restore(&server.data_directory(), &[])?;
                }
                self.start(&[1, 2, 3])
            }
        }
    }

    fn objects(&self) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for folder in ["version-2", "journal", "manifest"] {
            for entry in fs::read_dir(self.folder.join(folder))? {
                paths.push(entry?.path());
            }
        }
        paths.sort();
        Ok(paths)
    }

    /// Restores every recovery point, and returns how many restores were exact and how many were refused.
    fn check(&mut self) -> Result<[usize; 2]> {
        let mut counts = [0, 0];
        for RecoveryPoint {
            options,
            tree,
            is_promised,
        } in &self.points
        {
            match self.backup.restored(&[&options[0], &options[1]])? {
                Ok(found) => {
                    tree::check_equal(tree, &found).with_context(|| format!("{options:?}"))?;
                    counts[0] += 1;
                }
                Err(refusal) if *is_promised => return Err(refusal),
                Err(_) => counts[1] += 1,
            }
        }
        Ok(counts)
    }
}

fn run(kind: Kind) -> Result<()> {
    let seed = std::env::var("QUORATE_BACKUP_SEED").map_or(Ok(1), |text| text.parse())?;
    let lines = "snapCount=200 preAllocSize=256 commitLogCount=500 snapshotSizeFactor=-1 autopurge.purgeInterval=1";
    let settings = Settings {
        extra: lines.split(' ').map(str::to_owned).collect(),
        ..Settings::default()
    };
    let home = tempfile::tempdir()?;
    let folder = home.path().join("backup");
    let mut run = Run {
        random: Random::new(seed),
        ensemble: Ensemble::start(kind, 3, &settings)?,
        source: 1,
        backup: Backup {
            url: format!("file://{}", folder.display()),
            variables: Vec::new(),
        },
        folder,
        points: Vec::new(),
    };
    let mut events = vec![
        Event::KilledAgent,
        Event::KilledAgent,
        Event::LostObject,
        Event::Restore,
    ];
    for writes in [5, MANY] {
        events.extend([false, true].map(|election| Event::Absence { writes, election }));
        events.push(Event::Deposition { writes });
    }
    run.write(5)?;
    run.back_up()?;
    while !events.is_empty() {
        let event = events.swap_remove(run.random.below(events.len()));
        println!("seed {seed}: {event:?}");
        if matches!(event, Event::LostObject) {
            run.check()?;
        }
        run.happen(event)?;
        run.back_up()?;
        run.write(3)?;
        run.back_up()?;
    }
    let [exact, refused] = run.check()?;
    println!("{exact} exact restores, {refused} refusals");
    ensure!(
        exact > refused && refused > 0,
        "{exact} exact restores, {refused} refusals"
    );

    let mut apache = Ensemble::configured(&[Kind::Apache], &Settings::default())?;
    fs::rename(
        run.folder.join("version-2"),
        apache.server(1)?.data_directory().join("version-2"),
    )?;
    tree::check_equal(
        &run.points.last().context("no points")?.tree,
        &served(apache)?,
    )
}

#[test]
fn backup_of_apache_ensemble_under_faults_restores_exactly_or_refuses() -> Result<()> {
    run(Kind::Apache)
}

#[test]
fn backup_of_quorate_ensemble_under_faults_restores_exactly_or_refuses() -> Result<()> {
    run(Kind::Quorate)
}
