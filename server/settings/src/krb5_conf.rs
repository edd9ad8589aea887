//! Parses the default realm and the KDC addresses from `krb5.conf`.
//!
//! ```text
//! [libdefaults]
//!     default_realm = EXAMPLE.COM
//! [realms]
//!     EXAMPLE.COM = {
//!         kdc = kdc1.example.com
//!         kdc = kdc2.example.com:1088
//!     }
//! ```
//! KDC discovery through DNS and other profile formats are not supported.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_zoo_cfg::keys;
use quorate_zoo_cfg::parser::Reader;
use zk_wire::membership::HostPort;
use zk_wire::text_file::{check_text, decode_text};

use super::read_at_most;

/// The key that sets the path of `krb5.conf`, named after Java's system property.
const KEY: &str = "java.security.krb5.conf";

/// The default KDC port.
const PORT: u16 = 88;

/// Maximum number of bytes read from each file.
const LEN_MAX: u64 = 1024 * 1024;

/// Maximum number of files read, counting `krb5.conf` and all its includes.
const FILES_MAX: usize = 100;

/// The settings from `krb5.conf` and the files that it includes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Krb5Conf {
    /// The path of the top-level `krb5.conf` file.
    pub(super) path: PathBuf,
    pub(super) default_realm: Option<String>,
    /// The KDC addresses of each realm.
    pub(super) kdcs: BTreeMap<String, Vec<HostPort>>,
    /// The number of files read so far. Limiting it also ends an include cycle.
    files_read: usize,
}

impl Krb5Conf {
    /// Reads `krb5.conf` and its includes. The path comes from `java.security.krb5.conf`, then `KRB5_CONFIG`, then the
    /// default.
    pub(super) fn read(r: &Reader) -> Result<Self, String> {
        let named = r.text(KEY).map(PathBuf::from);
        let by_environment = || std::env::var_os("KRB5_CONFIG").map(PathBuf::from);
        let path = named.or_else(by_environment);
        let path = path.unwrap_or_else(|| keys::default_text(KEY).into());
        let mut found = Self {
            path: path.clone(),
            ..Self::default()
        };
        found.merge_file(&path)?;
        Ok(found)
    }

    fn merge_file(&mut self, path: &Path) -> Result<(), String> {
        self.files_read += 1;
        if self.files_read > FILES_MAX {
            let path = self.path.display();
            return Err(format!("{path} includes more than {FILES_MAX} files"));
        }
        let raw = read_at_most(path, LEN_MAX).map_err(|e| {
            let path = path.display();
            format!("cannot read {path}, which lists the KDCs: {e}; set {KEY} to use another file")
        })?;
        let text = decode_text(&raw);
        for (number, line) in (1..)
            .zip(text.lines())
            .filter(|(_, line)| !line.trim_start().starts_with(['#', ';']))
        {
            check_text(line).map_err(|error| format!("{}:{number}: {error}", path.display()))?;
        }
        self.merge(&text)
    }

