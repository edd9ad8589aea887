//! The plugin's error type. Where possible, a message tells the user how to fix the problem.

use kube::client::UpgradeConnectionError;
use thiserror::Error;

use crate::text::sanitize;

/// An error that ends a plugin command.
#[derive(Debug, Error)]
pub enum Failure {
    /// No cluster is configured, or its configuration is invalid.
    #[error(
        "cannot connect to a cluster: {0}\nset --kubeconfig, --context or the variable KUBECONFIG"
    )]
    NoCluster(String),
    /// The `ZkEnsemble` CRD is not installed.
    #[error(
        "the cluster has no resource type ZkEnsemble: install the operator (helm install quorate ..)"
    )]
    CrdMissing,
    /// The named ensemble does not exist.
    #[error("there is no ensemble {name:?} in namespace {namespace:?}; {others}")]
    NoEnsemble {
        /// The ensemble name that the user gave.
        name: String,
        /// The namespace that was searched.
        namespace: String,
        /// Text that lists the existing ensembles, or explains why they could not be listed.
        others: String,
    },
    /// The API server rejected a request with 401 or 403.
    #[error(
        "permission denied{by}: you need the {} {verb} on {resource} in namespace {namespace:?}",
        verb_noun(.verb)
    )]
    Forbidden {
        /// The API server's message in parentheses, with a leading space; empty if unavailable.
        by: String,
        /// The RBAC verb or verbs that the user needs.
        verb: &'static str,
        /// The RBAC resource that the user needs access to.
        resource: &'static str,
        /// Namespace of the denied request.
        namespace: String,
    },
    /// A Kubernetes API request failed for a reason other than permissions.
    #[error("cannot {verb} {resource} in namespace {namespace:?}: {why}")]
    Api {
        /// The API verb of the failed request.
        verb: &'static str,
        /// The API resource of the failed request.
        resource: &'static str,
        /// Namespace of the failed request.
        namespace: String,
        /// The underlying error message.
        why: String,
    },
    /// No server reports that it is the leader.
    #[error("{name} has no leader: {why}; see kubectl quorate status {name} -n {namespace}")]
    NoLeader {
        /// Name of the ensemble.
        name: String,
        /// Namespace of the ensemble.
        namespace: String,
        /// Summary of how many servers responded, or why none did.
        why: String,
    },
    /// The ensemble has no `spec.backup`.
    #[error("{name} in {namespace} has no backup: set spec.backup")]
    NoBackup {
        /// Name of the ensemble.
        name: String,
        /// Namespace of the ensemble.
        namespace: String,
    },
    /// The target of a leadership transfer is not a voter.
    #[error("{to:?} is not a voter of {name}; use one of {voters}")]
    NoVoter {
        /// The value of `--to`.
        to: String,
        /// Name of the ensemble.
        name: String,
        /// Comma-separated list of the voters' pod names and ids.
        voters: String,
    },
    /// A server, the backup agent or the operator rejected the request.
    #[error("{pod} refused: {why}")]
    Refused {
        /// Name of the pod that rejected the request, or "the operator".
        pod: String,
        /// The reason given for the rejection.
        why: String,
    },
    /// A server or the backup agent did not respond, so the outcome of the request is unknown.
    #[error("{pod} did not answer: {why}; to see whether it was done, run kubectl quorate status")]
    NoResponse {
        /// Name of the pod that did not respond.
        pod: String,
        /// Description of the timeout or connection error.
        why: String,
    },
    /// The ensemble requires client TLS and `--tls-ca` is missing, or the ensemble has no client TLS and it was given.
    #[error("{0}")]
    Tls(String),
    /// An invalid argument: a malformed zxid, or an option that `quorate cli` rejects.
    #[error("{0}")]
    InvalidArgument(String),
    /// The user passed a `quorate cli` connection option that the plugin sets itself.
    #[error("remove {0}: kubectl quorate zk connects to the ensemble by itself")]
    ReservedOption(&'static str),
    /// No pod of the ensemble is ready to serve clients.
    #[error("no pod of {name} is ready; see kubectl quorate status {name} -n {namespace}")]
    NoPod {
        /// Name of the ensemble.
        name: String,
        /// Namespace of the ensemble.
        namespace: String,
    },
    /// The user declined the confirmation prompt.
    #[error("nothing was changed")]
    Declined,
    /// A command could not be run in a pod, or it failed.
    #[error("{0}")]
    Command(String),
    /// No migration is in progress, or it cannot reach the requested stage.
    #[error("{0}")]
    Migration(String),
    /// Recovery is unnecessary or impossible: the ensemble has a leader, or the chosen voter has no usable data.
    #[error("{0}")]
    CannotRecover(String),
    /// The ensemble is not a site, or the state of its sites does not allow the command.
    #[error("{0}")]
    Site(String),
    /// A drill has no source or did not pass, or its pod could not be deleted.
    #[error("{0}")]
    Drill(String),
    /// No server is blocked in the way that the command resolves.
    #[error("{0}")]
    Blocked(String),
    /// The state of the ensemble does not allow rebalancing, or the connections stay uneven.
    #[error("{0}")]
    Rebalance(String),
    /// The wait for the operator timed out. The operation itself continues.
    #[error(
        "not finished after {seconds} s: {state}; it continues, see kubectl quorate status {name}"
    )]
    TimedOut {
        /// The timeout that expired, in seconds.
        seconds: u64,
        /// The last progress message before the timeout.
        state: String,
        /// Name of the ensemble.
        name: String,
    },
    /// The ensemble has `spec.suspend` set, so the operator would not act on the request.
    #[error("{0}")]
    Suspended(String),
    /// A local I/O error, with a description of the operation that failed.
    #[error("{0}: {1}")]
    System(&'static str, std::io::Error),
    /// JSON serialization failed.
    #[error("cannot write JSON: {0}")]
    Json(#[from] serde_json::Error),
}

fn verb_noun(verbs: &str) -> &'static str {
    if verbs.contains(' ') { "verbs" } else { "verb" }
}

