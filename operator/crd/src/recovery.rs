//! What became of requests to continue without a quorum.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The last request to recover the ensemble from the loss of its quorum (`kubectl quorate recover`), and the last
/// recovery. Each request is decided once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The request, as the annotation `quorate.dev/recover` had it.
    pub request: String,
    /// Why it was refused; absent if it was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The pod whose data the ensemble continued with in the last recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The last transaction that this pod had. Later ones are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
    /// Version of the config in which only this pod votes, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
}
