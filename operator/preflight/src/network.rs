//! Evaluates whether NetworkPolicies let the old and the new servers reach each other during a migration.
//!
//! A policy peer that cannot be evaluated here, such as an `ipBlock`, is assumed to allow the traffic. If it does not,
//! the new servers never get in sync, which also blocks the switchover.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use kube::core::{Selector, SelectorExt};
use quorate_crd::ENSEMBLE_LABEL;
use serde_json::{Value, json};

use crate::{Installation, PEER_PORTS};

/// The label that Kubernetes sets to the name of each namespace.
pub const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";

type Labels = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    fn as_str(self) -> &'static str {
        match self {
            Self::Ingress => "Ingress",
            Self::Egress => "Egress",
        }
    }
}

fn selects(selector: Option<&LabelSelector>, labels: &Labels) -> bool {
    let selector = selector.and_then(|selector| Selector::try_from(selector.clone()).ok());
    selector.is_none_or(|selector| selector.matches(labels))
}

/// Whether any entry matches. As in a NetworkPolicy rule, a missing or empty list matches everything.
fn any_or_empty<T>(list: Option<&Vec<T>>, predicate: impl Fn(&T) -> bool) -> bool {
    list.is_none_or(|list| list.is_empty() || list.iter().any(predicate))
}

fn has_port(entry: &NetworkPolicyPort, port: i32) -> bool {
    let is_tcp = entry.protocol.as_deref().is_none_or(|name| name == "TCP");
    is_tcp
        && match entry.port {
            Some(IntOrString::Int(first)) => {
                (first..=entry.end_port.unwrap_or(first)).contains(&port)
            }
            Some(IntOrString::String(_)) | None => true,
        }
}

impl Installation {
    fn pod_labels(&self) -> Labels {
        let metadata = self
            .set
            .spec
            .as_ref()
            .and_then(|s| s.template.metadata.as_ref());
        metadata.and_then(|m| m.labels.clone()).unwrap_or_default()
    }

    fn has_peer(&self, peer: &NetworkPolicyPeer, labels: &Labels) -> bool {
        let namespaces = peer.namespace_selector.as_ref();
        let named = namespaces.and_then(|s| s.match_labels.as_ref()?.get(NAMESPACE_LABEL));
        named.is_none_or(|name| Some(name) == self.set.metadata.namespace.as_ref())
            && selects(peer.pod_selector.as_ref(), labels)
    }

    fn allows(
        &self,
        policy: &NetworkPolicy,
        direction: Direction,
        other: &Labels,
        port: i32,
    ) -> bool {
        let matches = |peers: Option<&Vec<NetworkPolicyPeer>>,
                       ports: Option<&Vec<NetworkPolicyPort>>| {
            any_or_empty(peers, |peer| self.has_peer(peer, other))
                && any_or_empty(ports, |entry| has_port(entry, port))
        };
        policy.spec.as_ref().is_some_and(|spec| match direction {
            Direction::Ingress => {
                let mut rules = spec.ingress.iter().flatten();
                rules.any(|rule| matches(rule.from.as_ref(), rule.ports.as_ref()))
            }
            Direction::Egress => {
                let mut rules = spec.egress.iter().flatten();
                rules.any(|rule| matches(rule.to.as_ref(), rule.ports.as_ref()))
            }
        })
    }

    /// Returns a policy that isolates the old pods in `direction`, unless the policies allow the pods labelled `new` on
    /// both peer ports.
    fn isolating_policy(&self, direction: Direction, new: &Labels) -> Option<&NetworkPolicy> {
        let old = self.pod_labels();
        let isolating = self.policies.iter().filter(|policy| {
            policy.spec.as_ref().is_some_and(|spec| {
                let mut types = spec.policy_types.iter().flatten();
                selects(spec.pod_selector.as_ref(), &old) && types.any(|t| t == direction.as_str())
            })
        });
        let isolating: Vec<&NetworkPolicy> = isolating.collect();
        let is_open = |port: i32| {
            isolating
                .iter()
                .any(|p| self.allows(p, direction, new, port))
        };
        isolating
            .first()
            .copied()
            .filter(|_| !PEER_PORTS.into_iter().all(is_open))
    }

    /// Returns the name of a NetworkPolicy that blocks peer traffic between the old pods and pods labelled `new`.
    pub(crate) fn blocking_policy(&self, new: &Labels) -> Option<String> {
        let ingress = self.isolating_policy(Direction::Ingress, new);
        let policy = ingress.or_else(|| self.isolating_policy(Direction::Egress, new));
        policy.map(ResourceExt::name_any)
    }

    /// Builds a NetworkPolicy that allows peer traffic between the old pods and those of `ensemble`; `None` if nothing
    /// is blocked. The policy lists only the blocked directions, because listing a direction isolates the pods in it.
    pub fn missing_policy(&self, ensemble: &str, new: &Labels) -> Option<Value> {
        let peers = json!([{"podSelector": {"matchLabels": {ENSEMBLE_LABEL: ensemble}}}]);
        let ports = PEER_PORTS.map(|port| json!({"port": port}));
        let mut spec = serde_json::Map::new();
        let mut types = Vec::new();
        for (direction, field, side) in [
            (Direction::Ingress, "ingress", "from"),
            (Direction::Egress, "egress", "to"),
        ] {
            if self.isolating_policy(direction, new).is_some() {
                types.push(direction.as_str());
                spec.insert(field.to_owned(), json!([{side: peers, "ports": ports}]));
            }
        }
        types.first()?;
        spec.insert("policyTypes".to_owned(), json!(types));
        spec.insert(
            "podSelector".to_owned(),
            json!(self.set.spec.as_ref()?.selector),
        );
        Some(json!({
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": format!("{ensemble}-migration"), "namespace": self.set.metadata.namespace},
            "spec": spec,
        }))
    }
}
