//! One reconcile of a `ZkTenant`. A server compares the desired state with its tree and makes the changes
//! (`quorate_admin::tenant`). The operator admits the tenant, chooses its password, and writes its Secret and status.
//!
//! The order of the calls makes a reconcile safe to interrupt or to delay:
//!
//! 1. The registry's version is read before the last read of the tenant, so a delayed request cannot undo a newer one.
//!    The Secrets are read between the two, so a new password never meets an outdated `acceptPreviousPasswords`.
//! 2. The finalizer exists before the tree changes, so no deletion of the `ZkTenant` goes unnoticed.
//! 3. The servers accept a password before the application's Secret has it, and a revocation is stored before they apply it.
//!
//! `admission`, `passwords` and `binding` are pure.

mod admission;
mod binding;
pub(super) mod controller;
mod passwords;
mod secrets;
mod status;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use quorate_admin::tenant::{Refusal, Registry, RootClaim, TenantReply, TenantRequest, user_name};
use quorate_crd::{LoginType, TenantLogin, ZkEnsemble, ZkTenant};
use serde_json::json;

use self::admission::{Admitted, Outcome, key_of};
use self::binding::BindingInputs;
use self::passwords::PasswordInputs;
use super::build::managed_voter_selector;
use super::context::Context;
use super::observe::{self, read_pod};
use super::requeue;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::{Credential, Members};

/// Keeps a deleted tenant until the servers have released it, or its ensemble is gone.
const FINALIZER: &str = "quorate.dev/tenant";

/// Delay before a tenant that is not ready is tried again. No watch event signals that the cause is gone.
const RETRY: Duration = Duration::from_secs(10);

/// A measurement visits every znode, so large tenants get one second more per this many znodes.
const NODES_PER_SECOND: u64 = 10_000;

/// Bounds of the interval between the measurements of a ready tenant, in seconds.
const MEASURE_INTERVAL_S: (u64, u64) = (30, 300);

/// Moves one tenant to its spec and updates its status. Returns the delay until the next reconcile, or `None` if the
/// tenant is gone.
///
/// # Errors
///
/// Fails if an API server call fails or the Lease is lost. Failures of the servers are reported as conditions.
pub(super) async fn reconcile<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Option<Duration>, ReconcileError> {
    let api: Api<ZkTenant> = Api::namespaced(context.client.clone(), namespace);
    let found = api.get_opt(name).await.api_context("get the ZkTenant")?;
    let Some(tenant) = found.filter(|tenant| !is_deleted(tenant) || has_finalizer(tenant)) else {
        context
            .metrics
            .tenants()
            .forget(&format!("{namespace}/{name}"));
        return Ok(None);
    };
    let mut run = Run {
        context,
        api,
        tenant,
        is_admitted: false,
        site: None,
        highest_generation: 0,
    };
    let next = match Box::pin(run.converge()).await {
        Ok(outcome) => run.conclude(outcome).await,
        // Quotas, policies and RBAC are set for each namespace, so its users must see a rejection.
        Err(error) if error.is_rejection() => {
            let message = format!("the API server refuses to {error}");
            run.conclude(Outcome::refused("Rejected", message)).await
        }
        Err(error) => Err(error),
    };
    match next {
        Err(error) if error.is_conflict() => Ok(Some(requeue::CONFLICT)),
        next => next,
    }
}

fn is_deleted(tenant: &ZkTenant) -> bool {
    tenant.metadata.deletion_timestamp.is_some()
}

fn has_finalizer(tenant: &ZkTenant) -> bool {
    tenant.finalizers().iter().any(|name| name == FINALIZER)
}

fn password_login(tenant: &ZkTenant) -> Option<&TenantLogin> {
    (tenant.spec.login.as_ref()).filter(|login| login.kind != LoginType::Certificate)
}

/// The Secrets that a reconcile has read.
struct Secrets {
    published: Option<Secret>,
    passwords: Option<Secret>,
    provided: Option<Secret>,
    certificates: Option<Secret>,
}

