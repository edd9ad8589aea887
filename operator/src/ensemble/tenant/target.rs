//! The ensemble of a pass. Each of its objects is read at most once for all tenants.

use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use quorate_admin::tenant::{Registry, RootClaim};
use quorate_crd::ZkEnsemble;
use tokio::sync::OnceCell;

use super::admission::Outcome;
use crate::ensemble::build::managed_voter_selector;
use crate::ensemble::context::Context;
use crate::ensemble::observe::{self, read_pod};
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::{Credential, MemberCommandError, Members};

/// A ready server of the ensemble.
pub(super) struct Server {
    pub(super) pod: String,
    pub(super) ip: IpAddr,
    pub(super) credential: Credential,
}

/// The objects of an ensemble that a pass has read so far.
pub(super) struct Target<'a> {
    namespace: &'a str,
    name: &'a str,
    ensemble: OnceCell<Option<Arc<ZkEnsemble>>>,
    certificates: OnceCell<Option<Secret>>,
    /// The server to ask, or the outcome for all remaining tenants.
    server: Option<Result<Arc<Server>, Outcome>>,
}

impl<'a> Target<'a> {
    pub(super) fn new(namespace: &'a str, name: &'a str) -> Self {
        Self {
            namespace,
            name,
            ensemble: OnceCell::new(),
            certificates: OnceCell::new(),
            server: None,
        }
    }

    pub(super) fn is_unavailable(&self) -> bool {
        matches!(self.server, Some(Err(_)))
    }

    /// Returns the `ZkEnsemble`; `None` if it does not exist, or the operator does not watch its namespace.
    pub(super) async fn ensemble<M>(
        &self,
        context: &Context<M>,
    ) -> Result<Option<Arc<ZkEnsemble>>, ReconcileError> {
        let read = || async {
            match observe::object(&context.client, self.namespace, self.name).await {
                Err(error) if error.api_status().is_some_and(|status| status.code == 403) => {
                    Ok(None)
                }
                found => found.map(|found| found.map(Arc::new)),
            }
        };
        self.ensemble.get_or_try_init(read).await.cloned()
    }

    /// Returns the Secret with the servers' certificate.
    pub(super) async fn certificates<M>(
        &self,
        context: &Context<M>,
        ensemble: &ZkEnsemble,
    ) -> Result<Option<Secret>, ReconcileError> {
        let Some(tls) = &ensemble.spec.tls else {
            return Ok(None);
        };
        let read = || async {
            let secrets: Api<Secret> = Api::namespaced(context.client.clone(), self.namespace);
            let found = secrets
                .get_opt(&tls.certificate_secret_name(self.name))
                .await;
            found.api_context("get the ensemble's certificate")
        };
        self.certificates.get_or_try_init(read).await.cloned()
    }

    /// Asks a server for the registry. The inner error is the outcome if that fails, or has failed in this pass.
    pub(super) async fn registry<M: Members>(
        &mut self,
        context: &Context<M>,
        ensemble: &ZkEnsemble,
        claim: &RootClaim,
    ) -> Result<Result<(Arc<Server>, Registry), Outcome>, ReconcileError> {
        let found = match self.server.clone() {
            Some(known) => known,
            None => (self.find_server(context, ensemble).await?)
                .map(Arc::new)
                .ok_or_else(|| Outcome::Unavailable("no voter is ready".to_owned())),
        };
        let server = match self.server.insert(found) {
            Ok(server) => server.clone(),
            Err(outcome) => return Ok(Err(outcome.clone())),
        };
        let answer = (context.members).tenant_registry(server.ip, &server.credential, claim);
        Ok(match answer.await {
            Ok(registry) => Ok((server, registry)),
            Err(error) => {
                let outcome = Outcome::of_error(&server.pod, &error);
                // A refusal is quick, and may concern only this tenant.
                if matches!(error, MemberCommandError::Unknown(_)) {
                    self.server = Some(Err(outcome.clone()));
                }
                Err(outcome)
            }
        })
    }

    /// Returns the leader if it is ready, because it has the newest tree, or else any ready voter.
    async fn find_server<M>(
        &self,
        context: &Context<M>,
        ensemble: &ZkEnsemble,
    ) -> Result<Option<Server>, ReconcileError> {
        let selector = managed_voter_selector(self.name);
        let pods: Api<Pod> = Api::namespaced(context.client.clone(), self.namespace);
        let pods = pods.list(&ListParams::default().labels(&selector)).await;
        let pods = pods.api_context("list the voters' pods")?;
        let leader = ensemble
            .status
            .as_ref()
            .and_then(|status| status.leader.as_ref());
        let ready = (pods.iter().filter_map(read_pod))
            .filter(|pod| pod.ready_since.is_some() && !pod.terminating);
        let best = ready.min_by_key(|pod| leader.is_none_or(|leader| leader.pod != pod.pod));
        let credential = context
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
}
