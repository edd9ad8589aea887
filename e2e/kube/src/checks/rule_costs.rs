//! Tests that the CRD's CEL validation rules fit the API server's cost budget on Kubernetes 1.32. That version ignores
//! `maxLength` on quantities, and assumes that they can be as long as a whole request.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::CheckContext;

/// API group for the modified copy of the CRD.
const GROUP: &str = "costs.quorate.dev";

/// Submits each CRD as a server-side dry run, without the `maxLength` limits that Kubernetes 1.32 ignores.
pub(super) fn oldest_kubernetes_takes_the_rules(context: &CheckContext<'_>) -> Result<String> {
    let quantities = dry_run_crd(context, "zkensembles")? + dry_run_crd(context, "zktenants")?;
    Ok(format!("with {quantities} quantities of any length"))
}

fn dry_run_crd(context: &CheckContext<'_>, plural: &str) -> Result<usize> {
    let kubectl = context.zke.kubectl;
    let installed = kubectl.get(
        context.zke.namespace,
        &["crd", &format!("{plural}.quorate.dev")],
    )?;
    let mut spec = installed.get("spec").cloned().context("a kind's spec")?;
    let quantities = remove_max_lengths(&mut spec);
    ensure!(quantities > 0, "{plural} has no quantities");
    let fields = spec.as_object_mut().context("a spec has fields")?;
    fields.insert("group".to_owned(), json!(GROUP));
    let double = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{GROUP}") },
        "spec": spec,
    });
    kubectl.would_create(&double)?;
    Ok(quantities)
}

/// Removes `maxLength` from every int-or-string field in `schema`. Returns the number of fields changed.
fn remove_max_lengths(schema: &mut Value) -> usize {
    match schema {
        Value::Object(fields) => {
            let either = fields.get("x-kubernetes-int-or-string") == Some(&json!(true));
            let forgotten = either && fields.remove("maxLength").is_some();
            usize::from(forgotten) + fields.values_mut().map(remove_max_lengths).sum::<usize>()
        }
        Value::Array(items) => items.iter_mut().map(remove_max_lengths).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}
