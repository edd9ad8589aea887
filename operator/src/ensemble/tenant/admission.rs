//! Decides whether a tenant may use its ensemble now, and builds its request. Does no IO.

use quorate_admin::tenant::{
    Login, Provision, Refusal, TenantAction, TenantRequest, TenantUsage, Verifier, check_root,
};
use quorate_crd::{DataRetention, Placement, Reason, Tenancy, ZkEnsemble, ZkTenant};

use crate::members::MemberCommandError;
use crate::quantity::Size;

/// The result of a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The tree and the Secret have the desired state.
    Provisioned(Box<TenantUsage>),
    /// Nothing of a deleted tenant is left to clean up.
    Released,
    /// An input has changed, or work remains.
    Repeat,
    /// Another operator manages the ensemble.
    Foreign,
    /// A person has to act.
    Refused(Refusal),
    /// The state of the tenant is unknown, for this reason.
    Unavailable(String),
}

impl Outcome {
    pub(super) fn refused(reason: &str, message: String) -> Self {
        Self::Refused(Refusal::new(reason, message))
    }

    pub(super) fn of_error(pod: &str, error: &MemberCommandError) -> Self {
        Self::Unavailable(format!("{pod}: {error}"))
    }
}

/// An ensemble that has admitted a tenant, so that the tenant's request may go to its servers.
#[derive(Debug)]
pub(super) struct Admitted<'a> {
    pub(super) ensemble: &'a ZkEnsemble,
}

fn namespace_of(tenant: &ZkTenant) -> &str {
    tenant.metadata.namespace.as_deref().unwrap_or_default()
}

/// Returns `NAMESPACE/NAME` of the tenant.
pub(super) fn key_of(tenant: &ZkTenant) -> String {
    qualify(
        namespace_of(tenant),
        tenant.metadata.name.as_deref().unwrap_or_default(),
    )
}

/// Prefixes `name` with `namespace`, unless it has one.
fn qualify(namespace: &str, name: &str) -> String {
    match name.contains('/') {
        true => name.to_owned(),
        false => format!("{namespace}/{name}"),
    }
}

/// Returns the ensemble in which the tenant was last provisioned, if its spec names another.
fn origin(tenant: &ZkTenant) -> Option<&Placement> {
    let placement = tenant.status.as_ref()?.provisioned_in.as_ref()?;
    Some(placement).filter(|at| (at.namespace.as_str(), at.name.as_str()) != named_ensemble(tenant))
}

/// Returns the namespace and the name of the tenant's ensemble. A deleted tenant ends where it has its login.
pub(super) fn ensemble_of(tenant: &ZkTenant) -> (&str, &str) {
    let origin = origin(tenant).filter(|_| tenant.metadata.deletion_timestamp.is_some());
    origin.map_or(named_ensemble(tenant), |at| (&at.namespace, &at.name))
}

fn named_ensemble(tenant: &ZkTenant) -> (&str, &str) {
    let ensemble = &tenant.spec.ensemble;
    (
        ensemble
            .namespace
            .as_deref()
            .unwrap_or(namespace_of(tenant)),
        &ensemble.name,
    )
}

/// Whether the ensemble allows tenants in the namespace of `tenant`.
pub(super) fn allows(ensemble: &ZkEnsemble, tenant: &ZkTenant) -> bool {
    let (own, mut listed) = (
        namespace_of(tenant),
        ensemble
            .spec
            .tenants
            .iter()
            .flat_map(|rules| &rules.namespaces),
    );
    ensemble_of(tenant).0 == own || listed.any(|namespace| namespace == own || namespace == "*")
}

/// Returns the limits on the number of znodes and on their bytes. A malformed size counts as none.
pub(super) fn limits(tenant: &ZkTenant) -> (Option<u64>, Option<u64>) {
    let quota = tenant.spec.quota.as_ref();
    let bytes = quota.and_then(|quota| Size::parse(quota.bytes.as_ref()?));
    let bytes = bytes.map(|size| size.whole_units());
    (
        quota.and_then(|quota| u64::try_from(quota.nodes?).ok()),
        bytes,
    )
}

