//! Updates individual fields of an object with a JSON merge patch.

use std::fmt::Debug;

use kube::Resource;
use kube::api::{Api, Patch, PatchParams};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::ensemble::rejection::Rejection;
use crate::error::{ApiResultExt, ReconcileError};

/// Sends a JSON merge patch, and returns the `Rejection` if the API server rejects it. A deleted object is ignored.
///
/// # Errors
///
/// Fails if the API server is unavailable or `patch` contains an outdated `resourceVersion`.
pub(super) async fn merge_patch<K>(
    api: &Api<K>,
    name: &str,
    patch: Value,
    call: &'static str,
) -> Result<Option<Rejection>, ReconcileError>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let patch = Patch::Merge(patch);
    let patched = api.patch(name, &PatchParams::default(), &patch).await;
    if matches!(&patched, Err(kube::Error::Api(status)) if status.code == 404) {
        return Ok(None);
    }
    match patched.api_context(call) {
        Ok(_) => Ok(None),
        Err(error) => Rejection::from_error(error, &K::kind(&()), name).map(Some),
    }
}
