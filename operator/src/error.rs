//! Errors of a reconcile. An unfinished or unhealthy ensemble is reported as a condition, not as an error.

use std::time::Duration;

use kube::core::Status;

use crate::api_error::ApiError;

/// A failure that aborts a reconcile, which is then retried.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// A call to the API server failed.
    #[error("{call}: {source}")]
    Api {
        /// Description of the attempted call, e.g. "write the status".
        call: &'static str,
        /// The error returned by the Kubernetes client.
        #[source]
        source: Box<kube::Error>,
    },
    /// This operator no longer holds the Lease and must not execute any step.
    #[error("another operator is active ({})", holder.as_deref().unwrap_or("nobody holds the Lease"))]
    NotLeading {
        /// The current Lease holder, if any.
        holder: Option<String>,
    },
    /// The reconcile exceeded its timeout and was cancelled.
    #[error("not finished after {} s: the API server or the servers answer too slowly", after.as_secs())]
    TimedOut {
        /// The timeout that expired.
        after: Duration,
    },
    /// Issuing a certificate failed.
    #[error(transparent)]
    Certificate(#[from] IssueError),
    /// The `ZkEnsemble` lacks the named metadata field, which the API server always sets.
    #[error("the ZkEnsemble has no {0}")]
    Incomplete(&'static str),
}

/// A failure to issue a certificate.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// `rcgen` failed to generate or sign, or the system provided no random bytes.
    #[error("cannot create a certificate: {0}")]
    Rcgen(#[from] rcgen::Error),
    /// The CA Secret was deleted after it was observed.
    #[error("cannot sign a certificate: the CA is gone")]
    AuthorityGone,
    /// The CA Secret is unusable, although it was valid when observed.
    #[error("cannot sign a certificate: {0}")]
    Authority(SecretError),
}

/// The reason why a TLS Secret is unusable. A `&str` is the name of the Secret's field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// The field is absent or empty.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The field is not UTF-8.
    #[error("{0} is not text")]
    NotText(&'static str),
    /// The field has invalid PEM syntax.
    #[error("{0} is not in PEM form")]
    NotPem(&'static str),
    /// The field has no PEM block with a certificate.
    #[error("{0} contains no certificate")]
    NoCertificate(&'static str),
    /// The first certificate is not valid X.509.
    #[error("tls.crt does not begin with a certificate")]
    NotACertificate,
    /// The certificate has no readable validity period.
    #[error("cannot read the validity of tls.crt")]
    Validity,
    /// The private key cannot be parsed.
    #[error("tls.key is not a private key in PEM form")]
    KeyNotPem,
    /// The private key belongs to another certificate.
    #[error("tls.key does not match tls.crt")]
    KeyMismatch,
    /// The CA's subject is not one that the operator writes.
    #[error("tls.crt is not a CA that the operator has created")]
    NotOperatorCa,
    /// The Secret is not the user's.
    #[error("it belongs to the operator or to an ensemble")]
    Reserved,
}

impl ReconcileError {
    /// Returns the API server's error response, if the error is one.
    pub(crate) fn api_status(&self) -> Option<&Status> {
        if let Self::Api { source, .. } = self
            && let kube::Error::Api(status) = source.as_ref()
        {
            return Some(status);
        }
        None
    }

    /// Whether the API server returned 409 Conflict, usually because the object changed after it was read.
    pub fn is_conflict(&self) -> bool {
        self.api_status().is_some_and(|status| status.code == 409)
    }

    /// Whether the call failed because the namespace is being deleted and accepts no new objects.
    pub fn is_namespace_terminating(&self) -> bool {
        self.api_status()
            .is_some_and(|status| ApiError::parse(status).is_namespace_terminating)
    }

    /// Whether the API server refused the request itself, as a quota, an admission policy or RBAC does.
    pub fn is_rejection(&self) -> bool {
        self.api_status()
            .is_some_and(|status| [400, 403, 422].contains(&status.code))
    }

    /// Whether the status may still be written after this error: there is no sign of a lost Lease, stale observations
    /// or a terminating namespace.
    pub fn allows_status_write(&self) -> bool {
        match self {
            Self::Api { .. } => !self.is_conflict() && !self.is_namespace_terminating(),
            Self::Certificate(_) => true,
            Self::NotLeading { .. } | Self::TimedOut { .. } | Self::Incomplete(_) => false,
        }
    }

    /// Returns the `kind` label for the error metric, from a fixed set.
    pub fn kind(&self) -> &'static str {
        let source = match self {
            Self::Api { source, .. } => source,
            Self::NotLeading { .. } => return "not_leading",
            Self::TimedOut { .. } => return "too_long",
            Self::Certificate(_) => return "certificate",
            Self::Incomplete(_) => return "incomplete",
        };
        let kube::Error::Api(status) = source.as_ref() else {
            return "transport";
        };
        match status.code {
            403 => "forbidden",
            409 => "conflict",
            422 => "refused",
            _ => "api",
        }
    }
}

/// Extension trait that converts a `kube::Error` into a `ReconcileError` naming the failed call.
pub(crate) trait ApiResultExt<T> {
    /// Wraps an error in `ReconcileError::Api`, with `call` as the description of the request.
    fn api_context(self, call: &'static str) -> Result<T, ReconcileError>;
}

impl<T> ApiResultExt<T> for Result<T, kube::Error> {
    fn api_context(self, call: &'static str) -> Result<T, ReconcileError> {
        self.map_err(|source| ReconcileError::Api {
            call,
            source: Box::new(source),
        })
    }
}

/// Cancels a reconcile after `limit`, so that a hung call cannot block the object's later reconciles.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    reconcile: impl Future<Output = Result<T, ReconcileError>>,
) -> Result<T, ReconcileError> {
    let ended = tokio::time::timeout(limit, reconcile).await;
    ended.unwrap_or(Err(ReconcileError::TimedOut { after: limit }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn namespace_terminating_is_distinguished_from_other_forbidden_errors() {
        let refused = |cause: &str| {
            let status = json!({
                "status": "Failure", "reason": "Forbidden", "code": 403, "message": "no",
                "details": {"name": "demo", "causes": [{"reason": cause, "message": "no"}]},
            });
            let status: kube::core::Status = serde_json::from_value(status).unwrap();
            Err::<(), _>(kube::Error::Api(Box::new(status)))
                .api_context("apply")
                .unwrap_err()
        };
        assert!(refused("NamespaceTerminating").is_namespace_terminating());
        let forbidden = refused("other");
        assert!(!forbidden.is_namespace_terminating());
        assert_eq!(forbidden.kind(), "forbidden");
    }
}
