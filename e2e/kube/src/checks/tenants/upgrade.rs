//! Upgrades the operator and the servers under two tenants of the previous release, while their applications hold locks.

use anyhow::{Result, ensure};
use quorate_testkit::peers::Client;
use serde_json::json;

use super::tenant::{Binding, Tenant};
use crate::checks::lock_holder::with_lock_as;
use crate::checks::versions::{Versions, with_release};
use crate::checks::{CheckContext, manifest};

pub(in crate::checks) fn released_tenants_keep_working(
    context: &CheckContext<'_>,
) -> Result<String> {
    with_release(context, |versions| {
        context.in_namespace("upgraded", |owner| upgrade(owner, versions))
    })
}

fn upgrade(owner: &CheckContext<'_>, versions: &Versions) -> Result<String> {
    owner.apply_ready(&manifest())?;
    let namespace = owner.zke.namespace;
    let [digest, sasl] = ["digest", "sasl"].map(|name| Tenant {
        owner,
        namespace,
        name,
    });
    for (tenant, kind) in [(digest, "Digest"), (sasl, "SASL")] {
        let root = format!("/{}", tenant.name);
        tenant.apply(json!({"root": root, "login": {"type": kind}}))?;
        tenant.client()?.create_private(&format!("{root}/data"))?;
    }
    // Keep the old Secret to simulate an application in the middle of a password rotation.
    let previous = digest.secret()?;
    digest.patch(&json!({"login": {"passwordGeneration": 1}}))?;
    let published = [digest.secret()?, sasl.secret()?];
    let [_, of_sasl] = &published;
    let check_logins = || -> Result<()> {
        for (tenant, before) in [digest, sasl].iter().zip(&published) {
            tenant.patch(&json!({"quota": {"nodes": 200}}))?;
            tenant.check_same_login(before)?;
            tenant
                .client()?
                .set(&format!("/{}/data", tenant.name), b"upgraded")?;
        }
        Ok(())
    };
    let figures = with_application(owner, &previous, || {
        with_application(owner, of_sasl, || {
            owner.replacing("pods", || versions.install_current(owner, &json!({})))?;
            owner.wait_peer_ca(None)?;
            owner.wait_healthy(3)?;
            check_logins()?;
            digest.client_with(&previous).map(drop)
        })
        .map(drop)
    })?;
    digest.patch(&json!({"login": {"acceptPreviousPasswords": false}}))?;
    ensure!(
        digest.client_with(&previous).is_err(),
        "the revoked password still works"
    );
    Ok(figures)
}

/// Runs `work` beside a lock holder that logs in with `secret` and reads a private znode on each connection.
fn with_application(
    owner: &CheckContext<'_>,
    secret: &Binding,
    work: impl FnOnce() -> Result<()>,
) -> Result<String> {
    let login = |client: &mut Client| {
        secret.log_in(client)?;
        client.get(&format!("{}/data", secret.entry("root")?), false)?;
        Ok(())
    };
    with_lock_as(&|| owner.zke.client_address(), &login, |_| work())
}
