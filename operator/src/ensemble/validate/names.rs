//! The names of the objects of an ensemble, and the DNS names of its pods.

use crate::ensemble::membership::Membership;
use crate::members::MemberReport;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use quorate_crd::Listener;

use super::ValidatedEnsemble;
use super::observers::ObserverGroup;
use super::tls::CertificateSource;

/// Number of addresses among which the nodes are divided. One more combines all but the first.
pub(in crate::ensemble) const ADDRESS_COUNT: usize = 3;

/// Name of the container that runs the server.
pub(in crate::ensemble) const SERVER_CONTAINER: &str = "quorate";

/// Name of the sidecar container that runs the backup agent.
pub(in crate::ensemble) const BACKUP_CONTAINER: &str = "backup";

/// Name of the init container that restores a backup.
pub(in crate::ensemble) const RESTORE_CONTAINER: &str = "restore";

/// The end of the name of the Secret with the operator's certificates for TLS between servers.
pub(in crate::ensemble) const PEER_KEYS_SUFFIX: &str = "-peer-keys";

impl ValidatedEnsemble {
    /// `NAMESPACE/NAME`, which distinguishes the ensemble from its copies.
    pub fn home(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Whether `owner` is a deleted ensemble of the same name.
    pub fn is_successor_of(&self, owner: &OwnerReference) -> bool {
        let ours = &self.owner;
        (&owner.kind, &owner.name) == (&ours.kind, &ours.name) && owner.uid != ours.uid
    }

    /// Name of a voter's pod, whose ordinal is the server id minus one.
    pub fn pod_of(&self, server_id: u8) -> String {
        format!("{}-{}", self.voter_set_name(), server_id.saturating_sub(1))
    }

    /// Name of the EndpointSlice that adds the new servers to a Service of the migrated ensemble.
    pub fn slice_name(&self, service: &str) -> String {
        format!("{service}-quorate-{}", self.name)
    }

    /// The name under which other servers reach `pod`: from `site.host`, or else its name under the headless Service.
    pub fn host_of(&self, pod: &str) -> String {
        match self.site.as_ref().and_then(|site| site.host.as_ref()) {
            Some(template) => self.expand_placeholders(template, pod),
            None => self.cluster_host_of(pod),
        }
    }

    /// Whether a formed ensemble knows none of the hosts in the config of `report`, neither from its recorded membership nor as
    /// the server's own.
    pub fn has_unknown_members(&self, report: &MemberReport) -> bool {
        let recorded = self
            .recorded_membership
            .iter()
            .flat_map(Membership::server_lines);
        let known: Vec<&str> = recorded.map(|line| line.host()).collect();
        let (config, own) = (
            Membership::from(&report.config),
            self.host_of(&self.pod_of(report.server_id)),
        );
        let is_known = |host: &str| host == own || known.contains(&host);
        !known.is_empty()
            && !config.lines.is_empty()
            && !config.server_lines().any(|line| is_known(line.host()))
    }

    /// The fully qualified DNS name of `pod` under the headless Service.
    pub fn cluster_host_of(&self, pod: &str) -> String {
        format!("{pod}.{}", self.service_host(&self.peers_name()))
    }

    /// Replaces `{pod}`, `{namespace}` and `{id}` in `template`. If `pod` is a variable in a pod template, `{id}`
    /// stays: the server replaces it in `--pod-host`.
    pub fn expand_placeholders(&self, template: &str, pod: &str) -> String {
        let text = template.replace("{pod}", pod);
        let text = text.replace("{namespace}", &self.namespace);
        match self.id_of(pod) {
            Some(id) => text.replace("{id}", &id.to_string()),
            None => text,
        }
    }

    /// Returns the id of the server in `pod`; `None` if no StatefulSet of the ensemble has such a pod.
    fn id_of(&self, pod: &str) -> Option<u8> {
        let (set, ordinal) = pod.rsplit_once('-')?;
        let id_base = if set == self.voter_set_name() {
            1
        } else if set == self.backup_set_name() {
            self.backup_id()
        } else {
            let mut groups = self.observers.groups.iter();
            (groups.find(|group| set == self.observer_set_name(&group.zone))?).id_base
        };
        id_base.checked_add(ordinal.parse().ok()?)
    }

    /// Returns the pod names of the voters `voter_ids`, of the desired observers and of the backup observer.
    pub fn pod_names(&self, voter_ids: impl IntoIterator<Item = u8>) -> Vec<String> {
        let voters = voter_ids.into_iter().map(|id| self.pod_of(id));
        let observers = self.observers.groups.iter().flat_map(|group| {
            let pod = |id| self.observer_pod(group, id);
            group.desired_ids().map(pod)
        });
        let backup = self.backup.as_ref().map(|_| self.backup_pod());
        voters.chain(observers).chain(backup).collect()
    }

    /// Names of the Services of `site.podServices`, given the ids in the voters' StatefulSet.
    pub fn pod_service_names(&self, voter_ids: impl IntoIterator<Item = u8>) -> Vec<String> {
        match self.site.as_ref().and_then(|s| s.pod_services.as_ref()) {
            Some(_) => self.pod_names(voter_ids),
            None => Vec::new(),
        }
    }

    /// Names of the Services that `site.serviceExport` exports, given the ids in the voters' StatefulSet.
    pub fn exported_service_names(&self, voter_ids: impl IntoIterator<Item = u8>) -> Vec<String> {
        match self.site.as_ref().filter(|site| site.service_export) {
            Some(site) if site.pod_services.is_some() => self.pod_names(voter_ids),
            Some(_) => vec![self.peers_name()],
            None => Vec::new(),
        }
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
        quorate_crd::observer_set_name(&self.name, zone)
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

    /// Names of the Services for the connect strings.
    pub fn address_names(&self) -> Vec<String> {
        let name = |index| format!("{}-{index}", self.connect_name());
        (0..=ADDRESS_COUNT).map(name).collect()
    }

    /// Name of the ConfigMap with the connect strings.
    pub fn connect_name(&self) -> String {
        format!("{}-connect", self.name)
    }

    /// Whether the object "Kind name" only helps clients to connect. The ensemble is managed without it.
    pub fn is_convenience(&self, object: &str) -> bool {
        match object.split_once(' ') {
            Some(("ConfigMap", name)) => name == self.connect_name(),
            Some(("Service", name)) => self.address_names().iter().any(|own| own == name),
            _ => false,
        }
    }

    /// Name of the Service of a listener.
    pub fn listener_name(&self, listener: &Listener) -> String {
        format!("{}-listener-{}", self.name, listener.name)
    }

    /// Names of the Services that the ensemble should have, except those of single pods.
    pub fn service_names(&self) -> Vec<String> {
        let zones = self.observers.groups.iter();
        let zones = zones.map(|group| self.observer_set_name(&group.zone));
        let listeners = self.listeners.iter();
        zones
            .chain(listeners.map(|listener| self.listener_name(listener)))
            .chain([self.peers_name(), self.client_name()])
            .chain(self.address_names())
            .collect()
    }

    /// The command that deletes the claims of `pod` as soon as the pod is gone.
    pub fn claim_deletion_command(&self, pod: &str) -> String {
        let claims = self.volume_specs().map(|spec| spec.claim_of(pod));
        let (claims, namespace) = (Vec::from_iter(claims).join(" "), &self.namespace);
        format!("kubectl delete pvc {claims} -n {namespace} --wait=false")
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

    /// Name of the Secret with the CA that the operator signs with: the sites' shared one, or the ensemble's own.
    pub fn authority_secret_name(&self) -> String {
        (self.shared_ca()).map_or_else(|| format!("{}-ca", self.name), str::to_owned)
    }

    /// Name of the Secret with the operator's certificates and CAs for TLS between servers.
    pub fn peer_keys_name(&self) -> String {
        format!("{}{PEER_KEYS_SUFFIX}", self.name)
    }

    /// Name of the ConfigMap with `zoo.cfg`.
    pub fn config_name(&self) -> String {
        format!("{}-config", self.name)
    }
}
