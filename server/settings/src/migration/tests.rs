//! Tests the `quorate.migration.*` settings: a server's id and peer addresses during a migration, and invalid lines.

use std::fs;

use super::*;
use crate::{BindAddress, JvmFlags, Mode, Settings};

const OLD: &str = "quorate.migration.from.1=old1:1:2;3\nquorate.migration.from.2=old2:1:2;3\n\
                   quorate.migration.from.3=old3:1:2;3\n";
const NEW: &str = "quorate.migration.to.1=new1:4:5;6\nquorate.migration.to.2=new2:4:5;6\n\
                   quorate.migration.to.3=new3:4:5;6\n";

/// Loads the settings of a server with `myid` 2 from a `zoo.cfg` in `dir` that ends with `lines`.
fn load(dir: &Path, lines: &str) -> Result<Settings, ConfigError> {
    fs::write(dir.join("myid"), "2").unwrap();
    let path = dir.join("zoo.cfg");
    let data = dir.display();
    let text = format!(
        "dataDir={data}\ninitLimit=5\nsyncLimit=2\nreconfigEnabled=true\n\
         {FILE_KEY}={data}/members\n{lines}"
    );
    fs::write(&path, text).unwrap();
    Settings::load(&path, None, &JvmFlags::default())
}

fn sid(settings: &Settings) -> i64 {
    match settings.mode {
        Mode::Ensemble { sid, .. } => sid.0,
        Mode::Standalone => panic!("standalone"),
    }
}

/// Returns the quorum addresses at which the server tries to reach each member.
fn quorum_addresses(settings: &Settings) -> Vec<String> {
    let Mode::Ensemble { membership, .. } = &settings.mode else {
        panic!("standalone")
    };
    let mut configs = zk_core::Configs {
        committed: membership.clone(),
        proposed: None,
    };
    if let Some(migration) = &settings.migration {
        configs = migration.with_both_addresses(configs);
    }
    let of = |line: &ServerSpec| {
        let places = line.quorum_addresses();
        let places: Vec<String> = places.iter().map(ToString::to_string).collect();
        places.join(" ")
    };
    configs.committed.servers.values().map(of).collect()
}

#[test]
fn new_server_uses_temporary_id_until_given_vote() {
    let dir = tempfile::tempdir().unwrap();
    let load = || load(dir.path(), &format!("{OLD}{NEW}")).unwrap();
    let follows = load();
    assert_eq!((sid(&follows), follows.own_id()), (102, Some(Sid(2))));
    assert_eq!(follows.client, Some(BindAddress::All(6)));
    assert_eq!(quorum_addresses(&follows)[1], "new2:4 old2:1");
    assert!(
        !follows.reconfig.versions_initial_config,
        "old servers would refuse"
    );

    follows.migration.unwrap().set_vote(true).unwrap();
    let votes = load();
    assert_eq!((sid(&votes), &votes.joining), (2, &None));
    assert_eq!(votes.client, Some(BindAddress::All(6)));
    assert_eq!(
        quorum_addresses(&votes),
        ["new1:4 old1:1", "new2:4", "new3:4 old3:1"]
    );

    votes.migration.unwrap().set_vote(false).unwrap();
    assert_eq!(sid(&load()), 102);
}

#[test]
fn migration_settings_are_ignored_once_members_file_lists_new_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let moved = NEW.replace("quorate.migration.to.", "server.");
    fs::write(dir.path().join("members"), moved + "version=100000009\n").unwrap();
    let settings = load(dir.path(), &format!("{OLD}{NEW}")).unwrap();
    assert_eq!((sid(&settings), &settings.migration), (2, &None));
    assert_eq!(quorum_addresses(&settings), ["new1:4", "new2:4", "new3:4"]);
}

#[test]
fn mismatch_with_old_ensemble_voters_ids_or_groups_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let settings = load(dir.path(), &format!("{OLD}{NEW}")).unwrap();
    let migration = settings.migration.unwrap();
    let said = |lines: &str| {
        let theirs = Membership::parse(&lines.replace(' ', "\n")).unwrap();
        migration.mismatch(&theirs).unwrap_or_default()
    };
    let three = "server.1=0.0.0.0:1:2 server.2=old2.svc:1:2 server.3=old3:1:2";
    assert_eq!(said(three), "");
    assert_eq!(said(&format!("{three} server.9=old9:1:2:observer")), "");
    assert_eq!(
        said(&format!("{three} server.4=old4:1:2")),
        "the old ensemble has the voters 1, 2, 3, 4, not 1, 2, 3"
    );
    assert_eq!(
        said("server.1=old2.svc:1:2 server.2=old1.svc:1:2 server.3=old3:1:2"),
        "old2.svc has the id 1 in the old ensemble, not 2"
    );
    assert!(said(&format!("{three} group.1=1:2:3")).contains("groups"));
}

#[test]
fn invalid_migration_lines_are_rejected_with_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let refused = |lines: &str| load(dir.path(), lines).unwrap_err().to_string();
    for (line, part) in [
        ("quorate.migration.to.4=a:4:5;6", "with the same id"),
        ("quorate.migration.to.x=a:4:5;6", "id of an old voter"),
        ("quorate.migration.to.100=a:4:5;6", "below 100"),
        ("quorate.migration.to.2=a:4:5", "client port"),
        ("quorate.migration.to.2=a:4:5:observer;6", "a voter"),
        ("Quorate.Migration.To.2=a:4:5;6", "quorate.migration.to.2"),
        ("server.1=a:1:2", "remove the server lines"),
        ("quorate.members.file=", "needs quorate.members.file"),
    ] {
        let said = refused(&format!("{OLD}{NEW}{line}\n"));
        assert!(said.contains(part), "{line}: {said}");
    }
    let without_own = format!("{OLD}{NEW}").replace(".2=", ".5=");
    assert!(refused(&without_own).contains("to.2 is missing"));
    let taken = "server.1=old1:1:2\nserver.102=b:1:2:observer\nversion=7\n";
    fs::write(dir.path().join("members"), taken).unwrap();
    assert!(refused(&format!("{OLD}{NEW}")).contains("needs the id 102"));
}
