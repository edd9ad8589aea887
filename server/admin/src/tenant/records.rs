//! Reads and updates a tenant's records in the registry: the owner of its root, and its passwords.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use zk_wire::Acl;
use zk_wire::tenant::{PasswordEntry, ROOTS_PATH, login_path, root_record_path};

use super::changes::{Changes, read_only};
use super::{Login, Refusal, TenantAction, TenantRequest, Tree, user_name};

/// Number of earlier passwords of one site that can stay valid.
const PREVIOUS_PASSWORDS_MAX: usize = 3;

/// The data of a root's record, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RootRecord {
    /// `NAMESPACE/NAME` of the owner.
    pub(super) tenant: String,
    /// The sites that have the tenant. If there is none, the record only lets the same tenant return to its data.
    pub(super) sites: BTreeSet<String>,
    /// The subject of the tenant's certificate.
    pub(super) subject: Option<String>,
}

impl RootRecord {
    /// Reads the record of `root`. A malformed one counts as that of a released tenant without a name.
    pub(super) fn read(tree: &impl Tree, root: &str) -> Option<Self> {
        let (data, ..) = tree.znode(&root_record_path(root))?;
        Some(serde_json::from_slice(&data).unwrap_or_default())
    }

    /// Iterates over all roots with their records.
    pub(super) fn all(tree: &impl Tree) -> impl Iterator<Item = (String, Self)> {
        tree.subtree(ROOTS_PATH).filter_map(|(path, ..)| {
            let key = path.strip_prefix(ROOTS_PATH)?.strip_prefix('/')?;
            let root = key.replace(':', "/");
            Self::read(tree, &root).map(|record| (root, record))
        })
    }

    pub(super) fn is_released(&self) -> bool {
        self.sites.is_empty()
    }

    /// Whether somebody else has created the root. Invariant: a root that is the tenant's is not younger than the last
    /// write of its record.
    pub(super) fn is_root_replaced(tree: &impl Tree, root: &str) -> bool {
        let both = tree.znode(root).zip(tree.znode(&root_record_path(root)));
        both.is_some_and(|((.., root), (.., record))| root.czxid > record.mzxid)
    }

    /// Writes the record if it differs, or if the root is being created or adopted. This makes the root the tenant's.
    pub(super) fn write(&self, tree: &impl Tree, root: &str, changes: &mut Changes) {
        let (data, path) = (
            serde_json::to_vec(self).expect("a record has a JSON form"),
            root_record_path(root),
        );
        if changes.keeps(tree, &path)
            && (changes.creates(root) || Self::is_root_replaced(tree, root))
        {
            changes.delete(path.clone());
        }
        changes.ensure(tree, &path, Some(&data), read_only());
    }
}

impl TenantRequest {
    /// Whether the records of `site` belong to another operator. Those from before or after the time of sites do not.
    pub(super) fn is_foreign(&self, site: &str) -> bool {
        let is_removed = self.removed_sites.iter().any(|removed| removed == site);
        !self.site.is_empty() && !site.is_empty() && site != self.site && !is_removed
    }
}

/// Checks the texts that become a znode's name or words of a password entry.
pub(super) fn check_words(request: &TenantRequest) -> Result<(), Refusal> {
    let is_word = |text: &str| text.len() <= 512 && text.bytes().all(|b| b.is_ascii_graphic());
    let mut words = vec![request.tenant.as_str(), &request.site];
    if let TenantAction::Provision(wanted) = &request.action
        && let Some(Login::Password {
            scheme, verifier, ..
        }) = &wanted.login
    {
        words.extend([scheme.as_str(), verifier]);
    }
    let namespace = request
        .tenant
        .split_once('/')
        .map(|(namespace, _)| namespace);
    if words.into_iter().all(is_word) && namespace.is_some_and(|name| !name.contains('.')) {
        return Ok(());
    }
    let why = "the tenant must be NAMESPACE/NAME; it, the site and the login must be printable ASCII without spaces";
    Err(Refusal::new("InvalidSpec", why))
}

/// Counts the valid passwords of the caller's site.
pub(super) fn own_password_count(tree: &impl Tree, request: &TenantRequest) -> u64 {
    let found = tree.znode(&login_path(&user_name(&request.tenant)));
    let data = found.map(|(data, ..)| data).unwrap_or_default();
    let entries = PasswordEntry::parse_all(&data);
    entries
        .filter(|entry| !request.is_foreign(entry.site))
        .count() as u64
}

/// Makes `login` the current password of the caller's site, or removes that site's passwords if it is no password.
/// Returns the scheme and id for an ACL of each password that is valid afterwards.
pub(super) fn write_passwords(
    tree: &impl Tree,
    request: &TenantRequest,
    login: Option<&Login>,
    changes: &mut Changes,
) -> Vec<(String, String)> {
    let user = user_name(&request.tenant);
    let path = login_path(&user);
    let found = tree.znode(&path).map(|(data, ..)| data);
    let (mut entries, own): (Vec<_>, Vec<_>) =
        PasswordEntry::parse_all(found.as_deref().unwrap_or_default())
            .partition(|entry| request.is_foreign(entry.site));
    if let Some(Login::Password {
        scheme,
        verifier,
        accepts_previous,
    }) = login
    {
        let site = &request.site;
        entries.push(PasswordEntry {
            scheme,
            verifier,
            site,
        });
        let previous = own
            .into_iter()
            .filter(|entry| *accepts_previous && entry.verifier != verifier);
        entries.extend(
            previous
                .take(PREVIOUS_PASSWORDS_MAX)
                .map(|entry| PasswordEntry { site, ..entry }),
        );
    }
    // Every site must arrive at the same text. The sort is stable, so a site's newest password stays first.
    entries.sort_by_key(|entry| entry.site);
    let text: String = entries.iter().map(ToString::to_string).collect();
    if !entries.is_empty() {
        changes.ensure(tree, &path, Some(text.as_bytes()), vec![Acl::world(0)]);
    } else if found.is_some() {
        changes.delete(path);
    }
    let identity = |entry: &PasswordEntry<'_>| match entry.scheme {
        "digest" => (entry.scheme.to_owned(), entry.verifier.to_owned()),
        _ => (entry.scheme.to_owned(), user.clone()),
    };
    entries.iter().map(identity).collect()
}
