//! Turns API server rejections into messages for users, with the object, a remedy and the original error. Does no I/O.

use std::collections::BTreeSet;

use kube::core::Status;
use quorate_crd::{Reason, ZkEnsembleStatus, condition_type};

use super::condition::{Condition, ConditionStatus};
use crate::api_error::{ApiError, Cause};
use crate::error::ReconcileError;

/// Maximum length of a quoted API server error, in bytes, chosen so that the message fits in an Event note.
const API_MESSAGE_LEN_MAX: usize = 640;

/// Maximum number of rejected objects listed in a condition message.
const REPORTED_MAX: usize = 3;

/// Maps substrings of pod field paths to the `ZkEnsemble` fields that they derive from. The first match wins.
const FIELDS_OF_PODS: [(&str, &str); 9] = [
    (".resources", "resources"),
    ("affinity", "template.affinity"),
    ("tolerations", "template.tolerations"),
    ("nodeSelector", "template.nodeSelector"),
    ("imagePullSecrets", "template.imagePullSecrets"),
    ("riorityClass", "template.priorityClassName"),
    ("olumeClaim", "storage"),
    ("labels", "template.labels"),
    ("annotations", "template.annotations"),
];

/// The `kind` of a rejected change to the labels of a pod. Unlike a rejected pod, it holds back no restart.
pub(super) const POD_LABELS: &str = "PodLabels";

/// An object that the API server rejected, e.g. by validation, a quota, RBAC or an admission policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    /// Kubernetes kind of the rejected object.
    pub(super) kind: String,
    /// Name of the rejected object.
    pub(super) name: String,
    /// Machine-readable reason for conditions and Events, e.g. `QuotaExceeded`.
    pub(super) reason: Reason,
    /// The `ZkEnsemble` spec field that caused the rejection, if known.
    pub(super) field: Option<String>,
    /// Human-readable explanation, including the remedy.
    pub(super) message: String,
}

impl Rejection {
    /// Classifies an API server error for the given object. Returns `None` if it is transient or caused by a
    /// terminating namespace.
    pub(super) fn from_status(kind: &str, name: &str, status: &Status) -> Option<Self> {
        let error = ApiError::parse(status);
        let is_transient = match status.code {
            400 | 403 | 405 | 413 | 415 | 422 => error.is_namespace_terminating,
            500 => error.cause != Cause::WebhookUnavailable,
            _ => true,
        };
        if is_transient {
            return None;
        }
        let causes = status.details.iter().flat_map(|details| &details.causes);
        let priority_class = error.concerns_priority_class.then_some("priorityClassName");
        let mut paths = causes
            .map(|cause| cause.field.as_str())
            .chain(priority_class);
        let field = paths.find_map(|path| field_of(kind, name, path));
        let (reason, remedy) = reason_and_remedy(&error.cause, field.as_deref());
        let words = api_message(status);
        Some(Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            reason,
            field,
            message: format!("the API server refused {kind} {name}: {remedy}; its answer: {words}"),
        })
    }

    /// Converts `error` into a `Rejection` of the given object.
    ///
    /// # Errors
    ///
    /// Returns `error` unchanged if it is not a rejection by the API server.
    pub(super) fn from_error(
        error: ReconcileError,
        kind: &str,
        name: &str,
    ) -> Result<Self, ReconcileError> {
        let status = error.api_status();
        status
            .and_then(|status| Self::from_status(kind, name, status))
            .ok_or(error)
    }

    /// Reports that the cluster does not know the kind `ServiceExport` in `group`.
    pub(super) fn export_kind_missing(name: String, group: &str) -> Self {
        Self {
            kind: "ServiceExport".to_owned(),
            name,
            reason: Reason::ServiceExportMissing,
            field: Some("site.serviceExport".to_owned()),
            message: format!(
                "site.serviceExport needs the Multi-Cluster Services API, and the cluster has no serviceexports.{group}; \
                 install an implementation, correct site.serviceExportGroup, or remove site.serviceExport"
            ),
        }
    }

    /// Reports that an object of another owner has the name.
    pub(super) fn name_taken(kind: &str, name: String) -> Self {
        Self {
            message: format!("{kind} {name} has another owner; rename that object to get ours"),
            kind: kind.to_owned(),
            name,
            reason: Reason::NameTaken,
            field: None,
        }
    }

    /// Whether servers need the rejected object to start.
    fn blocks_servers(&self) -> bool {
        match self.kind.as_str() {
            "PodDisruptionBudget" | "ServiceExport" | POD_LABELS => false,
            "Service" => self.name.ends_with("-peers"),
            "ConfigMap" => self.name.ends_with("-config"),
            _ => true,
        }
    }
}

