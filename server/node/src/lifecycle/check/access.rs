//! Names the rules of access that differ from those of Apache ZooKeeper and of earlier releases, where the settings or the data
//! show that somebody may depend on the old ones.

use std::os::unix::fs::PermissionsExt;

use quorate_settings::Settings;
use zk_core::Database;
use zk_wire::Acl;
use zk_wire::data::perms;
use zk_wire::tenant::{ROOTS_PATH, root_of_record};

use super::Report;

/// Maximum number of tenants' roots that a note names.
const ROOTS_SHOWN: usize = 5;

impl Report {
    pub(super) fn note_access(&mut self, settings: &Settings, db: &Database) {
        let notes = [
            admin_port(settings),
            named_at_root(db).filter(|_| settings.admin.is_some()),
            tenants(db),
            (!db.protects_sessions()).then(|| {
                "any client can close another's session; once no server is Apache's, run quorate protect-sessions on".to_owned()
            }),
            (settings.reconfig.enabled && settings.reconfig.needs_super).then(|| {
                "with skipACL, clients cannot change the members; if they must, set reconfigEnabled=true".to_owned()
            }),
            file_modes(settings),
        ];
        self.notes.extend(notes.into_iter().flatten());
    }
}

fn admin_port(settings: &Settings) -> Option<String> {
    let note = "the admin port shows paths, sessions and lists of clients only to a super user, the holder of its token, or a local \
                process of root or the server's user; if a monitor needs them without a login, set quorate.page.login=optional";
    (settings.admin.as_ref()?.page_login.is_none()).then(|| note.to_owned())
}

fn named_at_root(db: &Database) -> Option<String> {
    let is_named =
        |entry: &Acl| entry.perms == perms::ALL && entry.id.scheme.as_deref() == Some("digest");
    let note = "a login that the ACL of / names gets no snapshot and cannot restore one; run such scripts on this machine as root or \
                as the server's user, or give them a super user";
    db.znode("/")?
        .1
        .iter()
        .any(is_named)
        .then(|| note.to_owned())
}

fn tenants(db: &Database) -> Option<String> {
    let roots = db
        .subtree_upwards(ROOTS_PATH)
        .filter_map(|(path, ..)| root_of_record(&path));
    let roots: Vec<String> = roots.take(ROOTS_SHOWN).collect();
    (!roots.is_empty()).then(|| {
        format!(
            "the ACL of a tenant's root, such as {}, also guards the znodes below it; give their other clients the tenant's login, \
             or list them as readers",
            roots.join(", ")
        )
    })
}

fn file_modes(settings: &Settings) -> Option<String> {
    let is_open = |directory: &std::path::Path| {
        directory
            .metadata()
            .is_ok_and(|found| found.permissions().mode() & 0o001 != 0)
    };
    let directories =
        [&settings.data_dir, &settings.data_log_dir].map(|directory| directory.join("version-2"));
    let open = directories
        .iter()
        .find(|directory| directory.ancestors().take(2).all(is_open))?;
    Some(format!(
        "other accounts can read the existing files in {0}, but not new ones; add those that must to the files' group, and run \
         chmod -R o-rwx {0}",
        open.display()
    ))
}
