//! Key store and trust store settings: `ssl.keyStore.*`, `ssl.trustStore.*` and their `ssl.quorum.` equivalents.
//!
//! Mirrors `KeyStoreFileType` and `X509Util.getPasswordFromConfigPropertyOrFile` of Apache ZooKeeper 3.9. The store
//! format comes from the `type` key, or else from the file extension. Unlike Apache, Quorate then falls back to
//! detecting the format from the file contents.

use std::path::{Path, PathBuf};

use super::super::error::ConfigError;
use super::super::reader::Reader;
use super::super::secrets::HIDDEN;

/// The format of a key or trust store, as declared by its `type` key or file extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    /// PEM-encoded certificates and keys.
    Pem,
    /// JKS or PKCS#12. The two share a variant because Java reads both formats under either type name.
    Java,
    /// The secrets of `quorate.secretFile`, from which the key and the CAs are derived.
    Secrets,
}

/// The source of the password of a key or trust store.
#[derive(Clone, PartialEq, Eq)]
pub enum StorePassword {
    /// The password given directly in the `password` key.
    Given(String),
    /// The file named by `passwordPath`. It is read whenever the store is, so both can be rotated together.
    File(PathBuf),
}

/// Hides the password, to keep it out of logs.
impl std::fmt::Debug for StorePassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Given(_) => write!(f, "Given({HIDDEN})"),
            Self::File(path) => write!(f, "File({path:?})"),
        }
    }
}

/// The location, format and password of a key store or trust store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFile {
    /// The prefix of this store's configuration keys, such as `ssl.keyStore`, for error messages.
    pub setting_prefix: &'static str,
    /// The store file, or the directory of a mounted Kubernetes Secret that holds `tls.key` and `tls.crt`, or `ca.crt`.
    pub path: PathBuf,
    /// The declared store format. If `None`, the format is detected from the file contents.
    pub kind: Option<StoreKind>,
    /// The store's password, if one is configured.
    pub password: Option<StorePassword>,
}

/// Reads the store settings under `setting_prefix`, such as `ssl.keyStore`. Returns `None` if `location` is not set.
pub(in crate::parser) fn store(
    r: &Reader,
    setting_prefix: &'static str,
) -> Result<Option<StoreFile>, ConfigError> {
    let key = |tail: &str| format!("{setting_prefix}.{tail}");
    let location = key("location");
    let Some(path) = r.text(&location).map(PathBuf::from) else {
        return Ok(None);
    };
    let type_key = key("type");
    let ending = path.extension().and_then(|e| e.to_str()).unwrap_or("");
    let (name, blamed) = match r.text(&type_key) {
        Some(name) => (name, &type_key),
        None => (ending, &location),
    };
    let kind = match name.to_ascii_uppercase().as_str() {
        "PEM" => Some(StoreKind::Pem),
        "JKS" | "PKCS12" | "P12" | "PFX" => Some(StoreKind::Java),
        "BCFKS" => return Err(r.invalid(blamed, bcfks_unsupported_message(&path))),
        _ if *blamed == location => None,
        _ => return Err(r.invalid(blamed, "write PEM, JKS or PKCS12")),
    };
    let password = match r.text(&key("passwordPath")).map(PathBuf::from) {
        Some(path) => {
            // Read the password file now, so that an unreadable file is reported before the server starts or modifies
            // anything.
            r.files
                .check_readable(&path)
                .map_err(ConfigError::io(&path, "read the password"))?;
            Some(StorePassword::File(path))
        }
        None => {
            let given = r.text(&key("password")).map(str::to_owned);
            given.map(StorePassword::Given)
        }
    };
    Ok(Some(StoreFile {
        setting_prefix,
        path,
        kind,
        password,
    }))
}

/// Returns the error message for an unsupported BCFKS (Bouncy Castle) store, including the command to convert it.
pub fn bcfks_unsupported_message(path: &Path) -> String {
    let path = path.display();
    format!(
        "BCFKS stores are not supported; convert it to PKCS#12: keytool -importkeystore -srckeystore {path} \
         -srcstoretype BCFKS -providerclass org.bouncycastle.jcajce.provider.BouncyCastleFipsProvider \
         -providerpath bc-fips.jar -destkeystore store.p12 -deststoretype PKCS12"
    )
}

#[cfg(test)]
mod tests {
    use super::super::super::flags::JvmFlags;
    use super::*;

    fn read(lines: &str) -> Result<Option<StoreFile>, ConfigError> {
        let flags = JvmFlags::collect(|_| None);
        store(
            &Reader::new(Path::new("zoo.cfg"), lines, &flags),
            "ssl.keyStore",
        )
    }

    #[test]
    fn store_type_comes_from_setting_then_extension_then_content() {
        for (location, kind, expected) in [
            ("a.pem", "", Some(StoreKind::Pem)),
            ("a.jks", "", Some(StoreKind::Java)),
            ("a.P12", "", Some(StoreKind::Java)),
            ("a.pfx", "", Some(StoreKind::Java)),
            ("a.keystore", "", None),
            ("directory", "", None),
            ("a.jks", "pem", Some(StoreKind::Pem)),
            ("a.pem", "PKCS12", Some(StoreKind::Java)),
            ("a.bcfks", "jks", Some(StoreKind::Java)),
        ] {
            let lines = format!("ssl.keyStore.location={location}\nssl.keyStore.type={kind}\n");
            let store = read(&lines).unwrap().unwrap();
            assert_eq!(store.kind, expected, "{lines}");
        }
        for (lines, part) in [
            ("ssl.keyStore.location=a.bcfks", "-srckeystore a.bcfks"),
            (
                "ssl.keyStore.location=a.jks\nssl.keyStore.type=BCFKS",
                "ssl.keyStore.type",
            ),
            (
                "ssl.keyStore.location=a.jks\nssl.keyStore.type=JCEKS",
                "write PEM, JKS or PKCS12",
            ),
        ] {
            let why = read(lines).unwrap_err().to_string();
            assert!(why.contains(part), "{why}");
        }
        assert_eq!(read("ssl.keyStore.password=x").unwrap(), None);
    }

    #[test]
    fn password_file_overrides_inline_password_and_must_exist() {
        let lines = "ssl.keyStore.location=a.jks\nssl.keyStore.password=one\n";
        let given = read(lines).unwrap().unwrap().password;
        assert_eq!(given, Some(StorePassword::Given("one".into())));
        assert_eq!(format!("{given:?}"), "Some(Given((hidden)))");
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = |at: &Path| format!("{lines}ssl.keyStore.passwordPath={}\n", at.display());
        let found = read(&path(file.path())).unwrap().unwrap().password;
        assert_eq!(found, Some(StorePassword::File(file.path().to_owned())));
        let why = read(&path(Path::new("/dev/null/x"))).unwrap_err();
        assert!(why.to_string().contains("/dev/null/x"), "{why}");
    }
}
