//! Describes how a pod differs from its StatefulSet's current template, in terms of the `ZkEnsemble` spec, so that a
//! restart can state its cause.
//!
//! Only values in the template are compared, because admission webhooks and Kubernetes itself add to pods.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec, PodTemplateSpec};
use quorate_crd::RESTARTED_AT_ANNOTATION;
use serde_json::{Value, json};

use crate::ensemble::build::{
    CONF_VOLUME, CONFIG_ANNOTATION, KNOWN_SETTINGS_ANNOTATION, KnownSettings, SETTINGS_ANNOTATION,
};
use crate::ensemble::validate::SERVER_CONTAINER;

/// The `PodSpec` fields to compare, each with the part of the `ZkEnsemble` spec that controls it.
const FIELDS: [(&str, &str); 10] = [
    ("securityContext", "template"),
    ("serviceAccountName", "template"),
    ("terminationGracePeriodSeconds", "template"),
    ("nodeSelector", "template"),
    ("tolerations", "template"),
    ("affinity", "template"),
    ("priorityClassName", "template"),
    ("imagePullSecrets", "template"),
    ("topologySpreadConstraints", "spread"),
    ("volumes", "volumes"),
];

/// The fields of the server container to compare, each with the name under which a change is reported.
const SERVER_FIELDS: [(&str, &str); 2] = [("resources", "resources"), ("ports", "ports")];

/// Lists the template changes since `pod` was created. Empty if the pod is up to date or the change is not recognized.
pub(super) fn changes(pod: &Pod, set: &StatefulSet) -> Vec<String> {
    let labels = pod.metadata.labels.as_ref();
    let revision = labels.and_then(|labels| labels.get("controller-revision-hash"));
    let current = set
        .status
        .as_ref()
        .and_then(|status| status.update_revision.as_ref());
    let template = set.spec.as_ref().map(|spec| &spec.template);
    let Some(template) = template.filter(|_| revision.is_none() || revision != current) else {
        return Vec::new();
    };
    let mut changes = Vec::new();
    if let Some((was, is)) = images(pod, template) {
        changes.push(format!("image {was} changed to {is}"));
    }
    changes.extend(annotations(pod, template, &known_settings(set)));
    // The volume with zoo.cfg changes with the settings, which are already listed.
    let mut wanted = template.spec.clone().unwrap_or_default();
    if let Some(volumes) = &mut wanted.volumes {
        volumes.retain(|volume| volume.name != CONF_VOLUME);
    }
    let (was, is) = (json!(pod.spec), json!(wanted));
    let of_server = |spec: &Value| {
        let mut containers = spec["containers"].as_array().into_iter().flatten();
        let server = containers.find(|container| container["name"] == SERVER_CONTAINER);
        server.cloned().unwrap_or_default()
    };
    let server = (of_server(&was), of_server(&is));
    let of_pod = FIELDS.map(|field| (field, &was, &is));
    let of_server = SERVER_FIELDS.map(|field| (field, &server.0, &server.1));
    for ((field, name), was, is) in of_pod.into_iter().chain(of_server) {
        let name = name.to_owned();
        if !contains_all(&was[field], &is[field]) && !changes.contains(&name) {
            changes.push(name);
        }
    }
    changes
}

/// Reads the StatefulSet annotation that records the settings of each of its template versions.
pub(super) fn known_settings(set: &StatefulSet) -> KnownSettings {
    let annotations = set.metadata.annotations.as_ref();
    let known = annotations.and_then(|all| all.get(KNOWN_SETTINGS_ANNOTATION));
    known.map_or_else(KnownSettings::default, |text| {
        KnownSettings::from_annotation(text)
    })
}

/// Returns the image of the server container.
pub(in crate::ensemble) fn server_image(spec: &PodSpec) -> Option<&str> {
    let mut containers = spec.containers.iter();
    containers
        .find(|c| c.name == SERVER_CONTAINER)?
        .image
        .as_deref()
}

/// Returns the server image of the pod and that of the template, if they differ.
fn images<'a>(pod: &'a Pod, template: &'a PodTemplateSpec) -> Option<(&'a str, &'a str)> {
    let (was, is) = (
        server_image(pod.spec.as_ref()?)?,
        server_image(template.spec.as_ref()?)?,
    );
    (was != is).then_some((was, is))
}

