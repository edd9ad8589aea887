//! The delays until the next reconcile, for the cases that the plan's own delay does not cover.

use std::time::Duration;

/// Requeue interval for an ensemble that cannot be reconciled, e.g. with an invalid spec. A spec change triggers a
/// reconcile immediately.
pub(super) const INVALID: Duration = Duration::from_secs(60);

/// Requeue interval after the API server rejected an object or the ensemble to migrate from was not found. No watch
/// event signals that the cause is gone.
pub(super) const REJECTED: Duration = Duration::from_secs(10);

/// Requeue interval while the objects of an earlier ensemble of the same name are being deleted. Their deletion may not
/// trigger a reconcile.
pub(super) const DELETING: Duration = Duration::from_secs(3);

/// Requeue interval after the observed state became stale: a write conflict, a new certificate or an adoption.
pub(super) const CONFLICT: Duration = Duration::from_millis(300);
