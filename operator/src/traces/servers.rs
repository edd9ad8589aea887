//! Creates a trace span for each request to a server.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use opentelemetry::KeyValue;
use quorate_admin::BackupPage;

use super::{ReconcileTraces, end};
use crate::members::{
    Beginning, Change, Credential, MemberReport, Members, OldReport, Silence, Undone, VoteRequest,
};

/// Wraps a `Members` client with a trace span around each request.
#[derive(Clone, Debug)]
pub struct TracedMembers<M> {
    inner: M,
    traces: ReconcileTraces,
}

impl<M> TracedMembers<M> {
    /// Wraps `inner` so that its requests are recorded in `traces`.
    pub fn new(inner: M, traces: ReconcileTraces) -> Self {
        Self { inner, traces }
    }

    async fn traced<T, E: Display>(
        &self,
        call: &str,
        ip: IpAddr,
        answer: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let about = vec![KeyValue::new("server.address", ip.to_string())];
        let reconcile = self.traces.under_way();
        let span = reconcile.and_then(|of| self.traces.call(&of, call.to_owned(), about));
        let answer = answer.await;
        if let Some(span) = span {
            end(&span, answer.as_ref().err());
        }
        answer
    }
}

impl<M: Members> Members for TracedMembers<M> {
    async fn ask(&self, ip: IpAddr) -> Result<MemberReport, Silence> {
        self.traced("ask-server", ip, self.inner.ask(ip)).await
    }

    async fn form(
        &self,
        ip: IpAddr,
        credential: &Credential,
        beginning: Beginning<'_>,
    ) -> Result<(), Undone> {
        let form = self.inner.form(ip, credential, beginning);
        self.traced("form-server", ip, form).await
    }

    async fn ask_backup(&self, ip: IpAddr) -> Result<BackupPage, Silence> {
        self.traced("ask-backup", ip, self.inner.ask_backup(ip))
            .await
    }

    async fn ask_old(&self, address: SocketAddr) -> Result<OldReport, Silence> {
        let report = self.inner.ask_old(address);
        self.traced("ask-old-server", address.ip(), report).await
    }

    async fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest<'_>,
    ) -> Result<(), Undone> {
        let moved = self.inner.move_vote(ip, credential, request);
        self.traced("move-vote", ip, moved).await
    }

    async fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &Change,
    ) -> Result<(), Undone> {
        let reconfigure = self.inner.reconfigure(ip, credential, change);
        self.traced("reconfigure-server", ip, reconfigure).await
    }
}
