//! Places failpoints before and after each request to a server.

use std::net::{IpAddr, SocketAddr};

use quorate_admin::BackupPage;

use super::{Failpoints, Fault, When};
use crate::members::{
    Beginning, Change, Credential, MemberReport, Members, OldReport, Silence, Undone, VoteRequest,
};

/// Wraps a `Members` client with a failpoint before and after each request.
#[derive(Clone, Debug)]
pub struct FailpointMembers<M> {
    inner: M,
    failpoints: Failpoints,
}

impl<M> FailpointMembers<M> {
    /// Wraps `inner` with the given failpoints.
    pub fn new(inner: M, failpoints: Failpoints) -> Self {
        Self { inner, failpoints }
    }
}

impl From<Fault> for Silence {
    fn from(fault: Fault) -> Self {
        Self::Unaskable(fault.to_string())
    }
}

impl From<Fault> for Undone {
    fn from(fault: Fault) -> Self {
        Silence::from(fault).into()
    }
}

impl<M: Members> Members for FailpointMembers<M> {
    async fn ask(&self, ip: IpAddr) -> Result<MemberReport, Silence> {
        self.failpoints.hit(When::Before, "ask-server").await?;
        let report = self.inner.ask(ip).await?;
        self.failpoints.hit(When::After, "ask-server").await?;
        Ok(report)
    }

    async fn form(
        &self,
        ip: IpAddr,
        credential: &Credential,
        beginning: Beginning<'_>,
    ) -> Result<(), Undone> {
        self.failpoints.hit(When::Before, "form-server").await?;
        self.inner.form(ip, credential, beginning).await?;
        self.failpoints.hit(When::After, "form-server").await?;
        Ok(())
    }

    async fn ask_backup(&self, ip: IpAddr) -> Result<BackupPage, Silence> {
        self.failpoints.hit(When::Before, "ask-backup").await?;
        let report = self.inner.ask_backup(ip).await?;
        self.failpoints.hit(When::After, "ask-backup").await?;
        Ok(report)
    }

    async fn ask_old(&self, address: SocketAddr) -> Result<OldReport, Silence> {
        self.failpoints.hit(When::Before, "ask-old-server").await?;
        let report = self.inner.ask_old(address).await?;
        self.failpoints.hit(When::After, "ask-old-server").await?;
        Ok(report)
    }

    async fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest<'_>,
    ) -> Result<(), Undone> {
        self.failpoints.hit(When::Before, "move-vote").await?;
        self.inner.move_vote(ip, credential, request).await?;
        self.failpoints.hit(When::After, "move-vote").await?;
        Ok(())
    }

    async fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &Change,
    ) -> Result<(), Undone> {
        let call = "reconfigure-server";
        self.failpoints.hit(When::Before, call).await?;
        self.inner.reconfigure(ip, credential, change).await?;
        self.failpoints.hit(When::After, call).await?;
        Ok(())
    }
}
