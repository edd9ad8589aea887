//! `spec.tenants`: what the owner of an ensemble allows its `ZkTenant` objects.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Rules for the `ZkTenant` objects that name this ensemble.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tenancy {
    /// Namespaces that may have tenants, besides the ensemble's own. `*` allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[schemars(inner(
        length(max = 63),
        regex(pattern = "^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")
    ))]
    pub namespaces: Vec<String>,

    /// Existing znodes, or roots of other tenants, that tenants may take. The last entry for a root counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub adopt: Vec<Adoption>,

    /// Takes the permission ADMIN on `/` from `world:anyone` when a tenant is next reconciled. With that permission, any
    /// client can keep others from using `/`. Tenants do not depend on it. Unsetting this field does not give it back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protect_root: bool,

    /// Whether new sessions get passwords that no client can compute. Apache's servers expire such sessions, so `true` waits
    /// during a migration. Without this field, a new ensemble protects them, and `kubectl quorate protect-sessions` changes that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protect_sessions: Option<bool>,
}

/// Consent for a tenant to take a root that exists, or that is below another application's znode.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The tenant's `spec.root`.
    #[schemars(length(min = 2, max = 200))]
    pub root: String,

    /// The `ZkTenant`, as `NAMESPACE/NAME`, or as `NAME` in the ensemble's namespace.
    #[schemars(length(min = 1, max = 127))]
    pub tenant: String,
}
