//! Upgrades from the last release with the manual's command, and rolls back with the steps in `CHANGELOG.md`, under write load.
//!
//! One ensemble has the chart's default image, TLS, two tenants and a backup. A second ensemble sets `spec.image`, and has TLS
//! only for clients, so the release has stored `tls.peer.mode: Disabled` in it. No session, lock or acknowledged write may be
//! lost, and every server must serve clients after each step.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use quorate_testkit::peers::{Client, wait_for};
use rustls::ClientConfig;
use serde_json::{Value, json};

use super::{check_restore, wait_image};
use crate::checks::backups::{UPLOADED_LIMIT, create_volume, on_volume, with_name};
use crate::checks::faults::check_writes;
use crate::checks::lock_holder::with_lock_as;
use crate::checks::plugin::plugin;
use crate::checks::tenants::Neighbours;
use crate::checks::tls::{SECURE_PORT, SESSION, authorities, client_trusting};
use crate::checks::validation::set;
use crate::checks::versions::{Versions, with_release};
use crate::checks::{CheckContext, READY_LIMIT, published};
use crate::load::Load;
use crate::zke::{pod_name, role};
use crate::{CLIENT_PORT, connect, install};

/// Number of voters of each ensemble.
const VOTERS: u8 = 3;

/// The folder of the backup on its volume.
const FOLDER: &str = "rollback";

/// Number of further writes that must be acknowledged after each step.
const WRITES_PER_STEP: usize = 100;

/// The two ensembles, and the clients that must keep working after each step.
struct Ensembles<'a> {
    /// The ensemble with the chart's default image, TLS, tenants and a backup.
    full: &'a CheckContext<'a>,
    /// The ensemble that sets `spec.image`.
    pinned: &'a CheckContext<'a>,
    /// Trusts the CA that the released operator has created.
    trusted: Arc<ClientConfig>,
    tenants: Neighbours,
    load: Load,
}

pub(in crate::checks) fn documented_steps_work(context: &CheckContext<'_>) -> Result<String> {
    with_release(context, |versions| {
        context.in_namespace("rollback", |full| {
            let pinned = full.named("pinned");
            Ensembles::create(full, &pinned, &versions.old.server)?.run(versions)
        })
    })
}

impl<'a> Ensembles<'a> {
    fn create(
        full: &'a CheckContext<'a>,
        pinned: &'a CheckContext<'a>,
        image: &str,
    ) -> Result<Self> {
        let mut manifest = with_name(&pinned.zke, VOTERS.into())?;
        set(&mut manifest, "/spec/image", json!(image))?;
        set(
            &mut manifest,
            "/spec/tls",
            json!({ "client": { "mode": "Allow" } }),
        )?;
        pinned.apply_ready(&manifest)?;

        create_volume(full)?;
        let mut manifest = with_name(&full.zke, VOTERS.into())?;
        let tls = json!({ "client": { "mode": "Allow" }, "peer": { "mode": "Require" } });
        set(&mut manifest, "/spec/tls", tls)?;
        set(&mut manifest, "/spec/backup", on_volume(FOLDER))?;
        full.apply_ready(&manifest)?;
        let address = full.service()?;
        Ok(Self {
            full,
            pinned,
            trusted: client_trusting(&authorities(&full.zke)?)?,
            tenants: Neighbours::create(full, address)?,
            load: Load::start(address, "/load", 1)?,
        })
    }

    fn run(self, versions: &Versions) -> Result<String> {
        let (address, began) = (self.full.service()?, Instant::now());
        let login = |client: &mut Client| self.tenants.log_in(client);
        let held = with_lock_as(&|| Ok(address), &login, |_| {
            self.upgrade_and_roll_back(versions)
        })?;
        let gap = self.load.longest_gap_since(began);
        let acknowledged = self.load.finish()?;
        back_up(self.full)?;
        check_restore(self.full, FOLDER, &self.tenants, &acknowledged)?;
        Ok(format!(
            "upgraded and rolled back; {held}; all {} writes of the load are in the backup, longest gap {gap:.1?}",
            acknowledged.len()
        ))
    }

