//! Verifies that every server has all acknowledged writes, and that their trees are equal.

use anyhow::{Context, Result, ensure};
use quorate_testkit::load::Acknowledged;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{Ensemble, Kind, admin, wait_for};

/// Checks that every server has all acknowledged writes, and that the trees are equal.
///
/// # Errors
/// Fails if a write is missing or the trees differ.
pub fn all(ensemble: &Ensemble, acknowledged: &Acknowledged) -> Result<()> {
    equal_digests(ensemble)?;
    // Each read opens and closes a session, but creates no znodes, so the trees stay comparable.
    let found = tree::read_all(&ensemble.addresses())?;
    trees(ensemble, &found, acknowledged)
}

/// Checks that each of `trees`, given in the order of the servers, has all acknowledged writes, and that the trees are equal.
///
/// # Errors
/// Fails if a write is missing or the trees differ.
pub fn trees(ensemble: &Ensemble, trees: &[Tree], acknowledged: &Acknowledged) -> Result<()> {
    for (server, tree) in ensemble.servers.iter().zip(trees) {
        acknowledged
            .check_tree(tree)
            .with_context(|| format!("on server {}", server.id))?;
    }
    for pair in trees.windows(2) {
        if let [left, right] = pair {
            tree::check_equal(left, right)?;
        }
    }
    Ok(())
}

/// Waits until all Quorate servers have applied the same zxid, and checks that their digests are equal.
///
/// # Errors
/// Fails if the zxids do not converge or the digests differ.
pub fn equal_digests(ensemble: &Ensemble) -> Result<()> {
    let ours = || {
        ensemble
            .servers
            .iter()
            .filter(|server| server.kind == Kind::Quorate)
    };
    wait_for("equal digests", START_LIMIT, || {
        let mut seen = Vec::new();
        for server in ours() {
            seen.push(admin::status(server.admin_address())?);
        }
        let at_one_zxid = seen.windows(2).all(|pair| match pair {
            [a, b] => a.zxid_applied == b.zxid_applied,
            _ => true,
        });
        ensure!(at_one_zxid, "not at one zxid: {seen:?}");
        Ok(seen)
    })
    .and_then(|seen| {
        let first = seen.first().map(|status| status.digest.clone());
        let all = seen
            .iter()
            .all(|status| Some(&status.digest) == first.as_ref());
        ensure!(all, "the trees differ: {seen:?}");
        Ok(())
    })
}
