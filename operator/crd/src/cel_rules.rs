//! Evaluates the CEL rules of a CRD in tests. kube's own functions rebuild and compile the schema at each call.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex};

use kube::CustomResourceExt;
use kube::core::cel::{CompiledSchema, ValidationErrors, Validator, compile_schema};
use serde::Serialize;
use serde_json::to_value;

/// Validates `object` as the API server does when it is created.
pub(crate) fn validate_cel<T: CustomResourceExt + Serialize + 'static>(
    object: &T,
) -> Result<(), ValidationErrors> {
    Validator::new().validate_compiled(&schema::<T>(), &to_value(object).unwrap(), None)
}

/// Validates `new` as the API server does when it replaces `old`.
pub(crate) fn validate_cel_update<T: CustomResourceExt + Serialize + 'static>(
    new: &T,
    old: &T,
) -> Result<(), ValidationErrors> {
    let [new, old] = [new, old].map(|object| to_value(object).unwrap());
    Validator::new().validate_compiled(&schema::<T>(), &new, Some(&old))
}

fn schema<T: CustomResourceExt + 'static>() -> Arc<CompiledSchema> {
    static SCHEMAS: LazyLock<Mutex<HashMap<TypeId, Arc<CompiledSchema>>>> =
        LazyLock::new(Mutex::default);
    let compile = || {
        let schema = T::crd()
            .spec
            .versions
            .remove(0)
            .schema
            .unwrap()
            .open_api_v3_schema;
        Arc::new(compile_schema(&to_value(schema).unwrap()))
    };
    let mut schemas = SCHEMAS.lock().unwrap();
    Arc::clone(schemas.entry(TypeId::of::<T>()).or_insert_with(compile))
}
