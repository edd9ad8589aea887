//! The migration of a running ensemble: where it comes from, how far it is to go, and how far it is.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation of an old StatefulSet with the name of the `ZkEnsemble` that may stop its pods and serve its Services.
/// The operator puts it on a Service whose selector it has changed.
pub const MIGRATE_TO_ANNOTATION: &str = "quorate.dev/migrate-to";

/// A running ensemble in the same namespace. Its server ids must be the ordinals of its pods plus one, and
/// `voters.replicas` must be their number.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FromEnsemble {
    /// Name of its StatefulSet.
    #[schemars(
        length(min = 1, max = 61),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub stateful_set: String,

    /// The port of its pods for clients without TLS. The operator sends `srvr` to it. Stackable's 2282 is taken to
    /// accept TLS, too.
    #[serde(default = "client_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub client_port: i32,
}

fn client_port() -> i32 {
    2181
}

/// How far the migration from `bootstrap.fromEnsemble` is to go.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Migration {
    /// Follow: the new servers follow the old ensemble without a vote; after Switch, this goes back. Switch: the old
    /// servers are stopped one at a time, and the new ones take their votes. Finish: the same, and then there is no way
    /// back.
    #[serde(default)]
    pub stage: MigrationStage,

    /// Risks that do not block the switch. Unfenced: no admission policy keeps old servers from starting again, which can
    /// lose writes. EphemeralStorage: the old servers have no volumes. DifferentSettings: `config` lacks settings of the
    /// old servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub accept_risks: Vec<Risk>,
}

/// A risk that blocks the switch until the user accepts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Risk {
    /// No admission policy keeps old servers from starting again.
    Unfenced,
    /// The old servers have no volumes.
    EphemeralStorage,
    /// The new servers lack settings of the old ones.
    DifferentSettings,
    /// A Service for clients also routes to pods that are not ready.
    UnreadyEndpoints,
}

impl Risk {
    /// The instruction for accepting it.
    pub fn acceptance(self) -> String {
        format!("add {self:?} to spec.migration.acceptRisks")
    }
}

/// How far a migration is to go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MigrationStage {
    /// The old servers vote.
    #[default]
    Follow,
    /// The new servers vote.
    Switch,
    /// The new servers vote, and the old ones cannot return.
    Finish,
}

/// How far a migration is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MigrationState {
    /// The old servers have all votes.
    #[default]
    Following,
    /// Votes move to the new servers.
    Switching,
    /// The new servers have all votes.
    Switched,
    /// Votes move back to the old servers.
    RollingBack,
    /// The members get their new addresses. There is no way back.
    Finishing,
    /// The migration is over.
    Finished,
}

impl MigrationState {
    /// As the API writes it.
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

/// The migration from a running ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStatus {
    /// How far it is.
    pub state: MigrationState,
    /// The Service that gives the old pods their DNS names.
    pub peer_service: String,
    /// Ids whose vote is with the new server, or on its way. Their old servers are kept stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<u8>,
    /// The id whose old server is being started again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returning: Option<u8>,
    /// What keeps the next vote from moving.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blockers: Vec<String>,
    /// The old servers that have a pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_servers: Vec<OldServer>,
    /// The old Services. They route to the new servers after the switch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// The original selectors of the old client Services, by Service. They are restored on the way back.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub selectors: BTreeMap<String, BTreeMap<String, String>>,
}

/// A server of the old ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OldServer {
    /// Its id.
    pub server_id: u8,
    /// The pod it runs in.
    pub pod: String,
    /// Its mode, such as `leader`; absent if it does not serve clients or does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// Its version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

#[cfg(test)]
mod tests {
    use kube::core::cel::{validate_cel, validate_cel_update};
    use serde_json::{Value, json};

    use crate::ZkEnsemble;
    use crate::fixtures::{ensemble, from_backup};

    fn with(bootstrap: &Value, stage: Option<&str>) -> ZkEnsemble {
        let mut object = json!(ensemble(3));
        object["spec"]["bootstrap"] = bootstrap.clone();
        object["spec"]["migration"] = json!(stage.map(|stage| json!({"stage": stage})));
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn bootstrap_can_be_removed_once_it_has_no_effect() {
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
    fn the_stage_changes_and_needs_one_old_ensemble() {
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
