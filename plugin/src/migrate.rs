//! `kubectl quorate migrate`: previews a migration stage, requests it from the operator, and prints its progress.

mod inspect;
mod plan;

use std::fmt::Write as _;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use kube::api::Api;
use quorate_crd::{
    MIGRATE_TO_ANNOTATION, MigrationStage, MigrationState, MigrationStatus, ZkEnsemble,
    condition_type,
};
use quorate_preflight::{Installation, RecordedBlocker};
use serde_json::json;

use crate::arguments::Migrate;
use crate::cluster::{Cluster, ENSEMBLES, note_changed_spec};
use crate::confirm::ask_confirmation;
use crate::failure::Failure;
use crate::text::sanitize;
use crate::wait::Wait;

const STATEFUL_SETS: &str = "statefulsets.apps";

/// Runs `kubectl quorate migrate` or `migrate plan`, and returns the exit code. Unless `--yes` is given, the user must
/// confirm a preview before the migration stage is changed.
///
/// # Errors
/// Fails if there is no migration, the migration is blocked, the user declines, or the wait times out.
pub async fn run(cluster: &Cluster, args: &Migrate) -> Result<u8, Failure> {
    match &args.stateful_set {
        None => advance(cluster, args).await,
        Some(set) if args.name == "plan" => plan::run(cluster, set, args.new_name.as_deref()).await,
        Some(set) => Err(Failure::Migration(format!(
            "unexpected argument {set:?}; to inspect a StatefulSet, run kubectl quorate migrate plan STATEFULSET"
        ))),
    }
}

async fn advance(cluster: &Cluster, args: &Migrate) -> Result<u8, Failure> {
    let name = &args.name;
    let object = cluster.ensemble(name).await?;
    let (set, status) = active_migration(&object)?;
    if object.spec.suspend {
        return Err(cluster.suspended_error(name));
    }
    let stage = args.stage();
    if stage != MigrationStage::Finish && status.state == MigrationState::Finishing {
        let why = format!("the migration of {name} is being finished; there is no way back");
        return Err(Failure::Migration(why));
    }
    let sets: Api<StatefulSet> = Api::namespaced(cluster.client.clone(), &cluster.namespace);
    let old = sets.get_opt(set).await;
    let old = old.map_err(|error| cluster.api_request("get", STATEFUL_SETS).failed(&error))?;
    let old = old.map(|set| Installation {
        set,
        ..Installation::default()
    });
    let pauses = old
        .as_ref()
        .map(plan::pause_instructions)
        .unwrap_or_default();
    let blockers = blockers_for_user(status);
    anstream::print!("{}", preview(set, status, stage, &pauses, &blockers));
    // Blockers (problems found by the preflight checks) only prevent starting the switch to the new servers. They may
    // also stall a switch in progress, but the user must then still be able to continue or roll back.
    let begins = stage != MigrationStage::Follow && status.state == MigrationState::Following;
    if begins && !blockers.is_empty() {
        return Err(Failure::Migration("the switch cannot begin".to_owned()));
    }
    if args.dry_run {
        return Ok(0);
    }
    if !args.yes && !ask_confirmation(name)? {
        return Err(Failure::Declined);
    }
    if old.is_some() && stage != MigrationStage::Follow {
        let given = json!({"metadata": {"annotations": {MIGRATE_TO_ANNOTATION: name}}});
        cluster
            .merge::<StatefulSet>(STATEFUL_SETS, set, &given)
            .await?;
    }
    let wanted = json!({"spec": {"migration": {"stage": stage}}});
    cluster
        .merge::<ZkEnsemble>(ENSEMBLES, name, &wanted)
        .await?;
    note_changed_spec(&format!("migration.stage: {stage:?}"));
    let mut wait = Wait::new(name, Duration::from_secs(args.timeout_s));
    loop {
        match progress(&cluster.ensemble(name).await?, stage) {
            Progress::Reached(done) => {
                anstream::println!("{done}");
                if let Some(old) = old.filter(|_| stage == MigrationStage::Finish) {
                    let servers = object.status.as_ref().and_then(|s| s.formation.as_ref());
                    let servers = servers.map_or(0, |formation| formation.voters.into());
                    anstream::println!(
                        "\n{}",
                        plan::retirement_steps(&old, servers, &status.services).join("\n")
                    );
                    anstream::println!(
                        "\nAny client can still close another's session. To prevent that: kubectl quorate protect-sessions {name} on -n {}",
                        cluster.namespace
                    );
                }
                return Ok(0);
            }
            Progress::Pending(state) => wait.pending(state).await?,
        }
    }
}

/// Returns the name of the old StatefulSet and the migration status. Fails if no migration is active.
fn active_migration(object: &ZkEnsemble) -> Result<(&str, &MigrationStatus), Failure> {
    let name = object.name_any();
    let from = object.spec.bootstrap.as_ref();
    let from = from.and_then(|b| b.from_ensemble.as_ref()).ok_or_else(|| {
        Failure::Migration(format!(
"{name} is not migrated from another ensemble: create it with spec.bootstrap.fromEnsemble"
))
    })?;
    match object.status.as_ref().and_then(|s| s.migration.as_ref()) {
        None => Err(Failure::Migration(format!(
            "the operator has not found the old ensemble yet; see kubectl quorate status {name}"
        ))),
        Some(status) if status.state == MigrationState::Finished => Err(Failure::Migration(
            format!("the migration of {name} is finished"),
        )),
        Some(status) => Ok((&from.stateful_set, status)),
    }
}

