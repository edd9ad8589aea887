//! Stores the membership in a file on the data volume (`quorate.members.file`), for servers that share a read-only
//! `zoo.cfg`.
//!
//! At startup there are two member lists: the server lines of `zoo.cfg`, versioned by `quorate.members.version`, and
//! the members file, which the server rewrites on every membership change. The newer list wins. `zoo.cfg` therefore
//! bootstraps the ensemble, the members file tracks later changes, and a server that was down during a change catches
//! up from a newer list in `zoo.cfg`.
//!
//! The members file holds a config in text form, with its version in the last line. `<file>.next` holds a proposed
//! config in the same format. Apache has no such files and rewrites `zoo.cfg` instead (see `super::dynamic`).

use std::io;
use std::path::{Path, PathBuf};

use quorate_zoo_cfg::parser::{ConfigError, Reader};
use tracing::info;
use zk_wire::membership::Membership;
use zk_wire::text_file::decode_text;

use super::files::{replace, replace_or_remove, with_suffix};
use super::mode::MembershipSource;
use super::read_at_most;

/// The key for the path of the members file.
pub(super) const FILE_KEY: &str = "quorate.members.file";

/// The key for the config version (hexadecimal) of the server lines in `zoo.cfg`.
const VERSION_KEY: &str = "quorate.members.version";

/// Maximum size of the members file in bytes, enough for several hundred members with long names.
const FILE_LEN_MAX: u64 = 1 << 20;

/// Returns the path of the members file, or `None` if it is not configured. Rejects keys that conflict with it.
pub(super) fn path(r: &Reader) -> Result<Option<PathBuf>, ConfigError> {
    let Some(file) = r.text(FILE_KEY) else {
        if r.text(VERSION_KEY).is_some() {
            let why = format!("{FILE_KEY} is missing; add for example {FILE_KEY}=/data/members");
            return Err(r.invalid(VERSION_KEY, why));
        }
        return Ok(None);
    };
    let file = PathBuf::from(file);
    if !file.is_absolute() || file.file_name().is_none() {
        let why = "this is not the absolute path of a file; write for example /data/members";
        return Err(r.invalid(FILE_KEY, why));
    }
    if r.text("dynamicConfigFile").is_some() {
        let why = "dynamicConfigFile also has the members; remove one of the two keys";
        return Err(r.invalid(FILE_KEY, why));
    }
    if r.boolean_or("standaloneEnabled", false)? {
        let why = "a server with a file of members is always part of an ensemble; remove the line";
        return Err(r.invalid("standaloneEnabled", why));
    }
    if !r.boolean_or("reconfigEnabled", true)? {
        let why = format!("the members could not be changed; remove the line, or {FILE_KEY}");
        return Err(r.invalid("reconfigEnabled", why));
    }
    Ok(Some(file))
}

/// Reads the config version of the server lines in `zoo.cfg`.
fn listed_version(r: &Reader) -> Result<i64, ConfigError> {
    let text = r.text_or_default(VERSION_KEY);
    let version = i64::from_str_radix(text, 16).ok();
    let version = version.filter(|version| *version >= 0 && !text.starts_with('+'));
    let why = "this is not a version; write the hexadecimal config version that /v1/status shows";
    version.ok_or_else(|| r.invalid(VERSION_KEY, why))
}

/// Returns the newer of the memberships in `zoo.cfg` (`listed`) and in the members file, and its source. The members
/// file wins a tie. Both may be absent if the server belongs to a site.
pub(super) fn choose(
    r: &Reader,
    file: PathBuf,
    mut listed: Membership,
    in_site: bool,
) -> Result<(Membership, MembershipSource), ConfigError> {
    listed.version = listed_version(r)?;
    if in_site && listed.servers.is_empty() {
        listed.version = 0;
    }
    match read(&file)? {
        Some(kept) if kept.version >= listed.version => {
            Ok((kept, MembershipSource::MembersFile(file)))
        }
        _ if listed.servers.is_empty() && !in_site => Err(r.contradiction(format!(
            "there is no server line, and none in {}; write for example server.1=host:2888:3888;2181",
            file.display()
        ))),
        _ => Ok((listed, MembershipSource::StaticOverMembersFile(file))),
    }
}

