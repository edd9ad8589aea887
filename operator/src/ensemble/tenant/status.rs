//! Composes and writes the status of a tenant.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use quorate_admin::tenant::TenantUsage;
use quorate_crd::{Binding, Placement, Usage, ZkTenant, ZkTenantStatus, condition_type::READY};
use serde_json::json;

use super::admission::{Outcome, ensemble_of, limits};
use super::binding::secret_name;
use crate::ensemble::build::FIELD_MANAGER;
use crate::ensemble::condition::ConditionStatus::{self, False, True, Unknown};
use crate::ensemble::status::last_transition;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::printable;
use crate::metrics::TenantGauges;

/// Whether no other client can change the tenant's znodes or end its sessions.
const ISOLATED: &str = "Isolated";

/// A condition's status, reason and message.
type Verdict<'a> = (ConditionStatus, &'a str, String);

pub(super) fn compose(
    tenant: &ZkTenant,
    outcome: &Outcome,
    site: Option<String>,
    highest_generation: i32,
    now: Timestamp,
) -> ZkTenantStatus {
    let (previous, generation) = (tenant.status.as_ref(), tenant.metadata.generation);
    let measured = if let Outcome::Provisioned(usage) = outcome {
        Some(usage)
    } else {
        None
    };
    let unmeasured = (Unknown, "NotMeasured", "see the condition Ready".to_owned());
    let isolated = measured.map_or(unmeasured, |usage| isolation(tenant, usage));
    let before = previous.map_or(&[][..], |previous| &previous.conditions);
    let condition = |(kind, (status, reason, message)): (&str, Verdict<'_>)| {
        let (_, since) = last_transition(before, kind, status, now);
        Condition {
            type_: kind.to_owned(),
            status: status.as_str().to_owned(),
            reason: reason.to_owned(),
            message,
            observed_generation: generation,
            last_transition_time: since,
        }
    };
    let binding = measured.map(|_| Binding {
        name: secret_name(tenant),
    });
    let (namespace, name) = ensemble_of(tenant);
    let placement = measured.map(|_| Placement {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        site,
    });
    ZkTenantStatus {
        provisioned_in: placement.or_else(|| previous?.provisioned_in.clone()),
        observed_generation: generation,
        conditions: [
            (READY, readiness(tenant, outcome, highest_generation)),
            (ISOLATED, isolated),
        ]
        .map(condition)
        .into(),
        // A binding controller would take the Secret from running pods if this field disappeared during an outage.
        binding: binding.or_else(|| previous?.binding.clone()),
        usage: measured.map(|measured| usage(tenant, measured)),
    }
}

fn readiness<'a>(tenant: &ZkTenant, outcome: &'a Outcome, highest_generation: i32) -> Verdict<'a> {
    let (namespace, ensemble) = ensemble_of(tenant);
    let (status, reason, mut message) = match outcome {
        Outcome::Provisioned(usage) => {
            let mut message = format!("connect with the Secret {}", secret_name(tenant));
            if usage.previous_passwords > 0 {
                let count = usage.previous_passwords;
                message += &format!(
                    "; previous passwords are still valid ({count}), until login.acceptPreviousPasswords is false"
                );
            }
            let generated =
                (tenant.spec.login.as_ref()).filter(|login| login.password_secret_name.is_none());
            if generated.is_some_and(|login| login.password_generation < highest_generation) {
                message += &format!(
                    "; a new password needs a login.passwordGeneration above {highest_generation}"
                );
            }
            (True, "Provisioned", message + &denial(usage))
        }
        Outcome::Refused(refusal) => (False, refusal.reason.as_str(), refusal.message.clone()),
        Outcome::Unavailable(why) => (
            Unknown,
            "EnsembleUnavailable",
            format!("cannot use the ensemble {namespace}/{ensemble}: {why}"),
        ),
        Outcome::Released => return (False, "Released", "the tenant is deleted".to_owned()),
        Outcome::Repeat | Outcome::Foreign => (Unknown, "Reconciling", String::new()),
    };
    if tenant.metadata.deletion_timestamp.is_some() {
        message += &format!(
            ". The deletion waits. To skip it and leave the ensemble as it is now, run kubectl \
             patch zktenant {} -n {} --type merge -p '{{\"metadata\":{{\"finalizers\":null}}}}'",
            tenant.name_any(),
            tenant.namespace().unwrap_or_default()
        );
    }
    (status, reason, message)
}

/// Returns the end of a message if the application needs more than its Secret, and otherwise nothing.
fn denial(usage: &TenantUsage) -> String {
    let sentence = |path: &String| {
        format!(
            ". But first add the login to the ACLs that lack it, such as that of {}, with setAcl",
            printable(path)
        )
    };
    (usage.denied_example.as_ref()).map_or(String::new(), sentence)
}

fn isolation(tenant: &ZkTenant, usage: &TenantUsage) -> Verdict<'static> {
    match opening_of_tenant(tenant, usage).or_else(|| opening_of_ensemble(usage)) {
        Some((reason, message)) => (False, reason, message),
        None => {
            let message = "no other client can change a znode, join as a server or take over a session, but an open \
                           connection keeps its rights when its password is revoked";
            (True, "AclsSet", message.to_owned())
        }
    }
}

