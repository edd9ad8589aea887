//! The kind `ZkTenant`: an application's root znode in an ensemble, with its login, readers and quota.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::quantities;
use super::status::conditions_schema;

/// Desired state of a tenant.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "ZkTenant",
    plural = "zktenants",
    shortname = "zkt",
    category = "quorate",
    namespaced,
    status = "ZkTenantStatus",
    derive = "PartialEq",
    doc = "An application's root znode in a ZkEnsemble, with its login and quota, and a Secret to connect with.",
    printcolumn(name = "Ensemble", type_ = "string", json_path = ".spec.ensemble.name"),
    printcolumn(name = "Root", type_ = "string", json_path = ".spec.root"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(
        name = "Isolated",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Isolated')].status",
        description = "Whether only the tenant and its readers can use its znodes, and nobody can end its sessions"
    ),
    printcolumn(name = "Usage", type_ = "string", json_path = ".status.usage.summary"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("size(self.metadata.name) <= 63").message(
        "metadata.name cannot be longer than 63 characters, because a label contains it; choose a shorter name"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.root == oldSelf.root").message(
        "root cannot be changed, because the data stays where it is; set it back, or create another ZkTenant for \
         the new root"
    ),
    validation = Rule::new("!has(oldSelf.login) || (has(self.login) && self.login.type == oldSelf.login.type)").message(
        "login cannot be removed or change its type, because the application would lose access to its znodes; set it \
         back, or change their ACLs, and delete and create the ZkTenant with whenDeleted: Retain"
    ),
    validation = Rule::new("has(self.login) || !has(self.readers) || size(self.readers) == 0").message(
        "readers have no effect without login, because the root is then open to everyone; add a login, or remove them"
    )
)]
pub struct ZkTenantSpec {
    /// The ensemble that holds the tenant's znodes. Change it once the data has moved to another ensemble.
    pub ensemble: EnsembleRef,

    /// Path of the tenant's root znode, e.g. `/solr`. Roots cannot overlap. Cannot be changed.
    #[x_kube(
        validation = Rule::new("self.matches('^(/[-_.A-Za-z0-9]+)+$')").message(
            "root must be a path below /, with letters, digits, '.', '_' and '-': write for example /solr"
        ),
        validation = Rule::new("self != '/zookeeper' && !self.startsWith('/zookeeper/')").message(
            "root cannot be in /zookeeper, which belongs to the servers: write for example /solr"
        )
    )]
    #[schemars(length(max = 200))]
    pub root: String,

    /// The identity that gets all permissions on the root. If unset, the root is open to everyone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<TenantLogin>,

    /// Identities that may read the root znode, and the znodes below it whose own ACLs allow that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub readers: Vec<Reader>,

    /// Hard limits on the subtree, including its root. Writes beyond them fail. By default, there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<TenantQuota>,

    /// The Service to connect to, one of the ensemble's `status.endpoints`. Without it, the Secret has the ensemble's
    /// connect string, and `ENSEMBLE-client` as `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub service: Option<String>,

    /// Whether to retain or delete the znodes when the `ZkTenant` is deleted. The login is revoked in both cases.
    #[serde(default)]
    pub when_deleted: DataRetention,
}

/// A reference to a `ZkEnsemble`.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleRef {
    /// Name of the ensemble.
    #[schemars(length(max = 30), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// Namespace of the ensemble. Defaults to that of the tenant; otherwise the ensemble's `spec.tenants.namespaces`
    /// must list the tenant's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
}

/// The login of a tenant.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.subject) == (self.type == 'Certificate')").message(
        "login.subject is required for the type Certificate, and has no effect with another: add or remove it"
    ),
    validation = Rule::new("!has(self.passwordSecretName) || self.type != 'Certificate'").message(
        "login.passwordSecretName has no effect with the type Certificate: remove it"
    )
)]
pub struct TenantLogin {
    /// `Digest` and `SASL` (DIGEST-MD5) use a password, and the user name of the root. `Certificate`
    /// uses the subject of a client certificate. Cannot be changed.
    #[serde(rename = "type")]
    pub kind: LoginType,

