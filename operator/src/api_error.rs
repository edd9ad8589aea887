//! Parses the API server's error responses into types. Most causes of a rejection have no structured form, so this is
//! the only module that looks at the wording of the API server's messages.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::Status;

use crate::quantity::Size;

/// Part of the message with which the Helm chart's admission policy rejects the pod of an old ZooKeeper server that a
/// migration has replaced.
pub(crate) const POLICY_MESSAGE: &str = "has the vote of this server";

/// The properties of an error response that the operator acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError<'a> {
    /// The cause, if the response rejects an object. Not meaningful for transient errors.
    pub(crate) cause: Cause<'a>,
    /// Whether the namespace is being deleted and accepts no new objects.
    pub(crate) is_namespace_terminating: bool,
    /// Whether an admission webhook does not support dry runs.
    pub(crate) is_dry_run_unsupported: bool,
    /// Whether the admission policy that keeps old ZooKeeper servers stopped during a migration rejected the pod.
    pub(crate) is_denied_by_policy: bool,
    /// Whether the error is about a PriorityClass, which the API server does not attribute to a field.
    pub(crate) concerns_priority_class: bool,
}

/// The cause for which the API server rejected an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause<'a> {
    /// An admission webhook did not respond.
    WebhookUnavailable,
    /// The object does not fit into the ResourceQuota `quota`. `amounts` is `None` if the message lacks them.
    QuotaExceeded {
        quota: &'a str,
        amounts: Option<QuotaAmounts<'a>>,
    },
    /// The ResourceQuota `quota` requires a request or limit that the object does not set.
    QuotaIncomplete { quota: &'a str },
    /// The operator lacks an RBAC permission.
    Rbac,
    /// An admission policy or webhook denied the object.
    Policy,
    /// Any other cause, such as a validation error.
    Invalid,
}

/// The amounts in a quota error by resource name, in billionths of a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuotaAmounts<'a> {
    pub(crate) requested: BTreeMap<&'a str, u128>,
    pub(crate) used: BTreeMap<&'a str, u128>,
    pub(crate) limited: BTreeMap<&'a str, u128>,
}

impl<'a> ApiError<'a> {
    pub(crate) fn parse(status: &'a Status) -> Self {
        let text = status.message.as_str();
        let mut causes = status.details.iter().flat_map(|details| &details.causes);
        Self {
            cause: parse_cause(status.code, text),
            is_namespace_terminating: causes.any(|cause| cause.reason == "NamespaceTerminating"),
            is_dry_run_unsupported: text.contains("does not support dry run"),
            is_denied_by_policy: text.contains(POLICY_MESSAGE),
            concerns_priority_class: text.contains("PriorityClass"),
        }
    }
}

fn parse_cause(code: u16, text: &str) -> Cause<'_> {
    let quota = |mark| Some(text.split_once(mark)?.1.split([',', ':']).next()?.trim());
    let policy = ["denied", "PodSecurity", "forbidden"];
    if text.contains("failed calling webhook") {
        Cause::WebhookUnavailable
    } else if let Some(quota) = quota("exceeded quota: ") {
        let amounts = parse_quota_amounts(text);
        Cause::QuotaExceeded { quota, amounts }
    } else if let Some(quota) = quota("failed quota: ") {
        Cause::QuotaIncomplete { quota }
    } else if code == 403 && text.contains("User \"") && text.contains(" cannot ") {
        Cause::Rbac
    } else if policy.iter().any(|word| text.contains(word)) {
        Cause::Policy
    } else {
        Cause::Invalid
    }
}

fn parse_quota_amounts(text: &str) -> Option<QuotaAmounts<'_>> {
    let (_, amounts) = text.split_once(", requested: ")?;
    let (requested, amounts) = amounts.split_once(", used: ")?;
    let (used, limited) = amounts.split_once(", limited: ")?;
    let [requested, used, limited] = [requested, used, limited].map(parse_amounts);
    Some(QuotaAmounts {
        requested,
        used,
        limited,
    })
}

/// Parses the `name=quantity,...` list of a quota error into amounts in billionths of a unit.
fn parse_amounts(text: &str) -> BTreeMap<&str, u128> {
    let pairs = text
        .split(',')
        .filter_map(|pair| pair.trim().split_once('='));
    let amount = |text: &str| Some(Size::parse(&Quantity(text.to_owned()))?.nanos());
    pairs
        .filter_map(|(name, text)| Some((name, amount(text)?)))
        .collect()
}
