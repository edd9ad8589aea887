//! Tests the operator chart's RBAC scope by namespace, and its restrictions on certificate issuers. Needs no cluster.

use anyhow::{Context, Result, ensure};

use crate::helm::manifests;

/// Returns the rest of the first line of `manifest` that starts with `line`, which is an indented YAML key.
fn field<'a>(manifest: &'a str, line: &str) -> Option<&'a str> {
    manifest.lines().find_map(|found| found.strip_prefix(line))
}

/// Returns the kind, namespace and role name of each `RoleBinding` and `ClusterRoleBinding`.
fn bindings(manifests: &[String]) -> Result<Vec<(String, String, String)>> {
    let mut found = Vec::new();
    for manifest in manifests {
        let kind = field(manifest, "kind: ").unwrap_or_default();
        if kind.ends_with("RoleBinding") {
            let (_, role) = manifest.split_once("roleRef:").context("a roleRef")?;
            let role = field(role, "  name: ").context("the role's name")?;
            let (head, _) = manifest.split_once("roleRef:").context("a roleRef")?;
            let namespace = field(head, "  namespace: ").unwrap_or("*");
            found.push((kind.to_owned(), namespace.to_owned(), role.to_owned()));
        }
    }
    found.sort();
    Ok(found)
}

fn binding(kind: &str, namespace: &str, role: &str) -> (String, String, String) {
    (kind.to_owned(), namespace.to_owned(), role.to_owned())
}

#[test]
fn the_role_is_bound_in_the_whole_cluster_by_default() -> Result<()> {
    let wanted = [
        binding("ClusterRoleBinding", "*", "quorate-operator"),
        binding("ClusterRoleBinding", "*", "quorate-operator-cluster"),
        binding("RoleBinding", "quorate-system", "quorate-operator"),
    ];
    let all = manifests(&[])?;
    assert_eq!(bindings(&all)?, wanted);
    ensure!(!all.concat().contains("QUORATE_NAMESPACES"));
    Ok(())
}

#[test]
fn watch_namespaces_limits_role_bindings_to_listed_namespaces() -> Result<()> {
    let some = manifests(&["--set", "watchNamespaces={shop,quorate-system}"])?;
    let wanted = [
        binding("ClusterRoleBinding", "*", "quorate-operator-cluster"),
        // The operator's namespace has two bindings: one for the operator's Lease and key, and one to manage ensembles.
        binding("RoleBinding", "quorate-system", "quorate-operator"),
        binding("RoleBinding", "quorate-system", "quorate-operator"),
        binding("RoleBinding", "shop", "quorate-operator"),
    ];
    assert_eq!(bindings(&some)?, wanted);
    let cluster = some.iter().find(|manifest| {
        field(manifest, "kind: ") == Some("ClusterRole")
            && field(manifest, "  name: ") == Some("quorate-operator-cluster")
    });
    let cluster = cluster.context("the role of the cluster")?;
    ensure!(
        !cluster.contains("secrets") && !cluster.contains("pods"),
        "{cluster}"
    );
    ensure!(some.concat().contains(r#"value: "shop,quorate-system""#));
    Ok(())
}

#[test]
fn invalid_name_in_watch_namespaces_is_rejected() -> Result<()> {
    let refused = manifests(&["--set", "watchNamespaces={Shop}"]);
    let words = format!("{:#}", refused.err().context("it was taken")?);
    ensure!(words.contains("watchNamespaces"), "{words}");
    Ok(())
}

#[test]
fn allowed_issuers_and_host_names_are_passed_as_operator_env_vars() -> Result<()> {
    ensure!(!manifests(&[])?.concat().contains("QUORATE_ALLOWED"));
    let some = manifests(&[
        "--set",
        "certificates.allowedIssuers={ClusterIssuer/corp,Issuer/*}",
        "--set",
        "certificates.allowedHostNames={zk.example.com,*.shop.example.com}",
    ])?
    .concat();
    for (name, value) in [
        ("QUORATE_ALLOWED_ISSUERS", "ClusterIssuer/corp,Issuer/*"),
        (
            "QUORATE_ALLOWED_HOST_NAMES",
            "zk.example.com,*.shop.example.com",
        ),
    ] {
        let variable = format!("- name: {name}\n              value: \"{value}\"\n");
        ensure!(some.contains(&variable), "{variable}");
    }
    Ok(())
}
