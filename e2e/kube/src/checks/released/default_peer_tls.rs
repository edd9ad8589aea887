//! Upgrades an ensemble of the last release that has no `tls`, so that it gets TLS between its servers, and rolls it back.
//!
//! Curator holds a lock, and so does a tenant that writes. No session, lock or acknowledged write may be lost, and the
//! backup must restore in the end.

use anyhow::{Result, ensure};
use quorate_testkit::peers::{Client, programs};
use serde_json::{Value, json};

use super::rollback::{back_up, voters};
use super::{check_restore, wait_image};
use crate::checks::backups::{create_volume, on_volume, with_name};
use crate::checks::lock_holder::with_lock_as;
use crate::checks::stages::consistently;
use crate::checks::tenants::Neighbours;
use crate::checks::validation::set;
use crate::checks::versions::{Versions, with_release};
use crate::checks::{CheckContext, READY_LIMIT, published};
use crate::idle_holders::IdleHolders;
use crate::install;
use crate::load::Load;
use crate::zke::{is_ready, role};

/// The folder of the backup on its volume.
const FOLDER: &str = "default";

/// Number of pods: three voters and the backup's.
const PODS: usize = 4;

pub(in crate::checks) fn comes_and_goes(context: &CheckContext<'_>) -> Result<String> {
    with_release(context, |versions| {
        context.in_namespace("default", |context| under_load(context, versions))
    })
}

fn under_load(context: &CheckContext<'_>, versions: &Versions) -> Result<String> {
    create_volume(context)?;
    let mut manifest = with_name(&context.zke, 3)?;
    set(&mut manifest, "/spec/backup", on_volume(FOLDER))?;
    ensure!(manifest.pointer("/spec/tls").is_none(), "{manifest}");
    context.apply_ready(&manifest)?;
    let address = context.service()?;
    let tenants = Neighbours::create(context, address)?;
    let connect = published::addresses(&context.zke)?.into_iter();
    let connect = Vec::from_iter(connect.map(|address| address.to_string())).join(",");
    let curator = vec![("Curator", programs::curator_holding()?)];
    let holders = IdleHolders::start_programs(curator, &connect, address)?;
    let load = Load::start(address, "/load", 1)?;
    let login = |client: &mut Client| tenants.log_in(client);
    let (held, curators) = holders.during(|_| {
        with_lock_as(&|| Ok(address), &login, |_| {
            upgrade_and_roll_back(context, versions, &load)
        })
    })?;
    let acknowledged = load.finish()?;
    back_up(context)?;
    check_restore(context, FOLDER, &tenants, &acknowledged)?;
    Ok(format!(
        "{curators} Curator clients kept their locks; {held}; all {} writes of the load are in the backup",
        acknowledged.len()
    ))
}

fn upgrade_and_roll_back(
    context: &CheckContext<'_>,
    versions: &Versions,
    load: &Load,
) -> Result<()> {
    let (Versions { old, new, .. }, kubectl) = (versions, context.zke.kubectl);
    let revision = install::revision(kubectl)?;
    let upgrade = || {
        install::upgrade_images(kubectl, &new.operator, &new.server)?;
        context.wait_peer_ca(None)?;
        wait_image(context, &new.server, PODS)?;
        back_up(context)
    };
    upgrade()?;

    context
        .progress
        .say("rolling back without the changelog's steps");
    install::roll_back(kubectl, revision)?;
    check_halts(context, &old.server)?;
    load.wait_more(100, READY_LIMIT)?;
    upgrade()?;

    context
        .progress
        .say("rolling back with the changelog's steps");
    context.disable_peer_tls()?;
    context.wait_peer_tls_off()?;
    install::upgrade_images(kubectl, &new.operator, &old.server)?;
    wait_image(context, &old.server, PODS)?;
    context.wait_healthy(PODS)?;
    // The released operator restarts the servers once more, for a setting that it does not know.
    context.replacing("pods", || install::roll_back(kubectl, revision))?;
    context.wait_healthy(PODS)?;
    context.wait_condition("BackupHealthy", "True").map(drop)
}

/// Checks that the released operator gives `image` to one voter, which cannot join, and leaves the others alone.
fn check_halts(context: &CheckContext<'_>, image: &str) -> Result<()> {
    let has_image = |pod: &Value| pod.pointer("/spec/containers/0/image") == Some(&json!(image));
    let is_voter = |pod: &Value| role(pod) == Some("voter");
    context.wait_objects("pods", |pods| {
        pods.iter().any(|pod| is_voter(pod) && has_image(pod))
    })?;
    let one_is_down = || {
        let voters = voters(context)?;
        let serving = voters.iter().filter(|pod| is_ready(pod) && !has_image(pod));
        ensure!(
            serving.count() == 2,
            "not two voters of this release are ready"
        );
        Ok(())
    };
    consistently(context.progress, "the rollback halts", one_is_down)?;
    context.wait_condition("Degraded", "True")?;
    one_is_down()
}
