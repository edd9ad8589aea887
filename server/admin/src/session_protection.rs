//! The route that turns the protection of sessions on or off.

use serde::{Deserialize, Serialize};

/// `POST` with the query [`ProtectionRequest`] returns a [`ProtectionReply`].
pub const PROTECTION_PATH: &str = "/v1/sessions/protection";

/// Sets whether new sessions get passwords that no other client can compute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProtectionRequest {
    /// The desired state.
    pub enabled: bool,
}

/// The outcome of a [`ProtectionRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionReply {
    /// The number of sessions that began in the other state. They keep it until they end.
    pub earlier_sessions: u64,
    /// Whether the server has local sessions enabled, which that number omits.
    pub omits_local_sessions: bool,
}
