//! One site under test: its namespace and manifest, and the state that its operator and its servers report.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use quorate_admin::status::StatusPage;
use quorate_testkit::cluster::Node;
use quorate_testkit::cluster::dns::CLUSTER_DOMAIN;
use quorate_testkit::peers::admin;
use serde_json::{Value, json};

use crate::checks::CheckContext;
use crate::checks::plugin::plugin;
use crate::checks::stages::{STAGE_LIMIT, eventually};
use crate::checks::validation::set;
use crate::zke::{Zke, condition};
use crate::{CLIENT_PORT, Kubectl, install};

/// Name of the `ZkEnsemble` in every site.
pub(super) const ENSEMBLE: &str = "orders";

/// The Secret with the password that the sites share.
const SECRET: &str = "sites-quorate-files";

fn secret(password: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": SECRET },
        "stringData": { "password": password },
    })
}

/// One site of a multi-site ensemble, with its own namespace and node. Dropping it deletes the namespace.
pub(super) struct Site<'a> {
    cluster: &'a CheckContext<'a>,
    pub(super) name: &'static str,
    pub(super) namespace: String,
    /// The ids of the site's servers.
    pub(super) ids: RangeInclusive<u8>,
    /// The node on which all of the site's pods run.
    pub(super) node: Node,
    /// The address for clients. It is valid before the `ZkEnsemble` exists, and after its deletion.
    pub(super) address: SocketAddr,
}

impl<'a> Site<'a> {
    /// Creates the namespace with the shared Secret and a Service for clients, but no `ZkEnsemble` yet.
    pub(super) fn prepare(
        cluster: &'a CheckContext<'a>,
        name: &'static str,
        ids: RangeInclusive<u8>,
        node: u8,
    ) -> Result<Self> {
        let (kubectl, node) = (cluster.zke.kubectl, cluster.layout.node(node)?);
        let namespace = format!("{}-{name}", cluster.zke.namespace);
        // The namespace of an earlier check may still be terminating.
        kubectl.run(&[
            "delete",
            "namespace",
            &namespace,
            "--ignore-not-found",
            "--timeout=3m",
        ])?;
        kubectl.ensure_namespace(&namespace)?;
        kubectl.apply(
            &namespace,
            &secret("the-password-that-all-sites-of-the-tests-share"),
        )?;
        Ok(Self {
            address: node_port(kubectl, &namespace, &node, false)?,
            cluster,
            name,
            namespace,
            ids,
            node,
        })
    }

    /// Installs an operator that manages only this site, on the site's node.
    pub(super) fn with_operator(self) -> Result<Self> {
        install::scoped(self.kubectl(), &self.namespace, &self.node.name)?;
        Ok(self)
    }

    pub(super) fn kubectl(&self) -> &Kubectl {
        self.cluster.zke.kubectl
    }

