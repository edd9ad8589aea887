//! Tests `ZkTenant`: its life cycle, an operator without its CRD, and real applications that share an ensemble.

mod applications;
mod fleet;
mod neighbours;
mod tenant;
mod upgrade;

use anyhow::{Result, ensure};
use quorate_testkit::peers::client::{NO_AUTH, NO_NODE};
use serde_json::json;

pub(super) use self::applications::applications_share_an_ensemble;
pub(super) use self::fleet::teams_are_isolated;
pub(super) use self::neighbours::Neighbours;
use self::tenant::{Tenant, ensure_refused};
pub(super) use self::upgrade::released_tenants_keep_working;
use super::plugin::plugin;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::ownership::TENANT_CRD;
use crate::{OPERATOR_NAMESPACE, connect};

pub(super) fn life_cycle(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("landlord", |owner| {
        let mut wanted = manifest();
        super::validation::set(&mut wanted, "/spec/voters/replicas", json!(1))?;
        owner.apply_ready(&wanted)?;
        let pods = owner.zke.instances()?;
        context.in_namespace("guest", |guest| {
            let app = Tenant {
                owner,
                namespace: guest.zke.namespace,
                name: "app",
            };
            app.apply(
                json!({"root": "/apps/a", "login": {"type": "Digest"}, "whenDeleted": "Delete"}),
            )?;
            app.wait("Ready", "EnsembleNotFound")?;
            owner
                .zke
                .patch(&json!({"tenants": {"namespaces": [app.namespace]}}))?;
            app.wait("Isolated", "AclsSet")?;
            switch_session_protection(&app)?;
            let nested = Tenant {
                name: "nested",
                ..app
            };
            nested.apply(json!({"root": "/apps/a/b"}))?;
            nested.wait("Ready", "RootOverlaps")?;
            rotate(&app)
        })?;
        // The tenant's subtree must be gone already, because its finalizer has delayed the deletion of its namespace until then.
        let mut client = connect::client(owner.zke.client_address()?)?;
        ensure_refused(client.get("/apps/a", false), NO_NODE)?;
        ensure!(owner.zke.instances()? == pods, "a server was restarted");
        // Leave a tenant behind. It is deleted together with its ensemble, and its finalizer must not block the namespace's
        // deletion.
        let left = Tenant {
            owner,
            namespace: owner.zke.namespace,
            name: "left",
        };
        left.apply(json!({"root": "/left", "login": {"type": "SASL"}}))?;
        left.wait("Ready", "Provisioned")?;
        left.client()?.create_private("/left/data")?;
        Ok("admitted, isolated, rotated and deleted without a restart".to_owned())
    })
}

/// Runs `work` while the ensemble has a tenant with quotas for znodes and bytes.
pub(super) fn with_quota(
    context: &CheckContext<'_>,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let tenant = Tenant {
        owner: context,
        namespace: context.zke.namespace,
        name: "limited",
    };
    let quota = json!({"nodes": 100, "bytes": "1Mi"});
    tenant.apply(json!({"root": "/limited", "quota": quota, "whenDeleted": "Delete"}))?;
    let outcome = tenant.wait("Ready", "Provisioned").and_then(|_| work());
    context.zke.run(&["delete", TENANT_CRD, tenant.name])?;
    outcome
}

/// Turns the protection of sessions off in the spec, and on again with the plugin.
fn switch_session_protection(app: &Tenant<'_>) -> Result<()> {
    let zke = &app.owner.zke;
    zke.patch(&json!({"tenants": {"protectSessions": false}}))?;
    app.wait("Isolated", "SessionsOpen")?;
    zke.patch(&json!({"tenants": {"protectSessions": null}}))?;
    zke.wait_ready(app.owner.progress, READY_LIMIT)?;
    plugin(app.owner, &["protect-sessions", zke.name, "on"])?;
    app.patch(&json!({"quota": {"nodes": 100}}))?;
    app.wait("Isolated", "AclsSet").map(drop)
}

fn rotate(app: &Tenant<'_>) -> Result<()> {
    app.client()?.create("/apps/a/data", b"", 0)?;
    ensure_refused(
        connect::client(app.owner.zke.client_address()?)?.get("/apps/a/data", false),
        NO_AUTH,
    )?;
    let old = app.secret()?;
    app.patch(&json!({"login": {"passwordGeneration": 1}}))?;
    ensure!(app.secret()? != old, "the password has not changed");
    app.client()?.set("/apps/a/data", b"new password")?;
    app.client_with(&old)?
        .set("/apps/a/data", b"old password")?;
    app.patch(&json!({"login": {"acceptPreviousPasswords": false}}))?;
    ensure!(
        app.client_with(&old).is_err(),
        "the old password still works"
    );
    let leaked = app.secret()?;
    app.patch(&json!({"login": {"passwordGeneration": 2}}))?;
    ensure!(
        app.client_with(&leaked).is_err(),
        "a replaced password works although acceptPreviousPasswords is false"
    );
    Ok(app
        .client()?
        .set("/apps/a/data", b"new password")
        .map(drop)?)
}

pub(super) fn crd_is_installed_late(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let mut crd = kubectl.get("default", &["crd", TENANT_CRD])?;
    for field in ["/metadata/resourceVersion", "/metadata/uid"] {
        super::validation::set(&mut crd, field, json!(""))?;
    }
    kubectl.run(&["delete", "crd", TENANT_CRD])?;
    let without = kubectl
        .delete_pods(
            OPERATOR_NAMESPACE,
            &["--selector=app.kubernetes.io/name=quorate-operator"],
        )
        .and_then(|()| {
            // Change the spec and wait for `Ready`, which proves that the restarted operator reconciles without the `ZkTenant` CRD.
            [json!({}), json!(null)].iter().try_for_each(|rebalance| {
                context.zke.patch(&json!({"rebalance": rebalance}))?;
                context.zke.wait_ready(context.progress, READY_LIMIT)
            })
        });
    // Under another field manager, the CRD would conflict with the Helm upgrades of later checks.
    kubectl.with_file(&["apply", "--server-side", "--field-manager=helm"], &crd)?;
    without?;
    kubectl.run(&["wait", "--for=condition=Established", "crd", TENANT_CRD])?;
    let late = Tenant {
        owner: context,
        namespace: context.zke.namespace,
        name: "late",
    };
    late.apply(json!({"root": "/late", "whenDeleted": "Delete"}))?;
    late.wait("Isolated", "RootOpen")?;
    context.zke.run(&["delete", TENANT_CRD, "late"])?;
    Ok(
        "the ensemble was reconciled without the CRD, and a tenant after its installation"
            .to_owned(),
    )
}
