//! Reads passwords from plain files, such as those of a mounted Kubernetes Secret.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use zk_core::Secret;

use super::error::ConfigError;
use super::reader::Reader;
use crate::text_file::decode_text;

/// The key for a directory that holds one password file per SASL user, named after the user.
pub const USERS_DIR_KEY: &str = "quorate.sasl.usersDir";

/// The key for a file that holds the password of the digest user `super`.
pub const SUPER_PASSWORD_KEY: &str = "quorate.superPasswordFile";

/// Maximum number of entries in the users directory. Kept low because all files are re-read every second.
const USERS_MAX: usize = 1000;
const FILE_LEN_MAX: u64 = 4096;

/// Reads the users and passwords in the [`USERS_DIR_KEY`] directory. Skips hidden entries, such as the kubelet's
/// `..data`.
pub(super) fn users(r: &Reader) -> Result<Option<BTreeMap<String, Secret>>, ConfigError> {
    let Some(dir) = r.absolute_path(USERS_DIR_KEY, "/etc/zookeeper/users")? else {
        return Ok(None);
    };
    let failed = |error: io::Error| unreadable(r, USERS_DIR_KEY, &dir, &error);
    let mut users = BTreeMap::new();
    for (count, entry) in std::fs::read_dir(&dir).map_err(failed)?.enumerate() {
        if count >= USERS_MAX {
            let why =
                format!("it has more than {USERS_MAX} files; use a JAAS file for so many users");
            return Err(r.invalid(USERS_DIR_KEY, why));
        }
        let entry = entry.map_err(failed)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            users.insert(name, password(r, USERS_DIR_KEY, &entry.path())?);
        }
    }
    Ok(Some(users))
}

/// Reads the superuser's password from the [`SUPER_PASSWORD_KEY`] file, if configured.
pub(super) fn super_password(r: &Reader) -> Result<Option<Secret>, ConfigError> {
    let file = r.absolute_path(SUPER_PASSWORD_KEY, "/etc/zookeeper/super")?;
    file.map(|file| password(r, SUPER_PASSWORD_KEY, &file))
        .transpose()
}

/// Reads a single-line password file. Strips trailing line breaks, which editors and `echo` add.
fn password(r: &Reader, key: &str, file: &Path) -> Result<Secret, ConfigError> {
    let refused = |why: &str| r.invalid(key, format!("{} {why}", file.display()));
    let failed = |error: io::Error| unreadable(r, key, file, &error);
    // Check the file type first, because opening a named pipe would block.
    let metadata = std::fs::metadata(file).map_err(failed)?;
    if !metadata.is_file() || metadata.len() > FILE_LEN_MAX {
        let why =
            format!("is not a file of at most {FILE_LEN_MAX} bytes; it must hold one password");
        return Err(refused(&why));
    }
    let mut raw = Vec::new();
    let opened = std::fs::File::open(file).map_err(failed)?;
    let read = opened.take(FILE_LEN_MAX).read_to_end(&mut raw);
    read.map_err(failed)?;
    match decode_text(&raw).trim_end_matches('\n') {
        "" => Err(refused("is empty; write a password into it")),
        text if text.contains('\n') => Err(refused("has several lines; write only the password")),
        text => Ok(Secret(text.to_owned())),
    }
}

fn unreadable(r: &Reader, key: &str, path: &Path, error: &io::Error) -> ConfigError {
    let path = path.display();
    let why = format!("cannot read {path}: {error}; check the path and its permissions");
    r.invalid(key, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::JvmFlags;

    fn password_of(content: &[u8]) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("bob"), content).unwrap();
        std::fs::create_dir(dir.path().join("..data")).unwrap();
        let text = format!("{USERS_DIR_KEY}={}", dir.path().display());
        let reader = Reader::new(Path::new("zoo.cfg"), &text, &JvmFlags::default());
        let mut found = users(&reader).map_err(|e| e.to_string())?.unwrap();
        assert_eq!(found.len(), 1);
        Ok(found.remove("bob").unwrap().0)
    }

    #[test]
    fn saved_files_read_like_clean_ones() {
        let utf16 = b"\xff\xfea\0 \0b\0\r\0\n\0";
        for saved in [&b"a b"[..], b"a b\n", b"\xef\xbb\xbfa b\r\n", utf16] {
            assert_eq!(password_of(saved).as_deref(), Ok("a b"));
        }
    }

    #[test]
    fn a_bad_file_is_named_without_its_content() {
        let long = b"hush".repeat(2000);
        for (content, why) in [
            (&b"\n"[..], "bob is empty"),
            (b"hush\nhush", "bob has several lines"),
            (&long, "bob is not a file of at most"),
        ] {
            let error = password_of(content).unwrap_err();
            assert!(error.contains(why) && !error.contains("hush"), "{error}");
        }
    }
}