    /// Returns a `CheckContext` whose ensemble under test is this site's `ZkEnsemble`.
    pub(super) fn context(&self) -> CheckContext<'_> {
        let zke = Zke {
            kubectl: self.kubectl(),
            namespace: &self.namespace,
            name: ENSEMBLE,
        };
        CheckContext {
            zke,
            ..*self.cluster
        }
    }

    /// Creates a second address for clients, which also routes to pods that are not ready.
    pub(super) fn address_of_all_pods(&self) -> Result<SocketAddr> {
        node_port(self.kubectl(), &self.namespace, &self.node, true)
    }

    /// Returns the DNS name under which the other sites reach `pod`. `pod` may also be the placeholder `{pod}` or the wildcard `*`.
    pub(super) fn host(&self, pod: &str) -> String {
        let shared = self.cluster.layout.shared_domain();
        let domain = shared.as_deref().unwrap_or(CLUSTER_DOMAIN);
        format!("{pod}.{ENSEMBLE}-peers.{}.svc.{domain}", self.namespace)
    }

    pub(super) fn pod_names(&self) -> Vec<String> {
        let name = |id: u8| format!("{ENSEMBLE}-voter-{}", id - 1);
        self.ids.clone().map(name).collect()
    }

    /// Returns the advertised names of the site's servers.
    pub(super) fn hosts(&self) -> Vec<String> {
        self.pod_names().iter().map(|pod| self.host(pod)).collect()
    }

    /// Returns a manifest without `spec.site`.
    pub(super) fn plain_manifest(&self) -> Value {
        json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": ENSEMBLE },
            "spec": { "voters": {
                "replicas": self.ids.len(),
                "storage": { "size": "1Gi" },
                "template": { "nodeSelector": { "kubernetes.io/hostname": self.node.name } },
            } },
        })
    }

    /// Returns the site's `ZkEnsemble` manifest. If the site runs in a separate cluster, its servers advertise DNS names that the
    /// other clusters can resolve.
    pub(super) fn manifest(&self, role: &str, seeds: &[String]) -> Result<Value> {
        let mut manifest = self.plain_manifest();
        let site = json!({
            "name": self.name, "firstId": self.ids.start(), "role": role, "seeds": seeds, "secretName": SECRET,
        });
        set(&mut manifest, "/spec/site", site)?;
        if self.cluster.layout.satellite().is_some() {
            set(&mut manifest, "/spec/site/host", json!(self.host("{pod}")))?;
        }
        Ok(manifest)
    }

    pub(super) fn apply(&self, manifest: &Value) -> Result<()> {
        self.kubectl().apply(&self.namespace, manifest).map(drop)
    }

    /// Runs kubectl in the site's namespace.
    pub(super) fn run(&self, words: &[&str]) -> Result<String> {
        self.kubectl()
            .run(&[words, &["--namespace", &self.namespace]].concat())
    }

    /// Merges `change` into `spec.site`.
    pub(super) fn change(&self, change: &Value) -> Result<()> {
        self.cluster
            .progress
            .say(format!("site {}: {change}", self.name));
        let patch = json!({ "spec": { "site": change } }).to_string();
        self.run(&["patch", "zke", ENSEMBLE, "--type=merge", "--patch", &patch])
            .map(drop)
    }

    pub(super) fn set_password(&self, password: &str) -> Result<()> {
        self.apply(&secret(password))
    }

    pub(super) fn set_role(&self, role: &str) -> Result<()> {
        self.change(&json!({ "role": role }))
    }

    /// Waits until the site reports `NotJoined`, and then starts a new ensemble in it with `kubectl quorate site bootstrap`.
    pub(super) fn found(&self) -> Result<()> {
        self.wait_condition("Ready", "False", Some("NotJoined"), &[])?;
        plugin(&self.context(), &["site", "bootstrap", ENSEMBLE, "--yes"])?;
        self.wait_ready()
    }

    pub(super) fn wait_ready(&self) -> Result<()> {
        let ready = self
            .context()
            .zke
            .wait_ready(self.cluster.progress, STAGE_LIMIT);
        ready.with_context(|| format!("site {}", self.name))
    }

    /// Returns the message of the condition `kind`. Fails unless it is for the current generation and has `status` and `reason`.
    pub(super) fn condition(
        &self,
        kind: &str,
        status: &str,
        reason: Option<&str>,
    ) -> Result<String> {
        let object = self.context().zke.get()?;
        let found = condition(&object, kind).context("no such condition")?;
        let text = |key| found.get(key).and_then(Value::as_str).unwrap_or_default();
        let is_current = found.get("observedGeneration") == object.pointer("/metadata/generation");
        ensure!(is_current, "the operator has not seen the latest spec");
        ensure!(
            text("status") == status && reason.is_none_or(|reason| text("reason") == reason),
            "{}, {}: {}",
            text("status"),
            text("reason"),
            text("message")
        );
        Ok(text("message").to_owned())
    }

    /// Waits until a condition has this status and reason, and its message has all `parts`.
    pub(super) fn wait_condition(
        &self,
        kind: &str,
        status: &str,
        reason: Option<&str>,
        parts: &[&str],
    ) -> Result<()> {
        let what = format!("{kind}={status} in site {}", self.name);
        eventually(self.cluster.progress, &what, || {
            let message = self.condition(kind, status, reason)?;
            for part in parts {
                ensure!(message.contains(part), "no {part:?} in: {message}");
            }
            Ok(())
        })
    }

    /// Returns `status.site`.
    pub(super) fn status(&self) -> Result<Value> {
        let object = self.context().zke.get()?;
        object
            .pointer("/status/site")
            .cloned()
            .context("no status.site")
    }

    /// Returns the entries of `status.site.sites`.
    pub(super) fn listed_sites(&self) -> Result<Vec<Value>> {
        let status = self.status()?;
        let sites = status.get("sites").and_then(Value::as_array);
        sites.cloned().context("no status.site.sites")
    }

    /// Waits until this site's `status.site.sites` reports every server of the site `other` as `state`, such as `InSync`.
    pub(super) fn wait_sees(&self, other: &Site<'_>, state: &str) -> Result<()> {
        let what = format!("site {} to see site {} as {state}", self.name, other.name);
        eventually(self.cluster.progress, &what, || {
            let sites = self.listed_sites()?;
            let site = sites
                .iter()
                .find(|site| site.get("name") == Some(&json!(other.name)));
            let servers = site.and_then(|site| site.get("servers")?.as_array());
            let servers = servers.context("the site is not listed")?.iter();
            let states: Vec<&str> = servers
                .filter_map(|server| server.get("state")?.as_str())
                .collect();
            ensure!(states == vec![state; other.ids.len()], "{states:?}");
            Ok(())
        })
    }

    /// Queries each of the site's servers. Fails if one is missing or does not answer.
    pub(super) fn reports(&self) -> Result<Vec<StatusPage>> {
        let pods = self.context().pods()?;
        ensure!(
            pods.len() == self.ids.len(),
            "site {} has {} pods",
            self.name,
            pods.len()
        );
        let report = |(pod, _, admin): &(String, _, _)| admin::status(*admin).context(pod.clone());
        pods.iter().map(report).collect()
    }

    /// Checks that each of the site's servers serves under a config with exactly these `voters`.
    pub(super) fn check_voters(&self, voters: &[u8]) -> Result<()> {
        let mut reports = self.reports()?.into_iter();
        reports.try_for_each(|report| check_serves_with(report, voters))
    }

    /// Waits until each of the site's servers serves under a config with exactly these `voters`.
    pub(super) fn wait_voters(&self, voters: &[u8]) -> Result<()> {
        let what = format!("the voters {voters:?} in site {}", self.name);
        eventually(self.cluster.progress, &what, || self.check_voters(voters))
    }

    /// Checks that all of the site's servers answer, and that none serves clients.
    pub(super) fn check_none_serves(&self) -> Result<()> {
        for report in self.reports()? {
            ensure!(
                !report.serving,
                "server {} serves as {}",
                report.server_id,
                report.role
            );
        }
        Ok(())
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        let uninstalled = install::remove_scoped(self.kubectl(), &self.namespace);
        let deleted = self.run(&["delete", "namespace", &self.namespace, "--wait=false"]);
        if let Err(error) = uninstalled.and(deleted) {
            eprintln!("a part of site {} stays: {error:#}", self.name);
        }
    }
}