/// The desired state of the tree and of the tenant's Secrets.
struct Plan {
    request: TenantRequest,
    passwords: Option<Secret>,
    published: Secret,
    highest_generation: i32,
}

/// The state of one reconcile.
struct Run<'a, M> {
    context: &'a Context<M>,
    api: Api<ZkTenant>,
    /// The object as of its latest read or write.
    tenant: ZkTenant,
    /// Whether the ensemble allows the tenant's namespace. Only then may the tenant trigger the ensemble's alerts.
    is_admitted: bool,
    /// The site of the tenant's ensemble.
    site: Option<String>,
    /// The highest `passwordGeneration` so far; 0 until the passwords are known.
    highest_generation: i32,
}

/// A ready server of the ensemble.
struct Server {
    pod: String,
    ip: IpAddr,
    credential: Credential,
}

impl<M: Members> Run<'_, M> {
    async fn converge(&mut self) -> Result<Outcome, ReconcileError> {
        let (client, (namespace, name)) =
            (&self.context.client, admission::ensemble_of(&self.tenant));
        let ensemble = match observe::object(client, namespace, name).await {
            // The operator does not watch that namespace.
            Err(error) if error.api_status().is_some_and(|status| status.code == 403) => None,
            found => found?,
        };
        let lease = self.context.leadership.lease_name();
        self.is_admitted =
            (ensemble.as_ref()).is_some_and(|ensemble| admission::allows(ensemble, &self.tenant));
        let admitted = match admission::admit(&self.tenant, ensemble.as_ref(), &lease) {
            Ok(admitted) => admitted,
            Err(outcome) => return Ok(outcome),
        };
        self.site = (admitted.ensemble.spec.site.as_ref()).map(|site| site.name.clone());
        let Some(server) = self.find_server(admitted.ensemble).await? else {
            return Ok(Outcome::Unavailable("no voter is ready".to_owned()));
        };
        let claim = RootClaim {
            tenant: key_of(&self.tenant),
            root: self.tenant.spec.root.clone(),
        };
        let members = &self.context.members;
        let registry = match members
            .tenant_registry(server.ip, &server.credential, &claim)
            .await
        {
            Ok(registry) => registry,
            Err(error) => return Ok(Outcome::of_error(&server.pod, &error)),
        };
        let secrets = match is_deleted(&self.tenant) {
            true => None,
            false => Some(self.read_secrets(admitted.ensemble).await?),
        };
        if !self.confirm_with_finalizer().await? {
            return Ok(Outcome::Repeat);
        }
        let Some(secrets) = secrets else {
            self.context.leadership.confirm().await?;
            let action = admitted.ending(&self.tenant);
            let request = admitted.request(&self.tenant, registry.version, action);
            return Ok(self.send(&server, &request).await);
        };
        self.provision(&admitted, &server, &registry, &secrets)
            .await
    }

    /// Returns the leader if it is ready, because it has the newest tree, or else any ready voter.
    async fn find_server(&self, ensemble: &ZkEnsemble) -> Result<Option<Server>, ReconcileError> {
        let (client, (namespace, name)) =
            (&self.context.client, admission::ensemble_of(&self.tenant));
        let selector = managed_voter_selector(name);
        let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
        let pods = pods.list(&ListParams::default().labels(&selector)).await;
        let pods = pods.api_context("list the voters' pods")?;
        let leader = ensemble
            .status
            .as_ref()
            .and_then(|status| status.leader.as_ref());
        let ready = (pods.iter().filter_map(read_pod))
            .filter(|pod| pod.ready_since.is_some() && !pod.terminating);
        let best = ready.min_by_key(|pod| leader.is_none_or(|leader| leader.pod != pod.pod));
        let credential = self
            .context
            .defaults
            .key
            .credential(&ensemble.uid().unwrap_or_default());
        Ok(best.and_then(|pod| {
            Some(Server {
                ip: pod.ip?,
                pod: pod.pod,
                credential,
            })
        }))
    }

    /// Checks that the tenant is unchanged since it was read, and adds the finalizer if it is missing.
    async fn confirm_with_finalizer(&mut self) -> Result<bool, ReconcileError> {
        if !has_finalizer(&self.tenant) {
            let finalizers = self.tenant.finalizers().iter().map(String::as_str);
            self.tenant = self
                .write_finalizers(finalizers.chain([FINALIZER]).collect())
                .await?;
            return Ok(true);
        }
        let found = self.api.get_opt(&self.tenant.name_any()).await;
        let found = found.api_context("get the ZkTenant")?;
        Ok(found.is_some_and(|found| found.resource_version() == self.tenant.resource_version()))
    }

    async fn write_finalizers(&self, finalizers: Vec<&str>) -> Result<ZkTenant, ReconcileError> {
        let version = self.tenant.resource_version();
        let patch = Patch::Merge(
            json!({"metadata": {"resourceVersion": version, "finalizers": finalizers}}),
        );
        let written = self
            .api
            .patch(&self.tenant.name_any(), &PatchParams::default(), &patch)
            .await;
        written.api_context("change the finalizers of the ZkTenant")
    }

    async fn provision(
        &mut self,
        admitted: &Admitted<'_>,
        server: &Server,
        registry: &Registry,
        found: &Secrets,
    ) -> Result<Outcome, ReconcileError> {
        let plan = match self.plan(admitted, registry, found) {
            Ok(plan) => plan,
            Err(refusal) => return Ok(Outcome::Refused(refusal)),
        };
        let Plan {
            request,
            passwords,
            published,
            highest_generation,
        } = &plan;
        self.highest_generation = *highest_generation;
        if let (Some(wanted), Some(stored)) = (passwords, &found.passwords) {
            self.write_secret(Some(stored), wanted).await?;
        }
        let outcome = self.send(server, request).await;
        if matches!(outcome, Outcome::Provisioned(_)) {
            // This Secret has no owner, so a refused tenant must not leave one behind.
            if let (Some(wanted), None) = (passwords, &found.passwords) {
                self.write_secret(None, wanted).await?;
            }
            self.write_secret(found.published.as_ref(), published)
                .await?;
        }
        Ok(outcome)
    }

    fn plan(
        &self,
        admitted: &Admitted<'_>,
        registry: &Registry,
        found: &Secrets,
    ) -> Result<Plan, Refusal> {
        let tenant = &self.tenant;
        let passwords = password_login(tenant).map(|login| {
            PasswordInputs {
                tenant,
                login,
                key: &self.context.defaults.key,
                stored: found.passwords.as_ref(),
                published: found.published.as_ref(),
                provided: found.provided.as_ref(),
            }
            .decide()
        });
        let passwords = passwords.transpose()?;
        let binding = BindingInputs {
            tenant,
            ensemble: admitted.ensemble,
            user: &registry
                .user
                .clone()
                .unwrap_or_else(|| user_name(&key_of(tenant))),
            passwords: passwords.as_ref(),
            found: found.published.as_ref(),
            certificates: found.certificates.as_ref(),
        }
        .decide()?;
        let action = admitted.provision(
            tenant,
            binding.login,
            binding.previous,
            registry.user.clone(),
        )?;
        Ok(Plan {
            request: admitted.request(tenant, registry.version, action),
            highest_generation: (passwords.as_ref())
                .map_or(0, |passwords| passwords.highest_generation),
            passwords: passwords.map(|passwords| passwords.secret(tenant)),
            published: binding.secret,
        })
    }

    fn secrets(&self) -> Api<Secret> {
        let namespace = self.tenant.namespace().unwrap_or_default();
        Api::namespaced(self.context.client.clone(), &namespace)
    }

    async fn read_secrets(&self, ensemble: &ZkEnsemble) -> Result<Secrets, ReconcileError> {
        let (tenant, login) = (&self.tenant, password_login(&self.tenant));
        Ok(Secrets {
            published: self.read_secret(Some(binding::secret_name(tenant))).await?,
            passwords: self
                .read_secret(login.map(|_| passwords::secret_name(tenant)))
                .await?,
            provided: self
                .read_secret(login.and_then(|login| login.password_secret_name.clone()))
                .await?,
            certificates: self.certificate_secret(ensemble).await?,
        })
    }

    async fn read_secret(&self, name: Option<String>) -> Result<Option<Secret>, ReconcileError> {
        let Some(name) = name else { return Ok(None) };
        let found = self.secrets().get_opt(&name).await;
        found.api_context("get the tenant's Secret")
    }

    async fn write_secret(
        &self,
        found: Option<&Secret>,
        wanted: &Secret,
    ) -> Result<(), ReconcileError> {
        let api = self.secrets();
        let Some(found) = found else {
            let written = api.create(&PostParams::default(), wanted).await;
            return written.api_context("create the tenant's Secret").map(drop);
        };
        if let Some(patch) = secrets::patch(found, wanted) {
            let (name, patch) = (wanted.name_any(), Patch::Merge(patch));
            let written = api.patch(&name, &PatchParams::default(), &patch).await;
            written.api_context("update the tenant's Secret")?;
        }
        Ok(())
    }

    async fn certificate_secret(
        &self,
        ensemble: &ZkEnsemble,
    ) -> Result<Option<Secret>, ReconcileError> {
        let Some(tls) = &ensemble.spec.tls else {
            return Ok(None);
        };
        let (namespace, name) = admission::ensemble_of(&self.tenant);
        let secrets: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let found = secrets.get_opt(&tls.certificate_secret_name(name)).await;
        found.api_context("get the ensemble's certificate")
    }

    async fn send(&self, server: &Server, request: &TenantRequest) -> Outcome {
        match self
            .context
            .members
            .apply_tenant(server.ip, &server.credential, request)
            .await
        {
            Ok(TenantReply::Provisioned(usage)) => Outcome::Provisioned(usage),
            Ok(TenantReply::Released) => Outcome::Released,
            Ok(TenantReply::Repeat) => Outcome::Repeat,
            Ok(TenantReply::Refused(refusal)) => Outcome::Refused(refusal),
            Err(error) => Outcome::of_error(&server.pod, &error),
        }
    }

    /// Publishes the outcome, and returns the delay until the next reconcile.
    async fn conclude(&self, outcome: Outcome) -> Result<Option<Duration>, ReconcileError> {
        let (metrics, key) = (self.context.metrics.tenants(), key_of(&self.tenant));
        let next = match &outcome {
            Outcome::Repeat => return Ok(Some(requeue::CONFLICT)),
            Outcome::Foreign => {
                metrics.forget(&key);
                return Ok(Some(requeue::INVALID));
            }
            // Another finalizer can keep the object for long, so its status must not stay `Ready`.
            Outcome::Released
                if self.tenant.finalizers().len() > 1
                    && self.tenant.status.as_ref().is_some_and(status::is_ready) =>
            {
                requeue::CONFLICT
            }
            Outcome::Released => {
                let others = self.tenant.finalizers().iter().map(String::as_str);
                self.write_finalizers(others.filter(|name| *name != FINALIZER).collect())
                    .await?;
                tracing::info!(tenant = key, "released the tenant");
                metrics.forget(&key);
                return Ok(None);
            }
            Outcome::Provisioned(usage) => {
                let (min, max) = MEASURE_INTERVAL_S;
                Duration::from_secs((min + usage.nodes / NODES_PER_SECOND).min(max))
            }
            Outcome::Refused(_) | Outcome::Unavailable(_) => RETRY,
        };
        let status = status::compose(
            &self.tenant,
            &outcome,
            self.site.clone(),
            self.highest_generation,
            (self.context.clock)(),
        );
        if self.is_admitted {
            let (namespace, name) = admission::ensemble_of(&self.tenant);
            metrics.update(
                [namespace, name, &key],
                status::gauges(&self.tenant, &status),
            );
        } else {
            metrics.forget(&key);
        }
        status::write(&self.api, &self.tenant, &status).await?;
        Ok(Some(next))
    }
}