    /// Subject of the client certificate, e.g. `CN=solr,O=Shop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub subject: Option<String>,

    /// A Secret whose key `password` has the password. Changing that rotates it. By default, a password is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub password_secret_name: Option<String>,

    /// Takes from the root the ACL that it had before this login. Set it once the application uses the login, and unset
    /// it to give that ACL back. It has no effect on a new root.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,

    /// Raise this number above its highest value so far to get a new generated password. Other changes have no effect.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub password_generation: i32,

    /// While this is true, the password before the current one stays valid. While it is false, only the current password can log
    /// in, so a new one locks out an application that has not restarted. Open connections keep their rights.
    #[serde(default = "yes")]
    pub accept_previous_passwords: bool,
}

/// The way in which a tenant's clients authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LoginType {
    /// A password with the scheme `digest`.
    Digest,
    /// A password with SASL (DIGEST-MD5).
    #[serde(rename = "SASL")]
    Sasl,
    /// A client certificate.
    Certificate,
}

/// An identity that may read a tenant's root.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// The scheme of an ACL entry, or `tenant` for the password login of another `ZkTenant`.
    #[schemars(extend("enum" = ["tenant", "digest", "sasl", "x509", "ip", "world"]))]
    pub scheme: String,

    /// The id of the ACL entry, e.g. `anyone` or `10.0.0.0/8`. For `tenant`, it is `NAME` or `NAMESPACE/NAME`.
    #[schemars(length(min = 1, max = 512))]
    pub id: String,
}

/// The hard quota of a tenant.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TenantQuota {
    /// Maximum number of znodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub nodes: Option<i64>,

    /// Maximum size of the znodes' data, e.g. `100Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "quantities::optional")]
    #[schemars(schema_with = "bytes_schema")]
    pub bytes: Option<Quantity>,
}

/// Retention policy for the znodes of a deleted tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DataRetention {
    /// Keep the znodes. A new `ZkTenant` of the same name gets them back.
    #[default]
    Retain,
    /// Delete the znodes.
    Delete,
}

/// Most recently observed state of the tenant.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkTenantStatus {
    /// The `metadata.generation` that this status describes, or -1 until an operator has observed the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The conditions `Ready` and `Isolated`.
    #[serde(default)]
    #[schemars(schema_with = "conditions_schema")]
    pub conditions: Vec<Condition>,
    /// The Secret with the connect string and the credentials, as the Service Binding specification defines it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<Binding>,
    /// The size of the subtree. Unset if the last attempt to measure it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The ensemble in which the tenant was last provisioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provisioned_in: Option<Placement>,
}

/// The ensemble that has a tenant's login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placement {
    /// Namespace of the ensemble.
    pub namespace: String,
    /// Name of the ensemble.
    pub name: String,
    /// The ensemble's `spec.site.name`, if it has sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// A reference to a tenant's Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Binding {
    /// Name of the Secret, in the tenant's namespace.
    pub name: String,
}

/// The size of a tenant's subtree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// Number of znodes, including the root.
    pub nodes: i64,
    /// Size of their data, in bytes.
    pub bytes: i64,
    /// Number of znodes that others may change.
    pub open_nodes: i64,
    /// The use of the quota, e.g. `120/1000 znodes, 4096 bytes`, as shown by `kubectl get`.
    pub summary: String,
}

fn yes() -> bool {
    true
}

fn bytes_schema(_: &mut SchemaGenerator) -> Schema {
    let mut schema = quantities::schema(&[(
        "isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1')) >= 0",
        "quota.bytes must be a quantity of at least one byte: write for example 100Mi",
    )]);
    schema.insert("nullable".to_owned(), true.into());
    schema
}
