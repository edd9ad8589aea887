//! Detects mistakes in the paths in `zoo.cfg`.
//!
//! A missing data directory is created, so a mistyped path would start the server with an empty database. Apache only
//! warns about relative paths, and literally creates a directory named `"` or `~` if the value has such a component.
//! Quorate rejects these paths unless the directory already exists, in which case it may hold the data and is used.

use std::path::PathBuf;

use quorate_zoo_cfg::parser::{ConfigError, Reader, typo_hint};

/// Returns a hint if the path contains syntax that `zoo.cfg` takes literally, such as quotes, `~`, variables or a drive
/// letter.
fn path_mistake(value: &str) -> Option<&'static str> {
    let drive = value.strip_prefix(|c: char| c.is_ascii_alphabetic());
    if let Some(hint) = typo_hint(value) {
        Some(hint)
    } else if value.starts_with('~') {
        Some("~ is not replaced by the home directory; write the absolute path")
    } else if value.contains("${") || value.contains("$(") || value.starts_with(['$', '%']) {
        Some("variables are not replaced in this file; write the path itself")
    } else if drive.is_some_and(|rest| rest.starts_with(':')) {
        Some("this is a Windows path; write a path of this machine")
    } else {
        None
    }
}

/// Reads and validates the directory in `key`, which is `dataDir` or `dataLogDir`.
pub(super) fn directory(r: &Reader, key: &str) -> Result<Option<PathBuf>, ConfigError> {
    let Some(value) = r.text_unchecked(key) else {
        return Ok(None);
    };
    let path = PathBuf::from(value);
    let meant = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
    let meant = meant.display();
    match path_mistake(value) {
        Some(fault) if path.is_dir() => {
            r.warn(format!("{key}={value}: {fault}; using the existing directory {meant}"));
        }
        Some(fault) => {
            let why = format!("{fault}; the server would start with an empty database in {meant}");
            return Err(r.invalid(key, why));
        }
        None if path.is_relative() && !path.starts_with(".") => r.warn(format!(
            "{key}={value}: this path is relative to the directory in which the server is started, and means \
             {meant}; write the absolute path, or ./{value} to keep it relative"
        )),
        None => {}
    }
    Ok(Some(with_latin1_fallback(path)))
}

/// Falls back to the directory that Apache would have created for a non-ASCII path, if only that directory exists.
/// Apache decodes `zoo.cfg` as Latin-1, which garbles UTF-8 names.
fn with_latin1_fallback(path: PathBuf) -> PathBuf {
    let Some(text) = path.to_str().filter(|text| !text.is_ascii()) else {
        return path;
    };
    let other: String = text.bytes().map(char::from).collect();
    let other = PathBuf::from(other);
    if !path.exists() && other.is_dir() {
        other
    } else {
        path
    }
}

/// Returns an error if the path in `key` has a syntax mistake that would explain a missing file.
pub(super) fn path_syntax_error(r: &Reader, key: &str) -> Option<ConfigError> {
    let fault = r.raw(key).and_then(path_mistake);
    fault.map(|fault| r.invalid(key, fault))
}

/// Attributes an I/O error to the key whose value is the failing path, and adds a remedy. Returns other errors
/// unchanged.
pub(super) fn attribute_to_key(r: &Reader, error: ConfigError) -> ConfigError {
    let ConfigError::Io { path, op, source } = &error else {
        return error;
    };
    let names_it = |key: &&str| {
        let value = r.raw(key).filter(|value| !value.is_empty());
        value.is_some_and(|value| {
            path.as_os_str() == value || r.find_file(value).as_ref() == Ok(path)
        })
    };
    let Some(key) = r.names().find(names_it) else {
        return error;
    };
    let remedy = r.raw(key).and_then(path_mistake);
    let remedy = remedy.unwrap_or("check the path, its permissions and the disk");
    r.invalid(key, format!("{op}: {source}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use super::*;
    use crate::JvmFlags;

    fn reader(text: &str) -> Reader {
        Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default())
    }

    #[test]
    fn directory_path_with_shell_syntax_is_rejected() {
        for (value, expected) in [
            ("\"/data\"", "quotes"),
            ("~/zookeeper", "home"),
            ("${ZOO_DATA_DIR}/data", "variables"),
            ("$HOME/zookeeper", "variables"),
            ("/data;", "semicolon"),
            ("/data # snapshots", "comment"),
            ("C:\\\\zookeeper", "Windows"),
        ] {
            for key in ["dataDir", "dataLogDir"] {
                let said = directory(&reader(&format!("{key}={value}")), key).unwrap_err();
                let said = said.to_string();
                assert!(said.contains(expected) && said.contains(key), "{said}");
            }
        }
    }

    #[test]
    fn relative_path_warns_unless_it_starts_with_dot_slash() {
        let warnings = |value: &str| {
            let r = reader(&format!("dataDir={value}"));
            assert_eq!(directory(&r, "dataDir").unwrap(), Some(value.into()));
            r.check_unread_keys().unwrap()
        };
        let said = warnings("data/zookeeper").join("\n");
        for part in ["dataDir=data/zookeeper", "./data/zookeeper"] {
            assert!(said.contains(part), "{said}");
        }
        assert_eq!(warnings("./data"), [""; 0]);
        assert_eq!(warnings("/data"), [""; 0]);
    }

    #[test]
    fn existing_directory_is_accepted_regardless_of_name() {
        let home = tempfile::tempdir().unwrap();
        let odd = home.path().join("${ZOO}");
        std::fs::create_dir(&odd).unwrap();
        let r = reader(&format!("dataDir={}", odd.display()));
        assert_eq!(directory(&r, "dataDir").unwrap(), Some(odd));
        assert_eq!(r.check_unread_keys().unwrap().len(), 1);
        // The directory that Apache creates when it decodes the UTF-8 name `später` as Latin-1.
        let apache = home.path().join("sp\u{c3}\u{a4}ter");
        std::fs::create_dir(&apache).unwrap();
        let r = reader(&format!("dataDir={}/später", home.path().display()));
        assert_eq!(directory(&r, "dataDir").unwrap(), Some(apache));
    }

    #[test]
    fn missing_file_error_names_config_key_and_line() {
        let text = "java.security.auth.login.config=/conf/jaas.conf\ndataDir=/data\n";
        let r = Reader::new(Path::new("/conf/zoo.cfg"), text, &JvmFlags::default());
        let missing = |path: &str| ConfigError::Io {
            path: path.into(),
            op: "read",
            source: io::Error::from(io::ErrorKind::NotFound),
        };
        let said = attribute_to_key(&r, missing("/conf/jaas.conf")).to_string();
        for part in [
            "/conf/zoo.cfg:1: java.security.auth.login.config=",
            "check the path",
        ] {
            assert!(said.contains(part), "{said}");
        }
        let other = attribute_to_key(&r, missing("/conf/other")).to_string();
        assert!(other.starts_with("/conf/other: read"), "{other}");
    }
}
