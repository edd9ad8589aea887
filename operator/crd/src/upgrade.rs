//! `status.upgrade`: an ensemble's part in the rollout of the operator's default image.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Progress of an ensemble towards the operator's default image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Upgrade {
    /// The default image.
    pub image: String,
    /// `Waiting` for its turn, `Skipped` while it cannot restart its servers, `Rolling` out the image, `Failed` on the
    /// image, which stops all other ensembles, or `Done`.
    pub state: UpgradeState,
    /// Why the ensemble waits, is skipped or has failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// The state of an ensemble's upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpgradeState {
    /// The ensemble could restart its servers, but it is not its turn.
    Waiting,
    /// The ensemble cannot restart its servers now.
    Skipped,
    /// The ensemble has a turn, and restarts its servers.
    Rolling,
    /// A pod fails on the default image.
    Failed,
    /// All pods have the default image, and a voter has served with it.
    Done,
}
