//! Plans the root, ACL, quota and records of a tenant.

use zk_wire::data::perms;
use zk_wire::tenant::ANY_HASH;
use zk_wire::{Acl, Id};

use super::changes::{Changes, ancestors, read_only};
use super::claim::{self, PARENT_DATA};
use super::quota::{FENCES, ensure_quota, has_limits};
use super::records::{RootRecord, write_passwords};
use super::{
    AuthSupport, Login, Provision, Refusal, TenantRequest, Tree, adoption, isolation, user_name,
};

pub(super) fn changes(
    tree: &impl Tree,
    auth: &AuthSupport,
    request: &TenantRequest,
    wanted: &Provision,
) -> Result<Changes, Refusal> {
    let (root, mut changes) = (request.root.as_str(), Changes::default());
    check_schemes(auth, wanted)?;
    if wanted.needs_root && tree.znode(root).is_none() {
        let why = format!(
            "this ensemble has no {root}, so the data has not arrived; move or restore it first, or set spec.ensemble back"
        );
        return Err(Refusal::new("DataNotFound", why));
    }
    let is_own = |record: &RootRecord| record.is_held_by(&request.tenant);
    let record = RootRecord::read(tree, root).filter(is_own);
    if record.is_none() || matches!(wanted.login, Some(Login::Certificate(_))) {
        claim::check_identity(tree, request, wanted)?;
    }
    if record.is_none() {
        claim::claim(tree, request, wanted, &mut changes)?;
    } else if RootRecord::is_root_replaced(tree, root) && !wanted.may_adopt {
        let why = format!(
            "{root} was deleted, and a client has created it again; have the ensemble's owner restore it from the backup, \
             or, if its data is this tenant's, add {{root: {root}, tenant: {}}} to spec.tenants.adopt",
            request.tenant
        );
        return revoke_or_refuse(tree, request, wanted, why);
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
        let why = format!("{root} is an ephemeral znode; stop the client that owns it");
        return match record {
            Some(_) => revoke_or_refuse(tree, request, wanted, why),
            None => Err(Refusal::new("PathExists", why)),
        };
    }
    write_root(
        tree,
        auth,
        (request, wanted),
        record.unwrap_or_default(),
        &mut changes,
    );
    let limits = [wanted.nodes_max, wanted.bytes_max];
    ensure_quota(tree, root, limits, &mut changes);
    if wanted.protects_tree {
        isolation::protect_tree(tree, &mut changes);
    }
    Ok(changes)
}

/// Refuses a tenant whose root a client has replaced, but first revokes the passwords that the tenant no longer accepts.
/// Otherwise the holder of a leaked password could keep it valid by replacing the root.
fn revoke_or_refuse(
    tree: &impl Tree,
    request: &TenantRequest,
    wanted: &Provision,
    why: String,
) -> Result<Changes, Refusal> {
    let mut changes = Changes::default();
    if let Some(Login::Password {
        accepts_previous: false,
        ..
    }) = wanted.login
        && wanted.previous.is_empty()
    {
        let user = wanted.user_of(request);
        write_passwords(tree, request, (&user, Some(wanted)), &mut changes);
    }
    match changes.is_empty() {
        true => Err(Refusal::new("PathExists", why)),
        false => Ok(changes),
    }
}

/// Adds the changes that write the root znode, its ACL, the tenant's passwords and the root's entry in the registry
/// of tenants. `record` is the existing entry, which is replaced.
fn write_root(
    tree: &impl Tree,
    auth: &AuthSupport,
    (request, wanted): (&TenantRequest, &Provision),
    record: RootRecord,
    changes: &mut Changes,
) {
    let (root, user) = (request.root.as_str(), wanted.user_of(request));
    let mut sites = record.sites;
    sites.retain(|site| request.is_foreign(site));
    sites.insert(request.site.clone());
    let subject = match &wanted.login {
        Some(Login::Certificate(subject)) => Some(subject.clone()),
        Some(Login::Password { .. }) | None => None,
    };
    let mut owners = write_passwords(tree, request, (&user, Some(wanted)), changes);
    owners.extend(subject.clone().map(|subject| ("x509".to_owned(), subject)));
    for parent in ancestors(root).filter(|path| tree.znode(path).is_none()) {
        changes.create(parent, PARENT_DATA, read_only());
    }
    let mut acl = root_acl(tree, auth, &owners, wanted);
    if wanted.login.is_some() {
        let earlier = adoption::earlier_acl(tree, root, &request.tenant);
        adoption::write(tree, root, &earlier, changes);
        acl.extend(earlier.into_iter().filter(|_| wanted.keeps_earlier_acl));
    }
    changes.ensure(tree, root, None, acl);
    let tenant = request.tenant.clone();
    RootRecord {
        user: Some(user).filter(|user| *user != user_name(&tenant)),
        tenant,
        sites,
        subject,
    }
    .write(tree, root, changes);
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
    if login == Some("x509") && auth.schemes.contains("x509") && !auth.asks_for_certificates {
        return refuse(
            "the ensemble does not ask clients for certificates; set ssl.clientAuth to want in its spec.config".to_owned(),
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

/// Returns the user name of the tenant `NAMESPACE/NAME`; `None` if it has no root, and its default name is another's.
fn user_of_reader(tree: &impl Tree, tenant: &str) -> Option<String> {
    let records: Vec<RootRecord> = RootRecord::all(tree).map(|(_, record)| record).collect();
    let own = records.iter().filter(|record| record.tenant == tenant);
    let is_free = |name: &String| records.iter().all(|record| record.user() != *name);
    (own.min_by_key(|record| record.is_released())
        .map(RootRecord::user))
    .or_else(|| Some(user_name(tenant)).filter(is_free))
}

fn root_acl(
    tree: &impl Tree,
    auth: &AuthSupport,
    owners: &[(String, String)],
    wanted: &Provision,
) -> Vec<Acl> {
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
            let Some(user) = user_of_reader(tree, id) else {
                continue;
            };
            let both = [("digest", format!("{user}:{ANY_HASH}")), ("sasl", user)].into_iter();
            let enabled = both.filter(|(scheme, _)| auth.schemes.contains(*scheme));
            acl.extend(enabled.map(|(scheme, id)| entry(perms::READ, scheme, &id)));
        } else {
            acl.push(entry(perms::READ, scheme, id));
        }
    }
    acl
}
