//! Tests how the operator's chart renders the conventional Helm values, such as service account, name overrides and
//! image digests. Needs no cluster.

use anyhow::{Context, Result, ensure};

use crate::helm::manifests;

/// Returns the manifests of one Kubernetes `kind`.
fn of_kind<'a>(manifests: &'a [String], kind: &str) -> Vec<&'a String> {
    let line = format!("\nkind: {kind}\n");
    let all = manifests.iter();
    all.filter(|manifest| manifest.contains(&line)).collect()
}

#[track_caller]
fn refused(options: &[&str], says: &str) -> Result<()> {
    let words = format!("{:#}", manifests(options).err().context("it was taken")?);
    ensure!(words.contains(says), "{words}");
    Ok(())
}

#[test]
fn service_account_create_false_uses_named_existing_account() -> Result<()> {
    let own = manifests(&["--set", "serviceAccount.annotations.team=zoo"])?;
    let accounts = of_kind(&own, "ServiceAccount");
    ensure!(accounts.len() == 1 && accounts.iter().all(|a| a.contains("\n    team: zoo\n")));
    let options = "serviceAccount.create=false,serviceAccount.name=mine";
    let all = manifests(&["--set", options])?;
    ensure!(of_kind(&all, "ServiceAccount").is_empty());
    let text = all.concat();
    // The Deployment and the Helm test pod must use the account, and so must every role binding.
    assert_eq!(text.matches("serviceAccountName: mine\n").count(), 2);
    let subjects = text.matches("  - kind: ServiceAccount\n").count();
    let mine = text
        .matches("  - kind: ServiceAccount\n    name: mine\n")
        .count();
    ensure!(subjects == mine && mine > 0, "{mine} of {subjects}");
    Ok(())
}

#[test]
fn name_overrides_rename_deployment_and_lease_but_keep_name_label() -> Result<()> {
    for (option, name) in [
        ("fullnameOverride=keeper", "keeper"),
        ("nameOverride=keeper", "quorate-operator-keeper"),
    ] {
        let all = manifests(&["--set", option])?;
        let deployments = of_kind(&all, "Deployment");
        let deployment = deployments.first().context("no Deployment")?;
        ensure!(
            deployment.contains(&format!("\n  name: {name}\n")),
            "{deployment}"
        );
        ensure!(
            deployment.contains(&format!("value: \"{name}\"\n")),
            "the Lease"
        );
        ensure!(deployment.contains("app.kubernetes.io/name: quorate-operator\n"));
    }
    Ok(())
}

#[test]
fn image_digest_takes_precedence_over_tag() -> Result<()> {
    let digest = format!("sha256:{}", "a1".repeat(32));
    let options = format!("image.digest={digest},image.tag=x,serverImage.digest={digest}");
    let text = manifests(&["--set", &options])?.concat();
    let operator = format!("image: \"quorate.dev/quorate-operator@{digest}\"\n");
    assert_eq!(text.matches(&operator).count(), 2);
    ensure!(text.contains(&format!("value: \"quorate.dev/quorate@{digest}\"\n")));
    refused(&["--set", "image.digest=a1"], "digest")
}

#[test]
fn custom_pod_labels_annotations_and_env_apply_but_cannot_override_chart_keys() -> Result<()> {
    let options = [
        "podLabels.team=zoo",
        "podAnnotations.note=hello",
        "extraEnv[0].name=OTEL_SERVICE_NAME",
        "extraEnv[0].value=zoo",
    ];
    let all = manifests(&["--set", &options.join(",")])?;
    let deployments = of_kind(&all, "Deployment");
    let deployment = deployments.first().context("no Deployment")?;
    for line in [
        "        team: zoo\n",
        "      annotations:\n        note: hello\n",
        "            - name: OTEL_SERVICE_NAME\n              value: zoo\n",
    ] {
        ensure!(deployment.contains(line), "{line:?} is not in {deployment}");
    }
    refused(
        &["--set", r"podLabels.app\.kubernetes\.io/name=x"],
        "app.kubernetes.io/name",
    )?;
    refused(&["--set", "extraEnv[0].name=QUORATE_LEASE"], "extraEnv")
}

#[test]
fn ensemble_permissions_aggregate_to_view_edit_and_admin_roles() -> Result<()> {
    let all = manifests(&[])?;
    let roles = of_kind(&all, "ClusterRole");
    let added_to = |role: &str| {
        let label = format!("\n    rbac.authorization.k8s.io/aggregate-to-{role}: \"true\"\n");
        let roles = roles.iter().filter(|text| text.contains(&label));
        roles.map(|text| text.as_str()).collect::<String>()
    };
    ensure!(added_to("view").contains("zkensembles/status"));
    ensure!(!added_to("view").contains("create") && !added_to("view").contains("patch"));
    for role in ["edit", "admin"] {
        ensure!(added_to(role).contains("[create, update, patch, delete, deletecollection]"));
    }
    let without = manifests(&["--set", "rbac.aggregate=false"])?;
    ensure!(!without.concat().contains("aggregate-to"));
    Ok(())
}
