//! Simulates the znode tree for the real tenant provisioning code, and the data of the tenants' applications. Checks the
//! invariants of that data, and the `ZkTenant` conditions. The tree is not replicated: every serving server has its latest
//! state.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_admin::tenant::testing::MemoryTree;
use quorate_admin::tenant::{
    TenantAction, TenantReply, TenantRequest, Tree, plan_session_protection,
};
use serde_json::Value;
use zk_wire::Acl;
use zk_wire::client::{MultiOp, Request};
use zk_wire::data::perms;
use zk_wire::digest_md5::client_verifier;
use zk_wire::tenant::{
    PasswordEntry, RecordedRoot, SESSION_KEY_PATH, SessionKey, login_path, root_record_path,
};

use super::cluster::Cluster;
use super::store::{items, text};
use super::zab::Zab;
use crate::members::digest_identity;

pub(crate) const TENANTS: &str = "zktenants";

/// A tenant's claim to a subtree: its `NAMESPACE/NAME` and its root path.
type Claim = (String, String);

#[derive(Clone, Debug, Default)]
pub(crate) struct Tenants {
    pub(crate) tree: MemoryTree,
    /// The probability, in percent, that a server loses its leader midway through the writes of a tenant request.
    pub(crate) interrupted_percent: u64,
    /// Maps the path of each znode that an application has written to its tenant, and to whether the znode is ephemeral.
    data: BTreeMap<String, (String, bool)>,
    /// The tenants that are currently provisioned, each with its root path.
    pub(crate) holders: BTreeSet<Claim>,
    /// The tenants that were deprovisioned with their data kept, and have not been created again.
    pub(crate) released: BTreeSet<String>,
    /// The namespaces that `spec.tenants` has ever allowed to have tenants. Likewise, `adopted` has the existing roots that tenants
    /// were ever allowed to take over, and `doomed` the roots whose deletion was ever allowed.
    namespaces: BTreeSet<String>,
    adopted: BTreeSet<Claim>,
    doomed: BTreeSet<Claim>,
    /// For each tenant whose application has deleted its root, the tree as it was before the deletion.
    backups: BTreeMap<Claim, MemoryTree>,
    /// Number of tenant requests whose reply was not `Repeat`. Only after such a reply does the reconcile write a status.
    pub(crate) final_replies: u64,
}

/// The owner name for znodes that an application without a `ZkTenant` has written.
pub(crate) const STRANGER: &str = "another application";

fn is_open(acl: &[Acl], wanted: i32) -> bool {
    let is_world = |entry: &&Acl| entry.id.scheme.as_deref() == Some("world");
    acl.is_empty() || (acl.iter().filter(is_world)).any(|entry| entry.perms & wanted != 0)
}

fn is_within(path: &str, root: &str) -> bool {
    format!("{path}/").starts_with(&format!("{root}/"))
}

/// The actual state of a tenant's passwords, against which its conditions are checked.
struct LoginState {
    /// Whether the password in the tenant's Secret is the current password that one of the ensemble's Kubernetes clusters has
    /// registered. Also true for a tenant without a login.
    is_published_valid: bool,
    /// Whether `acceptPreviousPasswords` is false, but an older password from the Kubernetes cluster that
    /// wrote the Secret is still registered.
    refuses_own_previous: bool,
    /// Whether `acceptPreviousPasswords` is false, but an older password from any Kubernetes cluster is still registered.
    refuses_any_previous: bool,
}

/// Returns the request that rewrites the znode that records which tenant owns `root`. It is needed only if the tenant had its root
/// in `backup` and has lost it since.
fn record_renewal(tree: &MemoryTree, backup: &MemoryTree, root: &str) -> Option<Request> {
    let path = root_record_path(root);
    let (now, then) = (tree.znode(&path)?, backup.znode(&path)?);
    let recorded = |tree: &MemoryTree, record, record_mzxid| RecordedRoot {
        record,
        record_mzxid,
        root_czxid: tree.znode(root).map(|(.., stat)| stat.czxid),
    };
    let is_regained = recorded(tree, &now.0[..], now.2.mzxid).is_regained_from(recorded(
        backup,
        &then.0[..],
        then.2.mzxid,
    ));
    let (data, version) = (Some(now.0.clone()), now.2.version);
    is_regained.then(|| {
        Request::Multi(vec![MultiOp::SetData {
            path,
            data,
            version,
        }])
    })
}

