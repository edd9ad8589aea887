//! The names of the objects of an ensemble, and the DNS names of its pods.

use quorate_crd::Listener;

use super::ValidatedEnsemble;
use super::observers::ObserverGroup;
use super::tls::CertificateSource;

/// Name of the container that runs the server.
pub(in crate::ensemble) const SERVER_CONTAINER: &str = "quorate";

/// Name of the sidecar container that runs the backup agent.
pub(in crate::ensemble) const BACKUP_CONTAINER: &str = "backup";

/// Name of the init container that restores a backup.
pub(in crate::ensemble) const RESTORE_CONTAINER: &str = "restore";

impl ValidatedEnsemble {
    /// Name of a voter's pod, whose ordinal is the server id minus one.
    pub fn pod_of(&self, server_id: u8) -> String {
        format!("{}-{}", self.voter_set_name(), server_id.saturating_sub(1))
    }

    /// Name of the EndpointSlice that adds the new servers to a Service of the migrated ensemble.
    pub fn slice_name(&self, service: &str) -> String {
        format!("{service}-quorate-{}", self.name)
    }

    /// The fully qualified DNS name of `pod` under the headless Service, which servers use to reach each other.
    pub fn host_of(&self, pod: &str) -> String {
        format!("{pod}.{}", self.service_host(&self.peers_name()))
    }

    /// The fully qualified DNS name of a Service in the ensemble's namespace.
    pub fn service_host(&self, service: &str) -> String {
        let (namespace, domain) = (&self.namespace, &self.cluster_domain);
        format!("{service}.{namespace}.svc.{domain}")
    }

    /// Name of the voters' StatefulSet.
    pub fn voter_set_name(&self) -> String {
        format!("{}-voter", self.name)
    }

    /// Name of a zone's observer StatefulSet, and also of that zone's client Service.
    pub fn observer_set_name(&self, zone: &str) -> String {
        format!("{}-observer-{zone}", self.name)
    }

    /// Name of the pod of an observer.
    pub fn observer_pod(&self, group: &ObserverGroup, server_id: u8) -> String {
        let ordinal = server_id.saturating_sub(group.id_base);
        format!("{}-{ordinal}", self.observer_set_name(&group.zone))
    }

    /// Name of the PodDisruptionBudget of the observers.
    pub fn observer_budget_name(&self) -> String {
        format!("{}-observer", self.name)
    }

    /// Name of the headless Service that gives each pod its DNS name.
    pub fn peers_name(&self) -> String {
        format!("{}-peers", self.name)
    }

    /// Name of the Service for clients.
    pub fn client_name(&self) -> String {
        format!("{}-client", self.name)
    }

    /// Name of the Service of a listener.
    pub fn listener_name(&self, listener: &Listener) -> String {
        format!("{}-listener-{}", self.name, listener.name)
    }

    /// Names of all Services that the ensemble should have.
    pub fn service_names(&self) -> Vec<String> {
        let zones = self.observers.groups.iter();
        let zones = zones.map(|group| self.observer_set_name(&group.zone));
        let listeners = self.listeners.iter();
        zones
            .chain(listeners.map(|listener| self.listener_name(listener)))
            .chain([self.peers_name(), self.client_name()])
            .collect()
    }

    /// Name of the PersistentVolumeClaim of a voter's data volume.
    pub fn claim_of(&self, server_id: u8) -> String {
        self.storage.claim_of(&self.pod_of(server_id))
    }

    /// Name of the NetworkPolicy that covers all servers of the ensemble.
    pub fn network_policy_name(&self) -> String {
        format!("{}-servers", self.name)
    }

    /// Name of the Secret with the server certificate, which depends on the certificate's source.
    pub fn tls_secret_name(&self) -> String {
        match &self.tls.source {
            CertificateSource::Operator => format!("{}-tls", self.name),
            CertificateSource::Secret(name) => name.clone(),
            CertificateSource::Issuer(_) => format!("{}-tls-issued", self.name),
        }
    }

    /// Name of the Secret with the CA that the operator creates for the ensemble.
    pub fn authority_secret_name(&self) -> String {
        format!("{}-ca", self.name)
    }

    /// Name of the ConfigMap with `zoo.cfg`.
    pub fn config_name(&self) -> String {
        format!("{}-config", self.name)
    }
}