/// Returns the problems that the user must resolve before the migration can switch to the new servers. Omits a missing
/// migrate-to annotation on the old StatefulSet, because this command sets that annotation itself.
fn blockers_for_user(status: &MigrationStatus) -> Vec<String> {
    let message = |entry: &String| match RecordedBlocker::parse(entry) {
        RecordedBlocker::NotAuthorized => None,
        RecordedBlocker::Other(message) => Some(sanitize(message)),
    };
    status.blockers.iter().filter_map(message).collect()
}

fn preview(
    set: &str,
    status: &MigrationStatus,
    stage: MigrationStage,
    pauses: &[String],
    blockers: &[String],
) -> String {
    let mut lines = vec![format!("State of the migration: {}", status.state.as_str())];
    lines.extend(status.old_servers.iter().map(|server| {
        let mode = server.mode.as_deref().unwrap_or("does not serve");
        let version = server.version.as_deref().unwrap_or("of an unknown version");
        format!(
            "  {}: server {}, {mode}, ZooKeeper {version}",
            server.pod, server.server_id
        )
    }));
    lines.push(String::new());
    let services = status.services.join(", ");
    if stage == MigrationStage::Follow {
        lines.push(format!(
            "The votes move back to the pods of {set}, one at a time. Sessions continue."
        ));
    } else if status.state != MigrationState::Switched {
        lines.extend([
            format!(
                "The pods of {set} are stopped one at a time, the leader last. Their volumes stay."
            ),
            "A new server takes the vote of each. Clients reconnect, and keep their sessions."
                .to_owned(),
            format!("These Services route to the new servers: {services}"),
        ]);
        if !pauses.is_empty() {
            lines.push(String::new());
            lines.extend_from_slice(pauses);
        }
    }
    if stage == MigrationStage::Finish {
        lines.push(
            "The members get the addresses of the new servers. There is no way back afterwards."
                .to_owned(),
        );
    }
    if !blockers.is_empty() {
        lines.extend([String::new(), "In the way:".to_owned()]);
        lines.extend(blockers.iter().map(|blocker| format!("  - {blocker}")));
    }
    lines.iter().fold(String::new(), |mut text, line| {
        let indent = &line[..line.len() - line.trim_start().len()];
        let written = writeln!(text, "{indent}{}", sanitize(line.trim_start()));
        debug_assert!(written.is_ok(), "writing to a String");
        text
    })
}

/// The progress of a migration towards a stage, with a message for the user.
enum Progress {
    Reached(String),
    Pending(String),
}

fn progress(object: &ZkEnsemble, stage: MigrationStage) -> Progress {
    let status = object.status.as_ref();
    let status = status.filter(|status| status.observed_generation == object.metadata.generation);
    let Some(status) = status else {
        return Progress::Pending("waiting for the operator".to_owned());
    };
    let mut conditions = status.conditions.iter();
    let progressing = conditions.find(|c| c.type_ == condition_type::PROGRESSING);
    let message = progressing.map_or_else(String::new, |c| sanitize(&c.message));
    match (stage, status.migration.as_ref().map(|m| m.state)) {
        (MigrationStage::Follow, Some(MigrationState::Following)) => {
            Progress::Reached("the old servers have all votes".to_owned())
        }
        (MigrationStage::Switch, Some(MigrationState::Switched)) => Progress::Reached(message),
        (_, Some(MigrationState::Finished)) => {
            Progress::Reached("the migration is finished".to_owned())
        }
        _ => Progress::Pending(message),
    }
}

#[cfg(test)]
mod tests {
    use quorate_crd::OldServer;

    use super::*;

    #[test]
    fn migration_preview_lists_old_servers_services_owner_and_blocking_problems() {
        let status = MigrationStatus {
            old_servers: vec![OldServer {
                server_id: 1,
                pod: "zk-0".to_owned(),
                mode: Some("leader\u{1b}[2J".to_owned()),
                version: Some("3.8.4".to_owned()),
            }],
            services: vec!["zk".to_owned(), "zk-headless".to_owned()],
            ..MigrationStatus::default()
        };
        let blockers = ["zk-1 is not ready".to_owned()];
        let show = |stage| {
            preview(
                "zk",
                &status,
                stage,
                &["Pause its owner".to_owned()],
                &blockers,
            )
        };
        let switch = show(MigrationStage::Switch);
        for part in [
            "\n  zk-0: server 1, leader",
            "ZooKeeper 3.8.4\n",
            "servers: zk, zk-headless\n",
            "\nPause its owner\n",
            "In the way:\n  - zk-1 is not ready\n",
        ] {
            assert!(switch.contains(part), "{switch}");
        }
        assert!(!switch.contains('\u{1b}') && !switch.contains("no way back"));
        assert!(show(MigrationStage::Finish).contains("no way back"));
        assert!(show(MigrationStage::Follow).contains("move back"));
    }
}
