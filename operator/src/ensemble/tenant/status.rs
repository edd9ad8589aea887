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

/// Whether only the tenant and its readers can use its znodes, and no other client can end its sessions.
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
        Outcome::Repeat | Outcome::Foreign => {
            let message = "the spec has changed, and the change is not in force yet; if this lasts, see the operator's log";
            (Unknown, "Reconciling", message.to_owned())
        }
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
    let login = tenant.spec.login.as_ref();
    let (namespace, ensemble) = ensemble_of(tenant);
    let by_owner =
        |cause: &str, remedy: &str| format!("{cause}; have the ensemble's owner {remedy}");
    let (reason, message) = if login.is_none() {
        (
            "RootOpen",
            "the root is open to everyone; set spec.login".to_owned(),
        )
    } else if usage.has_earlier_acl {
        let message = "the root still has the ACL from before its login; restart the application with the Secret, and \
                       then set login.exclusive";
        ("RootOpen", message.to_owned() + &denial(usage))
    } else if usage.previous_passwords > 0
        && login.is_some_and(|login| !login.accept_previous_passwords)
    {
        let message = "another site keeps a previous password valid; set login.acceptPreviousPasswords to false there too, \
                       or, if that site is gone, have the ensemble's owner add it to spec.site.removedSites";
        ("PreviousPasswords", message.to_owned())
    } else if let Some((cause, remedy)) = opening_of_ensemble(usage) {
        ("EnsembleOpen", by_owner(cause, remedy))
    } else if !usage.protects_sessions {
        let remedy = format!("run kubectl quorate protect-sessions {ensemble} on -n {namespace}");
        (
            "SessionsOpen",
            by_owner("any client can take over a session and close it", &remedy),
        )
    } else if let Some(path) = &usage.unprotected_ephemeral {
        let message = format!(
            "the session that owns {} began unprotected, so any client can close it; restart its client",
            printable(path)
        );
        ("SessionsOpen", message)
    } else {
        let message = "no other client can use a znode, except readers, or join as a server or take over a session. But an \
                       open connection keeps its rights when its password is revoked";
        return (True, "AclsSet", message.to_owned());
    };
    (False, reason, message)
}

/// Returns the cause and the remedy if the ensemble lets a client past the ACL of every root.
fn opening_of_ensemble(usage: &TenantUsage) -> Option<(&'static str, &'static str)> {
    if usage.skips_acls {
        Some((
            "the ensemble checks no ACLs",
            "remove skipACL from its config",
        ))
    } else if !usage.guards_subtrees {
        Some((
            "on a server of Apache or of 0.4.0, the root does not guard the znodes below it",
            "finish the migration or the upgrade",
        ))
    } else if !usage.authenticates_peers {
        Some((
            "any pod can join the ensemble as a server",
            "remove spec.tls.peer, restart the ensemble, and wait until its status.peerTls is Require",
        ))
    } else {
        None
    }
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
