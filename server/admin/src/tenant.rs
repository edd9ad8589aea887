//! Provisions and releases tenants: the route, and the pure planner that the server and the operator's simulation run.
//!
//! A tenant is a root znode with an ACL and a quota, and its records in the registry (`zk_wire::tenant`). The caller
//! states the desired state, and [`plan`] compares it with the tree. The caller repeats the request until nothing is
//! left to change, so a request may be interrupted at any point.
//!
//! Every plan begins with a compare-and-set of the registry's version. This orders concurrent tenants, whose roots must
//! not overlap. It also fences a delayed request, if the caller reads the version before the desired state.

mod adoption;
mod changes;
mod claim;
mod isolation;
mod provision;
mod quota;
mod records;
mod release;
mod session_key;
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zk_wire::client::Request;
use zk_wire::tenant::{REGISTRY_PATH, USER_PREFIX};
use zk_wire::{Acl, Stat};

pub use self::claim::check_root;
pub use self::records::PREVIOUS_PASSWORDS_MAX;
use self::records::RootRecord;
pub use self::session_key::plan_session_protection;

/// `GET` returns the [`Registry`], and takes a [`RootClaim`] as its query. `POST` with the body [`TenantRequest`] returns a
/// [`TenantReply`].
pub const TENANTS_PATH: &str = "/v1/tenants";

/// A tenant, and the root that it has or wants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootClaim {
    /// `NAMESPACE/NAME` of the `ZkTenant`.
    pub tenant: String,
    /// The path of the root.
    pub root: String,
}

/// The state of the registry of tenants.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registry {
    /// The data version of the registry; `None` if the ensemble has never had a tenant.
    pub version: Option<i32>,
    /// The user name under which the queried tenant logs in. `None` without a query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// All roots, if there was no query.
    pub roots: Vec<RegisteredRoot>,
}

/// A root in the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegisteredRoot {
    /// The path of the root.
    pub root: String,
    /// `NAMESPACE/NAME` of the last `ZkTenant` that had it.
    pub tenant: String,
    /// The user name, which stays with the root.
    pub user: String,
    /// The sites that have the tenant, with an empty name in an ensemble without sites. None once it is released.
    pub sites: BTreeSet<String>,
}

/// The desired state of one tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantRequest {
    /// The registry's version from before the caller read the desired state.
    pub from_version: Option<i32>,
    /// `NAMESPACE/NAME` of the `ZkTenant`.
    pub tenant: String,
    /// The path of the tenant's root.
    pub root: String,
    /// The caller's site; empty in an ensemble without sites. Each site has its own passwords.
    pub site: String,
    /// The sites that are gone. The caller takes over their records.
    pub removed_sites: Vec<String>,
    /// The change to make.
    pub action: TenantAction,
}

/// The change that a [`TenantRequest`] asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TenantAction {
    /// Create or update the tenant.
    Provision(Provision),
    /// Revoke the login and remove the quota, and keep the data.
    Release,
    /// Release the tenant and delete its data, unless another site still has it.
    Delete,
}

/// The settings of a tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Provision {
    /// `None` leaves the root open to everyone.
    pub login: Option<Login>,
    /// The scheme and id of each identity that may read the subtree. The scheme `tenant` has ids `NAMESPACE/NAME`.
    pub readers: Vec<(String, String)>,
    /// The hard limit on the number of znodes.
    pub nodes_max: Option<u64>,
    /// The hard limit on the bytes of data.
    pub bytes_max: Option<u64>,
    /// Whether the ensemble's owner allows this root although it, or a parent, holds other data.
    pub may_adopt: bool,
    /// Whether to take the permission ADMIN on `/` from `world:anyone`.
    pub protects_tree: bool,
    /// The user name from [`Registry::user`]. Defaults to [`user_name`].
    pub user: Option<String>,
    /// The verifiers of earlier passwords that are valid too.
    #[serde(default)]
    pub previous: Vec<Verifier>,
    /// Whether the root also keeps the ACL that it had before its login.
    #[serde(default)]
    pub keeps_earlier_acl: bool,
    /// Whether the tenant comes from another ensemble, so that a missing root means that its data has not arrived.
    #[serde(default)]
    pub needs_root: bool,
}

impl Provision {
    fn user_of(&self, request: &TenantRequest) -> String {
        (self.user.clone()).unwrap_or_else(|| user_name(&request.tenant))
    }
}

/// See [`zk_wire::tenant::PasswordEntry::verifier`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifier(pub String);

/// Omits the secret.
impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier")
    }
}

/// The identity that gets all permissions on a tenant's root.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    rename_all = "camelCase",
    rename_all_fields = "camelCase",
    deny_unknown_fields
)]
pub enum Login {
    /// A password of the root's user.
    Password {
        /// `digest` or `sasl`.
        scheme: String,
        /// See [`zk_wire::tenant::PasswordEntry::verifier`].
        verifier: String,
        /// Whether the last password in the registry stays valid, even if it is not in [`Provision::previous`].
        accepts_previous: bool,
    },
    /// The subject of a client certificate.
    Certificate(String),
}

/// Omits the verifier, which is a secret.
impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Password { scheme, .. } => f.write_str(scheme),
            Self::Certificate(subject) => f.write_str(subject),
        }
    }
}

/// The outcome of a [`TenantRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TenantReply {
    /// The tree has the desired state of a provisioned tenant.
    Provisioned(Box<TenantUsage>),
    /// The tenant is released or deleted.
    Released,
    /// The registry has changed, or work remains. Read the version and the desired state again, and repeat.
    Repeat,
    /// A person has to act.
    Refused(Refusal),
}

