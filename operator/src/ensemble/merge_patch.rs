//! Changes single fields of an object by a merge patch.

use std::fmt::Debug;

use kube::Resource;
use kube::api::{Api, Patch, PatchParams};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::{Called, ReconcileError};
use super::refusals::Refusal;

/// Merges `patch` into the object. That it was deleted meanwhile is no error.
///
/// # Errors
///
/// When the API server does not answer, or `patch` names a version that is outdated.
pub(super) async fn merge_patch<K>(
    api: &Api<K>,
    name: &str,
    patch: Value,
    call: &'static str,
) -> Result<Option<Refusal>, ReconcileError>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let patch = Patch::Merge(patch);
    let patched = api.patch(name, &PatchParams::default(), &patch).await;
    if matches!(&patched, Err(kube::Error::Api(status)) if status.code == 404) {
        return Ok(None);
    }
    match patched.called(call) {
        Ok(_) => Ok(None),
        Err(error) => Refusal::from_error(error, &K::kind(&()), name).map(Some),
    }
}
