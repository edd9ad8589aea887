//! `kubectl quorate tenants`: compares the roots that an ensemble has registered with the `ZkTenant` objects, and revokes a
//! login that has none.

use kube::Api;
use quorate_admin::tenant::{RegisteredRoot, Registry};
use quorate_crd::{ZkEnsemble, ZkTenant};
use quorate_zkcli::columns;

use crate::arguments::Tenants;
use crate::cluster::Cluster;
use crate::exec;
use crate::failure::Failure;
use crate::text::sanitize;

/// The state of a registered root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Its `ZkTenant` exists, and names this ensemble and this root.
    Managed,
    /// Its login is valid, but only a `ZkTenant` of another site can explain that.
    InAnotherSite,
    /// Its login is valid, and nothing manages it.
    Orphaned,
    /// Its login is revoked.
    Released,
}

impl State {
    fn of(entry: &RegisteredRoot, ensemble: &ZkEnsemble, object: Option<&ZkTenant>) -> Self {
        let is_managed = object.is_some_and(|tenant| {
            let named = &tenant.spec.ensemble;
            let namespace = named
                .namespace
                .as_ref()
                .or(tenant.metadata.namespace.as_ref());
            let own = (
                ensemble.metadata.namespace.as_ref(),
                ensemble.metadata.name.as_ref(),
            );
            // Until a move has succeeded, the application uses the ensemble that the status names.
            let last = (tenant.status.as_ref()).and_then(|status| status.provisioned_in.as_ref());
            let is_last = last.is_some_and(|at| (Some(&at.namespace), Some(&at.name)) == own);
            (is_last || (namespace, Some(&named.name)) == own) && tenant.spec.root == entry.root
        });
        let is_foreign = |name: &String| {
            (ensemble.spec.site.as_ref()).is_some_and(|site| {
                !name.is_empty() && *name != site.name && !site.removed_sites.contains(name)
            })
        };
        if is_managed {
            Self::Managed
        } else if entry.sites.is_empty() {
            Self::Released
        } else if entry.sites.iter().all(is_foreign) {
            Self::InAnotherSite
        } else {
            Self::Orphaned
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Managed => "has its ZkTenant",
            Self::InAnotherSite => "valid login of another site",
            Self::Orphaned => "valid login without a ZkTenant",
            Self::Released => "revoked, data kept",
        }
    }
}

/// Revokes a login if that is requested, and lists the roots. Returns the exit code.
///
/// # Errors
/// Fails if no pod can run the command, a `ZkTenant` cannot be read, or the root to revoke has one.
pub async fn run(cluster: &Cluster, args: &Tenants) -> Result<u8, Failure> {
    let ensemble = cluster.ensemble(&args.name).await?;
    let mut roots = list(cluster, &ensemble, args, None).await?;
    if let Some(root) = &args.revoke {
        if let Some((entry, _)) = roots
            .iter()
            .find(|(entry, state)| entry.root == *root && *state == State::Managed)
        {
            return Err(Failure::InvalidArgument(format!(
                "{root} belongs to the ZkTenant {}, which would register its login again; rotate its password instead",
                sanitize(&entry.tenant)
            )));
        }
        roots = list(cluster, &ensemble, args, Some(root)).await?;
    }
    anstream::print!("{}", table(&roots));
    if roots.iter().any(|(_, state)| *state == State::Orphaned) {
        anstream::println!(
            "\nTo revoke a login and keep its data: kubectl quorate tenants {} -n {} --revoke ROOT",
            args.name,
            cluster.namespace
        );
    }
    Ok(0)
}

async fn list(
    cluster: &Cluster,
    ensemble: &ZkEnsemble,
    args: &Tenants,
    revoked: Option<&str>,
) -> Result<Vec<(RegisteredRoot, State)>, Failure> {
    let revoke = revoked.map(|root| format!("--revoke={root}"));
    let words = Vec::from_iter(revoke.as_deref());
    let output = exec::run_beside_server(cluster, &args.name, "tenants", &words).await?;
    let mut roots = Vec::new();
    for entry in serde_json::from_str::<Registry>(&output)?.roots {
        let object = match entry.tenant.split_once('/') {
            Some((namespace, name)) => {
                let api: Api<ZkTenant> = Api::namespaced(cluster.client.clone(), namespace);
                let request = crate::failure::ApiRequest {
                    namespace,
                    ..cluster.api_request("get", "zktenants.quorate.dev")
                };
                api.get_opt(name)
                    .await
                    .map_err(|error| request.failed(&error))?
            }
            None => None,
        };
        let state = State::of(&entry, ensemble, object.as_ref());
        roots.push((entry, state));
    }
    Ok(roots)
}

fn table(roots: &[(RegisteredRoot, State)]) -> String {
    let row = |(entry, state): &(RegisteredRoot, State)| {
        [&entry.root, &entry.tenant, &entry.user, state.text()].map(sanitize)
    };
    let header = ["ROOT", "TENANT", "USER", "STATE"].map(str::to_owned);
    let rows = std::iter::once(header).chain(roots.iter().map(row));
    columns::align(rows, &[]).join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use quorate_crd::fixtures::{ensemble, tenant};

    use super::*;

    #[test]
    fn login_is_orphaned_unless_its_object_names_this_ensemble_and_root() {
        let entry = |sites: &[&str]| RegisteredRoot {
            root: "/solr".to_owned(),
            tenant: "default/solr".to_owned(),
            user: "zktenant.default.solr".to_owned(),
            sites: sites.iter().map(|site| (*site).to_owned()).collect(),
        };
        let (here, solr) = (ensemble(3), tenant("solr"));
        let mut clone = here.clone();
        clone.metadata.namespace = Some("staging".to_owned());
        let mut moving = solr.clone();
        let status = serde_json::json!({"provisionedIn": {"namespace": "default", "name": here.metadata.name}});
        moving.status = serde_json::from_value(status).unwrap();
        moving.spec.ensemble.name = "other".to_owned();
        for (sites, ensemble, object, expected) in [
            (&[""][..], &here, Some(&moving), State::Managed),
            (&[""], &here, Some(&solr), State::Managed),
            (&[""], &clone, Some(&solr), State::Orphaned),
            (&[""], &here, Some(&tenant("other")), State::Orphaned),
            (&["east"], &here, None, State::Orphaned),
            (&[], &here, None, State::Released),
        ] {
            assert_eq!(State::of(&entry(sites), ensemble, object), expected);
        }
    }
}
