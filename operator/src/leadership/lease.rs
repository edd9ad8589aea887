//! Acquires, renews and releases the operators' Lease through the Kubernetes API.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{Api, PostParams};
use tokio::time::{sleep, timeout};

use super::candidate::{
    Candidate, ElectionRecord, LEASE_DURATION, LeaseAction, RENEW_DEADLINE, RENEW_INTERVAL,
};
use crate::error::{ApiResultExt, ReconcileError};

/// Timeout of one attempt to acquire or renew the Lease, short enough for a retry within `RENEW_DEADLINE`.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// This process's handle on the operators' leader election.
pub struct Leadership {
    api: Api<Lease>,
    namespace: String,
    name: String,
    clock: Box<dyn Fn() -> Duration + Send + Sync>,
    candidate: Mutex<Candidate>,
}

impl Leadership {
    /// Creates a candidate for the Lease `name` in `namespace`. The identity `me` must never be used by another
    /// process.
    pub fn new(client: Client, namespace: &str, name: &str, me: String) -> Self {
        let started = Instant::now();
        Self::with_clock(client, namespace, name, me, move || started.elapsed())
    }

    /// Like [`Self::new`], but with a custom monotonic clock that returns the time elapsed since a fixed point.
    pub fn with_clock(
        client: Client,
        namespace: &str,
        name: &str,
        me: String,
        clock: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            clock: Box::new(clock),
            candidate: Mutex::new(Candidate::new(me)),
        }
    }

    /// Returns the Lease's `namespace/name`, which identifies this operator installation in the cluster.
    pub fn lease_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    fn candidate(&self) -> MutexGuard<'_, Candidate> {
        // Ignore poisoning: no operation under this lock leaves the candidate half updated.
        self.candidate
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Duration {
        (self.clock)()
    }

    /// Whether this process holds the Lease, judged by its last renewal and without an API call.
    pub fn holds(&self) -> bool {
        self.candidate().holds(self.now())
    }

    /// Waits until this process holds the Lease.
    pub async fn acquire(&self) {
        let mut reported = false;
        loop {
            self.try_once().await;
            if self.holds() {
                tracing::info!(lease = %self.name, "this operator holds the Lease and is active");
                return;
            }
            if !reported {
                reported = true;
                tracing::info!(lease = %self.name, "another operator is active; waiting for the Lease");
            }
            sleep(RENEW_INTERVAL).await;
        }
    }

    /// Keeps renewing the Lease, and returns only when it is lost.
    pub async fn renew_until_lost(&self) {
        while self.holds() {
            sleep(RENEW_INTERVAL).await;
            self.try_once().await;
        }
        tracing::error!(lease = %self.name, "lost the Lease; stopping");
    }

    /// Makes one attempt to acquire or renew the Lease, with a timeout. Failures are only logged.
    async fn try_once(&self) {
        match timeout(ATTEMPT_TIMEOUT, self.acquire_or_renew()).await {
            Ok(Ok(())) => {}
            Ok(Err(kube::Error::Api(status))) if status.code == 409 => {
                tracing::debug!(lease = %self.name, "another operator took the Lease first");
            }
            Ok(Err(error)) => {
                tracing::warn!(lease = %self.name, %error, "cannot read or write the Lease")
            }
            Err(_) => tracing::warn!(lease = %self.name, "the API server does not answer in time"),
        }
    }

    async fn acquire_or_renew(&self) -> Result<(), kube::Error> {
        let found = self.api.get_opt(&self.name).await?;
        let record = found.as_ref().map(record_of);
        let action = self.candidate().decide(record, self.now());
        let (transitions, takes) = match action {
            LeaseAction::Acquire { transitions } => (transitions, true),
            LeaseAction::Renew { transitions } => (transitions, false),
            LeaseAction::Wait => return Ok(()),
        };
        let sent = self.now();
        let acquired = found
            .as_ref()
            .and_then(|lease| lease.spec.as_ref()?.acquire_time.clone())
            .filter(|_| !takes);
        let lease = self.build_lease(found, Some(self.candidate().name()), transitions, acquired);
        self.write(&lease).await?;
        self.candidate().record_renewal(sent);
        Ok(())
    }

    /// Builds the Lease object to write. It keeps the `resourceVersion` of `found`, so the write fails after a
    /// concurrent update.
    fn build_lease(
        &self,
        found: Option<Lease>,
        holder: Option<&str>,
        transitions: i32,
        acquired: Option<MicroTime>,
    ) -> Lease {
        let now = MicroTime(Timestamp::now());
        let metadata = found.map_or_else(
            || ObjectMeta {
                name: Some(self.name.clone()),
                ..ObjectMeta::default()
            },
            |lease| lease.metadata,
        );
        let lasts = i32::try_from(LEASE_DURATION.as_secs()).ok();
        Lease {
            metadata,
            spec: Some(LeaseSpec {
                holder_identity: holder.map(str::to_owned),
                lease_duration_seconds: lasts,
                acquire_time: Some(acquired.unwrap_or_else(|| now.clone())),
                renew_time: Some(now),
                lease_transitions: Some(transitions),
                ..LeaseSpec::default()
            }),
        }
    }

    async fn write(&self, lease: &Lease) -> Result<(), kube::Error> {
        let params = PostParams::default();
        if lease.metadata.resource_version.is_some() {
            self.api.replace(&self.name, &params, lease).await?;
        } else {
            self.api.create(&params, lease).await?;
        }
        Ok(())
    }

    /// Rereads the Lease to confirm that this process still holds it. Call this right before an action that two
    /// operators must not both take.
    ///
    /// # Errors
    /// Fails with [`ReconcileError::NotLeading`] if the Lease is lost, or with an API error if it cannot be read.
    pub async fn confirm(&self) -> Result<(), ReconcileError> {
        let found = self
            .api
            .get_opt(&self.name)
            .await
            .api_context("read the Lease of the operators")?;
        let holder = found.as_ref().and_then(|lease| record_of(lease).holder);
        let candidate = self.candidate();
        if holder.as_deref() == Some(candidate.name()) && candidate.holds(self.now()) {
            Ok(())
        } else {
            Err(ReconcileError::NotLeading { holder })
        }
    }

    /// Releases the Lease, so that the next operator need not wait for it to expire.
    pub async fn release(&self) {
        if !self.holds() {
            return;
        }
        let given = timeout(RENEW_DEADLINE, async {
            let found = self.api.get_opt(&self.name).await?;
            let Some(record) = found.as_ref().map(record_of) else {
                return Ok(());
            };
            if record.holder.as_deref() != Some(self.candidate().name()) {
                return Ok(());
            }
            let lease = self.build_lease(found, None, record.transitions, None);
            self.write(&lease).await
        });
        match given.await {
            Ok(Ok(())) => tracing::info!(lease = %self.name, "released the Lease"),
            Ok(Err(error)) => {
                tracing::warn!(lease = %self.name, %error, "cannot release the Lease")
            }
            Err(_) => tracing::warn!(lease = %self.name, "cannot release the Lease in time"),
        }
    }
}

/// Extracts the leader election fields from a Lease object.
pub(super) fn record_of(lease: &Lease) -> ElectionRecord {
    let spec = lease.spec.as_ref();
    let holder = spec.and_then(|s| s.holder_identity.clone());
    let lasts = spec.and_then(|s| s.lease_duration_seconds);
    ElectionRecord {
        holder: holder.filter(|holder| !holder.is_empty()),
        renewed: spec
            .and_then(|s| s.renew_time.as_ref())
            .map(|time| time.0.to_string()),
        transitions: spec.and_then(|s| s.lease_transitions).unwrap_or(0),
        duration: lasts
            .and_then(|s| u64::try_from(s).ok())
            .map(Duration::from_secs),
    }
}