impl Tenants {
    pub(crate) fn protect_sessions(&mut self, is_on: bool) {
        for write in plan_session_protection(&self.tree, is_on, b"secret") {
            self.tree.execute(&write).unwrap();
        }
    }

    pub(crate) fn protects_sessions(&self) -> bool {
        let key = self.tree.znode(SESSION_KEY_PATH);
        key.is_some_and(|(data, ..)| SessionKey::parse(&data).is_some_and(|key| key.is_on))
    }

    /// Creates a znode as the application of `tenant`, unless it exists or has no parent.
    pub(crate) fn write(&mut self, tenant: &str, path: &str, is_ephemeral: bool) {
        let acl = vec![Acl::world(perms::ALL)];
        if self
            .tree
            .create(path, b"data", acl, is_ephemeral.into())
            .is_some()
        {
            self.data
                .insert(path.to_owned(), (tenant.to_owned(), is_ephemeral));
        }
    }

    /// Replaces the ACL of an existing znode.
    pub(crate) fn set_acl(&mut self, path: &str, acl: Vec<Acl>) {
        let version = self.tree.znode(path).unwrap().2.aversion;
        let (path, acl) = (path.to_owned(), Some(acl));
        self.tree
            .execute(&Request::SetAcl { path, acl, version })
            .unwrap();
    }

    /// Whether the root of `claim` is exclusively its tenant's: the tenant is provisioned, no other tenant may take the root over,
    /// and no other application has created that znode.
    fn owns(&self, claim: &Claim) -> bool {
        let (tenant, root) = claim;
        self.holders.contains(claim)
            && self.data.get(root).is_none_or(|(owner, _)| owner == tenant)
            && !self.is_contested(claim)
    }

    /// Whether another tenant may adopt the root of `claim`.
    fn is_contested(&self, claim: &Claim) -> bool {
        (self.adopted.iter()).any(|other| other.1 == claim.1 && other != claim)
    }

    /// Deletes the znodes at and below `root`, except `root` itself if `keeps_root`.
    fn clear(&mut self, root: &str, keeps_root: bool) {
        let paths: Vec<String> = self.tree.subtree(root).map(|(path, ..)| path).collect();
        for path in paths.iter().filter(|path| !keeps_root || *path != root) {
            self.tree.delete(path).unwrap();
        }
        self.data.retain(|path, _| !is_within(path, root));
    }

    /// Takes a backup, and then deletes a tenant's subtree as its application might by mistake.
    pub(crate) fn delete_root(&mut self, claim: &Claim) {
        if self.owns(claim) && self.tree.znode(&claim.1).is_some() {
            self.backups.insert(claim.clone(), self.tree.clone());
            self.clear(&claim.1, false);
        }
    }

    /// Restores the subtree that [`Self::delete_root`] has deleted, as `zk_core::Database::plan_restore` does.
    pub(crate) fn restore_root(&mut self, claim: &Claim) {
        let (Some(backup), (tenant, root)) = (self.backups.remove(claim), claim) else {
            return;
        };
        if self.is_contested(claim) {
            return;
        }
        let renewal = record_renewal(&self.tree, &backup, root);
        self.clear(root, true);
        let nodes: Vec<_> = backup.subtree(root).collect();
        for (path, acl, _) in nodes
            .iter()
            .rev()
            .filter(|(.., stat)| stat.ephemeral_owner == 0)
        {
            self.write(tenant, path, false);
            self.set_acl(path, acl.to_vec());
        }
        if let Some(renewal) = renewal {
            self.tree.execute(&renewal).unwrap();
        }
    }

