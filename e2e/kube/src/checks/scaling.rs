//! Scales the voters up and down under a write load, with both retained and deleted volumes. No acknowledged write may
//! be lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::load::Load;

const WRITERS: usize = 2;

/// Number of acknowledged writes to wait for between two scaling changes.
const WRITES_BETWEEN: usize = 50;

/// Maximum allowed time without an acknowledged write. Clients of a removed voter must reconnect elsewhere.
const GAP_LIMIT: Duration = Duration::from_secs(5);

/// Timeout for the pods of removed voters to be deleted.
const GONE_LIMIT: Duration = Duration::from_secs(90);

/// Scales from 3 voters to 5, 3, 1 and 3 on retained volumes, and then to 1 and back to 3 after deleting the unused volumes.
pub(super) fn number_of_voters_changes(context: &CheckContext<'_>) -> Result<String> {
    let load = Load::start(context.service()?, "/scales", WRITERS)?;
    let mut said = Vec::new();
    for (voters, fresh) in [
        (5, false),
        (3, false),
        (1, false),
        (3, false),
        (1, false),
        (3, true),
    ] {
        load.wait_more(WRITES_BETWEEN, GAP_LIMIT * 2)?;
        if fresh {
            delete_volumes_from(context, 1)?;
        }
        let began = Instant::now();
        scale(context, voters, READY_LIMIT)?;
        load.wait_more(WRITES_BETWEEN, GAP_LIMIT * 2)?;
        let gap = load.longest_gap_since(began);
        ensure!(
            gap <= GAP_LIMIT,
            "no write succeeded for {:.1} s on the way to {voters} voters",
            gap.as_secs_f32()
        );
        said.push(format!(
            "{voters}{} in {:.0} s, gap {:.2} s",
            if fresh { " (new volumes)" } else { "" },
            began.elapsed().as_secs_f32(),
            gap.as_secs_f32()
        ));
    }
    let acknowledged: BTreeMap<String, Vec<u8>> = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    Ok(format!(
        "{} acknowledged writes, all there on each pod, digest {digest}\n      {}",
        acknowledged.len(),
        said.join("\n      ")
    ))
}

/// Sets the number of voters in the spec.
pub(super) fn request_voters(context: &CheckContext<'_>, voters: u8) -> Result<()> {
    let mut wanted = manifest();
    set(&mut wanted, "/spec/voters/replicas", json!(voters))?;
    context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
    Ok(())
}

/// Scales to `voters` voters, and checks that every server's config lists exactly those. Also waits for the pods of removed voters
/// to disappear, because the ensemble reports `Ready` before they do.
pub(super) fn scale(context: &CheckContext<'_>, voters: u8, limit: Duration) -> Result<()> {
    request_voters(context, voters)?;
    context
        .zke
        .wait_ready(context.progress, limit)
        .with_context(|| format!("{voters} voters"))?;
    wait_for("pods of former voters to go", GONE_LIMIT, || {
        let pods = context.zke.pods()?.len();
        ensure!(pods == usize::from(voters), "{pods} pods");
        Ok(())
    })?;
    let wanted: Vec<i64> = (1..=i64::from(voters)).collect();
    for (name, _, address) in context.pods()? {
        let found = admin::status(address)
            .with_context(|| format!("of {name}"))?
            .config
            .voters;
        ensure!(found == wanted, "{name} knows the voters {found:?}");
    }
    Ok(())
}

/// Deletes the volumes of all servers but the first `kept`.
pub(super) fn delete_volumes_from(context: &CheckContext<'_>, kept: usize) -> Result<()> {
    let kubectl = context.zke.kubectl;
    let list = kubectl.get(context.zke.namespace, &["persistentvolumeclaims"])?;
    let items = list.pointer("/items").and_then(Value::as_array);
    let names = items.into_iter().flatten().filter_map(|item| {
        let name = item.pointer("/metadata/name")?.as_str()?;
        let ordinal: usize = name.rsplit_once('-')?.1.parse().ok()?;
        (ordinal >= kept).then_some(name)
    });
    for name in names {
        kubectl.run(&["delete", "pvc", "--namespace", context.zke.namespace, name])?;
    }
    Ok(())
}