/// Describes a Kubernetes API request, so that its error message can name the verb, resource and namespace.
#[derive(Clone, Copy, Debug)]
pub struct ApiRequest<'a> {
    /// The API verb, such as `list`.
    pub verb: &'static str,
    /// The resource name as written in an RBAC rule.
    pub resource: &'static str,
    /// The namespace of the request, or `*` for all namespaces.
    pub namespace: &'a str,
}

impl ApiRequest<'_> {
    /// Converts this request's error to [`Failure::Forbidden`] for 401 and 403, to [`Failure::Command`] for a pod without a
    /// node, and to [`Failure::Api`] otherwise.
    #[must_use]
    pub fn failed(self, error: &kube::Error) -> Failure {
        let namespace = self.namespace.to_owned();
        let (verb, resource) = (self.verb, self.resource);
        let by = if let kube::Error::Api(status) = error
            && matches!(status.code, 401 | 403)
        {
            Some(format!(" ({})", sanitize(&status.message)))
        } else if let kube::Error::UpgradeConnection(why) = error
            && let UpgradeConnectionError::ProtocolSwitch(status) = why
            && matches!(status.as_u16(), 401 | 403)
        {
            Some(String::new())
        } else {
            None
        };
        let why = kube_error_message(error);
        match by {
            Some(by) => Failure::Forbidden {
                by,
                verb,
                resource,
                namespace,
            },
            None if why.contains("does not have a host assigned") => Failure::Command(format!(
                "{why}, so it is Pending; kubectl quorate status shows the reason"
            )),
            None => Failure::Api {
                verb,
                resource,
                namespace,
                why,
            },
        }
    }
}

/// Returns a readable message for a kube error: the API server's own message if there is one, or else the error chain.
#[must_use]
pub fn kube_error_message(error: &kube::Error) -> String {
    if let kube::Error::Api(status) = error {
        return sanitize(&status.message);
    }
    error_chain(error)
}

/// Joins the messages of an error and its sources, skipping those that are already included.
#[must_use]
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let words = inner.to_string();
        if !text.contains(&words) {
            text = format!("{text}: {words}");
        }
        source = inner.source();
    }
    sanitize(&text)
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    fn patch_request() -> ApiRequest<'static> {
        ApiRequest {
            verb: "patch",
            resource: "zkensembles.quorate.dev",
            namespace: "shop",
        }
    }

    #[test]
    fn forbidden_error_names_the_required_verb_and_resource() {
        let status = Status {
            code: 403,
            ..Status::failure("user \"ann\" cannot", "Forbidden")
        };
        let text = patch_request()
            .failed(&kube::Error::Api(status.boxed()))
            .to_string();
        assert_eq!(
            text,
            "permission denied (user \"ann\" cannot): you need the verb patch on zkensembles.quorate.dev \
             in namespace \"shop\""
        );
        let upgrade = UpgradeConnectionError::ProtocolSwitch(hyper::StatusCode::FORBIDDEN);
        let text = patch_request().failed(&kube::Error::UpgradeConnection(upgrade));
        assert!(matches!(text, Failure::Forbidden { .. }), "{text}");
    }

    #[test]
    fn other_api_errors_keep_their_sanitized_message() {
        let status = Status {
            code: 409,
            ..Status::failure("changed\u{1b} meanwhile", "Conflict")
        };
        let text = patch_request()
            .failed(&kube::Error::Api(status.boxed()))
            .to_string();
        assert!(text.ends_with(": changed  meanwhile"), "{text}");
    }
}
