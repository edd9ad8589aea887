//! API types for the live migration of a running ensemble: its source, the desired stage and the observed progress.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation on the old StatefulSet that authorizes the named `ZkEnsemble` to stop its pods and take over its
/// Services. The operator also sets it on each Service whose selector it has changed.
pub const MIGRATE_TO_ANNOTATION: &str = "quorate.dev/migrate-to";

/// A running ensemble in the same namespace to migrate from. Each server id must be the pod's ordinal plus one, and
/// `voters.replicas` must equal the number of its servers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FromEnsemble {
    /// Name of the old ensemble's StatefulSet.
    #[schemars(
        length(min = 1, max = 61),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub stateful_set: String,

    /// Plaintext client port of the old pods, to which the operator sends `srvr`. Port 2282 (Stackable's default) is
    /// assumed to accept TLS as well.
    #[serde(default = "client_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub client_port: i32,
}

fn client_port() -> i32 {
    2181
}

/// Controls the progress of the migration from `bootstrap.fromEnsemble`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Migration {
    /// Desired stage of the migration. `Follow`: the new servers replicate the old ensemble without voting; changing
    /// from `Switch` to `Follow` rolls back. `Switch`: the old servers are stopped one at a time, and the new servers
    /// take over their votes. `Finish`: like `Switch`, and then makes the migration irreversible.
    #[serde(default)]
    pub stage: MigrationStage,

    /// Risks to accept, so that they do not block the switch. `Unfenced`: no admission policy prevents old servers from
    /// restarting, which can lose writes. `EphemeralStorage`: the old servers have no persistent volumes.
    /// `DifferentSettings`: `spec.config` lacks settings that the old servers have. `UnreadyEndpoints`: a client
    /// Service also routes to pods that are not ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub accept_risks: Vec<Risk>,
}

/// A risk that blocks a migration's switch until it is listed in `acceptRisks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Risk {
    /// No admission policy prevents old servers from restarting.
    Unfenced,
    /// The old servers have no persistent volumes.
    EphemeralStorage,
    /// The new servers lack settings that the old servers have.
    DifferentSettings,
    /// A client Service also routes to pods that are not ready.
    UnreadyEndpoints,
}

impl Risk {
    /// Returns the hint that explains to the user how to accept this risk.
    pub fn acceptance_hint(self) -> String {
        format!("add {self:?} to spec.migration.acceptRisks")
    }
}

/// The desired stage of a migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MigrationStage {
    /// The old servers vote, and the new servers only replicate their data.
    #[default]
    Follow,
    /// The new servers take over the votes. Rollback is still possible.
    Switch,
    /// The new servers take over the votes, and rollback becomes impossible.
    Finish,
}

/// The observed state of a migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MigrationState {
    /// The old servers hold all votes, and the new servers replicate their data.
    #[default]
    Following,
    /// Votes are moving to the new servers.
    Switching,
    /// The new servers hold all votes. Rollback is still possible.
    Switched,
    /// Votes are moving back to the old servers.
    RollingBack,
    /// The members are being reconfigured to their new addresses. Rollback is no longer possible.
    Finishing,
    /// The migration is complete.
    Finished,
}

impl MigrationState {
    /// The value as it appears in `status.migration.state`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Following => "Following",
            Self::Switching => "Switching",
            Self::Switched => "Switched",
            Self::RollingBack => "RollingBack",
            Self::Finishing => "Finishing",
            Self::Finished => "Finished",
        }
    }
}

/// Observed progress of the migration from a running ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStatus {
    /// Current state of the migration.
    pub state: MigrationState,
    /// Name of the headless Service that provides the DNS names of the old pods.
    pub peer_service: String,
    /// Server ids whose vote has moved, or is moving, to the new server. The old servers with these ids are kept
    /// stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<u8>,
    /// Id of the old server that is being restarted to take its vote back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returning: Option<u8>,
    /// Problems that prevent the next vote from moving.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blockers: Vec<String>,
    /// Servers of the old ensemble that still have a pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_servers: Vec<OldServer>,
    /// Names of the old ensemble's Services. After the switch, they route to the new servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// Original selectors of the old client Services, keyed by Service name. A rollback restores them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub selectors: BTreeMap<String, BTreeMap<String, String>>,
}

/// Status of one server of the ensemble that is being migrated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OldServer {
    /// Server id of the old server.
    pub server_id: u8,
    /// Name of the old server's pod.
    pub pod: String,
    /// Mode that the old server reports, such as `leader`. Unset if the server is not serving clients or does not
    /// respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// ZooKeeper version that the old server reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::ZkEnsemble;
    use crate::cel_rules::{validate_cel, validate_cel_update};
    use crate::fixtures::{ensemble, from_backup};

    fn with(bootstrap: &Value, stage: Option<&str>) -> ZkEnsemble {
        let mut object = json!(ensemble(3));
        object["spec"]["bootstrap"] = bootstrap.clone();
        object["spec"]["migration"] = json!(stage.map(|stage| json!({"stage": stage})));
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn spec_bootstrap_can_be_removed_only_after_the_restore_or_migration_is_complete() {
        let (backup, old) = (
            json!({"fromBackup": from_backup()}),
            json!({"fromEnsemble": {"statefulSet": "zk"}}),
        );
        let formed = |complete: bool| json!({"formation": {"voters": 1, "complete": complete}});
        let migrated = |state: &str, services: &[&str]| {
            let mut status = formed(state == "Finished");
            status["migration"] =
                json!({"state": state, "peerService": "zk", "services": services});
            status
        };
        let backed_up = |healthy: &str| {
            let mut status = formed(true);
            status["conditions"] = json!([{
                "type": "BackupHealthy", "status": healthy, "reason": "R", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }]);
            status
        };
        for (bootstrap, status, is_allowed) in [
            (&backup, json!({}), false),
            (&backup, formed(false), false),
            (&backup, formed(true), true),
            (&backup, backed_up("Unknown"), false),
            (&backup, backed_up("True"), true),
            (&old, migrated("Switched", &[]), false),
            (&old, migrated("Finished", &["zk"]), false),
            (&old, migrated("Finished", &[]), true),
        ] {
            let mut before = with(bootstrap, None);
            before.status = serde_json::from_value(status.clone()).unwrap();
            let mut after = before.clone();
            after.spec.bootstrap = None;
            assert_eq!(
                validate_cel_update(&after, &before).is_ok(),
                is_allowed,
                "{status}"
            );
        }
    }

    #[test]
    fn migration_stage_can_be_updated_but_is_rejected_without_bootstrap_from_ensemble() {
        let (old, backup) = (json!({"statefulSet": "zk"}), json!(from_backup()));
        let from = json!({"fromEnsemble": old});
        assert!(validate_cel_update(&with(&from, Some("Switch")), &with(&from, None)).is_ok());
        for (bootstrap, stage, part) in [
            (json!({}), None, "either fromBackup or fromEnsemble"),
            (
                json!({"fromEnsemble": old, "fromBackup": backup}),
                None,
                "either fromBackup or",
            ),
            (
                json!({"fromBackup": backup}),
                Some("Switch"),
                "migration has no effect",
            ),
            (Value::Null, Some("Follow"), "migration has no effect"),
        ] {
            let text = validate_cel(&with(&bootstrap, stage))
                .unwrap_err()
                .to_string();
            assert!(text.contains(part), "{text}");
        }
    }
}
