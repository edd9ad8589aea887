//! The ACL that a root had before its tenant's login. It stays in force until the application uses that login, and is
//! kept afterwards, so that the step can be undone.

use zk_wire::data::perms;
use zk_wire::tenant::earlier_acl_path;
use zk_wire::{Acl, Id};

use super::Tree;
use super::changes::{Changes, private};
use super::records::RootRecord;

/// The permissions, scheme and id of an ACL entry.
type Entry = (i32, Option<String>, Option<String>);

/// Returns the recorded earlier ACL of `root`.
pub(super) fn read(tree: &impl Tree, root: &str) -> Vec<Acl> {
    let found = tree.znode(&earlier_acl_path(root));
    let entries: Option<Vec<Entry>> =
        found.and_then(|(data, ..)| serde_json::from_slice(&data).ok());
    let entry = |(perms, scheme, id)| Acl {
        perms,
        id: Id { scheme, id },
    };
    entries.into_iter().flatten().map(entry).collect()
}

/// Records `acl` as the earlier ACL of `root`. Only a superuser can read it, because it may contain password hashes.
pub(super) fn write(tree: &impl Tree, root: &str, acl: &[Acl], changes: &mut Changes) {
    let path = earlier_acl_path(root);
    if acl.is_empty() {
        changes.delete_if_present(tree, path);
        return;
    }
    let entry = |entry: &Acl| (entry.perms, entry.id.scheme.clone(), entry.id.id.clone());
    let entries: Vec<Entry> = acl.iter().map(entry).collect();
    let data = serde_json::to_vec(&entries).expect("entries have a JSON form");
    changes.ensure(tree, &path, Some(&data), private());
}

/// Returns the earlier ACL that `root` has once `tenant` holds it.
pub(super) fn earlier_acl(tree: &impl Tree, root: &str, tenant: &str) -> Vec<Acl> {
    let Some((_, current, _)) = tree.znode(root) else {
        // The application of a deleted root may still lack the login.
        let is_held = RootRecord::read(tree, root).is_some_and(|record| record.is_held_by(tenant));
        return if is_held {
            read(tree, root)
        } else {
            Vec::new()
        };
    };
    let open = vec![Acl::world(perms::ALL)];
    let current = if current.is_empty() { &open } else { current };
    let Some(record) = RootRecord::of_data(tree, root) else {
        return current.to_vec();
    };
    if current == open && !record.has_login(tree) {
        return open;
    }
    // Another tenant's manifest must not reopen a root that its predecessor has closed.
    let mut recorded = read(tree, root);
    recorded.retain(|entry| record.tenant == tenant || current.contains(entry));
    recorded
}
