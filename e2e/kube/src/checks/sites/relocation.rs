//! Moves an ensemble that began without `spec.site` to another namespace and StorageClass. No session or write may be
//! lost, and the old manifest must not start a second ensemble afterwards.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::diagnostics::explain;
use super::on_host;
use super::site::{Site, ids_of};
use super::workload::Workload;
use crate::checks::stages::{consistently, eventually};
use crate::checks::validation::set;
use crate::checks::{CheckContext, backups};
use crate::zke::{uid, uids};

/// The cluster's StorageClass that is not the default.
const NEW_CLASS: &str = "zonal";

pub(in crate::checks) fn to_another_namespace(context: &CheckContext<'_>) -> Result<String> {
    on_host(context, || {
        let old = Site::prepare(context, "old", 1..=3, 2)?;
        let new = Site::prepare(context, "new", 9..=11, 3)?;
        explain(&[&old, &new], relocate(&old, &new))
    })
}

fn relocate(old: &Site<'_>, new: &Site<'_>) -> Result<String> {
    old.apply(&old.plain_manifest())?;
    old.wait_ready()?;
    let mut clients = Workload::default();
    clients.start_lock(&[old.address, new.address])?;
    clients.write_through(old.address)?;
    let old_manifest = become_site(old)?;

    let mut manifest = new.manifest("Standby", &old.hosts())?;
    set(
        &mut manifest,
        "/spec/voters/storage/storageClassName",
        json!(NEW_CLASS),
    )?;
    new.apply(&manifest)?;
    new.wait_ready()?;
    clients.write_through(new.address)?;
    new.wait_condition("VotesMovable", "True", None, &[])?;
    new.set_role("Voter")?;
    new.wait_voters(&ids_of(&[old, new]))?;
    old.set_role("Standby")?;
    new.wait_voters(&ids_of(&[new]))?;
    clients.wait_all()?;
    let classes = new.run(&[
        "get",
        "pvc",
        "--output=jsonpath={.items[*].spec.storageClassName}",
    ])?;
    ensure!(
        classes.split_whitespace().eq([NEW_CLASS; 3]),
        "the claims have the classes {classes}"
    );

    remove(old, new)?;
    clients.wait_writes(&[new.address])?;
    old.apply(&old_manifest)?;
    check_stays_without_ensemble(old)?;
    new.check_voters(&ids_of(&[new]))?;
    clients.wait_writes(&[new.address])?;
    clients.finish(&[new], &[])
}

/// Turns the ensemble into a site by adding `spec.site`, and waits for the resulting rolling restarts. Returns its manifest with the
/// `quorate.dev/found` annotation, as a cluster backup might store it. That annotation holds a UID, and permits only the
/// `ZkEnsemble` with that UID to bootstrap a new ensemble.
fn become_site(old: &Site<'_>) -> Result<Value> {
    let context = old.context();
    let own_ca = context.wait_peer_ca(None)?;
    let before = uids(&context.zke.pods()?);
    let mut manifest = old.manifest("Voter", &[])?;
    old.apply(&manifest)?;
    eventually(context.progress, "the restart of the old servers", || {
        let left = uids(&context.zke.pods()?).intersection(&before).count();
        ensure!(left == 0, "{left} to go");
        Ok(())
    })?;
    context.wait_peer_ca(Some(&own_ca))?;
    old.wait_voters(&ids_of(&[old]))?;
    old.wait_ready()?;
    let found = json!({ "quorate.dev/found": uid(&context.zke.get()?) });
    set(&mut manifest, "/metadata/annotations", found)?;
    Ok(manifest)
}

/// Deletes the old site's `ZkEnsemble` and volumes, and removes the site from the new site's list through `removedSites`.
fn remove(old: &Site<'_>, new: &Site<'_>) -> Result<()> {
    backups::delete(&old.context().zke)?;
    new.change(&json!({ "removedSites": [old.name] }))?;
    eventually(
        new.context().progress,
        "the removal of the old site",
        || {
            let sites = new.listed_sites()?;
            let names: Vec<&str> = sites
                .iter()
                .filter_map(|site| site.get("name")?.as_str())
                .collect();
            ensure!(names == [new.name], "the sites are {names:?}");
            Ok(())
        },
    )?;
    new.wait_ready()
}

fn check_stays_without_ensemble(old: &Site<'_>) -> Result<()> {
    let progress = old.context().progress;
    eventually(progress, "the empty servers of the old site", || {
        old.reports()
    })?;
    consistently(progress, "the old site forms no ensemble", || {
        old.check_none_serves()
    })?;
    old.wait_condition("Ready", "False", Some("NotJoined"), &["site bootstrap"])
}
