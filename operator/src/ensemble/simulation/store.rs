//! The object storage of the fake API server, with resource versions, preconditions and a single field manager.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::NAMESPACE;
use crate::calls::ApiCall;

/// The response to an API request: an object, or an HTTP error status.
pub(super) type ApiResponse = Result<Value, u16>;

/// The metadata fields that the API server manages and that clients cannot set.
const RECORDED: [&str; 4] = ["uid", "creationTimestamp", "generation", "resourceVersion"];

/// All API objects, by resource type and name. There is only one namespace.
#[derive(Clone, Default)]
pub(super) struct Store {
    objects: BTreeMap<(String, String), Value>,
    version: u64,
}

fn key(target: &ApiCall) -> (String, String) {
    let name = target.name.clone().unwrap_or_default();
    (target.resource.clone(), name)
}

/// Builds an `ApiCall` for the named object, with which a test or a fake controller accesses the store directly.
pub(super) fn target(verb: &'static str, resource: &str, name: &str) -> ApiCall {
    ApiCall {
        verb,
        resource: resource.to_owned(),
        namespace: Some(NAMESPACE.to_owned()),
        name: Some(name.to_owned()),
        subresource: None,
    }
}

/// Returns the string at the JSON `pointer`; empty if there is none.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Checks the `uid` and `resourceVersion` preconditions of a write or deletion against the stored object `there`. Fails
/// with 409 on a mismatch.
fn check(conditions: &Value, there: &Value) -> Result<(), u16> {
    let holds = |field: &str| {
        conditions
            .get(field)
            .is_none_or(|wanted| there["metadata"].get(field) == Some(wanted))
    };
    let all = holds("uid") && holds("resourceVersion");
    all.then_some(()).ok_or(409)
}

impl Store {
    /// Allocates the next `resourceVersion`.
    pub(super) fn next(&mut self) -> String {
        self.version += 1;
        self.version.to_string()
    }

    pub(super) fn get(&self, resource: &str, name: &str) -> Option<&Value> {
        self.objects.get(&(resource.to_owned(), name.to_owned()))
    }

    /// Iterates over all objects of the type `resource`.
    pub(super) fn all<'a>(&'a self, resource: &'a str) -> impl Iterator<Item = &'a Value> {
        let of = self
            .objects
            .iter()
            .filter(move |(key, _)| key.0 == resource);
        of.map(|(_, object)| object)
    }

    /// All objects, by kind and name.
    pub(super) fn everything(&self) -> &BTreeMap<(String, String), Value> {
        &self.objects
    }

    pub(super) fn create(
        &mut self,
        target: &ApiCall,
        mut object: Value,
        now: Timestamp,
    ) -> ApiResponse {
        let name = text(&object, "/metadata/name").to_owned();
        let key = (target.resource.clone(), name);
        let pinned = object["metadata"].get("resourceVersion").is_some();
        if self.objects.contains_key(&key) || pinned {
            return Err(409);
        }
        let version = self.next();
        let metadata = &mut object["metadata"];
        metadata["uid"] = json!(format!("uid-{version}"));
        metadata["creationTimestamp"] = json!(Time(now));
        metadata["generation"] = json!(1);
        metadata["resourceVersion"] = json!(version);
        self.objects.insert(key, object.clone());
        Ok(object)
    }

    pub(super) fn replace(&mut self, target: &ApiCall, object: Value) -> ApiResponse {
        let there = self.objects.get(&key(target)).ok_or(404_u16)?;
        check(&object["metadata"], there)?;
        Ok(self.put(key(target), object))
    }

    /// Server-side apply with a single field manager: stored fields that `body` omits are removed.
    pub(super) fn apply(&mut self, target: &ApiCall, body: Value, now: Timestamp) -> ApiResponse {
        let Some(there) = self.objects.get(&key(target)) else {
            return self.create(target, body, now);
        };
        check(&body["metadata"], there)?;
        let written = if target.subresource.as_deref() == Some("status") {
            let mut written = there.clone();
            written["status"] = body["status"].clone();
            written
        } else {
            let mut written = body;
            if let Some(status) = there.get("status") {
                written["status"] = status.clone();
            }
            written
        };
        Ok(self.put(key(target), written))
    }

    /// Applies a JSON merge patch. A `uid` or `resourceVersion` in the patch is a precondition.
    pub(super) fn patch(&mut self, target: &ApiCall, body: &Value) -> ApiResponse {
        let there = self.objects.get(&key(target)).ok_or(404_u16)?;
        check(&body["metadata"], there)?;
        let mut object = there.clone();
        merge(&mut object, body);
        Ok(self.put(key(target), object))
    }

    pub(super) fn delete(&mut self, target: &ApiCall, options: &Value) -> ApiResponse {
        let there = self.objects.get(&key(target)).ok_or(404_u16)?;
        check(&options["preconditions"], there)?;
        self.next();
        self.objects.remove(&key(target));
        Ok(json!({"kind": "Status", "apiVersion": "v1", "status": "Success"}))
    }

    /// Deletes an object without checking any precondition.
    pub(super) fn remove(&mut self, resource: &str, name: &str) {
        self.objects.remove(&(resource.to_owned(), name.to_owned()));
    }

    /// Modifies a stored object directly, to simulate a write by a controller or a user.
    pub(super) fn change(&mut self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let key = (resource.to_owned(), name.to_owned());
        let mut object = self.objects[&key].clone();
        change(&mut object);
        self.put(key, object);
    }

    /// Overwrites an existing object. Bumps its `resourceVersion` if anything changed, and its generation if the spec
    /// changed.
    fn put(&mut self, key: (String, String), mut object: Value) -> Value {
        let there = self.objects[&key].clone();
        for field in RECORDED {
            object["metadata"][field] = there["metadata"][field].clone();
        }
        if object == there {
            return there;
        }
        if object["spec"] != there["spec"] {
            let generation = there["metadata"]["generation"].as_i64().unwrap_or(0);
            object["metadata"]["generation"] = json!(generation + 1);
        }
        object["metadata"]["resourceVersion"] = json!(self.next());
        self.objects.insert(key, object.clone());
        object
    }
}

/// Applies the JSON merge patch `patch` (RFC 7386) to `object`.
fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return object.clone_from(patch);
    };
    for (name, value) in fields {
        if !value.is_null() {
            merge(&mut object[name], value);
        } else if let Some(object) = object.as_object_mut() {
            object.remove(name);
        }
    }
}
