//! `status.recovery`: the outcome of requests to recover from quorum loss.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most recent request to recover from quorum loss (`kubectl quorate recover`), and the most recent recovery. The
/// operator accepts or rejects each request only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// Value of the `quorate.dev/recover` annotation that made the request.
    pub request: String,
    /// Reason why the recovery request was rejected. Unset if it was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Name of the pod from whose data the ensemble was last recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Last transaction on the pod named in `from` at the time of the recovery. Later transactions are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
    /// Hexadecimal version of the dynamic configuration in which the pod named in `from` is the only voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
}