/// Lists the changes that show in annotations, such as changed config keys and a requested restart.
fn annotations(pod: &Pod, template: &PodTemplateSpec, known: &KnownSettings) -> Vec<String> {
    let none = BTreeMap::new();
    let was = pod.metadata.annotations.as_ref().unwrap_or(&none);
    let is = template.metadata.as_ref();
    let is = is.and_then(|is| is.annotations.as_ref()).unwrap_or(&none);
    let mut changes = Vec::new();
    for (key, value) in is
        .iter()
        .filter(|(key, value)| was.get(*key) != Some(*value))
    {
        match key.as_str() {
            // This annotation only holds the operator's hash of the runtime-reloadable settings. It does not describe
            // the pod's content, so it is not reported as a change.
            SETTINGS_ANNOTATION => {}
            CONFIG_ANNOTATION => {
                let before = was.get(key).map_or("", String::as_str);
                let keys = known.changed(before, value).join(", ");
                changes.push(format!("config {keys}").trim_end().to_owned());
            }
            RESTARTED_AT_ANNOTATION => {
                changes.push(format!("restart requested by annotation {key}"))
            }
            _ => changes.push(format!("annotation {key}")),
        }
    }
    changes
}

/// Whether the JSON value `pod` recursively contains everything in `template`.
fn contains_all(pod: &Value, template: &Value) -> bool {
    match (pod, template) {
        (_, Value::Null) => true,
        (Value::Object(pod), Value::Object(template)) => template
            .iter()
            .all(|(key, value)| contains_all(pod.get(key).unwrap_or(&Value::Null), value)),
        (Value::Array(pod), Value::Array(template)) => template
            .iter()
            .all(|value| pod.iter().any(|other| contains_all(other, value))),
        (pod, template) => pod == template,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::build::{ClaimSettings, ConfigHashes, Zones, build};
    use crate::ensemble::validate::ValidatedEnsemble;
    use crate::fixtures::valid;
    use quorate_crd::Spread;

    fn set(ensemble: &ValidatedEnsemble, known: &KnownSettings) -> StatefulSet {
        let config_hashes = ConfigHashes {
            known: [(ensemble.voter_set_name(), known.clone())].into(),
            ..ConfigHashes::default()
        };
        let (members, claims) = (
            ensemble.initial_membership(),
            ClaimSettings::from_spec(ensemble),
        );
        let zones = Zones::default();
        build(ensemble, &members, 3, &claims, &config_hashes, &zones).voters
    }

    /// Creates a pod with an injected sidecar and toleration, applies `change` to the spec, and returns the reported
    /// changes.
    fn changes_after(change: impl FnOnce(&mut ValidatedEnsemble)) -> String {
        let mut ensemble = valid(3);
        let before = set(&ensemble, &KnownSettings::default());
        let template = before.spec.as_ref().unwrap().template.clone();
        let mut pod = Pod {
            metadata: template.metadata.unwrap(),
            spec: template.spec,
            status: None,
        };
        let spec = pod.spec.as_mut().unwrap();
        let beside = k8s_openapi::api::core::v1::Container {
            name: "mesh".to_owned(),
            image: Some("mesh:1".to_owned()),
            ..Default::default()
        };
        spec.containers.insert(0, beside);
        spec.tolerations = Some(vec![k8s_openapi::api::core::v1::Toleration::default()]);
        let known = known_settings(&before);
        change(&mut ensemble);
        changes(&pod, &set(&ensemble, &known)).join("; ")
    }

    fn config(ensemble: &mut ValidatedEnsemble, key: &str) {
        let config = &mut ensemble.config;
        config.insert(key.to_owned(), "7".to_owned());
    }

    #[test]
    fn change_summary_lists_the_changed_spec_fields() {
        assert_eq!(changes_after(|_| {}), "");
        let image = "image registry.example/quorate:1 changed to registry.example/quorate:2";
        let newer = |e: &mut ValidatedEnsemble| e.image = "registry.example/quorate:2".to_owned();
        assert_eq!(changes_after(newer), image);
        let keys = changes_after(|e| {
            config(e, "tickTime");
            config(e, "snapCount");
        });
        assert_eq!(keys, "config snapCount, tickTime");
        let asked = changes_after(|e| e.restarted_at = Some("now".to_owned()));
        assert!(asked.contains("quorate.dev/restartedAt"), "{asked}");
        assert_eq!(changes_after(|e| e.spread = Spread::Required), "spread");
        let selected = changes_after(|e| {
            let selector = &mut e.template.node_selector;
            selector.insert("disk".to_owned(), "fast".to_owned());
        });
        assert_eq!(selected, "template");
    }
}
