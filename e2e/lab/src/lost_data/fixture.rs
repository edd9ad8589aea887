//! Prepares the data directories of a stopped ensemble once, so that each case only copies them.
//!
//! | epoch | servers | files |
//! |---|---|---|
//! | 1 | all three | several snapshots and logs |
//! | 2 | the lagging server stops at its beginning | the older log |
//! | 3 | the other two | the newest log |

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::files::{number_in_name, numbered};
use quorate_testkit::peers::{Client, Kind, Settings};
use tempfile::TempDir;

use crate::disk_faults::fixture::copy;
use crate::lab::Lab;

/// Session and reply timeout of the clients.
pub(super) const CLIENT_LIMIT: Duration = Duration::from_secs(20);

/// Number of writes in one batch, enough to fill several disk blocks of a log.
const BATCH: usize = 60;

/// The first zxid of epoch 2.
const SECOND_EPOCH: u64 = 2 << 32;

/// A point in the ensemble's history at which its data directories were copied.
#[derive(Debug, Clone, Copy)]
pub(super) enum Moment {
    /// The copy was taken from a running ensemble, halfway through the writes of the second-to-last epoch.
    PreviousEpoch,
    /// The copy was taken from a running ensemble, halfway through the writes of the last epoch.
    LastEpoch,
    /// The copy was taken after all writes and a clean shutdown.
    End,
}

/// Copies of the data directories of three servers, and which server was last the leader, the follower and the lagging one.
pub(super) struct Directories {
    pub(super) kind: Kind,
    pub(super) leader: u8,
    pub(super) follower: u8,
    pub(super) lagging: u8,
    /// The paths of the acknowledged znodes.
    pub(super) written: Vec<String>,
    copies: TempDir,
}

/// The data of the znode at `path`.
pub(super) fn payload(path: &str) -> String {
    format!("the acknowledged value of {path}.")
}

impl Directories {
    pub(super) fn prepare(kind: Kind) -> Result<Self> {
        // Builds the settings for preparing the data directories, which control the size and number of files. The test cases
        // themselves run with default settings.
        let settings = |extra: &[&str]| Settings {
            extra: extra.iter().map(ToString::to_string).collect(),
            ..Settings::default()
        };
        let frequent_snapshots = settings(&["preAllocSize=16", "snapCount=40"]);
        Lab::on_loopback(&[kind; 3], &frequent_snapshots, 1)?.run(|lab| {
            let (copies, mut written) = (TempDir::new()?, Vec::new());
            lab.start_servers()?;
            write_batch(lab, &mut written)?;
            stop(lab)?;
            lab.ensemble.set_settings(&settings(&["preAllocSize=16"]))?;
            lab.start_servers()?;
            let mut quorum = lab.ensemble.restart_order()?;
            let lagging = quorum.remove(0);
            lab.terminate(lagging)?;
            write_batch(lab, &mut written)?;
            save(lab, copies.path(), Moment::PreviousEpoch)?;
            write_batch(lab, &mut written)?;
            stop(lab)?;
            for id in &quorum {
                lab.server(*id)?.start()?;
            }
            for id in &quorum {
                lab.server(*id)?.wait_serving(START_LIMIT)?;
            }
            write_batch(lab, &mut written)?;
            save(lab, copies.path(), Moment::LastEpoch)?;
            write_batch(lab, &mut written)?;
            let leader = lab.ensemble.leader()?;
            let follower = quorum.into_iter().find(|id| *id != leader);
            stop(lab)?;
            save(lab, copies.path(), Moment::End)?;
            Ok(Self {
                kind,
                leader,
                follower: follower.context("no follower")?,
                lagging,
                written,
                copies,
            })
        })
    }

    /// The copy of a server's data directory.
    pub(super) fn copy_of(&self, id: u8, moment: Moment) -> PathBuf {
        copy_path(self.copies.path(), id, moment)
    }
}

fn copy_path(copies: &Path, id: u8, moment: Moment) -> PathBuf {
    copies.join(format!("{moment:?}-{id}"))
}

fn save(lab: &Lab, copies: &Path, moment: Moment) -> Result<()> {
    for server in &lab.ensemble.servers {
        let saved = copy_path(copies, server.id, moment);
        copy(&server.data_directory(), &saved)?;
        // Remove the snapshots that Quorate writes after each restart. They cover the previous epoch's log,
        // so damage to that log would lose nothing.
        let snapshots = numbered(&saved.join("version-2"), "snapshot.")?;
        let is_late = |file: &&PathBuf| number_in_name(file, "snapshot.") >= Some(SECOND_EPOCH);
        if server.kind == Kind::Quorate {
            snapshots
                .iter()
                .filter(is_late)
                .try_for_each(fs::remove_file)?;
        }
    }
    Ok(())
}

fn write_batch(lab: &mut Lab, written: &mut Vec<String>) -> Result<()> {
    let leader = lab.ensemble.leader()?;
    let mut client = Client::connect(lab.server(leader)?.client_address(), CLIENT_LIMIT)?;
    for _ in 0..BATCH {
        let path = format!("/write-{}", written.len());
        written.push(client.create(&path, payload(&path).as_bytes(), PERSISTENT)?);
    }
    Ok(client.close()?)
}

/// Stops the running servers. The leader is last, so that it cannot transfer the leadership.
fn stop(lab: &mut Lab) -> Result<()> {
    for id in lab.ensemble.restart_order()? {
        if lab.server(id)?.is_started() {
            lab.terminate(id)?;
        }
    }
    Ok(())
}
