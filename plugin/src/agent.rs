//! Runs commands in the container of an ensemble's backup agent, so that credentials and data stay in the cluster.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::names::backup_pod;
use crate::text::sanitize;
use crate::{admin, exec};

pub(crate) const CONTAINER: &str = "backup";

/// Path of the `quorate` binary in the server image.
const PROGRAM: &str = "/quorate";

/// An ensemble's backup agent: its pod, and the backup URL and options from its container's arguments.
pub(crate) struct Agent {
    pod: String,
    url: String,
    options: Vec<String>,
}

/// Returns the error for an ensemble whose backup agent does not exist.
pub(crate) fn missing(name: &str, namespace: &str) -> Failure {
    Failure::Command(format!(
        "there is no pod {} with a backup agent; see kubectl quorate status {name} -n {namespace}",
        backup_pod(name)
    ))
}

impl Agent {
    /// Finds the backup agent of ensemble `name` and makes it upload the latest writes. The restore point may be only
    /// seconds old, and a restore can be undone only if the backup contains the current state.
    pub(crate) async fn find_and_flush(cluster: &Cluster, name: &str) -> Result<Self, Failure> {
        let namespace = &cluster.namespace;
        if cluster.ensemble(name).await?.spec.backup.is_none() {
            let (name, namespace) = (name.to_owned(), namespace.clone());
            return Err(Failure::NoBackup { name, namespace });
        }
        let pod = backup_pod(name);
        let pods = cluster.pods(namespace, name).await?;
        let found = pods.iter().find(|found| found.name_any() == pod);
        let agent = found.and_then(Self::from_pod);
        let agent = agent.ok_or_else(|| missing(name, namespace))?;
        if let Some(error) = &admin::backup(cluster, namespace, &pod).await?.error {
            let error = sanitize(error);
            anstream::eprintln!("warning: the last writes are not in the backup: {error}");
        }
        Ok(agent)
    }

    pub(crate) fn from_pod(pod: &Pod) -> Option<Self> {
        let mut containers = pod.spec.as_ref()?.containers.iter();
        let agent = containers.find(|c| c.name == CONTAINER)?;
        let [_backup, _run, url, options @ ..] = agent.args.as_deref()? else {
            return None;
        };
        Some(Self {
            pod: pod.name_any(),
            url: url.clone(),
            options: options.to_vec(),
        })
    }

    /// Builds the command line `quorate <subcommand> <backup URL>`, followed by the agent's options that are listed in
    /// `shared`.
    pub(crate) fn command(&self, subcommand: &[&str], shared: &[&str]) -> Vec<String> {
        let is_shared = |pair: &&[String]| {
            pair.first()
                .is_some_and(|name| shared.contains(&name.as_str()))
        };
        let options = self.options.windows(2).filter(is_shared).flatten();
        let words = [&[PROGRAM], subcommand, &[&self.url]].concat();
        (words.into_iter().map(str::to_owned).chain(options.cloned())).collect()
    }

    /// Runs `command` in the agent's container and prints its output.
    pub(crate) async fn run_and_print(
        &self,
        cluster: &Cluster,
        command: &[String],
    ) -> Result<(), Failure> {
        let output = exec::run(cluster, &self.pod, CONTAINER, command).await?;
        for line in output.lines() {
            anstream::println!("{}", sanitize(line));
        }
        Ok(())
    }
}