/// Reads the members file. Returns `None` if it does not exist.
fn read(path: &Path) -> Result<Option<Membership>, ConfigError> {
    let raw = match read_at_most(path, FILE_LEN_MAX + 1) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        raw => raw.map_err(ConfigError::io(path, "read"))?,
    };
    let bad = |why: String| ConfigError::MembersFile {
        path: path.to_owned(),
        reason: why,
    };
    parse(&raw).map(Some).map_err(bad)
}

/// Parses a members file. Rejects a truncated file, which could yield fewer members or an older version.
fn parse(raw: &[u8]) -> Result<Membership, String> {
    if raw.len() as u64 > FILE_LEN_MAX {
        return Err(format!("it is longer than {FILE_LEN_MAX} bytes"));
    }
    let text = decode_text(raw);
    let whole = text.trim_end();
    let (_, behind) = text.split_at(whole.len());
    let last = whole.lines().last().unwrap_or_default();
    if !behind.contains('\n') || !last.trim_start().starts_with("version=") {
        return Err(
            "the file is incomplete: its last line must be version=.. and end with a line break"
                .into(),
        );
    }
    let members = Membership::parse(&text).map_err(|e| e.to_string())?;
    if members.voters().next().is_none() {
        return Err("all servers in it are observers".into());
    }
    members.check_ids().map_err(|e| e.to_string())?;
    Ok(members)
}

fn next_path(file: &Path) -> PathBuf {
    with_suffix(file, ".next")
}

/// Reads the last proposed config from `<file>.next`. Returns `None` if that file is missing, unreadable or invalid.
pub(super) fn read_next(file: &Path) -> Option<Membership> {
    read(&next_path(file)).ok().flatten()
}

/// Formats a config as the text of a members file.
pub(super) fn file_contents(members: &Membership) -> String {
    format!("{}\n", members.to_text())
}

/// Writes a committed config to the members file.
pub(super) fn commit(file: &Path, config: &Membership) -> io::Result<()> {
    replace(file, &file_contents(config))?;
    info!("wrote the new members to {}", file.display());
    Ok(())
}

/// Writes a committed config to the members file, unless that file has the same or a higher version.
pub(super) fn commit_if_newer(file: &Path, config: &Membership) -> Result<(), ConfigError> {
    if read(file)?.is_some_and(|kept| kept.version >= config.version) {
        return Ok(());
    }
    commit(file, config).map_err(ConfigError::io(file, "write the members"))
}