    fn upgrade_and_roll_back(&self, versions: &Versions) -> Result<()> {
        let Versions { old, new, .. } = versions;
        let kubectl = self.full.zke.kubectl;
        self.check("the release", &old.server)?;
        let revision = install::revision(kubectl)?;

        install::upgrade_images(kubectl, &new.operator, &new.server)?;
        self.wait_reconciled("1h")?;
        let upgraded = json!({ "image": new.server, "tls": { "peer": null } });
        self.pinned.zke.patch(&upgraded)?;
        self.pinned.wait_peer_ca(None)?;
        self.check("the upgrade", &new.server)?;

        self.pinned.disable_peer_tls()?;
        self.pinned.wait_peer_tls_off()?;
        install::upgrade_images(kubectl, &new.operator, &old.server)?;
        self.wait_reconciled("2h")?;
        self.pinned.zke.patch(&json!({ "image": old.server }))?;
        self.check("the released servers", &old.server)?;

        install::roll_back(kubectl, revision)?;
        self.wait_reconciled("3h")?;
        self.check("the released operator", &old.server)?;
        for each in [self.full, self.pinned] {
            each.replacing("pods", || each.zke.restart())?;
        }
        self.check("a restart by the released operator", &old.server)
    }

    /// Proves that the installed operator has reconciled both ensembles, by a change that restarts nothing.
    fn wait_reconciled(&self, timeout: &str) -> Result<()> {
        let progress = self.full.progress;
        install::wait_for_old_operators(progress, self.full.zke.kubectl)?;
        for each in [self.full, self.pinned] {
            let change = json!({ "voters": { "replaceUnavailableAfter": timeout } });
            each.zke.patch(&change)?;
            each.zke.wait_ready(progress, READY_LIMIT * 2)?;
        }
        Ok(())
    }

    /// Waits until all pods run `image`, and both ensembles are `Ready`.
    fn wait_rolled_out(&self, image: &str) -> Result<()> {
        // The backup has a pod of its own.
        for (each, pods) in [(self.full, VOTERS + 1), (self.pinned, VOTERS)] {
            wait_image(each, image, pods.into())?;
            each.zke.wait_ready(each.progress, READY_LIMIT)?;
        }
        Ok(())
    }

    /// Waits until both ensembles have settled on `image`, and checks their client ports, the tenants, the writes and the backup.
    fn check(&self, step: &str, image: &str) -> Result<()> {
        let check = || {
            self.wait_rolled_out(image)?;
            for each in [self.full, self.pinned] {
                each.wait_condition("Progressing", "False")?;
                each.wait_condition("Degraded", "False")?;
                for pod in voters(each)? {
                    published::ensure_serves(connect::pod(&pod, CLIENT_PORT)?)?;
                }
                for address in published::addresses(&each.zke)? {
                    published::ensure_serves(address)?;
                }
            }
            self.tenants.wait_reconciled(self.full)?;
            self.load.wait_more(WRITES_PER_STEP, READY_LIMIT)?;
            for pod in voters(self.full)? {
                self.check_over_tls(&pod).with_context(|| pod_name(&pod))?;
            }
            back_up(self.full)
        };
        self.full.progress.say(format!("checking {step}"));
        check().with_context(|| format!("with {step}"))
    }

    /// Checks on the TLS port of `pod` that the tenants can log in, and that the server has all acknowledged writes.
    fn check_over_tls(&self, pod: &Value) -> Result<()> {
        let zke = &self.full.zke;
        let host = format!("{}-client.{}.svc", zke.name, zke.namespace);
        let address = connect::pod(pod, SECURE_PORT)?;
        let open = || {
            Client::connect_tls(address, SESSION, Arc::clone(&self.trusted), &host)
                .context("a connection with TLS")
        };
        self.tenants.check_confined(open)?;
        let acknowledged = self.load.acknowledged_so_far();
        let mut client = open()?;
        client.sync()?;
        check_writes(&mut client, &acknowledged)?;
        Ok(client.close()?)
    }
}

pub(super) fn voters(context: &CheckContext<'_>) -> Result<Vec<Value>> {
    let mut pods = context.zke.pods()?;
    pods.retain(|pod| role(pod) == Some("voter"));
    Ok(pods)
}

/// Waits until the backup has all writes so far, and is reported as healthy.
pub(super) fn back_up(context: &CheckContext<'_>) -> Result<()> {
    wait_for("a backup", UPLOADED_LIMIT, || {
        plugin(context, &["backup", context.zke.name])
    })?;
    context.wait_condition("BackupHealthy", "True").map(drop)
}