/// Returns the reason and the message for the first ACL or password that admits others.
fn opening_of_tenant(tenant: &ZkTenant, usage: &TenantUsage) -> Option<(&'static str, String)> {
    Some(if usage.skips_acls {
        (
            "AclsSkipped",
            "the ensemble checks no ACLs; remove skipACL from its config".to_owned(),
        )
    } else if tenant.spec.login.is_none() {
        (
            "NoLogin",
            "the root is open to everyone; set spec.login".to_owned(),
        )
    } else if usage.previous_passwords > 0
        && (tenant.spec.login.as_ref()).is_some_and(|login| !login.accept_previous_passwords)
    {
        let message = "another site keeps a previous password valid; set login.acceptPreviousPasswords to false there too, \
                       or, if that site is gone, have the ensemble's owner add it to spec.site.removedSites";
        ("PreviousPasswords", message.to_owned())
    } else if usage.has_earlier_acl {
        let message = "the root still has the ACL from before its login; restart the application with the Secret, and \
                       then set login.exclusive";
        ("EarlierAcl", message.to_owned() + &denial(usage))
    } else {
        let message = format!(
            "others may change {} of the znodes, such as {}, which is open to {}; ACLs are not inherited, so configure the application \
             to set them, and correct existing ones with setAcl",
            usage.open_nodes,
            printable(usage.open_example.as_ref()?),
            printable(usage.open_to.as_deref().unwrap_or("everyone"))
        );
        ("OpenNodes", message)
    })
}

/// Returns the reason and the message for the first way in that only the ensemble's owner can close.
fn opening_of_ensemble(usage: &TenantUsage) -> Option<(&'static str, String)> {
    let by_owner = |reason, cause: &str, remedy: &str| {
        (
            reason,
            format!("{cause}; have the ensemble's owner {remedy}"),
        )
    };
    Some(if !usage.authenticates_peers {
        by_owner(
            "PeerPortsOpen",
            "any pod can join the ensemble as a server",
            "remove spec.tls.peer, restart the ensemble, and wait until its status.peerTls is Require",
        )
    } else if let Some(admin) = &usage.tree_admin {
        let cause = format!(
            "{} may change the ACL of /, and so get access to the whole tree",
            printable(admin)
        );
        by_owner(
            "TreeOpen",
            &cause,
            "run setAcl / world:anyone:cdrw as a super user",
        )
    } else if usage.is_tree_open {
        let cause = "everyone may change the ACL of /, and so get access to the whole tree";
        by_owner("TreeOpen", cause, "set spec.tenants.protectRoot")
    } else if !usage.protects_sessions {
        let remedy = "set spec.tenants.protectSessions, once no server is Apache's";
        by_owner(
            "SessionsOpen",
            "any client can take over a session and close it",
            remedy,
        )
    } else {
        let message = format!(
            "the session that owns {} began before spec.tenants.protectSessions, so any client can close it; restart its \
             client",
            printable(usage.unprotected_ephemeral.as_ref()?)
        );
        ("SessionsOpen", message)
    })
}

fn usage(tenant: &ZkTenant, measured: &TenantUsage) -> Usage {
    let share = |used: u64, limit: Option<u64>| {
        limit.map_or(used.to_string(), |limit| format!("{used}/{limit}"))
    };
    let (nodes_max, bytes_max) = limits(tenant);
    Usage {
        nodes: signed(measured.nodes),
        bytes: signed(measured.bytes),
        open_nodes: signed(measured.open_nodes),
        summary: format!(
            "{} znodes, {} bytes",
            share(measured.nodes, nodes_max),
            share(measured.bytes, bytes_max)
        ),
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn holds(status: &ZkTenantStatus, kind: &str) -> bool {
    (status.conditions.iter()).any(|c| c.type_ == kind && c.status == "True")
}

pub(super) fn is_ready(status: &ZkTenantStatus) -> bool {
    holds(status, READY)
}

pub(super) fn gauges(tenant: &ZkTenant, status: &ZkTenantStatus) -> TenantGauges {
    let (usage, (nodes_max, bytes_max)) = (status.usage.as_ref(), limits(tenant));
    TenantGauges {
        is_ready: is_ready(status),
        is_isolated: usage.map(|_| holds(status, ISOLATED)),
        nodes: (usage.map(|usage| usage.nodes), nodes_max.map(signed)),
        bytes: (usage.map(|usage| usage.bytes), bytes_max.map(signed)),
    }
}

/// Writes the status if it has changed. Fails with a conflict if the tenant has changed since it was read.
pub(super) async fn write(
    api: &Api<ZkTenant>,
    tenant: &ZkTenant,
    status: &ZkTenantStatus,
) -> Result<(), ReconcileError> {
    if tenant.status.as_ref() == Some(status) {
        return Ok(());
    }
    let patch = Patch::Apply(json!({
        "apiVersion": ZkTenant::api_version(&()), "kind": ZkTenant::kind(&()), "status": status,
        "metadata": {"name": tenant.name_any(), "uid": tenant.uid(), "resourceVersion": tenant.resource_version()},
    }));
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let written = api.patch_status(&tenant.name_any(), &params, &patch).await;
    written.api_context("write the status of the ZkTenant")?;
    Ok(())
}
