//! Follows the five pages of `docs/production` with Helm, then a runbook's remedy and the upgrades after it.
//!
//! The commands run as written. The check makes only the choices that the pages leave to the reader: the images, the small size,
//! and the store, which is MinIO. The Prometheus operator is represented by its CRDs, without a schema.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::docs::blocks::{self, Block, Treatment};
use quorate_testkit::docs::runner::BlockRunner;
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::{ENSEMBLE, OPERATOR_VALUES, block_runner, spec_change};
use crate::checks::CheckContext;
use crate::checks::context::with_cleanup;
use crate::s3::S3;
use crate::zke::{Zke, role, text_at};
use crate::{OPERATOR_NAMESPACE, install, repository_file};

/// The namespace that the pages create.
const NAMESPACE: &str = "shop";

/// The values file of the ensemble's chart.
const VALUES: &str = "orders-values.yaml";

/// The page that says how to apply a change of the spec.
const CHANGE_PAGE: &str = "docs/kubernetes/change.md";

const MEMORY_LIMIT: &str = "/spec/voters/resources/limits/memory";

/// The API group of the Prometheus operator, and the kinds that the chart uses with their plurals.
const MONITORING_GROUP: &str = "monitoring.coreos.com";
const MONITORING_KINDS: [(&str, &str); 2] = [
    ("PodMonitor", "podmonitors"),
    ("PrometheusRule", "prometheusrules"),
];

/// Timeout for the API server to serve the kind of a new CRD.
const SERVED_LIMIT: Duration = Duration::from_secs(30);

/// Uninstalls the operator, follows the pages, and then restores the operator's release.
pub(in crate::checks) fn helm_path(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        return Ok("SKIPPED: it replaces the CRDs of the Prometheus operator".to_owned());
    }
    let kubectl = context.zke.kubectl;
    let installed = install::values(kubectl)?;
    let store = S3::start(context.layout.node(1)?.address().parse()?)?;
    let zke = Zke {
        kubectl,
        namespace: NAMESPACE,
        name: ENSEMBLE,
    };
    let reader = Reader {
        runner: block_runner(context)?,
        context: CheckContext { zke, ..*context },
    };
    let delete_namespace =
        || kubectl.run(&["delete", "namespace", NAMESPACE, "--ignore-not-found"]);
    delete_namespace()?;
    install::remove(kubectl)?;
    let outcome = reader.follow_all(&installed, &store);
    let clean_up = || {
        let values = reader.runner.directory().join(OPERATOR_VALUES);
        fs::write(&values, installed.to_string())?;
        install::again(
            kubectl,
            &repository_file(install::CHART),
            &values,
            &json!({}),
        )?;
        delete_namespace()?;
        MONITORING_KINDS.iter().try_for_each(|(_, plural)| {
            let name = format!("{plural}.{MONITORING_GROUP}");
            kubectl
                .run(&["delete", "crd", &name, "--ignore-not-found"])
                .map(drop)
        })
    };
    with_cleanup(outcome, clean_up())
}

/// A reader of the manual, with a checkout and the values files in one directory.
struct Reader<'a> {
    context: CheckContext<'a>,
    runner: BlockRunner,
}

