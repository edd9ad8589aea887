//! Audit log settings (`audit.enable`, `quorate.audit.*`).

use std::path::PathBuf;

use super::error::ConfigError;
use super::reader::{Reader, to_usize};

/// The destination and rotation limits of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditSettings {
    /// `quorate.audit.file`. If `None`, audit records go to standard error with the server log.
    pub file: Option<PathBuf>,
    /// `quorate.audit.fileBytesMax`: the size at which the audit file is rotated.
    pub file_bytes_max: u64,
    /// `quorate.audit.filesMax`: the number of audit files to keep, including the active file.
    pub files_max: usize,
}

/// Reads the audit settings. Returns `None` unless `audit.enable=true`.
///
/// # Errors
/// Fails if a value is invalid, or needs a key that is not set.
pub fn read(r: &Reader) -> Result<Option<AuditSettings>, ConfigError> {
    const FILE: &str = "quorate.audit.file";
    let on = r.boolean("audit.enable")?;
    let file = r.absolute_path(FILE, "/data/audit.log")?;
    if !on && file.is_some() {
        let why =
            "no audit log is written without audit.enable=true; add that line, or remove this one";
        return Err(r.invalid(FILE, why));
    }
    let settings = AuditSettings {
        file,
        file_bytes_max: r.count("quorate.audit.fileBytesMax")?,
        files_max: to_usize(r.count("quorate.audit.filesMax")?.min(1000)),
    };
    Ok(on.then_some(settings))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::parser::JvmFlags;

    fn settings(text: &str) -> Result<Option<AuditSettings>, String> {
        let reader = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        read(&reader).map_err(|e| e.to_string())
    }

    #[test]
    fn audit_is_disabled_by_default_and_file_options_apply_when_enabled() {
        assert_eq!(settings(""), Ok(None));
        assert_eq!(settings("audit.enable=false"), Ok(None));
        let on = settings("audit.enable=true").unwrap().unwrap();
        assert_eq!(
            (on.file, on.file_bytes_max, on.files_max),
            (None, 64 << 20, 10)
        );
        let text = "audit.enable=true\nquorate.audit.file=/a\nquorate.audit.fileBytesMax=70000\n\
                    quorate.audit.filesMax=2\n";
        let on = settings(text).unwrap().unwrap();
        let expected = (Some(PathBuf::from("/a")), 70_000, 2);
        assert_eq!((on.file, on.file_bytes_max, on.files_max), expected);
    }

    #[test]
    fn invalid_or_inconsistent_settings_are_rejected() {
        for (text, expected) in [
            ("quorate.audit.file=/a", "audit.enable=true"),
            ("audit.enable=true\nquorate.audit.file=a", "absolute"),
            (
                "audit.enable=true\nquorate.audit.fileBytesMax=9",
                "quorate.audit.fileBytesMax",
            ),
            (
                "audit.enable=true\nquorate.audit.filesMax=0",
                "quorate.audit.filesMax",
            ),
            ("audit.enable=maybe", "audit.enable"),
        ] {
            let why = settings(text).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }
}