/// Checks that a server serves under a committed config with exactly these `voters`.
pub(super) fn check_serves_with(mut report: StatusPage, voters: &[u8]) -> Result<()> {
    let mut wanted: Vec<i64> = voters.iter().copied().map(i64::from).collect();
    wanted.sort_unstable();
    let (id, config) = (report.server_id, &mut report.config);
    config.voters.sort_unstable();
    ensure!(
        config.voters == wanted,
        "server {id} has the voters {:?}",
        config.voters
    );
    ensure!(!config.proposed, "server {id} has a proposed config");
    ensure!(report.serving, "server {id} does not serve");
    Ok(())
}

/// Returns the server ids of all `sites`.
pub(super) fn ids_of(sites: &[&Site<'_>]) -> Vec<u8> {
    sites.iter().flat_map(|site| site.ids.clone()).collect()
}

/// Creates a NodePort Service for the ensemble's pods, and returns its address on `node`.
fn node_port(
    kubectl: &Kubectl,
    namespace: &str,
    node: &Node,
    with_unready: bool,
) -> Result<SocketAddr> {
    let name = if with_unready {
        "all-pods"
    } else {
        "ready-pods"
    };
    let service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": name },
        "spec": {
            "type": "NodePort",
            "selector": { "quorate.dev/ensemble": ENSEMBLE },
            "publishNotReadyAddresses": with_unready,
            "ports": [{ "port": CLIENT_PORT }],
        },
    });
    kubectl.apply(namespace, &service)?;
    let created = kubectl.get(namespace, &["service", name])?;
    let port = created
        .pointer("/spec/ports/0/nodePort")
        .and_then(Value::as_u64);
    let port = port.context("the Service has no node port")?.try_into()?;
    Ok(SocketAddr::new(node.address().parse()?, port))
}
