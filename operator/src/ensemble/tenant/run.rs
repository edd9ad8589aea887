//! One reconcile of a `ZkTenant`.
//!
//! The order of the calls makes a reconcile safe to interrupt or to delay:
//!
//! 1. The registry's version is read before the last read of the tenant, so a delayed request cannot undo a newer one.
//!    The Secrets are read between the two, so a new password never meets an outdated `acceptPreviousPasswords`.
//! 2. The finalizer exists before the tree changes, so no deletion of the `ZkTenant` goes unnoticed.
//! 3. The servers accept a password before the application's Secret has it, and a revocation is stored before they apply it.
//!
//! A tenant at rest is measured by repeating its last request, which is as safe as a delay of that request. `Ready` vouches
//! for the application's Secret, which the operator may not watch, so every reconcile reads it. The Secret with the valid
//! passwords is read only now and then.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams, PostParams};
use quorate_admin::tenant::{Refusal, Registry, RootClaim, TenantReply, TenantRequest, user_name};
use quorate_crd::{LoginType, TenantLogin, ZkTenant};
use serde_json::json;

use super::admission::{self, Admitted, Outcome, key_of};
use super::binding::{self, BindingInputs};
use super::passwords::{self, PasswordInputs};
use super::queue::RETRY;
use super::target::{Server, Target};
use super::{secrets, status};
use crate::ensemble::context::{Context, VerifiedTenant};
use crate::ensemble::requeue;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::Members;

/// Keeps a deleted tenant until the servers have released it, or its ensemble is gone.
const FINALIZER: &str = "quorate.dev/tenant";

/// Interval between the measurements of a ready tenant.
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);

/// A measurement visits every znode, so a tenant skips one interval for each this many znodes.
const NODES_PER_INTERVAL: u64 = 300_000;

/// The most intervals between two measurements.
const INTERVALS_MAX: u32 = 10;

/// Seconds after which the operator reads the valid passwords of a tenant at rest again, and repairs their Secret.
const PASSWORDS_MAX_AGE_S: i64 = 600;

/// Moves one tenant to its spec and updates its status. `tenant` may be outdated. Returns the interval until the next
/// reconcile, or `None` if the tenant is gone.
///
/// # Errors
///
/// Fails if an API server call fails or the Lease is lost.
pub(super) async fn reconcile<M: Members>(
    context: &Context<M>,
    target: &mut Target<'_>,
    tenant: &ZkTenant,
) -> Result<Option<Duration>, ReconcileError> {
    if is_deleted(tenant) && !has_finalizer(tenant) {
        forget(context, &key_of(tenant));
        return Ok(None);
    }
    let mut run = Run {
        context,
        api: Api::namespaced(
            context.client.clone(),
            &tenant.namespace().unwrap_or_default(),
        ),
        tenant: tenant.clone(),
        is_admitted: false,
        site: None,
        highest_generation: 0,
    };
    let next = match Box::pin(run.converge(target)).await {
        Ok(outcome) => run.conclude(outcome).await,
        // Quotas, policies and RBAC are set for each namespace, so its users must see a rejection.
        Err(error) if error.is_rejection() => {
            let message = format!("the API server refuses to {error}");
            run.conclude(Outcome::refused("Rejected", message)).await
        }
        Err(error) => Err(error),
    };
    match next {
        Err(error) if is_outdated(&error) => Ok(Some(requeue::CONFLICT)),
        next => next,
    }
}

/// Whether a write has failed because its object has changed or is gone.
pub(super) fn is_outdated(error: &ReconcileError) -> bool {
    (error.api_status()).is_some_and(|status| [404, 409].contains(&status.code))
}

/// Drops the metrics and in-memory state of the tenant `key`.
pub(super) fn forget<M>(context: &Context<M>, key: &str) {
    context.metrics.tenants().forget(key);
    context.cache.take_tenant(key);
}

fn is_deleted(tenant: &ZkTenant) -> bool {
    tenant.metadata.deletion_timestamp.is_some()
}

fn has_finalizer(tenant: &ZkTenant) -> bool {
    tenant.finalizers().iter().any(|name| name == FINALIZER)
}

