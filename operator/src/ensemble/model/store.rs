//! The object storage of the fake API server, with resource versions, preconditions and finalizers.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::{NAMESPACE, clock};
use crate::calls::ApiCall;

pub(crate) const CLAIMS: &str = "persistentvolumeclaims";

/// The metadata fields that the API server manages and that clients cannot set.
pub(crate) const RECORDED: [&str; 5] = [
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "generation",
    "resourceVersion",
];

/// One immutable version of an API object. Copies of the simulated world share it, and it is serialized only once.
#[derive(Debug)]
pub(crate) struct Object {
    value: Value,
    json: [OnceLock<String>; 2],
}

impl Deref for Object {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.value
    }
}

impl Object {
    pub(super) fn new(value: Value) -> Arc<Self> {
        Arc::new(Self {
            value,
            json: Default::default(),
        })
    }

    pub(super) fn json(&self, metadata_only: bool) -> &str {
        self.json[usize::from(metadata_only)].get_or_init(|| match metadata_only {
            true => json!({
                "apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": self["metadata"],
            }).to_string(),
            false => serde_json::to_string(&self.value).unwrap(),
        })
    }

    pub(crate) fn name(&self) -> &str {
        text(self, "/metadata/name")
    }

    pub(crate) fn uid(&self) -> &str {
        text(self, "/metadata/uid")
    }

    pub(crate) fn is_terminating(&self) -> bool {
        !self["metadata"]["deletionTimestamp"].is_null()
    }

    pub(super) fn owners(&self) -> &[Value] {
        items(&self["metadata"]["ownerReferences"])
    }
}

/// The result of a write: the object, or an HTTP error status.
pub(crate) type Written = Result<Arc<Object>, u16>;

/// The objects of one namespace, by resource type and name.
#[derive(Clone, Default)]
pub(crate) struct Store {
    objects: BTreeMap<String, BTreeMap<String, Arc<Object>>>,
    /// The annotation keys that merge patches have set. Server-side apply keeps them, because another field manager owns them.
    patched_annotations: BTreeMap<String, Vec<String>>,
    version: u64,
    /// Counts the changes of objects that the controllers and kubelets act on.
    pub(super) changes: u64,
    /// Counts the changes of ConfigMaps and Secrets.
    pub(super) file_changes: u64,
}

/// Builds an `ApiCall` for the named object, with which a test or a fake controller accesses the store directly.
pub(crate) fn target(verb: &'static str, resource: &str, name: &str) -> ApiCall {
    ApiCall {
        verb,
        resource: resource.to_owned(),
        namespace: Some(NAMESPACE.to_owned()),
        name: Some(name.to_owned()),
        subresource: None,
    }
}

/// Returns the string at a `path` of field names, such as `/metadata/name`; empty if there is none.
pub(crate) fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    let found = path
        .split('/')
        .skip(1)
        .fold(object, |value, field| &value[field]);
    found.as_str().unwrap_or_default()
}

/// Returns the elements of an array; none for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Keeps the elements of the list `metadata.field` that `keep` accepts.
pub(crate) fn retain_metadata(object: &mut Value, field: &str, keep: impl Fn(&Value) -> bool) {
    if let Some(Value::Array(list)) = object["metadata"].get_mut(field) {
        list.retain(keep);
    }
}

/// Adds `item` to the list `metadata.field`, unless it is there.
pub(super) fn add_metadata(object: &mut Value, field: &str, item: Value) {
    let mut list = items(&object["metadata"][field]).to_vec();
    if !list.contains(&item) {
        list.push(item);
        object["metadata"][field] = Value::Array(list);
    }
}

impl Store {
    pub(crate) fn get(&self, resource: &str, name: &str) -> Option<&Value> {
        self.object(resource, name).map(|object| &object.value)
    }

    pub(crate) fn object(&self, resource: &str, name: &str) -> Option<&Arc<Object>> {
        self.objects.get(resource)?.get(name)
    }

