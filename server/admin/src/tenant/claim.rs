//! Decides whether a tenant may have a root. The provisioning runs as a superuser, so no ACL protects the data of others.

use zk_wire::path::is_within;
use zk_wire::tenant::{ROOT_LEN_MAX, login_path};

use super::changes::{Changes, ancestors, read_only};
use super::isolation::identity;
use super::quota::{LIMITS, USAGE, quota_path};
use super::records::RootRecord;
use super::{Login, Provision, Refusal, TenantRequest, Tree};

/// Maximum number of roots in the registry, including those whose data was kept.
const ROOTS_MAX: usize = 1000;

/// Maximum number of outdated records that one claim deletes.
const OUTDATED_MAX: usize = 50;

/// The data of the parents that were created for roots.
pub(super) const PARENT_DATA: &[u8] = b"parent of tenants";

/// Checks the form of a tenant's root.
///
/// # Errors
/// Fails for `/`, for `/zookeeper` and the paths below it, and for characters that a connect string would misread.
pub fn check_root(root: &str) -> Result<(), Refusal> {
    let is_name = |name: &str| {
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
        !["", ".", "..", LIMITS, USAGE].contains(&name) && name.bytes().all(is_plain)
    };
    let names = root.strip_prefix('/').unwrap_or_default().split('/');
    if root.len() <= ROOT_LEN_MAX && names.clone().all(is_name) && !is_within(root, "/zookeeper") {
        return Ok(());
    }
    let why = format!(
        "the root must be a path outside /zookeeper, such as /solr, with at most {ROOT_LEN_MAX} letters, digits, '.', \
         '_', '-' and '/'"
    );
    Err(Refusal::new("InvalidSpec", why))
}

/// Checks that no tenant of another root has the user name or the certificate subject of `wanted`.
pub(super) fn check_identity(
    tree: &impl Tree,
    request: &TenantRequest,
    wanted: &Provision,
) -> Result<(), Refusal> {
    let user = wanted.user_of(request);
    let is_shared = |other: &RootRecord| match &wanted.login {
        Some(Login::Certificate(subject)) => other.subject.as_ref() == Some(subject),
        Some(Login::Password { .. }) | None => !other.is_released() && other.user() == user,
    };
    let is_other = |(root, other): &(String, RootRecord)| {
        *root != request.root && other.tenant != request.tenant && is_shared(other)
    };
    RootRecord::all(tree).find(is_other).map_or(Ok(()), |(root, other)| {
        let why = format!(
            "the tenant {} has the same login for the root {root}; use another certificate or root",
            other.tenant
        );
        Err(Refusal::new("IdentityTaken", why))
    })
}

/// Checks that a tenant which does not have its root yet may get it, and deletes the records, the passwords and the
/// quota that it supersedes.
pub(super) fn claim(
    tree: &impl Tree,
    request: &TenantRequest,
    wanted: &Provision,
    changes: &mut Changes,
) -> Result<(), Refusal> {
    let root = request.root.as_str();
    let (mut superseded, mut outdated, mut count) = (Vec::new(), Vec::new(), 0);
    for (other, record) in RootRecord::all(tree) {
        let overlaps = is_within(root, &other) || is_within(&other, root);
        if overlaps && !record.is_released() {
            if other != root || !wanted.may_adopt {
                return Err(overlap(request, &other, &record.tenant));
            }
            changes.delete_if_present(tree, login_path(&record.user()));
        }
        if overlaps {
            superseded.push(other);
        } else if record.is_released() && tree.znode(&other).is_none() {
            outdated.push(other);
        } else {
            count += 1;
        }
    }
    if count >= ROOTS_MAX {
        let why = format!(
            "the ensemble has {ROOTS_MAX} roots; delete tenants, or the kept data of former ones"
        );
        return Err(Refusal::new("TooManyTenants", why));
    }
    check_consent(request, wanted, foreign_path(tree, request))?;
    check_login_type(tree, request, wanted)?;
    for other in superseded.iter().chain(outdated.iter().take(OUTDATED_MAX)) {
        RootRecord::delete(tree, other, changes);
    }
    replace_quota(tree, root, changes)
}