/// Writes the proposed config to `<file>.next`, or removes that file if there is no proposal.
pub(super) fn write_next(file: &Path, proposed: Option<&Membership>) -> io::Result<()> {
    replace_or_remove(&next_path(file), proposed.map(file_contents).as_deref())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use zk_core::Configs;

    use super::*;
    use crate::{ConfigFiles, JvmFlags, Mode, Settings, persist_members};

    const OLD: &str = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\n";
    const NEW: &str = "server.1=a:1:2:participant\n";

    struct TestDir {
        dir: tempfile::TempDir,
    }

    impl TestDir {
        fn new(id: &str) -> Self {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("myid"), id).unwrap();
            Self { dir }
        }

        fn file(&self) -> PathBuf {
            self.dir.path().join("members")
        }

        fn load(&self, lines: &str) -> Result<Settings, ConfigError> {
            let path = self.dir.path().join("zoo.cfg");
            let text = format!(
                "dataDir={}\ninitLimit=5\nsyncLimit=2\nclientPort=2183\n{FILE_KEY}={}\n{lines}",
                self.dir.path().display(),
                self.file().display()
            );
            fs::write(&path, text).unwrap();
            Settings::load(&path, None, &JvmFlags::default())
        }

        /// Loads the settings and returns the version and server ids of the effective membership.
        fn members(&self, lines: &str) -> (i64, Vec<i64>) {
            match self.load(lines).unwrap().mode {
                Mode::Standalone => panic!("standalone"),
                Mode::Ensemble { membership, .. } => {
                    let ids = membership.servers.keys().map(|sid| sid.0).collect();
                    (membership.version, ids)
                }
            }
        }

        fn load_error(&self, lines: &str) -> String {
            self.load(lines).unwrap_err().to_string()
        }
    }

    fn members(text: &str, version: i64) -> Membership {
        Membership::parse(&format!("{text}version={version:x}")).unwrap()
    }

    #[test]
    fn newer_membership_version_wins_and_members_file_wins_tie() {
        let place = TestDir::new("1");
        assert_eq!(place.members(OLD), (0, vec![1, 2]));
        persist_members(&place.load(OLD).unwrap()).unwrap();
        assert!(!place.file().exists(), "nothing to be remembered");
        fs::write(place.file(), format!("{OLD}version=0\n")).unwrap();
        assert_eq!(place.members(NEW), (0, vec![1, 2]), "a tie");
        let newer = format!("{NEW}{VERSION_KEY}=100000007\n");
        assert_eq!(place.members(&newer), (0x1_0000_0007, vec![1]));
        persist_members(&place.load(&newer).unwrap()).unwrap();
        assert_eq!(place.members(OLD), (0x1_0000_0007, vec![1]), "it is kept");
        assert_eq!(place.members(""), (0x1_0000_0007, vec![1]));
    }

    #[test]
    fn reconfig_writes_members_file_and_leaves_zoo_cfg_unchanged() {
        let place = TestDir::new("1");
        let settings = place.load(OLD).unwrap();
        let before = fs::read(&settings.path).unwrap();
        let mut files = ConfigFiles::new(&settings).unwrap();
        let configs = |committed, proposed| Configs {
            committed,
            proposed,
        };
        let (old, new) = (members(OLD, 0), members(NEW, 0x2_0000_0001));
        files
            .write(&configs(old.clone(), Some(new.clone())))
            .unwrap();
        assert!(!place.file().exists());
        assert_eq!(place.load(OLD).unwrap().proposed, Some(new.clone()));
        files.write(&configs(new, None)).unwrap();
        let text = fs::read_to_string(place.file()).unwrap();
        assert_eq!(text, format!("{NEW}version=200000001\n"));
        assert!(place.load(OLD).unwrap().proposed.is_none());
        assert_eq!(fs::read(&settings.path).unwrap(), before);
        let mut names: Vec<_> = fs::read_dir(place.dir.path())
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert_eq!(names, ["members", "myid", "zoo.cfg"]);
        // A proposed config that is older than the effective membership is ignored.
        files.write(&configs(old, Some(members(OLD, 5)))).unwrap();
        assert!(place.load(OLD).unwrap().proposed.is_none());
    }

    #[test]
    fn malformed_members_file_is_rejected_with_remedy() {
        let place = TestDir::new("1");
        for content in [
            "",
            "server.1=a:1:2\n",
            "server.1=a:1:2\nversion=10",
            "version=10\n",
            "server.1=a:1:2:observer\nversion=10\n",
            "server.1=a:1\nversion=10\n",
            "server.-1=a:1:2\nversion=10\n",
            "server.1=a:1:2\nversion=-1\n",
            "server.1=\u{0}\nversion=1\n",
        ] {
            fs::write(place.file(), content).unwrap();
            let said = place.load_error(OLD);
            let file = place.file();
            assert!(said.starts_with(file.to_str().unwrap()), "{said}");
            assert!(said.contains("remove this file"), "{said}");
        }
        fs::write(place.file(), vec![b'\n'; 2 << 20]).unwrap();
        assert!(place.load_error(OLD).contains("longer than"));
        fs::write(place.file(), [0xff, b'\n']).unwrap();
        assert!(place.load_error(OLD).contains("incomplete"));
    }

    #[test]
    fn keys_incompatible_with_members_file_are_rejected() {
        let place = TestDir::new("1");
        for (lines, part) in [
            ("", "no server line"),
            ("standaloneEnabled=true\n", "standaloneEnabled"),
            ("reconfigEnabled=false\n", "reconfigEnabled"),
            ("quorate.members.version=xyz\n", "quorate.members.version"),
            ("quorate.members.version=-1\n", "quorate.members.version"),
            ("quorate.members.version=+1\n", "quorate.members.version"),
        ] {
            let lines = match lines {
                "" => String::new(),
                lines => format!("{OLD}{lines}"),
            };
            let said = place.load_error(&lines);
            assert!(said.contains(part), "{said}");
        }
        fs::write(place.dir.path().join("x.1"), OLD).unwrap();
        let said = place.load_error("dynamicConfigFile=x.1\n");
        assert!(said.contains("dynamicConfigFile"), "{said}");
        let said = place.load_error(&format!("{FILE_KEY}=members\n{OLD}"));
        assert!(said.contains("absolute"), "{said}");
    }

    #[test]
    fn single_member_runs_as_ensemble_instead_of_standalone() {
        let place = TestDir::new("1");
        assert_eq!(place.members(NEW), (0, vec![1]));
        let settings = place.load(NEW).unwrap();
        assert!(!settings.reconfig.standalone_enabled, "it may grow");
    }
}
