//! Runs code around every request to a server. Traces and failpoints both use this decorator.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use quorate_admin::BackupPage;
use quorate_admin::balance::{LoadPage, ShedReply, ShedRequest};
use quorate_admin::session_protection::ProtectionReply;
use quorate_admin::site::{RegistryWrite, Survey, SurveyRequest};
use quorate_admin::tenant::{Registry, RootClaim, TenantReply, TenantRequest};

use super::{
    BootstrapRequest, Credential, MemberCallError, MemberCommandError, MemberReport, Members,
    MembershipChange, OldReport, VoteRequest,
};

/// Code that runs around each request to a server.
pub trait Interceptor: Send + Sync + 'static {
    /// Runs `request` to the server at `ip`. `call` is the request's name in traces and failpoints.
    fn around<T: Send, E: From<MemberCallError> + Display + Send>(
        &self,
        call: &'static str,
        ip: IpAddr,
        request: impl Future<Output = Result<T, E>> + Send,
    ) -> impl Future<Output = Result<T, E>> + Send;
}

/// A [`Members`] client whose requests pass through an [`Interceptor`].
#[derive(Clone, Debug)]
pub struct Intercepted<M, I> {
    inner: M,
    interceptor: I,
}

impl<M, I> Intercepted<M, I> {
    /// Wraps `inner`.
    pub fn new(inner: M, interceptor: I) -> Self {
        Self { inner, interceptor }
    }
}

impl<M: Members, I: Interceptor> Members for Intercepted<M, I> {
    async fn fetch_status(&self, ip: IpAddr) -> Result<MemberReport, MemberCallError> {
        self.interceptor
            .around("ask-server", ip, self.inner.fetch_status(ip))
            .await
    }

    async fn bootstrap(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: BootstrapRequest,
    ) -> Result<(), MemberCommandError> {
        let form = self.inner.bootstrap(ip, credential, request);
        self.interceptor.around("form-server", ip, form).await
    }

    async fn fetch_backup_status(&self, ip: IpAddr) -> Result<BackupPage, MemberCallError> {
        self.interceptor
            .around("ask-backup", ip, self.inner.fetch_backup_status(ip))
            .await
    }

    async fn fetch_old_status(&self, address: SocketAddr) -> Result<OldReport, MemberCallError> {
        let report = self.inner.fetch_old_status(address);
        self.interceptor
            .around("ask-old-server", address.ip(), report)
            .await
    }

    async fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest,
    ) -> Result<(), MemberCommandError> {
        let moved = self.inner.move_vote(ip, credential, request);
        self.interceptor.around("move-vote", ip, moved).await
    }

    async fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &MembershipChange,
    ) -> Result<(), MemberCommandError> {
        let reconfigure = self.inner.reconfigure(ip, credential, change);
        self.interceptor
            .around("reconfigure-server", ip, reconfigure)
            .await
    }

    async fn survey(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: SurveyRequest,
    ) -> Result<Survey, MemberCommandError> {
        let answer = self.inner.survey(ip, credential, request);
        self.interceptor.around("survey-sites", ip, answer).await
    }

    async fn write_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        write: &RegistryWrite,
    ) -> Result<(), MemberCommandError> {
        let answer = self.inner.write_registry(ip, credential, write);
        self.interceptor.around("write-registry", ip, answer).await
    }

    async fn transfer_leadership(
        &self,
        ip: IpAddr,
        credential: &Credential,
        target: u8,
    ) -> Result<(), MemberCommandError> {
        let answer = self.inner.transfer_leadership(ip, credential, target);
        self.interceptor
            .around("transfer-leadership", ip, answer)
            .await
    }

    async fn fetch_load(
        &self,
        ip: IpAddr,
        credential: &Credential,
    ) -> Result<LoadPage, MemberCommandError> {
        let answer = self.inner.fetch_load(ip, credential);
        self.interceptor
            .around("count-connections", ip, answer)
            .await
    }

    async fn shed(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: ShedRequest,
    ) -> Result<ShedReply, MemberCommandError> {
        let answer = self.inner.shed(ip, credential, request);
        self.interceptor
            .around("shed-connections", ip, answer)
            .await
    }

    async fn protect_sessions(
        &self,
        ip: IpAddr,
        credential: &Credential,
        enabled: bool,
    ) -> Result<ProtectionReply, MemberCommandError> {
        let answer = self.inner.protect_sessions(ip, credential, enabled);
        self.interceptor
            .around("protect-sessions", ip, answer)
            .await
    }

    async fn tenant_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        claim: &RootClaim,
    ) -> Result<Registry, MemberCommandError> {
        let answer = self.inner.tenant_registry(ip, credential, claim);
        self.interceptor.around("ask-tenants", ip, answer).await
    }

    async fn apply_tenant(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: &TenantRequest,
    ) -> Result<TenantReply, MemberCommandError> {
        let answer = self.inner.apply_tenant(ip, credential, request);
        self.interceptor.around("apply-tenant", ip, answer).await
    }
}
