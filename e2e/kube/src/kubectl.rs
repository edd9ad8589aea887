//! A wrapper around the `kubectl` command to apply, get and delete objects.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::peers::wait_for;
use quorate_testkit::shell;
use quorate_testkit::tools;
use serde_json::Value;

/// Key and value of the label on each namespace that the harness creates.
pub(super) const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "quorate-e2e");

/// Timeout for pod deletion, longer than any termination grace period in the tests.
const DELETED_LIMIT: Duration = Duration::from_secs(180);

/// The kubectl binary and the kubeconfig to run it with.
#[derive(Debug, Clone)]
pub struct Kubectl {
    program: PathBuf,
    kubeconfig: PathBuf,
}

impl Kubectl {
    /// Locates the kubectl binary, and configures it to use `kubeconfig`.
    ///
    /// # Errors
    /// If kubectl cannot be found.
    pub fn new(kubeconfig: PathBuf) -> Result<Self> {
        Ok(Self {
            program: tools::kubectl()?,
            kubeconfig,
        })
    }

    /// Returns the path of the kubeconfig.
    pub fn kubeconfig(&self) -> &PathBuf {
        &self.kubeconfig
    }

    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .arg("--kubeconfig")
            .arg(&self.kubeconfig)
            .args(words);
        command
    }

    /// Runs kubectl and returns what it printed.
    ///
    /// # Errors
    /// If kubectl fails. The error includes its output.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        shell::run(&mut self.command(words))
    }

    /// Gets an object, or a list, as JSON.
    ///
    /// # Errors
    /// If kubectl fails, for example because the object does not exist.
    pub fn get(&self, namespace: &str, what: &[&str]) -> Result<Value> {
        let mut words = vec!["get", "--namespace", namespace, "--output", "json"];
        words.extend(what);
        let text = self.run(&words)?;
        serde_json::from_str(&text).context("kubectl printed no JSON")
    }

    /// Deletes the pods that the kubectl arguments in `selection` match, and waits until they are gone. kubectl's own wait can
    /// hang if a StatefulSet recreates a pod under the same name.
    ///
    /// # Errors
    /// If kubectl fails, or a pod still exists after the timeout.
    pub fn delete_pods(&self, namespace: &str, selection: &[&str]) -> Result<()> {
        let uids = |selection: &[&str], path: &str| {
            let words = ["get", "pods", "--namespace", namespace, "--output", path];
            self.run(&[&words[..], selection].concat())
        };
        let listed = "jsonpath={.items[*].metadata.uid}";
        let deleted = uids(
            selection,
            "jsonpath={.metadata.uid} {.items[*].metadata.uid}",
        )?;
        let words = ["delete", "pods", "--namespace", namespace, "--wait=false"];
        self.run(&[&words[..], selection].concat())?;
        wait_for("deleted pods to go", DELETED_LIMIT, || {
            let present = uids(&[], listed)?;
            let stays = deleted.split_whitespace().find(|uid| present.contains(uid));
            stays.map_or(Ok(()), |uid| bail!("the pod with the uid {uid} stays"))
        })
    }

    /// Applies `manifest` with `kubectl apply`.
    ///
    /// # Errors
    /// If the API server rejects the manifest.
    pub fn apply(&self, namespace: &str, manifest: &Value) -> Result<String> {
        self.with_file(&["apply", "--namespace", namespace], manifest)
    }

    /// Creates `manifest` as a server-side dry run, which validates the object without storing it.
    ///
    /// # Errors
    /// If the API server would reject the object.
    pub fn would_create(&self, manifest: &Value) -> Result<String> {
        self.with_file(&["create", "--dry-run=server"], manifest)
    }

    /// Writes `manifest` to a temporary file, and runs kubectl with `words` and `--filename`.
    pub(super) fn with_file(&self, words: &[&str], manifest: &Value) -> Result<String> {
        let file = tempfile::Builder::new().suffix(".json").tempfile()?;
        std::fs::write(file.path(), serde_json::to_vec(manifest)?)?;
        let path = file
            .path()
            .to_str()
            .context("the temporary path is not UTF-8")?;
        self.run(&[words, &["--filename", path]].concat())
    }

    /// Creates a namespace under the restricted pod security standard, and labels it as the harness's. An existing
    /// namespace is taken over.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn ensure_namespace(&self, name: &str) -> Result<()> {
        let manifest = serde_json::json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {
                "name": name,
                "labels": {
                    "pod-security.kubernetes.io/enforce": "restricted",
                    MANAGED_BY.0: MANAGED_BY.1,
                },
            },
        });
        self.apply("default", &manifest)?;
        Ok(())
    }
}