/// Returns the machine-readable reason and the suggested remedy for a rejection.
fn reason_and_remedy(cause: &Cause<'_>, field: Option<&str>) -> (Reason, String) {
    match cause {
        Cause::WebhookUnavailable => (
            Reason::WebhookUnavailable,
            "repair the webhook in the answer, or remove its configuration".to_owned(),
        ),
        Cause::QuotaExceeded { quota, .. } => (
            Reason::QuotaExceeded,
            format!("raise the ResourceQuota {quota}, or ask for less in the ZkEnsemble"),
        ),
        Cause::QuotaIncomplete { quota } => (
            Reason::QuotaExceeded,
            format!("set the resources that the ResourceQuota {quota} requires"),
        ),
        Cause::Rbac => {
            let remedy = "the operator lacks the permission; upgrade the operator's Helm chart, including its \
                          roles";
            (Reason::NotPermitted, remedy.to_owned())
        }
        Cause::Policy => {
            let field = field.unwrap_or("the ZkEnsemble");
            let remedy = format!(
                "change {field} to comply with the cluster's policy, or have the policy changed"
            );
            (Reason::PolicyRefused, remedy)
        }
        Cause::Invalid => match field {
            Some(field) => (
                Reason::ObjectInvalid,
                format!("correct {field} in the ZkEnsemble"),
            ),
            None => (Reason::ObjectInvalid, "correct the ZkEnsemble".to_owned()),
        },
    }
}

/// Whether `status` reports an object that the API server does not admit as it is.
pub(super) fn is_reported(status: &ZkEnsembleStatus) -> bool {
    let refusals = [
        Reason::QuotaExceeded,
        Reason::PolicyRefused,
        Reason::ObjectInvalid,
    ];
    (status.conditions.iter()).any(|c| refusals.iter().any(|reason| c.reason == *reason))
}

/// Maps `path`, a field of a generated object, to the `ZkEnsemble` spec field that it derives from.
fn field_of(kind: &str, name: &str, path: &str) -> Option<String> {
    match kind {
        "StatefulSet" | "Pod" => {
            if path.ends_with(".image") {
                return Some("image".to_owned());
            }
            let set = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-');
            // The backup pod uses the voters' settings, so its fields map to `voters`.
            let servers = if set.contains("-observer-") {
                "observers"
            } else {
                "voters"
            };
            let mut fields = FIELDS_OF_PODS.iter();
            let (_, field) = fields.find(|(mark, _)| path.contains(mark))?;
            Some(format!("{servers}.{field}"))
        }
        "Service" => name.contains("-listener-").then(|| "listeners".to_owned()),
        "NetworkPolicy" => Some("networkPolicy".to_owned()),
        _ => None,
    }
}

/// Returns the API server's error text, truncated. Causes are sorted, because their order varies between responses.
fn api_message(status: &Status) -> String {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let causes: BTreeSet<String> = causes
        .filter(|cause| !cause.field.is_empty())
        .map(|cause| format!("{}: {}", cause.field, cause.message))
        .collect();
    let mut words = match causes.is_empty() {
        true => status.message.clone(),
        false => causes.into_iter().collect::<Vec<_>>().join("; "),
    };
    if words.len() > API_MESSAGE_LEN_MAX {
        words.truncate(words.floor_char_boundary(API_MESSAGE_LEN_MAX));
        words.push('…');
    }
    words
}

/// Reports objects that the ensemble does without, as a notice in `Degraded`. A fault takes precedence.
pub(super) fn add_notice(omitted: &[Rejection], conditions: &mut [Condition]) {
    let kind = condition_type::DEGRADED;
    let is_sound = |c: &&mut Condition| c.kind == kind && c.status == ConditionStatus::False;
    if let Some((first, degraded)) = omitted.first().zip(conditions.iter_mut().find(is_sound)) {
        let message = format!(
            "{}. Meanwhile, clients can use status.connectString if it is set, or else status.endpoints",
            first.message
        );
        *degraded = Condition::new(kind, ConditionStatus::False, first.reason, message);
    }
}