    /// Checks the conditions of the tenant `name` against the actual tree. Call it right after a reconcile has written them.
    pub(crate) fn check_conditions(&self, cluster: &Cluster, name: &str) -> Result<(), String> {
        let Some(tenant) = cluster.store.get(TENANTS, name) else {
            return Ok(());
        };
        let key = format!("{}/{name}", text(tenant, "/metadata/namespace"));
        let claim = (key, text(tenant, "/spec/root").to_owned());
        let [ready, isolated] = [0, 1].map(|index| &tenant["status"]["conditions"][index]);
        let secret = cluster.store.get("secrets", &format!("{name}-zookeeper"));
        let login = self.login(&tenant["spec"]["login"], secret.unwrap_or(&Value::Null));
        let has_root = self.tree.znode(&claim.1).is_some()
            && (self.data.get(&claim.1)).is_none_or(|(owner, _)| *owner == claim.0);
        let root = self.tree.znode(&claim.1);
        let is_root_open = root.is_some_and(|(_, acl, _)| is_open(acl, !perms::READ));
        let is_ready = ready["status"] == "True";
        let is_isolated = isolated["status"] == "True";
        let falsehoods = [
            (is_ready && !has_root, "is Ready without its root"),
            (
                is_ready && !login.is_published_valid,
                "is Ready, but its Secret's password does not work",
            ),
            (
                is_ready && login.refuses_own_previous,
                "is Ready, but its site keeps a password that its spec refuses",
            ),
            (
                ready["reason"] == "PathExists" && self.owns(&claim),
                "is refused its own root",
            ),
            (is_isolated && !is_ready, "is Isolated, but not Ready"),
            (
                is_isolated && is_root_open,
                "is Isolated, but open to everyone",
            ),
            (
                is_isolated && login.refuses_any_previous,
                "is Isolated, but a password works that its spec refuses",
            ),
        ];
        let falsehood = falsehoods.into_iter().find(|(holds, _)| *holds);
        falsehood.map_or(Ok(()), |(_, why)| Err(format!("the tenant {name} {why}")))
    }

    /// Compares the registered passwords with `spec.login` and the tenant's Secret.
    fn login(&self, spec: &Value, secret: &Value) -> LoginState {
        let [user, password] = ["/data/username", "/data/password"]
            .map(|key| String::from_utf8(STANDARD.decode(text(secret, key)).unwrap()).unwrap());
        let published = match spec["type"].as_str() {
            Some("SASL") => client_verifier(&user, &password),
            Some(_) | None => digest_identity(&user, &password, None),
        };
        let (data, ..) = self.tree.znode(&login_path(&user)).unwrap_or_default();
        let mut sites: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for entry in PasswordEntry::parse_all(&data) {
            sites.entry(entry.site).or_default().push(entry.verifier);
        }
        let own = sites.values().find(|valid| valid[0] == published);
        let is_current = |verifier| sites.values().any(|valid| valid[0] == verifier);
        let refuses = spec["acceptPreviousPasswords"] == false;
        LoginState {
            is_published_valid: spec.is_null() || own.is_some(),
            refuses_own_previous: refuses && own.is_some_and(|valid| valid.len() > 1),
            refuses_any_previous: refuses && !sites.values().flatten().copied().all(is_current),
        }
    }

    pub(crate) fn close_sessions(&mut self) {
        for (path, _) in self
            .data
            .extract_if(.., |_, (_, is_ephemeral)| *is_ephemeral)
        {
            self.tree.delete(&path).unwrap();
        }
    }

