//! What the made-up API server does not take, worded as a real one does, and who else owns fields there.

use serde_json::{Value, json};

use super::store::Store;
use crate::calls::Target;

/// Looks at a request before anything comes of it; a refusal if it is not taken.
pub(super) type Law = fn(&Target, &Value) -> Option<Value>;

/// A field that somebody changed by hand, and owns since.
#[derive(Clone)]
struct Edit {
    resource: String,
    name: String,
    pointer: String,
    manager: String,
}

/// All that stands between a request and what it asks for.
#[derive(Clone, Default)]
pub(super) struct Laws {
    /// What is not taken.
    pub(super) refuses: Option<Law>,
    edits: Vec<Edit>,
    /// Whether the controller of StatefulSets makes no pods: it is refused what it needs for them.
    pub(super) keeps_pods_away: bool,
    /// Whether that controller is in its backoff after failures: it creates no pods until a StatefulSet is patched.
    pub(super) backs_off: bool,
    /// Whether the chart's admission policy for migrations is missing.
    pub(super) lacks_fence: bool,
    /// Pods that were tried by a dry run.
    pub(super) tried: Vec<Value>,
}

/// The answer of an API server that refuses something, with the fields that are wrong and why.
pub(super) fn refusal(code: u16, reason: &str, message: &str, causes: &[[&str; 2]]) -> Value {
    let causes: Vec<Value> = causes
        .iter()
        .map(|[field, why]| json!({"reason": reason, "message": why, "field": field}))
        .collect();
    json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": message,
        "reason": reason, "code": code, "details": {"name": "made-up", "causes": causes},
    })
}

impl Laws {
    /// Somebody changes a field by hand, and owns it from then on.
    pub(super) fn edit(
        &mut self,
        store: &mut Store,
        (resource, name): (&str, &str),
        (pointer, value): (&str, &Value),
        manager: &str,
    ) {
        store.change(resource, name, |object| {
            *object.pointer_mut(pointer).unwrap() = value.clone();
        });
        self.edits.push(Edit {
            resource: resource.to_owned(),
            name: name.to_owned(),
            pointer: pointer.to_owned(),
            manager: manager.to_owned(),
        });
    }

    /// What becomes of a request that nobody else has to answer; `None` where it goes on its way.
    pub(super) fn judge(
        &mut self,
        store: &Store,
        target: &Target,
        query: &str,
        body: &Value,
    ) -> Option<Result<Value, Value>> {
        if let Some(refusal) = self.refuses.and_then(|law| law(target, body)) {
            return Some(Err(refusal));
        }
        if target.verb == "create" && target.resource == "pods" {
            assert!(query.contains("dryRun=All"), "a pod is made: {query}");
            let name = body["metadata"]["name"].as_str().unwrap_or_default();
            if name.starts_with(super::old::OLD) && !self.lacks_fence {
                return Some(Err(refusal(
                    403,
                    "Forbidden",
                    crate::ensemble::observe::FENCE_REFUSAL,
                    &[],
                )));
            }
            self.tried.push(body.clone());
            return Some(Ok(body.clone()));
        }
        self.contested(store, target, query, body).map(Err)
    }

    /// An apply that would take fields from others, unless it is forced: then they have them no more.
    fn contested(
        &mut self,
        store: &Store,
        target: &Target,
        query: &str,
        body: &Value,
    ) -> Option<Value> {
        let name = target.name.as_deref()?;
        let (mine, others) = std::mem::take(&mut self.edits)
            .into_iter()
            .partition::<Vec<_>, _>(|edit| {
                target.verb == "apply" && edit.resource == target.resource && edit.name == name
            });
        self.edits = others;
        let there = store.get(&target.resource, name)?;
        let differs = |edit: &&Edit| there.pointer(&edit.pointer) != body.pointer(&edit.pointer);
        let causes: Vec<Value> = mine
            .iter()
            .filter(differs)
            .map(|edit| {
                json!({
                    "reason": "FieldManagerConflict",
                    "message": format!("conflict with \"{}\" using apps/v1", edit.manager),
                    "field": edit.pointer.replace('/', "."),
                })
            })
            .collect();
        if causes.is_empty() || query.contains("force=true") {
            return None;
        }
        self.edits.extend(mine);
        let mut answer = refusal(409, "Conflict", "Apply failed with 1 conflict", &[]);
        answer["details"]["causes"] = json!(causes);
        Some(answer)
    }
}