/// Reports rejected objects in the conditions. An existing fault message is kept, after the rejections.
pub(super) fn update_conditions(rejections: &[Rejection], conditions: &mut [Condition]) {
    let Some(first) = rejections.first() else {
        return;
    };
    let mut reported: Vec<&str> = rejections.iter().map(|r| r.message.as_str()).collect();
    let more = reported.len().saturating_sub(REPORTED_MAX);
    reported.truncate(REPORTED_MAX);
    let mut message = reported.join("; ");
    if more > 0 {
        message = format!("{message}; and {more} more");
    }
    let blocked = rejections.iter().any(Rejection::blocks_servers);
    for condition in conditions {
        let waits = matches!(condition.reason, Reason::Creating | Reason::UpdatingObjects);
        let (status, is_good) = match condition.kind {
            condition_type::DEGRADED => (
                ConditionStatus::True,
                condition.status == ConditionStatus::False,
            ),
            condition_type::READY
                if blocked || waits || condition.status == ConditionStatus::True =>
            {
                (
                    ConditionStatus::False,
                    waits || condition.status == ConditionStatus::True,
                )
            }
            // A rejected object blocks all progress, whichever step was planned next.
            condition_type::PROGRESSING if blocked || waits => (ConditionStatus::False, true),
            condition_type::DISRUPTION_SAFE
                if blocked && condition.status == ConditionStatus::True =>
            {
                (ConditionStatus::False, true)
            }
            _ => continue,
        };
        let message = match is_good {
            true => message.clone(),
            false => format!("{message}; {}", condition.message),
        };
        *condition = Condition::new(condition.kind, status, first.reason, message);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rejection(
        kind: &str,
        name: &str,
        code: u16,
        message: &str,
        field: &str,
    ) -> Option<Rejection> {
        let status = json!({
            "status": "Failure", "reason": "", "code": code, "message": message,
            "details": {"causes": [{"reason": "", "message": "wrong", "field": field}]},
        });
        Rejection::from_status(kind, name, &serde_json::from_value(status).unwrap())
    }

    #[test]
    fn api_rejection_maps_to_a_reason_and_a_remedy_naming_the_field_to_change() {
        let cases = r#"
            StatefulSet | a-voter | 422 | | spec.template.labels | ObjectInvalid | correct voters.template.labels
            StatefulSet | a-observer-b | 422 | | spec.template.spec.containers[0].resources.limits[cpus] | ObjectInvalid | correct observers.resources
            Pod | a-voter-2 | 422 | | spec.tolerations[0].operator | ObjectInvalid | correct voters.template.tolerations
            StatefulSet | a-voter | 422 | | spec.template.spec.containers[0].image | ObjectInvalid | correct image
            Pod | a-voter-2 | 403 | pods "x" is forbidden: no PriorityClass with name high was found | | PolicyRefused | change voters.template.priorityClassName
            Pod | a-voter-2 | 403 | pods "x" is forbidden: maximum cpu usage per Container is 1, but limit is 2 | | PolicyRefused | change the ZkEnsemble
            Pod | a-voter-2 | 403 | pods "x" is forbidden: violates PodSecurity "restricted:latest": host ports | | PolicyRefused | change the ZkEnsemble
            Service | a-listener-b | 422 | | metadata.annotations | ObjectInvalid | correct listeners
            Service | a-client | 403 | services is forbidden: User "a" cannot create resource "services" | | NotPermitted | operator's Helm chart
            Service | a-client | 403 | x is forbidden: failed quota: small: must specify limits.cpu | | QuotaExceeded | ResourceQuota small
            ConfigMap | a-config | 400 | admission webhook "w" denied the request: no | | PolicyRefused | change the ZkEnsemble
        "#;
        for case in cases.trim().lines() {
            let parts: Vec<&str> = case.split('|').map(str::trim).collect();
            let [kind, name, code, text, field, reason, remedy] = parts[..] else {
                panic!("seven parts: {case}");
            };
            let found = rejection(kind, name, code.parse().unwrap(), text, field).unwrap();
            assert_eq!(found.reason, reason, "{found:?}");
            assert!(found.message.contains(remedy), "{found:?}");
        }
    }

    #[test]
    fn transient_api_error_is_not_classified_as_a_rejection() {
        for code in [401, 404, 409, 429, 500, 503, 504] {
            assert_eq!(
                rejection("Service", "a-client", code, "", ""),
                None,
                "{code}"
            );
        }
    }

    #[test]
    fn rejection_keeps_the_existing_degraded_message_and_other_conditions() {
        let found = [rejection("Service", "a-client", 422, "", "spec").unwrap()];
        let condition =
            |kind, status, text: &str| Condition::new(kind, status, Reason::VoterCrashing, text);
        let mut conditions = [
            condition(
                condition_type::QUORUM_AVAILABLE,
                ConditionStatus::True,
                "leads",
            ),
            condition(
                condition_type::DEGRADED,
                ConditionStatus::True,
                "a-voter-1 crashes",
            ),
            condition(condition_type::READY, ConditionStatus::False, "2 of 3"),
            condition(condition_type::PROGRESSING, ConditionStatus::True, "waits"),
        ];
        let before = conditions.clone();
        update_conditions(&[], &mut conditions);
        assert_eq!(conditions, before);
        update_conditions(&found, &mut conditions);
        assert_eq!(conditions[0], before[0]);
        assert_eq!(conditions[1].reason, "ObjectInvalid");
        assert!(conditions[1].message.ends_with("; a-voter-1 crashes"));
        // A rejected client Service does not block the servers, so `Ready` and `Progressing` are unchanged.
        assert_eq!(conditions[2..], before[2..]);
    }
}