impl Reader<'_> {
    fn follow_all(&self, installed: &Value, store: &S3) -> Result<String> {
        self.follow("install", |block| match is_values(block) {
            true => self.edit(OPERATOR_VALUES, installed),
            false => Ok(()),
        })?;
        self.follow("create", |block| match is_values(block) {
            true => self.choose_small_size(),
            false => Ok(()),
        })?;
        self.follow("connect", |_| Ok(()))?;
        self.monitor()?;
        self.follow("back-up", |block| {
            match block.text.contains("create secret") {
                true => self.use_store(store),
                false => Ok(()),
            }
        })?;
        let limit = self.remedy_survives_next_upgrade()?;
        self.direct_change_is_resolved()?;
        self.context.wait_condition("BackupHealthy", "True")?;
        Ok(format!(
            "the voters have kept the runbook's limit of {limit}"
        ))
    }

    /// Performs the steps of a production page, and calls `adapt` after each.
    fn follow(&self, page: &str, adapt: impl Fn(&Block) -> Result<()>) -> Result<()> {
        for block in blocks_of(&format!("docs/production/{page}.md"))? {
            self.context.progress.say(block.at());
            match &block.treatment {
                Treatment::MergedInto(file) => {
                    self.edit(file, &serde_saphyr::from_str(&block.text)?)?
                }
                Treatment::Run { .. } => self.runner.run(&block, &[])?,
                Treatment::Docker | Treatment::Parsed | Treatment::NotRun(_) => continue,
            }
            adapt(&block)?;
        }
        Ok(())
    }

    /// Returns the contents of a values file, or null if it does not exist.
    fn values(&self, file: &str) -> Result<Value> {
        let path = self.runner.directory().join(file);
        match path.exists() {
            true => Ok(serde_json::from_slice(&fs::read(path)?)?),
            false => Ok(Value::Null),
        }
    }

    /// Merges `change` into a values file.
    fn edit(&self, file: &str, change: &Value) -> Result<()> {
        let mut values = self.values(file)?;
        merge(&mut values, change);
        Ok(fs::write(
            self.runner.directory().join(file),
            values.to_string(),
        )?)
    }

    /// Lowers the page's medium size, whose backup pod does not fit on a node with two cores.
    fn choose_small_size(&self) -> Result<()> {
        let has_limit = self.values(VALUES)?.pointer(MEMORY_LIMIT).is_some();
        ensure!(has_limit, "the page's values have no memory limit");
        let resources = json!({
            "requests": { "cpu": "250m", "memory": "512Mi" },
            "limits": { "memory": "512Mi" },
        });
        let voters = json!({ "storage": { "size": "5Gi" }, "resources": resources });
        self.edit(VALUES, &json!({ "spec": { "voters": voters } }))
    }

    /// Points the page's Secret at `store`, before any pod reads it.
    fn use_store(&self, store: &S3) -> Result<()> {
        let patch = format!("--patch={}", json!({ "stringData": store.credentials() }));
        let words = ["patch", "secret", "orders-quorate-backup", &patch];
        self.context.zke.run(&words).map(drop)
    }

    /// Follows the page on monitoring, and checks that the objects have the labels by which Prometheus and Grafana select them.
    fn monitor(&self) -> Result<()> {
        let kubectl = self.context.zke.kubectl;
        for (kind, plural) in MONITORING_KINDS {
            kubectl.apply(OPERATOR_NAMESPACE, &schemaless_crd(kind, plural))?;
            wait_for(kind, SERVED_LIMIT, || kubectl.run(&["get", plural]))?;
        }
        self.follow("monitor", |_| Ok(()))?;
        for selection in [
            ["podmonitors", "--selector=release=prometheus"],
            ["prometheusrules", "--selector=release=prometheus"],
            ["configmaps", "--selector=grafana_dashboard"],
        ] {
            let list = kubectl.get(OPERATOR_NAMESPACE, &selection)?;
            ensure!(list.pointer("/items/0").is_some(), "no {selection:?}");
        }
        Ok(())
    }

    /// Runs the manual's command for applying a change, with `flags` appended.
    fn upgrade(&self, flags: &str) -> Result<()> {
        let mut blocks = blocks_of(CHANGE_PAGE)?.into_iter();
        let block = blocks.find(|block| block.text.starts_with("helm upgrade"));
        let mut block = block.context("the page has no helm upgrade")?;
        block.text = format!("{} {flags}", block.text.trim_end());
        self.context.progress.say(&block.text);
        self.runner.run(&block, &[])
    }

    /// Raises the memory as the runbook says, then changes another field. Returns the new limit.
    fn remedy_survives_next_upgrade(&self) -> Result<String> {
        let remedy = spec_change("docs/runbooks/ZkWritesRefused.md", "memory")?;
        let limit = text_at(&remedy, MEMORY_LIMIT);
        let before = self.values(VALUES)?;
        ensure!(
            limit != text_at(&before, MEMORY_LIMIT),
            "the remedy changes nothing"
        );
        for change in [&remedy, &spec_change(CHANGE_PAGE, "maxClientCnxns")?] {
            self.edit(VALUES, change)?;
            self.upgrade("")?;
            // There is no wait here, because `--wait` must cover the rolling restart.
            let pods = self.context.zke.pods()?;
            let voters = pods.iter().filter(|pod| role(pod) == Some("voter"));
            let limits: Vec<_> = voters
                .map(|pod| text_at(pod, "/spec/containers/0/resources/limits/memory"))
                .collect();
            ensure!(
                limits == [limit; 3],
                "the voters' limits are {limits:?} after {change}"
            );
        }
        Ok(limit.to_owned())
    }

    /// Checks the manual's advice for a field that someone has changed directly in the cluster.
    fn direct_change_is_resolved(&self) -> Result<()> {
        let zke = &self.context.zke;
        let spec = |time: &str| json!({ "voters": { "replaceUnavailableAfter": time } });
        let conflicts = || {
            let error = self
                .upgrade("")
                .err()
                .context("Helm reported no conflict")?;
            ensure!(format!("{error:#}").contains("conflict"), "{error:#}");
            Ok(())
        };
        let applies = |flags: &str, time: &str| {
            self.upgrade(flags)?;
            let object = zke.get()?;
            let found = text_at(&object, "/spec/voters/replaceUnavailableAfter");
            ensure!(found == time, "the field is {found:?} instead of {time}");
            Ok(())
        };
        zke.patch(&spec("20m"))?;
        conflicts()?;
        self.edit(VALUES, &json!({ "spec": spec("20m") }))?;
        applies("", "20m")?;
        self.edit(VALUES, &json!({ "spec": spec("30m") }))?;
        conflicts()?;
        applies("--force-conflicts", "30m")
    }
}

fn blocks_of(page: &str) -> Result<Vec<Block>> {
    blocks::of_page(Path::new(page), &fs::read_to_string(repository_file(page))?)
}

fn is_values(block: &Block) -> bool {
    matches!(block.treatment, Treatment::MergedInto(_))
}

/// Merges objects key by key, and replaces all other values.
fn merge(target: &mut Value, change: &Value) {
    match (target, change) {
        (Value::Object(target), Value::Object(change)) => {
            for (key, value) in change {
                merge(target.entry(key).or_insert(Value::Null), value);
            }
        }
        (target, change) => *target = change.clone(),
    }
}

fn schemaless_crd(kind: &str, plural: &str) -> Value {
    let schema = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{MONITORING_GROUP}") },
        "spec": {
            "group": MONITORING_GROUP,
            "scope": "Namespaced",
            "names": { "kind": kind, "plural": plural },
            "versions": [
                { "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema } },
            ],
        },
    })
}
