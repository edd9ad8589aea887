//! End-to-end tests of the backup crate, with a simulated server and a fault-injecting object store.

mod agents;
mod daily_cost;
mod deletions;
mod fake_ensemble;
mod faulty_store;
mod keeper_sources;
mod model;
mod released_formats;
mod restore_points;
mod restoring;
mod retention;
mod stores;

use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use zk_core::db::Database;
use zk_storage::inspect::survey;
use zk_wire::{Epoch, Zxid};

use crate::{BackupError, Keys, Reader, Replay, RestoreTarget, StateSource, Store, read_state};

fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Reads a number from an environment variable, with which long test runs raise a default.
fn scale(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// Generates an encryption key, formatted as a line of a key file.
fn new_key() -> String {
    #[expect(deprecated, reason = "the keys that age-keygen writes")]
    let key = age::x25519::Identity::generate();
    key.to_string().expose_secret().to_owned()
}

/// Parses the lines of a key file. Returns `None` if there are no lines.
fn keys(lines: &[impl AsRef<str>]) -> Option<Arc<Keys>> {
    let text: Vec<&str> = lines.iter().map(AsRef::as_ref).collect();
    (!text.is_empty()).then(|| Arc::new(Keys::parse(Path::new("key"), &text.join("\n")).unwrap()))
}

fn origin(store: &Store) -> StateSource {
    StateSource::Backup(Reader::new(store.clone(), None))
}

/// Restores `target` in memory, and returns the last zxid of the restored state.
async fn restored(store: &Store, target: RestoreTarget) -> Result<Zxid, BackupError> {
    Ok(read_state(origin(store), target).await?.last_applied())
}

/// Returns the problems that `quorate backup verify` would report.
async fn faults(reader: &Reader) -> Vec<String> {
    let mut faults = Vec::new();
    let note =
        |verdict: crate::VerifyResult| faults.extend(verdict.result.err().map(|e| e.to_string()));
    let failed = crate::verify(reader, note).await.err();
    faults.extend(failed.map(|e| e.to_string()));
    faults
}

/// Loads the database from a data directory, as a starting server does.
fn load(dir: &Path) -> Database {
    let mut replay = Replay::default();
    survey(dir, dir, &mut replay).unwrap();
    replay.check().unwrap();
    replay.finish().0
}
