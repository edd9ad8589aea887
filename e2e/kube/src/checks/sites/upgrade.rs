//! Upgrades a primary and a standby site from the last release with the manual's commands, and rolls them back. Both sites
//! have a backup, and the primary has two tenants. No session, lock or acknowledged write may be lost, the tenants must stay
//! confined, and the backup must restore in the end.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Client, admin};
use quorate_testkit::pki::Authority;
use serde_json::{Value, json};

use super::diagnostics::explain;
use super::on_host;
use super::site::{ENSEMBLE, Site, check_serves_with, ids_of};
use super::standby::start_clients;
use super::workload::Workload;
use crate::checks::lock_holder::with_lock_as;
use crate::checks::plugin::plugin;
use crate::checks::released::{check_restore, wait_image};
use crate::checks::stages::eventually;
use crate::checks::tenants::Neighbours;
use crate::checks::tls::{SECURE_PORT, SESSION, client_trusting};
use crate::checks::validation::set;
use crate::checks::versions::{Versions, with_release};
use crate::checks::{CheckContext, backups};
use crate::{connect, install};

/// The Secret with a site's certificate.
const CERTIFICATE: &str = "site-certificate";

/// The folder of a site's backup.
const FOLDER: &str = "orders";

const LIFETIME: Duration = Duration::from_hours(24 * 365);

/// The primary and standby sites, with the clients and tenants that must keep working after each upgrade step.
struct Sites<'a> {
    primary: &'a Site<'a>,
    standby: &'a Site<'a>,
    /// The CA of the sites' certificates; `None` if the manifests have no `tls`.
    authority: Option<Authority>,
    clients: Workload,
    tenants: Neighbours,
}

/// Upgrades sites that use provided certificates for clients and between servers.
pub(in crate::checks) fn from_last_release_and_back(context: &CheckContext<'_>) -> Result<String> {
    run(context, Some(Authority::new("authority of the tests")))
}

/// Upgrades sites without `tls`. They get TLS between their servers, and then a new password.
pub(in crate::checks) fn with_default_peer_tls(context: &CheckContext<'_>) -> Result<String> {
    run(context, None)
}

fn run(context: &CheckContext<'_>, authority: Option<Authority>) -> Result<String> {
    with_release(context, |versions| {
        on_host(context, || {
            let east = Site::prepare(context, "east", 1..=3, 2)?;
            let west = Site::prepare(context, "west", 9..=11, 3)?;
            let sites = Sites::create(&east, &west, authority);
            let outcome = sites.and_then(|sites| sites.run(context, versions));
            explain(&[&east, &west], outcome)
        })
    })
}

impl<'a> Sites<'a> {
    fn create(
        primary: &'a Site<'a>,
        standby: &'a Site<'a>,
        authority: Option<Authority>,
    ) -> Result<Self> {
        for (site, role, other) in [(primary, "Voter", standby), (standby, "Standby", primary)] {
            backups::create_volume(&site.context())?;
            let mut manifest = site.manifest(role, &other.hosts())?;
            if let Some(authority) = &authority {
                let service = format!("{ENSEMBLE}-client.{}.svc", site.namespace);
                let names = vec![site.host("*"), service];
                site.apply(&authority.secret(CERTIFICATE, names, Duration::ZERO, LIFETIME))?;
                let tls = json!({
                    "client": { "mode": "Allow" }, "peer": { "mode": "Require" }, "secretName": CERTIFICATE,
                });
                set(&mut manifest, "/spec/tls", tls)?;
            }
            set(&mut manifest, "/spec/backup", backups::on_volume(FOLDER))?;
            site.apply(&manifest)?;
        }
        primary.found()?;
        standby.wait_ready()?;
        let clients = start_clients(primary.address, standby)?;
        Ok(Self {
            primary,
            standby,
            authority,
            clients,
            tenants: Neighbours::create(&primary.context(), primary.address)?,
        })
    }

    fn run(self, context: &CheckContext<'_>, versions: &Versions) -> Result<String> {
        let address = self.primary.address;
        let login = |client: &mut Client| self.tenants.log_in(client);
        let held = with_lock_as(&|| Ok(address), &login, |_| {
            self.upgrade_and_roll_back(context, versions)
        })?;
        let restored = self.restore_backup()?;
        let summary = self.clients.finish(&[self.primary, self.standby], &[])?;
        Ok(format!(
            "{summary}; {held}; {restored} writes restored from the backup"
        ))
    }

    fn upgrade_and_roll_back(&self, context: &CheckContext<'_>, versions: &Versions) -> Result<()> {
        let (kubectl, standby) = (context.zke.kubectl, self.standby);
        let (old, new) = (versions.old.server.as_str(), versions.new.server.as_str());
        self.check("the release", [old, old])?;
        let revision = install::revision(kubectl)?;

        let before = self.instances()?;
        install::upgrade_images(kubectl, &versions.new.operator, old)?;
        self.wait_reconciled(context, "1h")?;
        self.check("the new operator", [old, old])?;
        let after = self.instances()?;
        ensure!(
            after == before,
            "the operator's upgrade has restarted servers: {before} became {after}"
        );

        standby.context().zke.patch(&json!({ "image": new }))?;
        self.check("the new standby", [old, new])?;
        install::upgrade_images(kubectl, &versions.new.operator, new)?;
        if self.authority.is_none() {
            return self.change_password_and_roll_back(context, versions, revision);
        }
        self.check("the upgrade", [new, new])?;

        // Roll back the servers first.
        install::upgrade_images(kubectl, &versions.new.operator, old)?;
        self.check("the old servers", [old, new])?;
        install::roll_back(kubectl, revision)?;
        self.wait_reconciled(context, "2h")?;
        self.check("the old primary", [old, new])?;
        standby.context().zke.patch(&json!({ "image": null }))?;
        self.check("the rollback", [old, old])
    }

