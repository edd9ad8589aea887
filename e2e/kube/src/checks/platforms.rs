//! Tests clusters that assign user ids, as OpenShift does, and platform-specific additions to pods, claims and
//! Services.

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::backups::{comes_back, delete, on_volume, with_volume};
use super::broken_pods::{ExpectedCondition, wait_reported};
use super::validation::set;
use super::{CheckContext, READY_LIMIT, connect};
use crate::install::{CHART, again, test, values};
use crate::zke::Zke;
use crate::{OPERATOR_NAMESPACE, repository_file};

/// The first user id of an OpenShift-style namespace range.
const ASSIGNED: i64 = 1_000_680_000;

const POLICY: &str = "assigned-ids";

/// Runs `work` while the operator's Helm release has the additional values `more`.
fn with_values<T>(
    context: &CheckContext<'_>,
    more: &Value,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (kubectl, chart, file) = (
        context.zke.kubectl,
        repository_file(CHART),
        NamedTempFile::new()?,
    );
    std::fs::write(&file, values(kubectl)?.to_string())?;
    let done = again(kubectl, &chart, file.path(), more).and_then(|()| work());
    again(kubectl, &chart, file.path(), &json!({}))?;
    done
}

/// Returns admission policies that imitate OpenShift's `restricted-v2` constraint: a pod without a user id is assigned one, and a
/// pod with a different id is denied.
fn policies(namespaces: &[&str]) -> Value {
    let pods = json!({
        "namespaceSelector": {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces}]},
        "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
    });
    let ids = format!("Object.spec.securityContext{{runAsUser: {ASSIGNED}, fsGroup: {ASSIGNED}}}");
    let assign = json!({
        "matchConstraints": pods,
        "matchConditions": [{"name": "without-ids", "expression": "!has(object.spec.securityContext.runAsUser) && !has(object.spec.securityContext.fsGroup)"}],
        "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": format!("Object{{spec: Object.spec{{securityContext: {ids}}}}}")}}],
    });
    let in_range = format!("object.spec.securityContext.runAsUser == {ASSIGNED}");
    let demand = json!({"matchConstraints": pods, "validations": [{"expression": in_range, "message": "the user is out of range"}]});
    let items = [
        ("v1beta1", "MutatingAdmissionPolicy", assign),
        (
            "v1beta1",
            "MutatingAdmissionPolicyBinding",
            json!({"policyName": POLICY}),
        ),
        ("v1", "ValidatingAdmissionPolicy", demand),
        (
            "v1",
            "ValidatingAdmissionPolicyBinding",
            json!({"policyName": POLICY, "validationActions": ["Deny"]}),
        ),
    ]
    .map(|(version, kind, spec)| {
        let api = format!("admissionregistration.k8s.io/{version}");
        json!({"apiVersion": api, "kind": kind, "metadata": {"name": POLICY}, "spec": spec})
    });
    json!({"apiVersion": "v1", "kind": "List", "items": items})
}

/// Runs `work` while admission policies assign and enforce user ids in the ensemble's and the operator's namespaces.
fn with_policies<T>(context: &CheckContext<'_>, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let Zke {
        kubectl, namespace, ..
    } = context.zke;
    kubectl.apply(namespace, &policies(&[namespace, OPERATOR_NAMESPACE]))?;
    let probe = |ids: Value| {
        // The probe pod needs this security context, because the namespace enforces the restricted Pod Security Standard.
        let restricted = json!({
            "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]},
            "runAsNonRoot": true,
            "seccompProfile": {"type": "RuntimeDefault"},
        });
        let container = json!({"name": "probe", "image": "probe", "securityContext": restricted});
        let spec = json!({"securityContext": ids, "containers": [container]});
        let metadata = json!({"name": "probe", "namespace": namespace});
        kubectl.would_create(
            &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}),
        )
    };
    let done = wait_for("the policies", READY_LIMIT, || {
        match (probe(json!({})), probe(json!({"runAsUser": 65532}))) {
            (Ok(_), Err(refusal)) if refusal.to_string().contains("out of range") => Ok(()),
            other => bail!("{other:?}"),
        }
    });
    let done = done.and_then(|()| work());
    let kinds = ["mutating", "validating"]
        .map(|kind| format!("{kind}admissionpolicy,{kind}admissionpolicybinding"));
    kubectl.run(&["delete", &kinds.join(","), POLICY])?;
    done
}

/// Checks that the operator, an ensemble, its backup and its restore work with cluster-assigned user ids, and that an existing
/// ensemble stays unchanged.
pub(super) fn ids_are_assigned(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    let template = || {
        let name = format!("{}-voter", context.zke.name);
        let set = kubectl.get(context.zke.namespace, &["statefulset", &name])?;
        anyhow::Ok((
            set.pointer("/spec/template").cloned(),
            context.zke.instances()?,
        ))
    };
    let before = template()?;
    let said = with_values(context, &json!({"assignedIds": true}), || {
        with_policies(context, || {
            kubectl.delete_pods(
                OPERATOR_NAMESPACE,
                &["--field-selector=status.phase=Running"],
            )?;
            test(kubectl)?;
            with_volume(context, || comes_back(context, 3, &on_volume("assigned")))
        })
    })?;
    ensure!(template()? == before, "the earlier ensemble was changed");
    Ok(said)
}

/// Checks that the operator refuses the pod customizations in `examples/platform.yaml` by default, and runs them once its Helm
/// values allow those fields.
pub(super) fn additions_need_permission(context: &CheckContext<'_>) -> Result<String> {
    let zke = Zke {
        name: "orders",
        ..context.zke.clone()
    };
    let Zke {
        kubectl, namespace, ..
    } = zke;
    let pods = context.zke.pods()?;
    let image = pods
        .first()
        .and_then(|pod| pod.pointer("/spec/containers/0/image")?.as_str());
    let example = std::fs::read_to_string(repository_file("examples/platform.yaml"))?;
    let mut example: Value =
        serde_saphyr::from_str(&example.replace("YOUR-IMAGE", image.context("no image")?))?;
    // The sidecar runs a server on the scratch volume, so it keeps running only if that volume is writable.
    let helper = json!(["dev", "--dir", "/scratch/dev", "--port", "12181"]);
    for (container, arguments) in [
        ("initContainers", json!(["--version"])),
        ("sidecars", helper),
    ] {
        let container = example.pointer_mut(&format!("/spec/voters/template/{container}/0"));
        set(container.context("no container")?, "/args", arguments)?;
    }
    kubectl.apply(
        namespace,
        &json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "orders"}}),
    )?;
    kubectl.apply(namespace, &example)?;
    let refused = ExpectedCondition {
        kind: "Degraded",
        reason: "InvalidSpec",
        words: &["add containers to pods.allow"],
    };
    wait_reported(&zke, &refused, READY_LIMIT, std::time::Instant::now())?;
    let allowed = json!({"pods": {"allow": ["containers", "securityContext"], "allowedServiceAccounts": ["orders"]}});
    let done = with_values(context, &allowed, || {
        zke.wait_ready(context.progress, READY_LIMIT)?;
        connect::client(zke.client_address()?)?.close()?;
        wait_for("the labels of claims and Services", READY_LIMIT, || {
            let words = [
                "get",
                "pvc,services",
                "--selector=team=shop",
                "--output=name",
                "--namespace",
                namespace,
            ];
            let found = kubectl.run(&words)?;
            // Three claims, the client Service, and the four Services `orders-connect-N`.
            ensure!(found.lines().count() == 8, "{found}");
            Ok(())
        })
    });
    delete(&zke)?;
    done.map(|()| "refused by default, and ready once allowed".to_owned())
}
