//! Reads the credential files: the JAAS file, and plain password files such as those of a mounted Kubernetes Secret.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use quorate_zoo_cfg::parser::auth::{JAAS_KEY, SUPER_PASSWORD_KEY, USERS_DIR_KEY};
use quorate_zoo_cfg::parser::passwords::{
    FILE_LEN_MAX, PasswordError, USERS_MAX, is_user, parse_password,
};
use quorate_zoo_cfg::parser::{ConfigError, JvmFlags, Reader, jaas};
use zk_core::Secret;
use zk_wire::text_file::decode_text;

use super::read_at_most;

/// Maximum number of bytes read from the JAAS file.
const JAAS_LEN_MAX: u64 = 1024 * 1024;

/// The contents of the credential files, kept so that a reload can detect changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoginFiles {
    /// The text of the JAAS file.
    pub jaas: Option<Secret>,
    /// The path of the JAAS file, for error messages. Empty if `jaas` is `None`.
    jaas_path: PathBuf,
    /// Passwords by SASL user name, from the directory `quorate.sasl.usersDir`.
    pub users: Option<BTreeMap<String, Secret>>,
    /// The superuser's password, from `quorate.superPasswordFile`.
    pub super_password: Option<Secret>,
}

impl LoginFiles {
    /// Reads the credential files that `text`, the contents of `zoo.cfg`, refers to.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if a password file is malformed.
    pub fn read(path: &Path, flags: &JvmFlags, text: &str) -> Result<Self, ConfigError> {
        Self::load(&Reader::new(path, text, flags))
    }

    /// Reads the credential files that the keys in `r` refer to.
    pub(super) fn load(r: &Reader) -> Result<Self, ConfigError> {
        let jaas_path = jaas::path(r)?;
        let default = std::env::home_dir().map(|home| home.join(".java.login.config"));
        if let Some(default) = default.filter(|default| jaas_path.is_none() && default.is_file()) {
            let default = default.display();
            r.warn(format!(
                "{default}: ignored; to use its logins, set {JAAS_KEY}={default}"
            ));
        }
        Ok(Self {
            jaas: jaas_path.as_deref().map(jaas_text).transpose()?,
            jaas_path: jaas_path.unwrap_or_default(),
            users: users(r)?,
            super_password: super_password(r)?,
        })
    }

    /// Returns the path and text of the JAAS file, or `None` if no JAAS file is configured.
    #[must_use]
    pub fn jaas_file(&self) -> Option<(&Path, &str)> {
        let Secret(text) = self.jaas.as_ref()?;
        Some((&self.jaas_path, text))
    }
}

fn jaas_text(path: &Path) -> Result<Secret, ConfigError> {
    let op = "read the file that java.security.auth.login.config names";
    let raw = read_at_most(path, JAAS_LEN_MAX).map_err(ConfigError::io(path, op))?;
    Ok(Secret(decode_text(&raw)))
}

/// Reads the users and passwords in the [`USERS_DIR_KEY`] directory.
fn users(r: &Reader) -> Result<Option<BTreeMap<String, Secret>>, ConfigError> {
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
        if is_user(&name) {
            users.insert(name, password(r, USERS_DIR_KEY, &entry.path())?);
        }
    }
    Ok(Some(users))
}

/// Reads the superuser's password from the [`SUPER_PASSWORD_KEY`] file, if configured.
fn super_password(r: &Reader) -> Result<Option<Secret>, ConfigError> {
    let file = r.absolute_path(SUPER_PASSWORD_KEY, "/etc/zookeeper/super")?;
    file.map(|file| password(r, SUPER_PASSWORD_KEY, &file))
        .transpose()
}

/// Reads a single-line password file.
fn password(r: &Reader, key: &str, file: &Path) -> Result<Secret, ConfigError> {
    let refused = |why: PasswordError| r.invalid(key, format!("{} {why}", file.display()));
    let failed = |error: io::Error| unreadable(r, key, file, &error);
    // Check the file type first, because opening a named pipe would block.
    let metadata = std::fs::metadata(file).map_err(failed)?;
    if !metadata.is_file() || metadata.len() > FILE_LEN_MAX {
        return Err(refused(PasswordError::NotASmallFile));
    }
    let raw = read_at_most(file, FILE_LEN_MAX).map_err(failed)?;
    parse_password(&raw).map(Secret).map_err(refused)
}

fn unreadable(r: &Reader, key: &str, path: &Path, error: &io::Error) -> ConfigError {
    let path = path.display();
    let why = format!("cannot read {path}: {error}; check the path and its permissions");
    r.invalid(key, why)
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn password_file_yields_same_password_with_bom_utf16_or_trailing_newline() {
        let utf16 = b"\xff\xfea\0 \0b\0\r\0\n\0";
        for saved in [&b"a b"[..], b"a b\n", b"\xef\xbb\xbfa b\r\n", utf16] {
            assert_eq!(password_of(saved).as_deref(), Ok("a b"));
        }
    }

    #[test]
    fn empty_multiline_or_oversized_password_file_error_has_file_name_but_not_content() {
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
