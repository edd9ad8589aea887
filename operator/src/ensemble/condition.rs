//! Status conditions as the planner computes them, before timestamps are added.

/// The `status` field of a Kubernetes condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The operator cannot determine whether the condition holds.
    Unknown,
}

impl ConditionStatus {
    /// Returns the spelling used in the Kubernetes API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

/// A status condition without `lastTransitionTime` and `observedGeneration`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The condition's `type`, e.g. `Ready`.
    pub kind: &'static str,
    /// Whether the condition holds.
    pub status: ConditionStatus,
    /// Machine-readable reason in CamelCase.
    pub reason: &'static str,
    /// Human-readable explanation.
    pub message: String,
}

impl Condition {
    /// Creates a condition of type `kind`.
    pub fn new(
        kind: &'static str,
        status: ConditionStatus,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Self {
        Self {
            kind,
            status,
            reason,
            message: message.into(),
        }
    }
}

impl From<bool> for ConditionStatus {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}
