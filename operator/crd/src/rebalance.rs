//! `spec.rebalance`, and the rules that the operator and the kubectl plugin share: among which servers to even out the
//! connections, and when.

use k8s_openapi::api::core::v1::Pod;
use kube::{KubeSchema, ResourceExt};
use serde::{Deserialize, Serialize};

use super::listeners::{Listener, ListenerServers};
use super::observers::{Observers, observer_set_name};
use super::status::{ZkEnsembleStatus, condition_type};

/// Label with the role of a server's pod: `voter`, `observer` or `backup`.
pub const ROLE_LABEL: &str = "quorate.dev/role";

/// Pod label with the zone that an observer serves.
pub const ZONE_LABEL: &str = "quorate.dev/zone";

/// Evens out the client connections of the servers behind each Service, after restarts and scaling.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Also moves sessions with ephemeral znodes, local sessions and clients of Keeper's dialect. They may lose their
    /// leadership or their session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_sensitive: bool,

    /// Name of the listener that the clients use. By default, they use `NAME-client` and the Services of the zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 20))]
    pub listener: Option<String>,
}

/// The servers behind one Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool {
    /// Name of the Service.
    pub service: String,
    servers: ListenerServers,
    zone: Option<String>,
}

impl Pool {
    /// Whether the Service routes clients to `pod`, a pod of the ensemble, while that is ready.
    pub fn contains(&self, pod: &Pod) -> bool {
        let label = |key| pod.labels().get(key).map(String::as_str);
        let roles: &[&str] = match self.servers {
            ListenerServers::Voters => &["voter"],
            ListenerServers::Observers => &["observer"],
            ListenerServers::All => &["voter", "observer"],
        };
        label(ROLE_LABEL).is_some_and(|role| roles.contains(&role))
            && (self.zone.is_none() || self.zone.as_deref() == label(ZONE_LABEL))
    }
}

impl Rebalance {
    /// Returns the pools of the ensemble `name`, which share no server. `None` if the listener does not exist.
    pub fn pools(
        &self,
        name: &str,
        listeners: &[Listener],
        observers: Option<&Observers>,
    ) -> Option<Vec<Pool>> {
        let pool = |suffix: String, servers| Pool {
            service: format!("{name}-{suffix}"),
            servers,
            zone: None,
        };
        if let Some(wanted) = &self.listener {
            let listener = listeners.iter().find(|listener| listener.name == *wanted)?;
            return Some(vec![pool(format!("listener-{wanted}"), listener.servers)]);
        }
        let zones = observers.into_iter().flat_map(|observers| &observers.zones);
        let zones = zones.map(|zone| Pool {
            service: observer_set_name(name, &zone.name),
            servers: ListenerServers::Observers,
            zone: Some(zone.name.clone()),
        });
        let voters = pool("client".to_owned(), ListenerServers::Voters);
        Some([voters].into_iter().chain(zones).collect())
    }
}

impl ZkEnsembleStatus {
    /// Returns why no clients may be moved now, if the ensemble is unhealthy or is being changed. `generation` is that
    /// of the object.
    pub fn unsettled_reason(&self, generation: Option<i64>) -> Option<&'static str> {
        let holds = |kind| (self.conditions.iter()).any(|c| c.type_ == kind && c.status == "True");
        let mut zones = self.observers.iter().flat_map(|observers| &observers.zones);
        if self.observed_generation != generation {
            Some("the operator has not seen its latest spec")
        } else if !holds(condition_type::READY) || !holds(condition_type::QUORUM_AVAILABLE) {
            Some("it is not ready")
        } else if self.operation.is_some() {
            Some("an operation is in progress")
        } else if zones.any(|zone| zone.ready != zone.desired || zone.current != zone.desired) {
            Some("its observers are not all ready")
        } else {
            None
        }
    }

    /// Whether `pods`, the pods of the ensemble, include as many voters and observers as the status counts.
    pub fn has_all_servers(&self, pods: &[Pod]) -> bool {
        let all = Pool {
            service: String::new(),
            servers: ListenerServers::All,
            zone: None,
        };
        let voters = self.voters.as_ref().map_or(0, |voters| voters.current);
        let observers = self
            .observers
            .as_ref()
            .map_or(0, |observers| observers.replicas);
        usize::try_from(voters + observers)
            .is_ok_and(|count| pods.iter().filter(|pod| all.contains(pod)).count() >= count)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fixtures::listener;

    /// Returns each Service with the indexes of its pods among a voter, two observers and the backup pod.
    fn members(rebalance: &Rebalance) -> Option<Vec<(String, Vec<usize>)>> {
        let pods = [
            ("voter", "a"),
            ("observer", "a"),
            ("observer", "b"),
            ("backup", "a"),
        ]
        .map(|(role, zone)| {
            let labels = json!({ROLE_LABEL: role, ZONE_LABEL: zone});
            serde_json::from_value::<Pod>(json!({"metadata": {"labels": labels}})).unwrap()
        });
        let observers =
            serde_json::from_value(json!({"zones": [{"name": "a"}, {"name": "b"}]})).unwrap();
        let edge = Listener {
            servers: ListenerServers::All,
            ..listener()
        };
        let pools = rebalance.pools("demo", &[edge], Some(&observers))?;
        let indexes = |pool: &Pool| (0..4).filter(|i| pool.contains(&pods[*i])).collect();
        Some(
            pools
                .iter()
                .map(|pool| (pool.service.clone(), indexes(pool)))
                .collect(),
        )
    }

    #[test]
    fn pools_are_the_default_services_or_the_named_listener_and_never_include_the_backup_pod() {
        let expected = [
            ("demo-client", 0),
            ("demo-observer-a", 1),
            ("demo-observer-b", 2),
        ];
        let expected = expected.map(|(service, pod)| (service.to_owned(), vec![pod]));
        assert_eq!(members(&Rebalance::default()).unwrap(), expected);
        let through = |name: &str| Rebalance {
            listener: Some(name.to_owned()),
            ..Rebalance::default()
        };
        assert_eq!(
            members(&through("edge")).unwrap(),
            [("demo-listener-edge".to_owned(), vec![0, 1, 2])]
        );
        assert_eq!(members(&through("other")), None);
    }

    #[test]
    fn ensemble_is_unsettled_with_a_stale_status_an_operation_or_a_missing_server() {
        let is_settled = |path: &str, value: Value| {
            let condition = |kind| {
                json!({
                    "type": kind, "status": "True", "reason": "R", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
                })
            };
            let zone = json!({"name": "a", "idBase": 32, "desired": 2, "current": 2, "ready": 2});
            let mut status = json!({
                "observedGeneration": 4, "conditions": [condition("Ready"), condition("QuorumAvailable")], "operation": null,
                "observers": {"replicas": 2, "readyReplicas": 2, "summary": "", "selector": "", "zones": [zone]},
            });
            *status.pointer_mut(path).unwrap() = value;
            serde_json::from_value::<ZkEnsembleStatus>(status)
                .unwrap()
                .unsettled_reason(Some(4))
                .is_none()
        };
        assert!(is_settled("/operation", Value::Null));
        assert!(!is_settled("/observedGeneration", json!(3)));
        assert!(!is_settled("/conditions/0/status", json!("False")));
        assert!(!is_settled("/conditions/1/status", json!("Unknown")));
        assert!(!is_settled(
            "/operation",
            json!({"type": "RollingUpdate", "step": ""})
        ));
        assert!(!is_settled("/observers/zones/0/ready", json!(1)));
        assert!(!is_settled("/observers/zones/0/current", json!(3)));
    }
}