    /// Merges the settings in `text` into `self`. As in MIT Kerberos, an included file is read at the position of its
    /// directive, the first `default_realm` wins, and the KDCs keep their order.
    fn merge(&mut self, text: &str) -> Result<(), String> {
        let (mut section, mut realm) = ("", None);
        for line in text.lines().map(str::trim) {
            if let Some(file) = line.strip_prefix("include ") {
                self.merge_file(Path::new(file.trim()))?;
            } else if let Some(dir) = line.strip_prefix("includedir ") {
                for file in included_files(Path::new(dir.trim()))? {
                    self.merge_file(&file)?;
                }
            } else if let Some(name) = line.strip_prefix('[') {
                section = name.trim_end_matches([']', '*']);
                realm = None;
            } else if line.starts_with('}') {
                realm = None;
            } else if let Some((key, value)) = line.split_once('=') {
                let (key, value) = (key.trim(), value.trim().trim_matches('"'));
                match (section, key, &realm) {
                    ("libdefaults", "default_realm", _) => {
                        self.default_realm.get_or_insert_with(|| value.to_owned());
                    }
                    ("realms", name, None) if value.starts_with('{') => {
                        realm = Some(name.to_owned());
                    }
                    ("realms", "kdc", Some(realm)) => {
                        let known = self.kdcs.entry(realm.clone()).or_default();
                        known.extend(kdc(value));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Lists the files that an `includedir` directive includes, sorted by name. As in MIT Kerberos, a file name must end in
/// `.conf` or consist of letters, digits, `-` and `_`.
fn included_files(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let is_included = |path: &PathBuf| {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or(".");
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        name.chars().all(is_plain) || (name.ends_with(".conf") && !name.starts_with('.'))
    };
    let list = || -> std::io::Result<Vec<PathBuf>> {
        let paths = std::fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path()));
        // Taking only `FILES_MAX` entries never drops a file silently: together with `krb5.conf` itself, that many
        // files already exceed the limit and cause an error.
        let paths = paths.filter(|path| path.as_ref().map_or(true, is_included));
        let mut paths: Vec<_> = paths.take(FILES_MAX).collect::<Result<_, _>>()?;
        paths.sort();
        Ok(paths)
    };
    match list() {
        Ok(found) => Ok(found),
        // The default `krb5.conf` of some distributions includes a directory that may not exist.
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(format!("cannot read {}: {e}", dir.display())),
    }
}

/// Parses the value of a `kdc =` entry. Returns `None` if it is malformed or not a TCP address, such as an HTTPS proxy
/// URL.
fn kdc(text: &str) -> Option<HostPort> {
    let text = text.strip_prefix("tcp/").unwrap_or(text);
    let (host, port) = match text.strip_prefix('[').and_then(|t| t.split_once(']')) {
        Some((address, rest)) => (address, rest.strip_prefix(':')),
        None => text
            .split_once(':')
            .map_or((text, None), |(host, port)| (host, Some(port))),
    };
    let port = port.map_or(Some(PORT), |port| port.parse().ok())?;
    let host = host.to_owned();
    let is_name = !host.is_empty() && !host.contains('/');
    is_name.then_some(HostPort { host, port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_realm_and_kdcs_are_parsed() {
        let text = "# by hand\nincludedir /nowhere/krb5.conf.d\n[libdefaults]\n default_realm = A.B\n \
            kdc = no\n[realms]\n A.B = {\n  kdc = k1.a.b\n  admin_server = x\n  kdc=k2:1088\n }\n \
            C = {\n kdc = [::1]\n kdc = tcp/[::1]:99\n kdc = https://proxy/x\n }\n[domain_realm]\n .a.b = A.B\n";
        let mut conf = Krb5Conf::default();
        assert_eq!(conf.merge(text), Ok(()));
        assert_eq!(conf.default_realm.as_deref(), Some("A.B"));
        let expected = [
            ("A.B", vec!["k1.a.b:88", "k2:1088"]),
            ("C", vec!["[::1]:88", "[::1]:99"]),
        ];
        let expected = expected.map(|(realm, kdcs)| {
            let kdcs: Vec<String> = kdcs.into_iter().map(str::to_owned).collect();
            (realm.to_owned(), kdcs)
        });
        let found = conf.kdcs.into_iter().map(|(realm, kdcs)| {
            let kdcs: Vec<String> = kdcs.iter().map(HostPort::to_string).collect();
            (realm, kdcs)
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn includedir_merges_files_and_skips_rpmsave_copies() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("one.conf", "[libdefaults]\ndefault_realm = R\n");
        write("one.conf.rpmsave", "[libdefaults]\ndefault_realm = OLD\n");
        write("two", "[realms]\nR = {\nkdc = k\n}\n");
        let main = format!("includedir {}\n", dir.path().display());
        let mut conf = Krb5Conf::default();
        conf.merge(&main).unwrap();
        assert_eq!(conf.default_realm.as_deref(), Some("R"));
        assert_eq!(conf.kdcs["R"], [kdc("k").unwrap()]);
    }

    #[test]
    fn includes_are_read_in_place_and_directories_in_name_order() {
        let dir = tempfile::tempdir().unwrap();
        let realm = |name: &str| {
            format!("[libdefaults]\ndefault_realm = {name}\n[realms]\nR = {{\nkdc = {name}\n}}\n")
        };
        for name in ["c", "a", "e", "b", "d"] {
            std::fs::write(dir.path().join(name), realm(name)).unwrap();
        }
        for n in 0..2 * FILES_MAX {
            std::fs::write(dir.path().join(format!("{n}.bak")), "").unwrap();
        }
        let (dir, main) = (dir.path().display(), realm("m"));
        for (text, order) in [
            (format!("includedir {dir}\n{main}"), "abcdem"),
            (format!("include {dir}/b\ninclude {dir}/a\n{main}"), "bam"),
            (format!("{main}include {dir}/a\n"), "ma"),
        ] {
            let mut conf = Krb5Conf::default();
            conf.merge(&text).unwrap();
            let hosts: String = conf.kdcs["R"].iter().map(|k| k.host.as_str()).collect();
            assert_eq!(hosts, order);
            assert_eq!(conf.default_realm.as_deref(), order.get(..1));
        }
    }

    #[test]
    fn an_include_cycle_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("krb5.conf");
        std::fs::write(&path, format!("include {}\n", path.display())).unwrap();
        let error = Krb5Conf::default().merge_file(&path).unwrap_err();
        assert!(error.contains("includes more than 100 files"), "{error}");
    }
}
