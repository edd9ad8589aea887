//! Plans the root, ACL, quota and records of a tenant.

use zk_wire::data::perms;
use zk_wire::tenant::ANY_HASH;
use zk_wire::{Acl, Id};

use super::changes::{Changes, ancestors, read_only};
use super::claim::{self, PARENT_DATA};
use super::quota::{FENCES, ensure_quota, has_limits};
use super::records::{RootRecord, write_passwords};
use super::{
    AuthSupport, Login, Provision, Refusal, TenantRequest, Tree, grants_everyone, user_name,
};

pub(super) fn changes(
    tree: &impl Tree,
    auth: &AuthSupport,
    request: &TenantRequest,
    wanted: &Provision,
) -> Result<Changes, Refusal> {
    let (root, mut changes) = (request.root.as_str(), Changes::default());
    check_schemes(auth, wanted)?;
    claim::check_identity(tree, request, wanted)?;
    let is_own = |record: &RootRecord| record.tenant == request.tenant && !record.is_released();
    let record = RootRecord::read(tree, root).filter(is_own);
    if record.is_none() {
        claim::claim(tree, request, wanted, &mut changes)?;
    } else if RootRecord::is_root_replaced(tree, root) {
        claim::check_consent(request, wanted, Some(root))?;
    } else if tree.znode(root).is_none()
        && FENCES.iter().any(|fence| has_limits(tree, root, *fence))
    {
        // An abandoned deletion has left limits under which the root cannot be created.
        ensure_quota(tree, root, [None, None], &mut changes);
        return Ok(changes);
    }
    if tree
        .znode(root)
        .is_some_and(|(.., stat)| stat.ephemeral_owner != 0)
    {
        let why = format!("{root} is an ephemeral node; stop the client that owns it");
        return Err(Refusal::new("PathExists", why));
    }
    let mut sites = record.unwrap_or_default().sites;
    sites.retain(|site| request.is_foreign(site));
    sites.insert(request.site.clone());
    let subject = match &wanted.login {
        Some(Login::Certificate(subject)) => Some(subject.clone()),
        Some(Login::Password { .. }) | None => None,
    };
    let mut owners = write_passwords(tree, request, wanted.login.as_ref(), &mut changes);
    owners.extend(subject.clone().map(|subject| ("x509".to_owned(), subject)));
    for parent in ancestors(root).filter(|path| tree.znode(path).is_none()) {
        changes.create(parent, PARENT_DATA, read_only());
    }
    changes.ensure(tree, root, None, root_acl(auth, &owners, wanted));
    let tenant = request.tenant.clone();
    RootRecord {
        tenant,
        sites,
        subject,
    }
    .write(tree, root, &mut changes);
    ensure_quota(
        tree,
        root,
        [wanted.nodes_max, wanted.bytes_max],
        &mut changes,
    );
    if wanted.protects_tree {
        protect_tree(tree, &mut changes);
    }
    Ok(changes)
}

fn check_schemes(auth: &AuthSupport, wanted: &Provision) -> Result<(), Refusal> {
    let refuse = |why: String| Err(Refusal::new("SchemeUnavailable", why));
    let login = wanted.login.as_ref().map(|login| match login {
        Login::Password { scheme, .. } => scheme.as_str(),
        Login::Certificate(_) => "x509",
    });
    if login == Some("sasl") && auth.has_kerberos {
        return refuse(
            "the ensemble uses Kerberos, which rules out SASL passwords; choose another login"
                .to_owned(),
        );
    }
    let readers = wanted.readers.iter().map(|(scheme, _)| scheme.as_str());
    let mut schemes = login.into_iter().chain(readers);
    match schemes.find(|name| !["world", "tenant"].contains(name) && !auth.schemes.contains(*name))
    {
        Some("x509") => refuse(
            "the ensemble has no TLS port for client certificates; set its tls.client.mode"
                .to_owned(),
        ),
        Some(scheme) => refuse(format!(
            "the scheme {scheme} is disabled in the ensemble's settings; enable it, or choose another"
        )),
        None => Ok(()),
    }
}

fn root_acl(auth: &AuthSupport, owners: &[(String, String)], wanted: &Provision) -> Vec<Acl> {
    if wanted.login.is_none() {
        return vec![Acl::world(perms::ALL)];
    }
    let entry = |perms, scheme: &str, id: &str| Acl {
        perms,
        id: Id::new(scheme, id),
    };
    let mut acl: Vec<Acl> = owners
        .iter()
        .map(|(scheme, id)| entry(perms::ALL, scheme, id))
        .collect();
    for (scheme, id) in &wanted.readers {
        if scheme == "tenant" {
            let user = user_name(id);
            let both = [("digest", format!("{user}:{ANY_HASH}")), ("sasl", user)].into_iter();
            let enabled = both.filter(|(scheme, _)| auth.schemes.contains(*scheme));
            acl.extend(enabled.map(|(scheme, id)| entry(perms::READ, scheme, &id)));
        } else {
            acl.push(entry(perms::READ, scheme, id));
        }
    }
    acl
}

fn protect_tree(tree: &impl Tree, changes: &mut Changes) {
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
    for entry in acl
        .iter_mut()
        .filter(|entry| entry.id.scheme.as_deref() == Some("world"))
    {
        entry.perms &= !perms::ADMIN;
    }
    changes.ensure(tree, "/", None, acl);
}
