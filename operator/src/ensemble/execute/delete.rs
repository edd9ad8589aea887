//! Deletes objects with a uid precondition and a short timeout.

use std::fmt::Debug;
use std::time::Duration;

use kube::Resource;
use kube::api::{Api, DeleteParams, Preconditions};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// Timeout of a deletion. Shorter than the Lease duration, because a late deletion could take down a second server
/// after the next Lease holder has begun its own disruption.
pub(super) const DELETE_TIMEOUT: Duration = Duration::from_secs(5);

/// Result of a delete request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// The API server accepted the deletion.
    Done,
    /// The object was already gone, or its uid or `resourceVersion` no longer matches.
    Stale,
    /// The API server did not respond in time; the object may or may not be deleted.
    TimedOut,
}

/// Deletes the named object if it still has `uid` and, when `params` specifies one, that `resourceVersion`.
pub(super) async fn delete<K>(
    api: &Api<K>,
    name: &str,
    uid: &str,
    params: DeleteParams,
) -> Result<Deletion, kube::Error>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    let preconditions = Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: params
            .preconditions
            .and_then(|other| other.resource_version),
    };
    let params = DeleteParams {
        preconditions: Some(preconditions),
        ..params
    };
    match timeout(DELETE_TIMEOUT, api.delete(name, &params)).await {
        Ok(Ok(_)) => Ok(Deletion::Done),
        Ok(Err(kube::Error::Api(status))) if matches!(status.code, 404 | 409) => {
            Ok(Deletion::Stale)
        }
        Ok(Err(error)) => Err(error),
        Err(_) => Ok(Deletion::TimedOut),
    }
}
