//! The execution of an operator's API requests: admission, the write itself, and the checks of its effect.

use std::sync::Arc;

use serde_json::{Value, json};

use super::admission::refusal;
use super::cluster::Cluster;
use super::store::{Object, text};
use super::tap;
use super::volumes::MISSING_CLASS;
use super::zab::Zab;
use crate::calls::ApiCall;

/// The response to an API request.
pub(super) enum Reply {
    Object(Arc<Object>),
    List(Vec<Arc<Object>>),
    /// A `Status` object that describes a failure.
    Status(Value),
}

/// Builds the `Status` object for an HTTP error code.
pub(super) fn failure(code: u16) -> Value {
    let reason = match code {
        404 => "NotFound",
        409 => "Conflict",
        429 => "TooManyRequests",
        _ => "InternalError",
    };
    json!({"status": "Failure", "message": "made up", "reason": reason, "code": code, "details": {"name": "made-up"}})
}

impl Cluster {
    /// Executes a request from the operator `caller`.
    pub(super) fn serve(
        &mut self,
        zab: &mut Zab,
        caller: &str,
        target: &ApiCall,
        query: &str,
        mut body: Value,
    ) -> Reply {
        if let Some(mutant) = tap::mutant() {
            mutant.change_request(self, target, &mut body);
        }
        if let Some(template) = body.pointer_mut("/spec/template") {
            self.rewrite_image(&target.resource, template);
        }
        let refusal = self.admission.refuses.and_then(|rule| rule(target, &body));
        let refusal = refusal.or_else(|| self.admit(target, &body).err());
        if let Some(status) =
            refusal.or_else(|| self.admission.contested(&self.store, target, query, &body))
        {
            if status["message"] != crate::api_error::POLICY_MESSAGE {
                zab.journal.record(format!(
                    "{caller}: {}: {}",
                    target.call_name(),
                    status["message"]
                ));
            }
            return Reply::Status(status);
        }
        let name = target.name.as_deref().unwrap_or_default();
        let before = self.store.object(&target.resource, name).cloned();
        let result = match (target.verb, target.resource.as_str()) {
            ("list", resource) => return Reply::List(self.select(resource, query)),
            ("get", "nodes") => Ok(Object::new(json!({"metadata": {
                "name": name, "labels": {"topology.kubernetes.io/zone": format!("zone-of-{name}")},
            }}))),
            ("get", "storageclasses") if name == MISSING_CLASS => Err(404),
            ("get", "storageclasses") => Ok(Object::new(json!({
                "metadata": {"name": name}, "provisioner": "made-up", "allowVolumeExpansion": true,
            }))),
            ("get", _) => before.ok_or(404),
            (_, "events") if query.contains("dryRun=All") => Ok(Object::new(body)),
            (_, "events") => {
                Self::check_event(zab, &body);
                Ok(Object::new(body))
            }
            ("create", "pods") => {
                assert!(
                    query.contains("dryRun=All"),
                    "the operator creates a pod: {query}"
                );
                let pod = Object::new(body);
                self.admission.tried.push(Arc::clone(&pod));
                Ok(pod)
            }
            (verb, resource) => {
                self.admission.backs_off &= (verb, resource) != ("patch", "statefulsets");
                let written = match verb {
                    "create" => self.store.create(resource, body),
                    "replace" => self.store.replace(target, body),
                    "apply" => self.store.apply(target, body),
                    "patch" => self.store.patch(target, &body),
                    _ => {
                        self.check_delete_request(zab, caller, target, &body);
                        self.store.delete(target, &body)
                    }
                };
                written.inspect(|after| self.check_write(zab, resource, before.as_deref(), after))
            }
        };
        result.map_or_else(|code| Reply::Status(failure(code)), Reply::Object)
    }

    /// Runs the webhook of `mirrored` on a pod, or on the pod template of another `resource`.
    pub(super) fn rewrite_image(&self, resource: &str, pod: &mut Value) {
        let image = pod.pointer_mut("/spec/containers/0/image");
        if let Some(Value::String(image)) = image.filter(|_| self.mirrored == Some(resource)) {
            *image = format!("mirror/{}", image.trim_start_matches("mirror/"));
        }
    }

    /// Checks a request against the admission policies and quotas, which apply to operators, users and controllers alike.
    pub(super) fn admit(&self, target: &ApiCall, body: &Value) -> Result<(), Value> {
        match (target.verb, target.resource.as_str()) {
            ("create", "pods") => self.check_admission_policy(text(body, "/metadata/name"))?,
            ("delete", "zkensembles") if self.forbids_deletion() => {
                return Err(refusal(
                    403,
                    "Forbidden",
                    "the old servers are stopped",
                    &[],
                ));
            }
            ("delete", "zkensembles")
                if self.ensemble()["status"]["ownsVolumes"] == true
                    && self.ensemble()["spec"]["volumes"]["whenDeleted"] != "Delete" =>
            {
                return Err(refusal(
                    403,
                    "Forbidden",
                    "the volumes are not retained yet",
                    &[],
                ));
            }
            _ => {}
        }
        self.check_quota(target, body)
    }

    /// Returns the objects that match the label selector in `query`.
    fn select(&self, resource: &str, query: &str) -> Vec<Arc<Object>> {
        let selector = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("labelSelector="));
        let selector = selector.unwrap_or_default().replace("%2F", "/");
        let mut objects = self.store.list(resource);
        for (key, value) in selector
            .split("%2C")
            .filter_map(|pair| pair.split_once("%3D"))
        {
            objects.retain(|object| object["metadata"]["labels"][key] == value);
        }
        objects
    }
}