    /// Records what the specs allow now: the namespaces of tenants, the takeover of existing roots, and the deletion of data. A
    /// request that is sent now may arrive after the spec has withdrawn the permission.
    pub(crate) fn note_consent(&mut self, cluster: &Cluster) {
        let rules = &cluster.ensemble()["spec"]["tenants"];
        let namespaces = items(&rules["namespaces"])
            .iter()
            .filter_map(|name| name.as_str());
        self.namespaces.extend(namespaces.map(str::to_owned));
        self.namespaces.insert(cluster.namespace.clone());
        for consent in items(&rules["adopt"]) {
            self.adopted.insert((
                text(consent, "/tenant").to_owned(),
                text(consent, "/root").to_owned(),
            ));
        }
        for tenant in cluster.store.list(TENANTS) {
            if tenant.is_terminating() && tenant["spec"]["whenDeleted"] == "Delete" {
                let key = format!("{}/{}", text(&tenant, "/metadata/namespace"), tenant.name());
                self.doomed
                    .insert((key, text(&tenant, "/spec/root").to_owned()));
            }
        }
    }

    /// Checks that a tenant request has deleted or provisioned only what the specs have allowed.
    fn check_change(&mut self, request: &TenantRequest, claim: &Claim) -> Result<(), String> {
        let (tenant, root) = claim;
        for (path, (owner, is_ephemeral)) in self
            .data
            .extract_if(.., |path, _| self.tree.znode(path).is_none())
        {
            let is_foreign = owner != *tenant && !self.adopted.contains(claim);
            if is_ephemeral || is_foreign || !is_within(&path, root) || !self.doomed.contains(claim)
            {
                return Err(format!("the request of {tenant} deletes {path}"));
            }
        }
        if !matches!(request.action, TenantAction::Provision(_)) {
            self.holders.remove(claim);
            self.backups.remove(claim);
            return Ok(());
        }
        let (namespace, _) = tenant.split_once('/').unwrap();
        if self.released.contains(tenant) {
            Err(format!("{tenant} is provisioned after its release"))
        } else if !self.namespaces.contains(namespace) {
            Err(format!(
                "{tenant} is provisioned, but its namespace was never allowed"
            ))
        } else {
            Ok(())
        }
    }

    fn check_provisioned(&mut self, claim: &Claim) -> Result<(), String> {
        let (tenant, root) = claim;
        if self.adopted.contains(claim) {
            self.holders.retain(|(_, other)| other != root);
        }
        let overlaps = |other: &&Claim| {
            *other != claim && (is_within(&other.1, root) || is_within(root, &other.1))
        };
        if let Some(other) = self.holders.iter().find(overlaps) {
            return Err(format!("{claim:?} overlaps {other:?}"));
        }
        for (path, (owner, _)) in self
            .data
            .iter_mut()
            .filter(|(path, _)| is_within(path, root))
        {
            if owner != tenant && !self.adopted.contains(claim) {
                return Err(format!("{tenant} gets {path} of {owner} without consent"));
            }
            owner.clone_from(tenant);
        }
        self.holders.insert(claim.clone());
        Ok(())
    }
}

impl Zab {
    /// Executes a tenant's request on a serving server, and checks its effect.
    pub(super) fn apply_tenant(&mut self, request: &TenantRequest) -> TenantReply {
        let is_interrupted = self.dice.percent(self.tenants.interrupted_percent);
        let writes_max = if is_interrupted {
            self.dice.of(&[0, 1, 2]).unwrap()
        } else {
            usize::MAX
        };
        let (tenants, claim) = (
            &mut self.tenants,
            (request.tenant.clone(), request.root.clone()),
        );
        let before = tenants.tree.clone();
        let reply = tenants.tree.serve(request, writes_max);
        tenants.final_replies += u64::from(reply != TenantReply::Repeat);
        let mut result = Ok(());
        if tenants.tree != before {
            self.journal.record(format!("{request:?}: {reply:?}"));
            result = tenants.check_change(request, &claim);
        }
        if matches!(reply, TenantReply::Provisioned(_)) {
            result = result.and_then(|()| tenants.check_provisioned(&claim));
        }
        if let Err(violation) = result {
            self.journal.fail(violation);
        }
        reply
    }
}