/// Checks everything that does not depend on the tree. `lease` identifies this operator.
pub(super) fn admit<'a>(
    tenant: &ZkTenant,
    ensemble: Option<&'a ZkEnsemble>,
    lease: &str,
) -> Result<Admitted<'a>, Outcome> {
    let is_deleted = tenant.metadata.deletion_timestamp.is_some();
    let refuse = |refusal| match is_deleted {
        true => Outcome::Released,
        false => Outcome::Refused(refusal),
    };
    let (namespace, name) = ensemble_of(tenant);
    // One message for both causes, so that a tenant cannot probe for the ensembles of other namespaces.
    let not_found = || {
        let why = match namespace == namespace_of(tenant) {
            true => format!("there is no ZkEnsemble {name} in this namespace; create it"),
            false => format!(
                "there is no ZkEnsemble {namespace}/{name} that this operator manages and that allows this \
                 namespace; have its owner add {} to spec.tenants.namespaces",
                namespace_of(tenant)
            ),
        };
        refuse(Refusal::new("EnsembleNotFound", why))
    };
    let ensemble = ensemble.ok_or_else(not_found)?;
    let status = ensemble.status.as_ref();
    if status
        .and_then(|status| status.operator.as_ref())
        .is_some_and(|operator| operator.lease != lease)
    {
        return Err(Outcome::Foreign);
    }
    // A tenant whose namespace is no longer allowed must still give up its login.
    if !is_deleted && !allows(ensemble, tenant) {
        return Err(not_found());
    }
    check_root(&tenant.spec.root).map_err(refuse)?;
    if ensemble.spec.suspend {
        return Err(Outcome::Unavailable("it has spec.suspend set".to_owned()));
    }
    let mut conditions = status.iter().flat_map(|status| &status.conditions);
    if let Some(outdated) =
        conditions.find(|condition| condition.reason == Reason::ServersOutdated.as_str())
    {
        return Err(Outcome::Unavailable(outdated.message.clone()));
    }
    if !status
        .and_then(|status| status.formation.as_ref())
        .is_some_and(|formation| formation.complete)
    {
        return Err(Outcome::Unavailable("it has not started yet".to_owned()));
    }
    Ok(Admitted { ensemble })
}

impl Admitted<'_> {
    pub(super) fn request(
        &self,
        tenant: &ZkTenant,
        from_version: Option<i32>,
        action: TenantAction,
    ) -> TenantRequest {
        let site = self.ensemble.spec.site.as_ref();
        TenantRequest {
            from_version,
            tenant: key_of(tenant),
            root: tenant.spec.root.clone(),
            site: site.map(|site| site.name.clone()).unwrap_or_default(),
            // A tenant that moves between two sites takes its passwords along.
            removed_sites: (site.iter().flat_map(|site| &site.removed_sites))
                .chain(origin(tenant).and_then(|at| at.site.as_ref()))
                .cloned()
                .collect(),
            action,
        }
    }

    /// Returns the action for a deleted tenant. One whose namespace is no longer allowed cannot delete data.
    pub(super) fn ending(&self, tenant: &ZkTenant) -> TenantAction {
        match tenant.spec.when_deleted {
            DataRetention::Delete if allows(self.ensemble, tenant) => TenantAction::Delete,
            DataRetention::Delete | DataRetention::Retain => TenantAction::Release,
        }
    }

    /// Returns the action for a live tenant.
    pub(super) fn provision(
        &self,
        tenant: &ZkTenant,
        login: Option<Login>,
        previous: Vec<Verifier>,
        user: Option<String>,
    ) -> Result<TenantAction, Refusal> {
        let none = Tenancy::default();
        let rules = self.ensemble.spec.tenants.as_ref().unwrap_or(&none);
        let (nodes_max, bytes_max) = limits(tenant);
        if bytes_max.is_none()
            && tenant
                .spec
                .quota
                .as_ref()
                .is_some_and(|quota| quota.bytes.is_some())
        {
            return Err(Refusal::new(
                "InvalidSpec",
                "quota.bytes is not a usable size; write for example 100Mi",
            ));
        }
        let readers = tenant
            .spec
            .readers
            .iter()
            .map(|reader| match reader.scheme.as_str() {
                "tenant" => (
                    reader.scheme.clone(),
                    qualify(namespace_of(tenant), &reader.id),
                ),
                _ => (reader.scheme.clone(), reader.id.clone()),
            });
        // Two consents for one root would let their tenants take it from each other for ever.
        let consent = (rules.adopt.iter()).rfind(|consent| consent.root == tenant.spec.root);
        Ok(TenantAction::Provision(Provision {
            login,
            readers: readers.collect(),
            nodes_max,
            bytes_max,
            may_adopt: consent.is_some_and(|consent| {
                qualify(ensemble_of(tenant).0, &consent.tenant) == key_of(tenant)
            }),
            protects_tree: rules.protect_root,
            user,
            previous,
            keeps_earlier_acl: (tenant.spec.login.as_ref()).is_some_and(|login| !login.exclusive),
            needs_root: origin(tenant).is_some(),
        }))
    }
}