/// Checks that the new login matches the ACLs that the root's former tenant has set.
fn check_login_type(
    tree: &impl Tree,
    request: &TenantRequest,
    wanted: &Provision,
) -> Result<(), Refusal> {
    let Some(user) = RootRecord::of_data(tree, &request.root).map(|record| record.user()) else {
        return Ok(());
    };
    let own = match &wanted.login {
        Some(Login::Password { scheme, .. }) => Some(scheme.as_str()),
        Some(Login::Certificate(_)) | None => None,
    };
    let below = tree.subtree(&request.root);
    for (path, acl, _) in below.filter(|(path, ..)| *path != request.root) {
        let entries = acl.iter().map(identity).filter(|(_, id)| *id == user);
        let mut schemes = entries.map(|(scheme, _)| scheme);
        if !schemes.clone().any(|scheme| Some(scheme) == own)
            && let Some(scheme) = schemes.next()
        {
            let why = format!(
                "the ACL of {path:.300} is for a login of the scheme {scheme}; create the tenant again with that \
                 login.type, or change the ACLs below the root with setAcl"
            );
            return Err(Refusal::new("LoginTypeDiffers", why));
        }
    }
    Ok(())
}

/// The refusal for a root that overlaps the root `other` of `tenant`. That object may belong to another ensemble, from which
/// the data was copied, so deleting it is no remedy.
fn overlap(request: &TenantRequest, other: &str, tenant: &str) -> Refusal {
    let remedy = match other == request.root {
        true => format!(
            "add {{root: {other}, tenant: {}}} to spec.tenants.adopt",
            request.tenant
        ),
        false => format!(
            "run kubectl quorate tenants ENSEMBLE --revoke {other}, if that lists it as a login without a ZkTenant"
        ),
    };
    let why = format!(
        "the root {other} is registered for {tenant}; choose another root, or have the ensemble's owner {remedy}. That \
         keeps the data, and revokes the login of {tenant} in this ensemble only"
    );
    Refusal::new("RootOverlaps", why)
}

/// Checks that the ensemble's owner consents if the root includes or lies below the `foreign` znode.
fn check_consent(
    request: &TenantRequest,
    wanted: &Provision,
    foreign: Option<&str>,
) -> Result<(), Refusal> {
    let root = &request.root;
    if let Some(path) = foreign.filter(|_| !wanted.may_adopt) {
        let why = format!(
            "{path} exists and does not belong to this tenant; choose another root, or have the ensemble's owner add \
             {{root: {root}, tenant: {}}} to spec.tenants.adopt",
            request.tenant
        );
        return Err(Refusal::new("PathExists", why));
    }
    Ok(())
}

/// Returns the root or its nearest existing ancestor, unless that is the tenant's kept root or a parent of roots. A
/// new child there could act as a lock or a server of the application that owns the ancestor.
fn foreign_path<'a>(tree: &impl Tree, request: &'a TenantRequest) -> Option<&'a str> {
    let root = request.root.as_str();
    if tree.znode(root).is_some() {
        let is_named =
            RootRecord::read(tree, root).is_some_and(|record| record.tenant == request.tenant);
        return (!is_named || RootRecord::is_root_replaced(tree, root)).then_some(root);
    }
    let mut existing = ancestors(root)
        .rev()
        .filter_map(|path| Some((path, tree.znode(path)?)));
    let (path, (data, acl, _)) = existing.next()?;
    (data != PARENT_DATA || acl != read_only()).then_some(path)
}

/// Deletes an existing quota of `root`, which anybody may have written. ZooKeeper applies only the deepest quota, so
/// quotas above or below are refused.
fn replace_quota(tree: &impl Tree, root: &str, changes: &mut Changes) -> Result<(), Refusal> {
    let own = quota_path(root);
    let expected = [
        format!("{own}/{LIMITS}"),
        format!("{own}/{USAGE}"),
        own.clone(),
    ];
    let above = ancestors(root).map(|path| format!("{}/{LIMITS}", quota_path(path)));
    let above = above.filter(|path| tree.znode(path).is_some());
    let below = tree.subtree(&own).map(|(path, ..)| path);
    if let Some(path) = above.chain(below).find(|path| !expected.contains(path)) {
        let why = format!(
            "{path:.300} belongs to a quota above or below the root; remove that quota with delquota"
        );
        return Err(Refusal::new("QuotaOverlaps", why));
    }
    tree.subtree(&own)
        .for_each(|(path, ..)| changes.delete(path));
    Ok(())
}
