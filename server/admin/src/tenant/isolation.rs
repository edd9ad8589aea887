//! Measures a tenant's subtree and the ways into it, and plans the change of the ACL of `/`.

use zk_wire::data::perms;
use zk_wire::tenant::{SESSION_KEY_PATH, SessionKey};
use zk_wire::{Acl, SessionId};

use super::changes::Changes;
use super::{AuthSupport, Login, Provision, TenantRequest, TenantUsage, Tree, adoption, records};

/// The permissions that change a znode or its children.
const CHANGE: i32 = perms::ALL & !perms::READ;

pub(super) fn measure(
    tree: &impl Tree,
    auth: &AuthSupport,
    request: &TenantRequest,
    wanted: &Provision,
) -> TenantUsage {
    let key = tree.znode(SESSION_KEY_PATH).map(|(data, ..)| data);
    let user = wanted.user_of(request);
    let is_own = |entry: &Acl| match &wanted.login {
        Some(Login::Password { scheme, .. }) => identity(entry) == (scheme, &user),
        Some(Login::Certificate(subject)) => identity(entry) == ("x509", subject),
        None => false,
    };
    let mut usage = TenantUsage {
        guards_subtrees: !auth.has_apache_members,
        authenticates_peers: auth.authenticates_peers,
        protects_sessions: (key.as_deref().and_then(SessionKey::parse))
            .is_some_and(|key| key.is_on),
        has_earlier_acl: wanted.keeps_earlier_acl
            && !adoption::read(tree, &request.root).is_empty(),
        skips_acls: auth.skips_acls,
        previous_passwords: records::previous_password_count(tree, &user),
        ..TenantUsage::default()
    };
    let admits_others = |acl: &[Acl]| {
        acl.is_empty() || (acl.iter()).any(|entry| entry.perms & CHANGE != 0 && !is_own(entry))
    };
    let is_root_open = tree
        .znode(&request.root)
        .is_some_and(|(_, acl, _)| admits_others(acl));
    for (path, acl, stat) in tree.subtree(&request.root) {
        usage.nodes += 1;
        usage.bytes += u64::from(stat.data_length.unsigned_abs());
        if stat.ephemeral_owner != 0 && !SessionKey::covers(SessionId(stat.ephemeral_owner)) {
            usage.unprotected_ephemeral = Some(path.clone());
        }
        let writers = || acl.iter().filter(|entry| entry.perms & CHANGE != 0);
        if writers().next().is_some() && !writers().any(|entry| is_own(entry) || is_everyone(entry))
        {
            usage.denied_example = Some(path);
        }
        usage.open_nodes +=
            u64::from((is_root_open || !usage.guards_subtrees) && admits_others(acl));
    }
    usage
}

/// Returns the scheme and the id of `entry`, without the hash of a password.
pub(super) fn identity(entry: &Acl) -> (&str, &str) {
    let [scheme, id] =
        [&entry.id.scheme, &entry.id.id].map(|text| text.as_deref().unwrap_or_default());
    let user = id.split_once(':').filter(|_| scheme == "digest");
    (scheme, user.map_or(id, |(user, _)| user))
}

/// Whether `entry` is for `world:anyone`, or for all IP addresses.
fn is_everyone(entry: &Acl) -> bool {
    match entry.id.scheme.as_deref() {
        Some("ip") => (entry.id.id.as_deref()).is_some_and(|range| range.ends_with("/0")),
        scheme => scheme == Some("world"),
    }
}

pub(super) fn grants_everyone(acl: &[Acl], wanted: i32) -> bool {
    acl.is_empty() || (acl.iter()).any(|entry| is_everyone(entry) && entry.perms & wanted != 0)
}

/// Takes the permission ADMIN on `/` from the entries that match everyone.
pub(super) fn protect_tree(tree: &impl Tree, changes: &mut Changes) {
    let Some((_, acl, _)) = tree
        .znode("/")
        .filter(|(_, acl, _)| grants_everyone(acl, perms::ADMIN))
    else {
        return;
    };
    let mut acl = acl.to_vec();
    if acl.is_empty() {
        acl.push(Acl::world(perms::ALL));
    }
    for entry in acl.iter_mut().filter(|entry| is_everyone(entry)) {
        entry.perms &= !perms::ADMIN;
    }
    changes.ensure(tree, "/", None, acl);
}