/// The reason why a tenant cannot get its desired state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The reason of a Kubernetes condition.
    pub reason: String,
    /// The cause and the remedy.
    pub message: String,
}

impl Refusal {
    /// Creates a refusal.
    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Self {
            reason: reason.to_owned(),
            message: message.into(),
        }
    }
}

/// The measured state of a tenant's subtree, including its root.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TenantUsage {
    /// Number of znodes.
    pub nodes: u64,
    /// Bytes of data.
    pub bytes: u64,
    /// Number of znodes that somebody other than the tenant may change.
    pub open_nodes: u64,
    /// A znode that only other identities may change.
    pub denied_example: Option<String>,
    /// Whether the members let a root guard its subtree. Apache's servers and those of 0.4.0 do not.
    pub guards_subtrees: bool,
    /// See [`AuthSupport::authenticates_peers`].
    pub authenticates_peers: bool,
    /// Whether new sessions get passwords that other clients cannot compute.
    pub protects_sessions: bool,
    /// An ephemeral znode whose session has a password that any client can compute.
    pub unprotected_ephemeral: Option<String>,
    /// Whether the root still has the ACL from before its login.
    pub has_earlier_acl: bool,
    /// Whether the server checks no ACLs (`skipACL`).
    pub skips_acls: bool,
    /// Number of valid passwords that are not the current one of any site.
    pub previous_passwords: u64,
}

/// Read access to a consistent state of the tree, regardless of ACLs. An empty ACL is open to everyone.
pub trait Tree {
    /// Returns the data, ACL and `Stat` of a znode.
    fn znode(&self, path: &str) -> Option<(Bytes, &[Acl], Stat)>;

    /// Iterates over the subtree at `path`, including that znode, from the deepest level upwards.
    fn subtree(&self, path: &str) -> impl Iterator<Item = (String, &[Acl], Stat)>;
}

/// The server's settings that affect tenants.
#[derive(Debug, Clone, Default)]
pub struct AuthSupport {
    /// The schemes that ACLs may use.
    pub schemes: BTreeSet<String>,
    /// Whether SASL logins use Kerberos, which rules out passwords.
    pub has_kerberos: bool,
    /// Whether `skipACL` is set.
    pub skips_acls: bool,
    /// Whether the TLS port asks clients for a certificate.
    pub asks_for_certificates: bool,
    /// Whether another server needs a certificate or a password to join.
    pub authenticates_peers: bool,
    /// Whether a member runs Apache ZooKeeper, on which a root does not guard its subtree.
    pub has_apache_members: bool,
}

/// Returns the user name for a new root of the tenant `NAMESPACE/NAME`. A namespace has no dot, so two tenants never share one.
#[must_use]
pub fn user_name(tenant: &str) -> String {
    format!("{USER_PREFIX}{}", tenant.replace('/', "."))
}

/// Returns the version of the registry in `tree`.
pub fn registry_version(tree: &impl Tree) -> Option<i32> {
    tree.znode(REGISTRY_PATH).map(|(_, _, stat)| stat.version)
}

/// Returns the registry in `tree`: the user name for `claim`, or else all roots.
pub fn registry(tree: &impl Tree, claim: Option<&RootClaim>) -> Registry {
    let entry = |(root, record): (String, RootRecord)| RegisteredRoot {
        root,
        user: record.user(),
        tenant: record.tenant,
        sites: record.sites,
    };
    Registry {
        version: registry_version(tree),
        user: claim.map(|claim| records::user_for(tree, claim)),
        roots: match claim {
            Some(_) => Vec::new(),
            None => RootRecord::all(tree).map(entry).collect(),
        },
    }
}

/// Returns the writes that a superuser must send in order, stopping at the first failure. [`conclude`] follows them.
///
/// # Errors
/// Fails with the reply if the request is refused or its version is outdated.
pub fn plan(
    tree: &impl Tree,
    auth: &AuthSupport,
    request: &TenantRequest,
) -> Result<Vec<Request>, TenantReply> {
    let changes = changes_for(tree, auth, request).map_err(TenantReply::Refused)?;
    // A release always raises the version, so that no delayed request provisions the tenant afterwards.
    if changes.is_empty() && matches!(request.action, TenantAction::Provision(_)) {
        return Ok(Vec::new());
    }
    if registry_version(tree) != request.from_version {
        return Err(TenantReply::Repeat);
    }
    Ok(changes.into_requests(request.from_version))
}

/// Returns the reply, from the tree after the planned writes. Visits all znodes of a provisioned tenant.
pub fn conclude(tree: &impl Tree, auth: &AuthSupport, request: &TenantRequest) -> TenantReply {
    match (changes_for(tree, auth, request), &request.action) {
        (Err(refusal), _) => TenantReply::Refused(refusal),
        (Ok(changes), _) if !changes.is_empty() => TenantReply::Repeat,
        (Ok(_), TenantAction::Provision(wanted)) => {
            TenantReply::Provisioned(isolation::measure(tree, auth, request, wanted).into())
        }
        (Ok(_), TenantAction::Release | TenantAction::Delete) => TenantReply::Released,
    }
}

fn changes_for(
    tree: &impl Tree,
    auth: &AuthSupport,
    request: &TenantRequest,
) -> Result<changes::Changes, Refusal> {
    check_root(&request.root)?;
    records::check_words(request)?;
    match &request.action {
        TenantAction::Provision(wanted) => provision::changes(tree, auth, request, wanted),
        TenantAction::Release => release::changes(tree, request, false),
        TenantAction::Delete => release::changes(tree, request, true),
    }
}
