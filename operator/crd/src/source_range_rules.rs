//! The rules that a new load balancer names its source ranges. One that an object already has may stay without them, so that
//! the object can still be updated.

use kube::core::Rule;

const REMEDY: &str = "a new LoadBalancer in listeners or site.podServices needs sourceRanges, because it is public on most clouds: \
                      list the ranges that may connect, or write 0.0.0.0/0 for all";

/// A CEL expression that is true if the listener or the `podServices` at `path` is a load balancer for all sources.
fn is_open(path: &str) -> String {
    format!(
        "({path}.type == 'LoadBalancer' && (!has({path}.sourceRanges) || size({path}.sourceRanges) == 0))"
    )
}

fn has_open_pod_services(object: &str) -> String {
    let path = format!("{object}.spec.site.podServices");
    format!(
        "(has({object}.spec.site) && has({path}) && {})",
        is_open(&path)
    )
}

/// Applies to a creation, at which an object never has a status.
pub(crate) fn at_creation() -> Rule {
    Rule::new(format!(
        "has(self.status) || (!{} && (!has(self.spec.listeners) || !self.spec.listeners.exists(one, {})))",
        has_open_pod_services("self"),
        is_open("one")
    ))
    .message(REMEDY)
}

pub(crate) fn at_update() -> Rule {
    Rule::new(format!(
        "(!{} || {}) && (!has(self.spec.listeners) || self.spec.listeners.all(one, !{} || \
         (has(oldSelf.spec.listeners) && oldSelf.spec.listeners.exists(old, old.name == one.name && {}))))",
        has_open_pod_services("self"),
        has_open_pod_services("oldSelf"),
        is_open("one"),
        is_open("old")
    ))
    .message(REMEDY)
}