pub(super) fn password_login(tenant: &ZkTenant) -> Option<&TenantLogin> {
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

impl Plan {
    /// Whether the Secrets have the desired state.
    fn is_stored(&self, found: &Secrets) -> bool {
        let is_current = |found: &Option<Secret>, wanted| {
            (found.as_ref()).is_some_and(|found| secrets::patch(found, wanted).is_none())
        };
        is_current(&found.published, &self.published)
            && (self.passwords.as_ref()).is_none_or(|wanted| is_current(&found.passwords, wanted))
    }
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

impl<M: Members> Run<'_, M> {
    async fn converge(&mut self, target: &mut Target<'_>) -> Result<Outcome, ReconcileError> {
        let (context, key) = (self.context, key_of(&self.tenant));
        let ensemble = target.ensemble(context).await?;
        let lease = context.leadership.lease_name();
        self.is_admitted =
            (ensemble.as_ref()).is_some_and(|ensemble| admission::allows(ensemble, &self.tenant));
        let admitted = match admission::admit(&self.tenant, ensemble.as_deref(), &lease) {
            Ok(admitted) => admitted,
            Err(outcome) => return Ok(outcome),
        };
        self.site = (admitted.ensemble.spec.site.as_ref()).map(|site| site.name.clone());
        let claim = RootClaim {
            tenant: key.clone(),
            root: self.tenant.spec.root.clone(),
        };
        let (server, registry) = match target.registry(context, admitted.ensemble, &claim).await? {
            Ok(answer) => answer,
            Err(outcome) => return Ok(outcome),
        };
        if is_deleted(&self.tenant) {
            if !self.confirm_with_finalizer().await? {
                return Ok(Outcome::Repeat);
            }
            context.leadership.confirm().await?;
            let action = admitted.ending(&self.tenant);
            let request = admitted.request(&self.tenant, registry.version, action);
            return Ok(self.send(&server, &request).await);
        }
        let login = password_login(&self.tenant);
        let provided = login.and_then(|login| login.password_secret_name.clone());
        let stored = login.map(|_| passwords::secret_name(&self.tenant));
        let published = Some(binding::secret_name(&self.tenant));
        let mut found = Secrets {
            provided: self.read_secret(provided).await?,
            certificates: target.certificates(context, admitted.ensemble).await?,
            published: self.read_secret(published).await?,
            passwords: None,
        };
        if let Some(plan) = self.plan_at_rest(&admitted, &registry, &mut found) {
            self.highest_generation = plan.highest_generation;
            return Ok(self.send(&server, &plan.request).await);
        }
        found.passwords = self.read_secret(stored).await?;
        if !self.confirm_with_finalizer().await? {
            return Ok(Outcome::Repeat);
        }
        self.provision(&admitted, &server, &registry, found).await
    }

    /// Returns the plan if it follows from the recently read passwords, changes no Secret, and repeats the request that was
    /// sent then.
    fn plan_at_rest(
        &self,
        admitted: &Admitted<'_>,
        registry: &Registry,
        found: &mut Secrets,
    ) -> Option<Plan> {
        let (cache, key) = (&self.context.cache, key_of(&self.tenant));
        let known = cache.take_tenant(&key)?;
        let age_s = (self.context.clock)().duration_since(known.at).as_secs();
        found.passwords.clone_from(&known.passwords);
        let plan = self.plan(admitted, registry, found).ok()?;
        let is_at_rest = (0..PASSWORDS_MAX_AGE_S).contains(&age_s)
            && has_finalizer(&self.tenant)
            && plan.request == known.request
            && plan.is_stored(found);
        is_at_rest.then(|| {
            cache.record_tenant(key, known);
            plan
        })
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
        found: Secrets,
    ) -> Result<Outcome, ReconcileError> {
        let plan = match self.plan(admitted, registry, &found) {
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
        if matches!(outcome, Outcome::Provisioned(_)) && plan.is_stored(&found) {
            let verified = VerifiedTenant {
                at: (self.context.clock)(),
                request: plan.request,
                passwords: found.passwords,
            };
            (self.context.cache).record_tenant(key_of(&self.tenant), verified);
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

    /// Publishes the outcome, and returns the interval until the next reconcile.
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
                let intervals = u32::try_from(usage.nodes / NODES_PER_INTERVAL + 1);
                MEASURE_INTERVAL * intervals.unwrap_or(u32::MAX).min(INTERVALS_MAX)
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
