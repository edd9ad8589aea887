//! Compares the digest histories that the four-letter word `hash` prints, which Apache's servers have too.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Ensemble, four_letter, wait_for};

/// Timeout of the client that makes the final writes.
const WRITE_LIMIT: Duration = Duration::from_secs(20);

/// Number of final writes before digests are compared, enough for each member to record several digests.
const LAST_WRITES: u32 = 300;

/// Writes to `/last` until each member has recorded several digests, compares the digests, and returns
/// how many zxids were compared.
///
/// # Errors
/// When the digests differ, or a member does not answer.
pub fn check_equal(ensemble: &Ensemble) -> Result<usize> {
    let from = make_final_writes(ensemble)?;
    wait_for("digests of all members", START_LIMIT, || {
        compare_hashes(ensemble, from)
    })?
}

/// Makes enough writes that every member records several tree digests at the same zxids. No member may be catching up meanwhile.
/// Returns the zxid at which these writes begin.
fn make_final_writes(ensemble: &Ensemble) -> Result<u64> {
    let address = ensemble.addresses();
    let mut client = Client::connect(*address.first().context("no server")?, WRITE_LIMIT)?;
    client.create("/last", b"", PERSISTENT)?;
    let from = u64::from_be_bytes(client.last_zxid().to_be_bytes());
    for n in 0..LAST_WRITES {
        client.set("/last", n.to_string().as_bytes())?;
    }
    client.close()?;
    Ok(from)
}

/// Compares the members' digests after the zxid `from`. The outer error means that they are not all recorded yet, and
/// the inner error that they differ.
fn compare_hashes(ensemble: &Ensemble, from: u64) -> Result<Result<usize>> {
    let mut by_zxid: BTreeMap<u64, Vec<(u8, String)>> = BTreeMap::new();
    for server in &ensemble.servers {
        let answer = four_letter::ask(server.client_address(), "hash")?;
        for line in answer.lines() {
            let Some((zxid, digest)) = entry(line) else {
                continue;
            };
            by_zxid.entry(zxid).or_default().push((server.id, digest));
        }
    }
    by_zxid.retain(|zxid, _| *zxid > from);
    let all = ensemble.servers.len();
    ensure!(
        by_zxid.len() > 1 && by_zxid.values().all(|entries| entries.len() == all),
        "not all members remember the same: {by_zxid:?}"
    );
    for (zxid, entries) in &by_zxid {
        let first = entries.first().map(|(_, digest)| digest);
        if entries.iter().any(|(_, digest)| Some(digest) != first) {
            return Ok(Err(anyhow::anyhow!(
                "digests at {zxid:x} differ: {entries:?}"
            )));
        }
    }
    Ok(Ok(by_zxid.len()))
}

/// Parses a line of the output of the four-letter word `hash` into its zxid and digest.
fn entry(line: &str) -> Option<(u64, String)> {
    let (zxid, digest) = line.trim().split_once(": ")?;
    Some((u64::from_str_radix(zxid, 16).ok()?, digest.to_owned()))
}
