//! Reads and updates a tenant's records in the registry: the owner of its root, and its passwords.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zk_wire::tenant::{
    PasswordEntry, ROOTS_PATH, RecordedRoot, earlier_acl_path, login_path, root_of_record,
    root_record_path,
};

use super::changes::{Changes, private, read_only};
use super::{Login, Provision, Refusal, RootClaim, TenantAction, TenantRequest, Tree, user_name};

/// Number of earlier passwords of one site that can stay valid.
pub const PREVIOUS_PASSWORDS_MAX: usize = 1;

/// The data of a root's record, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RootRecord {
    /// `NAMESPACE/NAME` of the owner. [`RecordedRoot`] relies on this being the first field.
    pub(super) tenant: String,
    /// The sites that have the tenant. If there is none, the record only lets the same tenant return to its data.
    pub(super) sites: BTreeSet<String>,
    /// The subject of the tenant's certificate.
    pub(super) subject: Option<String>,
    /// The user name that the ACLs below the root have, unless it is the default one of `tenant`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<String>,
}

/// Returns the user name that a root has for a tenant: that of its data, or else one that no other root has.
pub(super) fn user_for(tree: &impl Tree, claim: &RootClaim) -> String {
    let own = RootRecord::read(tree, &claim.root).filter(|record| record.tenant == claim.tenant);
    if let Some(record) = own.or_else(|| RootRecord::of_data(tree, &claim.root)) {
        return record.user();
    }
    let taken: BTreeSet<String> = RootRecord::all(tree)
        .map(|(_, record)| record.user())
        .collect();
    let name = user_name(&claim.tenant);
    // The name of a Kubernetes object has no underscore.
    let numbered = (2..=taken.len() + 1).map(|n| format!("{name}_{n}"));
    let mut names = std::iter::once(name.clone()).chain(numbered);
    names
        .find(|name| !taken.contains(name))
        .expect("there are more names than roots")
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
            let root = root_of_record(&path)?;
            Self::read(tree, &root).map(|record| (root, record))
        })
    }

    /// Reads the record of `root`, if that znode exists and is the one that was recorded.
    pub(super) fn of_data(tree: &impl Tree, root: &str) -> Option<Self> {
        let is_recorded = tree.znode(root).is_some() && !Self::is_root_replaced(tree, root);
        Self::read(tree, root).filter(|record| is_recorded && !record.tenant.is_empty())
    }

    /// Deletes the records of `root`.
    pub(super) fn delete(tree: &impl Tree, root: &str, changes: &mut Changes) {
        changes.delete(root_record_path(root));
        changes.delete_if_present(tree, earlier_acl_path(root));
    }

    pub(super) fn user(&self) -> String {
        (self.user.clone()).unwrap_or_else(|| user_name(&self.tenant))
    }

    pub(super) fn has_login(&self, tree: &impl Tree) -> bool {
        self.subject.is_some() || tree.znode(&login_path(&self.user())).is_some()
    }

    pub(super) fn is_released(&self) -> bool {
        self.sites.is_empty()
    }

    pub(super) fn is_held_by(&self, tenant: &str) -> bool {
        self.tenant == tenant && !self.is_released()
    }

    /// Whether a client has created the root again. See [`RecordedRoot`].
    pub(super) fn is_root_replaced(tree: &impl Tree, root: &str) -> bool {
        tree.znode(&root_record_path(root))
            .is_some_and(|(data, _, stat)| {
                RecordedRoot {
                    record: &data,
                    record_mzxid: stat.mzxid,
                    root_czxid: tree.znode(root).map(|(.., stat)| stat.czxid),
                }
                .is_replaced()
            })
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
        words.extend(wanted.previous.iter().map(|verifier| verifier.0.as_str()));
        words.extend(wanted.user.as_deref());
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

/// Counts the valid passwords of `user` that are not the current one of any site.
pub(super) fn previous_password_count(tree: &impl Tree, user: &str) -> u64 {
    let found = tree.znode(&login_path(user));
    let data = found.map(|(data, ..)| data).unwrap_or_default();
    let (mut valid, mut current) = (BTreeSet::new(), BTreeMap::new());
    for entry in PasswordEntry::parse_all(&data) {
        valid.insert(entry.verifier);
        current.entry(entry.site).or_insert(entry.verifier);
    }
    valid.difference(&current.into_values().collect()).count() as u64
}

/// Gives `user` the `wanted` passwords in the caller's site. Those of other sites stay.
/// Returns the scheme and id for an ACL of each password that is valid afterwards.
pub(super) fn write_passwords(
    tree: &impl Tree,
    request: &TenantRequest,
    (user, wanted): (&str, Option<&Provision>),
    changes: &mut Changes,
) -> Vec<(String, String)> {
    let path = login_path(user);
    let found = tree.znode(&path).map(|(data, ..)| data);
    let found = found.filter(|_| changes.keeps(tree, &path));
    let (mut entries, own): (Vec<_>, Vec<_>) =
        PasswordEntry::parse_all(found.as_deref().unwrap_or_default())
            .partition(|entry| request.is_foreign(entry.site));
    if let Some(wanted) = wanted
        && let Some(Login::Password {
            scheme,
            verifier,
            accepts_previous,
        }) = &wanted.login
    {
        let previous = wanted.previous.iter().map(|verifier| verifier.0.as_str());
        let mut valid: Vec<&str> = std::iter::once(verifier.as_str()).chain(previous).collect();
        let kept = own
            .iter()
            .filter(|entry| *accepts_previous && entry.scheme == scheme);
        let kept: Vec<&str> = (kept.map(|entry| entry.verifier))
            .filter(|verifier| !valid.contains(verifier))
            .collect();
        valid.extend(kept);
        valid.truncate(1 + PREVIOUS_PASSWORDS_MAX);
        entries.extend(valid.into_iter().map(|verifier| PasswordEntry {
            scheme,
            verifier,
            site: &request.site,
        }));
    }
    // Every site must arrive at the same text. The sort is stable, so a site's newest password stays first.
    entries.sort_by_key(|entry| entry.site);
    let text: String = entries.iter().map(ToString::to_string).collect();
    if !entries.is_empty() {
        changes.ensure(tree, &path, Some(text.as_bytes()), private());
    } else if found.is_some() {
        changes.delete(path);
    }
    let identity = |entry: &PasswordEntry<'_>| match entry.scheme {
        "digest" => (entry.scheme.to_owned(), entry.verifier.to_owned()),
        _ => (entry.scheme.to_owned(), user.to_owned()),
    };
    entries.iter().map(identity).collect()
}
