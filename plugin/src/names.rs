//! Parses the names of an ensemble's pods into server ids and observer zones. Does no I/O.

use quorate_crd::{ZkEnsemble, observer_set_name};

/// Recognizes the names of one ensemble's pods and StatefulSets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodNameParser {
    ensemble: String,
    /// Each observer zone with the server id of its pod 0, or `None` if the operator has not assigned ids yet.
    zones: Vec<(String, Option<u8>)>,
}

/// The server id and observer zone derived from a pod name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedPodName {
    /// The server id; `None` if the operator has not yet assigned ids to the observer's zone.
    pub id: Option<u8>,
    /// Zone of an observer; `None` for voters.
    pub zone: Option<String>,
}

impl PodNameParser {
    /// Collects the ensemble's name and its observer zones from the spec and status.
    #[must_use]
    pub fn for_ensemble(object: &ZkEnsemble) -> Self {
        let status = object.status.as_ref();
        let on_record = status.and_then(|status| status.observers.as_ref());
        let mut zones: Vec<(String, Option<u8>)> = on_record
            .into_iter()
            .flat_map(|observers| &observers.zones)
            .map(|zone| (zone.name.clone(), Some(zone.id_base)))
            .collect();
        let wanted = object.spec.observers.iter().flat_map(|o| &o.zones);
        for zone in wanted {
            if zones.iter().all(|(name, _)| *name != zone.name) {
                zones.push((zone.name.clone(), None));
            }
        }
        Self {
            ensemble: object.metadata.name.clone().unwrap_or_default(),
            zones,
        }
    }

    /// Parses a pod name. Returns `None` if the pod is not a voter or observer of this ensemble.
    #[must_use]
    pub fn parse(&self, pod: &str) -> Option<ParsedPodName> {
        let rest = pod.strip_prefix(self.ensemble.as_str())?;
        if let Some(ordinal) = rest.strip_prefix("-voter-").and_then(ordinal) {
            return Some(ParsedPodName {
                id: ordinal.checked_add(1),
                zone: None,
            });
        }
        self.zones.iter().find_map(|(zone, base)| {
            let set = observer_set_name(&self.ensemble, zone);
            let tail = pod.strip_prefix(set.as_str())?.strip_prefix('-')?;
            let ordinal = ordinal(tail)?;
            Some(ParsedPodName {
                id: base.and_then(|base| base.checked_add(ordinal)),
                zone: Some(zone.clone()),
            })
        })
    }

    /// Whether `set` is the name of one of this ensemble's voter or observer StatefulSets.
    #[must_use]
    pub fn has_set(&self, set: &str) -> bool {
        self.parse(&format!("{set}-0")).is_some()
    }
}

/// Returns the name of the pod that runs the backup agent of `ensemble`.
pub(crate) fn backup_pod(ensemble: &str) -> String {
    format!("{ensemble}-backup-0")
}

/// Parses the ordinal suffix of a StatefulSet pod name. Accepts digits only, without a sign.
fn ordinal(text: &str) -> Option<u8> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names() -> PodNameParser {
        let object = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": "orders" },
            "spec": {
                "voters": { "storage": { "size": "1Gi" } },
                "observers": { "replicas": 2, "zones": [{ "name": "a" }, { "name": "new" }] },
            },
            "status": { "observers": {
                "replicas": 1, "readyReplicas": 1, "summary": "1/2", "selector": "x",
                "zones": [{ "name": "a", "idBase": 64, "desired": 1, "current": 1, "ready": 1 }],
            } },
        });
        PodNameParser::for_ensemble(&serde_json::from_value(object).unwrap())
    }

    #[test]
    fn pod_name_parses_to_server_id_and_zone() {
        let read = |pod| names().parse(pod).map(|named| (named.id, named.zone));
        assert_eq!(read("orders-voter-2"), Some((Some(3), None)));
        let zone = |name: &str| Some(name.to_owned());
        assert_eq!(read("orders-observer-a-1"), Some((Some(65), zone("a"))));
        assert_eq!(read("orders-observer-new-0"), Some((None, zone("new"))));
    }

    #[test]
    fn foreign_or_malformed_pod_name_parses_to_none() {
        for pod in [
            "orders-voter-",
            "orders-voter-x",
            "orders-voter-+1",
            "orders-observer-b-0",
            // A voter of a different ensemble, named `orders-observer-a`.
            "orders-observer-a-voter-0",
            "invoices-voter-0",
            "orders",
        ] {
            assert_eq!(names().parse(pod), None, "{pod}");
        }
    }
}
