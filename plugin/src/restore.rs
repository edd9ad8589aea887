//! `kubectl quorate restore`: restores a subtree from the backup into the running ensemble.

use crate::agent::Agent;
use crate::arguments::Restore;
use crate::cluster::Cluster;
use crate::confirm;
use crate::failure::Failure;

/// Options that are copied from the backup agent's command line to `quorate restore`.
const SHARED_OPTIONS: [&str; 3] = ["--data-dir", "--admin", "--key-file"];

/// Previews the restore, asks for confirmation and then performs it. Returns the exit code.
///
/// # Errors
/// Fails if the ensemble has no backup, the user declines, or the restore fails.
pub async fn run(cluster: &Cluster, asked: &Restore) -> Result<u8, Failure> {
    let agent = Agent::up_to_date(cluster, &asked.name).await?;
    let mut command = command(&agent, asked);
    if !asked.yes {
        agent.show(cluster, &command).await?;
        if asked.dry_run {
            return Ok(0);
        }
        if !confirm::agrees(&asked.name)? {
            return Err(Failure::Declined);
        }
    }
    command.push("--yes".to_owned());
    agent.show(cluster, &command).await?;
    Ok(0)
}

/// Builds the `quorate restore` command line without `--yes`, so that it only prints a preview.
fn command(agent: &Agent, asked: &Restore) -> Vec<String> {
    let mut command = agent.command(&["restore"], &SHARED_OPTIONS);
    command.push(format!("--path={}", asked.path));
    command.extend(asked.at.map(|at| format!("--at={at}")));
    command.extend(asked.zxid.as_ref().map(|zxid| format!("--zxid={zxid}")));
    command.extend((asked.before_delete).then(|| format!("--before-delete={}", asked.path)));
    command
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
            before_delete: false,
            dry_run: false,
            yes: false,
        };
        assert_eq!(
            command(&Agent::of(&pod).unwrap(), &asked).join("|"),
            "/quorate|restore|s3://b/o|--data-dir|/d|--admin|http://a|--key-file|/k|--path=/a --yes|--zxid=0x5"
        );
        assert!(Agent::of(&Default::default()).is_none());
    }
}
