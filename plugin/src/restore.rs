//! `kubectl quorate restore`: brings a subtree back from the backup.
//!
//! The work is done by `quorate restore --path` in the pod of the backup, so credentials and data stay in the cluster.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use crate::arguments::Restore;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::text::clean;
use crate::{admin, confirm, exec};

/// The container with the backup agent.
const CONTAINER: &str = "backup";

/// The program in the image of the servers.
const PROGRAM: &str = "/quorate";

/// The options of the agent that a restore needs, too.
const SHARED_OPTIONS: [&str; 3] = ["--data-dir", "--admin", "--key-file"];

/// Shows what would change, and restores after a deliberate yes; returns the exit code.
///
/// # Errors
/// When the ensemble has no backup, the person did not agree, or the restore fails.
pub async fn run(cluster: &Cluster, asked: &Restore) -> Result<u8, Failure> {
    let (name, namespace) = (&asked.name, &cluster.namespace);
    if cluster.ensemble(name).await?.spec.backup.is_none() {
        let (name, namespace) = (name.clone(), namespace.clone());
        return Err(Failure::NoBackup { name, namespace });
    }
    let pod = format!("{name}-backup-0");
    let pods = cluster.pods(namespace, name).await?;
    let found = pods.iter().find(|found| found.name_any() == pod);
    let mut command = found.and_then(|pod| command(pod, asked)).ok_or_else(|| {
        Failure::Command(format!("there is no pod {pod} with a backup agent; see kubectl quorate status {name} -n {namespace}"))
    })?;
    // The wanted time may be a few seconds ago. And with the present in the backup, the restore can be undone.
    let report = admin::backup(cluster, namespace, &pod).await?;
    if let Some(error) = &report.error {
        anstream::eprintln!(
            "warning: the last writes are not in the backup: {}",
            clean(error)
        );
    }
    if !asked.yes {
        show(&exec::run(cluster, &pod, CONTAINER, &command).await?);
        if asked.dry_run {
            return Ok(0);
        }
        if !confirm::agrees(name)? {
            return Err(Failure::Declined);
        }
    }
    command.push("--yes".to_owned());
    show(&exec::run(cluster, &pod, CONTAINER, &command).await?);
    Ok(0)
}

fn show(output: &str) {
    for line in output.lines() {
        anstream::println!("{}", clean(line));
    }
}

/// The command for the preview, with the backup and the server that the agent in this pod has.
fn command(pod: &Pod, asked: &Restore) -> Option<Vec<String>> {
    let agent = pod
        .spec
        .as_ref()?
        .containers
        .iter()
        .find(|c| c.name == CONTAINER)?;
    let [_backup, _run, url, options @ ..] = agent.args.as_deref()? else {
        return None;
    };
    let mut command = vec![PROGRAM.to_owned(), "restore".to_owned(), url.clone()];
    let is_shared = |pair: &&[String]| {
        pair.first()
            .is_some_and(|name| SHARED_OPTIONS.contains(&name.as_str()))
    };
    command.extend(options.windows(2).filter(is_shared).flatten().cloned());
    command.push(format!("--path={}", asked.path));
    command.extend(asked.at.map(|at| format!("--at={at}")));
    command.extend(asked.zxid.as_ref().map(|zxid| format!("--zxid={zxid}")));
    Some(command)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_command_has_the_agents_backup_and_the_path_stays_one_word() {
        let args: Vec<_> =
            "backup run s3://b/o --data-dir /d --keep 1d --admin http://a --key-file /k"
                .split(' ')
                .collect();
        let containers = json!([{ "name": "proxy" }, { "name": "backup", "args": args }]);
        let pod = serde_json::from_value(json!({ "spec": { "containers": containers } })).unwrap();
        let asked = Restore {
            name: "o".into(),
            path: "/a --yes".into(),
            at: None,
            zxid: Some("0x5".into()),
            dry_run: false,
            yes: false,
        };
        assert_eq!(
            command(&pod, &asked).unwrap().join("|"),
            "/quorate|restore|s3://b/o|--data-dir|/d|--admin|http://a|--key-file|/k|--path=/a --yes|--zxid=0x5"
        );
        assert_eq!(command(&Pod::default(), &asked), None);
    }
}