    /// Iterates over all objects of the type `resource`.
    pub(crate) fn all<'a>(&'a self, resource: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        let objects = self.objects.get(resource).into_iter().flatten();
        objects.map(|(_, object)| &object.value)
    }

    /// Returns the current versions of all objects of the type `resource`.
    pub(crate) fn list(&self, resource: &str) -> Vec<Arc<Object>> {
        let objects = self.objects.get(resource).into_iter().flatten();
        objects.map(|(_, object)| Arc::clone(object)).collect()
    }

    /// Returns all objects but the operators' Leases, each with its resource type.
    pub(crate) fn everything(&self) -> Vec<(String, Arc<Object>)> {
        let resources = self
            .objects
            .iter()
            .filter(|(resource, _)| *resource != "leases");
        resources
            .flat_map(|(resource, all)| {
                all.values()
                    .map(|object| (resource.clone(), Arc::clone(object)))
            })
            .collect()
    }

    /// Returns the object that a write addresses, after checking the preconditions `uid` and `resourceVersion`.
    fn find(&self, target: &ApiCall, conditions: &Value) -> Written {
        let name = target.name.as_deref().unwrap_or_default();
        let stored = self.object(&target.resource, name).ok_or(404_u16)?;
        let holds = |field: &str| {
            conditions[field].is_null() || conditions[field] == stored["metadata"][field]
        };
        (holds("uid") && holds("resourceVersion"))
            .then(|| Arc::clone(stored))
            .ok_or(409)
    }

    pub(crate) fn create(&mut self, resource: &str, mut object: Value) -> Written {
        let exists = self
            .get(resource, text(&object, "/metadata/name"))
            .is_some();
        let metadata = &mut object["metadata"];
        if exists || metadata.get("resourceVersion").is_some() {
            return Err(409);
        }
        metadata["uid"] = json!(format!("uid-{}", self.version + 1));
        metadata["creationTimestamp"] = json!(Time(clock()));
        metadata["generation"] = json!(1);
        Ok(self.save(resource, object))
    }

    pub(super) fn replace(&mut self, target: &ApiCall, object: Value) -> Written {
        let stored = self.find(target, &object["metadata"])?;
        Ok(self.update(&target.resource, stored, object))
    }

    /// Server-side apply. Fields that `body` omits are removed, except for the status, the finalizers and the
    /// annotations from merge patches.
    pub(super) fn apply(&mut self, target: &ApiCall, mut body: Value) -> Written {
        let stored = match self.find(target, &body["metadata"]) {
            Err(404) if target.subresource.is_none() => return self.create(&target.resource, body),
            found => found?,
        };
        if target.subresource.is_some() {
            for field in ["metadata", "spec"] {
                body[field] = stored[field].clone();
            }
        } else if let Some(status) = stored.get("status") {
            body["status"] = status.clone();
        }
        for finalizer in items(&stored["metadata"]["finalizers"]) {
            add_metadata(&mut body, "finalizers", finalizer.clone());
        }
        for key in self
            .patched_annotations
            .get(stored.uid())
            .into_iter()
            .flatten()
        {
            let value = &stored["metadata"]["annotations"][key];
            if !value.is_null() && body["metadata"]["annotations"][key].is_null() {
                body["metadata"]["annotations"][key] = value.clone();
            }
        }
        Ok(self.update(&target.resource, stored, body))
    }

    /// Applies a JSON merge patch. A `uid` or `resourceVersion` in the patch is a precondition.
    pub(super) fn patch(&mut self, target: &ApiCall, body: &Value) -> Written {
        let stored = self.find(target, &body["metadata"])?;
        if let Some(annotations) = body["metadata"]["annotations"].as_object() {
            let keys = self
                .patched_annotations
                .entry(stored.uid().to_owned())
                .or_default();
            keys.retain(|key| !annotations.contains_key(key));
            keys.extend(annotations.keys().cloned());
        }
        let mut object = stored.value.clone();
        merge(&mut object, body);
        Ok(self.update(&target.resource, stored, object))
    }

    /// Marks an object for deletion. It disappears once it has no finalizers. A pod stays until its kubelet removes it.
    pub(crate) fn delete(&mut self, target: &ApiCall, options: &Value) -> Written {
        let stored = self.find(target, &options["preconditions"])?;
        if stored.is_terminating() {
            return Ok(stored);
        }
        let mut object = stored.value.clone();
        // A pod's `deletionTimestamp` is the end of its grace period.
        let grace_s = stored["spec"]["terminationGracePeriodSeconds"]
            .as_u64()
            .unwrap_or(0);
        object["metadata"]["deletionTimestamp"] =
            json!(Time(clock() + Duration::from_secs(grace_s)));
        match text(options, "/propagationPolicy") {
            "Orphan" => add_metadata(&mut object, "finalizers", json!("orphan")),
            "Foreground" => add_metadata(&mut object, "finalizers", json!("foregroundDeletion")),
            _ => {}
        }
        Ok(self.save(&target.resource, object))
    }

    /// Deletes an existing object with the given propagation policy.
    pub(crate) fn delete_with(&mut self, resource: &str, name: &str, policy: &str) {
        let options = json!({"propagationPolicy": policy});
        self.delete(&target("delete", resource, name), &options)
            .unwrap();
    }

    /// Removes an object at once, whatever its finalizers.
    pub(crate) fn remove(&mut self, resource: &str, name: &str) {
        self.changes += 1;
        self.objects
            .entry(resource.to_owned())
            .or_default()
            .remove(name);
    }

    /// Modifies an existing object, as a controller or a user does.
    pub(crate) fn change(&mut self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let stored = Arc::clone(&self.objects[resource][name]);
        let mut object = stored.value.clone();
        change(&mut object);
        self.update(resource, stored, object);
    }

    /// Overwrites `stored` if anything changed, and increments its generation if the spec changed.
    fn update(&mut self, resource: &str, stored: Arc<Object>, mut object: Value) -> Arc<Object> {
        for field in RECORDED {
            if let Some(value) = stored["metadata"].get(field) {
                object["metadata"][field] = value.clone();
            }
        }
        if object == stored.value {
            return stored;
        }
        if object.get("spec") != stored.get("spec") {
            object["metadata"]["generation"] =
                json!(stored["metadata"]["generation"].as_i64().unwrap() + 1);
        }
        self.save(resource, object)
    }

    fn save(&mut self, resource: &str, mut object: Value) -> Arc<Object> {
        self.version += 1;
        self.changes += u64::from(resource != "leases");
        self.file_changes += u64::from(matches!(resource, "configmaps" | "secrets"));
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        let object = Object::new(object);
        let all = self.objects.entry(resource.to_owned()).or_default();
        if object.is_terminating()
            && resource != "pods"
            && items(&object["metadata"]["finalizers"]).is_empty()
        {
            all.remove(object.name());
        } else {
            all.insert(object.name().to_owned(), Arc::clone(&object));
        }
        object
    }
}

/// Applies the JSON merge patch `patch` (RFC 7386) to `object`.
pub(crate) fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return object.clone_from(patch);
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (name, value) in fields {
        if !value.is_null() {
            merge(&mut object[name], value);
        } else if let Some(object) = object.as_object_mut() {
            object.remove(name);
        }
    }
}