    /// Waits for the default TLS between servers, changes its CA through the password, and turns it off for the rollback.
    fn change_password_and_roll_back(
        &self,
        context: &CheckContext<'_>,
        versions: &Versions,
        revision: u64,
    ) -> Result<()> {
        let (old, new) = (versions.old.server.as_str(), versions.new.server.as_str());
        let (kubectl, sites) = (context.zke.kubectl, [self.primary, self.standby]);
        let shared_ca = |former| {
            let ca = self.primary.context().wait_peer_ca(former)?;
            let other = self.standby.context().wait_peer_ca(former)?;
            ensure!(ca == other, "the sites trust {ca} and {other}");
            Ok(ca)
        };
        let first = shared_ca(None)?;
        self.check("the upgrade", [new, new])?;
        for site in sites {
            site.set_password("the-second-password-of-the-sites-of-the-tests")?;
        }
        shared_ca(Some(&first))?;
        self.check("the new password", [new, new])?;

        sites
            .iter()
            .try_for_each(|site| site.context().disable_peer_tls())?;
        sites
            .iter()
            .try_for_each(|site| site.context().wait_peer_tls_off())?;
        install::upgrade_images(kubectl, &versions.new.operator, old)?;
        self.standby
            .context()
            .zke
            .patch(&json!({ "image": null }))?;
        self.check("the old servers", [old, old])?;
        // The released operator restarts the servers once more, for a setting that it does not know.
        let roll_back = || install::roll_back(kubectl, revision);
        let [primary, standby] = sites.map(Site::context);
        primary.replacing("pods", || standby.replacing("pods", roll_back))?;
        self.check("the rollback", [old, old])
    }

    fn instances(&self) -> Result<Value> {
        let of = |site: &Site<'_>| site.context().zke.instances();
        Ok(json!([of(self.primary)?, of(self.standby)?]))
    }

    /// Proves that the installed operator has reconciled both sites, by a change that restarts nothing.
    fn wait_reconciled(&self, context: &CheckContext<'_>, timeout: &str) -> Result<()> {
        install::wait_for_old_operators(context.progress, context.zke.kubectl)?;
        for site in [self.primary, self.standby] {
            let change = json!({ "voters": { "replaceUnavailableAfter": timeout } });
            site.context().zke.patch(&change)?;
            eventually(context.progress, "the status of the new generation", || {
                site.condition("Ready", "True", None)
            })?;
        }
        Ok(())
    }

    /// Waits until the primary and the standby run `images`, and checks their votes, TLS, tenants, backups and clients.
    fn check(&self, step: &str, images: [&str; 2]) -> Result<()> {
        let check = || {
            for (site, image) in [self.primary, self.standby].into_iter().zip(images) {
                // The backup has a pod of its own.
                wait_image(&site.context(), image, site.ids.len() + 1)?;
                site.wait_ready()?;
            }
            self.tenants.wait_reconciled(&self.primary.context())?;
            for site in [self.primary, self.standby] {
                site.wait_condition("Progressing", "False", None, &[])?;
                site.wait_condition("Degraded", "False", None, &[])?;
                self.check_servers(site)?;
                back_up(site)?;
            }
            self.clients.wait_all()
        };
        self.primary
            .context()
            .progress
            .say(format!("checking {step}"));
        check().with_context(|| format!("with {step}"))
    }

    /// Checks that each server's config has the primary's voters, and that it enforces the tenants' ACLs and quotas, over TLS if
    /// it has that.
    fn check_servers(&self, site: &Site<'_>) -> Result<()> {
        let trusted = self.authority.as_ref().map(|ca| client_trusting(&ca.pem));
        let trusted = trusted.transpose()?;
        for (pod, address, admin) in site.context().pods()? {
            check_serves_with(admin::status(admin)?, &ids_of(&[self.primary]))?;
            let (host, secure) = (site.host(&pod), SocketAddr::new(address.ip(), SECURE_PORT));
            let open = || match trusted.clone() {
                Some(trusted) => Ok(Client::connect_tls(secure, SESSION, trusted, &host)?),
                None => connect::client(address),
            };
            self.tenants.check_confined(open).context(pod)?;
        }
        Ok(())
    }

    /// Restores the primary's backup, which both versions have written, and returns the number of writes found in it.
    fn restore_backup(&self) -> Result<usize> {
        let (site, context) = (self.primary, self.primary.context());
        let acknowledged = self.clients.writer(site.address)?.acknowledged_so_far();
        back_up(site)?;
        check_restore(&context, FOLDER, &self.tenants, &acknowledged)?;
        Ok(acknowledged.len())
    }
}

/// Waits until the site's backup has all writes so far.
fn back_up(site: &Site<'_>) -> Result<()> {
    let context = site.context();
    eventually(context.progress, "a backup", || {
        plugin(&context, &["backup", ENSEMBLE])
    })?;
    site.wait_condition("BackupHealthy", "True", None, &[])
}
