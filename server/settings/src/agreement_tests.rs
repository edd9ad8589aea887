//! Tests that the checks of `quorate-zoo-cfg`, which the operator runs, predict the result of [`Settings::load`].

use std::fs;
use std::path::Path;

use quorate_zoo_cfg::keys::{self, Support};
use quorate_zoo_cfg::kubernetes::{defaults, is_owned};
use quorate_zoo_cfg::{check_password, check_settings, check_users};
use tempfile::TempDir;

use super::{ConfigError, JAAS_KEY, JvmFlags, Settings};

const VALUES: [&str; 13] = [
    "",
    "0",
    "1",
    "-1",
    "70000",
    "9999999999",
    "0x10",
    "0.5",
    "60s",
    "true",
    "false",
    "/a/b",
    "a=\"b\";",
];

const ENSEMBLE: &str = "quorate.members.file=DIR/members\nserver.1=a:2888:3888;2181\n";
const TLS: &str = "secureClientPort=2281\nssl.keyStore.location=DIR\nssl.trustStore.location=DIR\n\
                   sslQuorum=true\nssl.quorum.keyStore.location=DIR\nssl.quorum.trustStore.location=DIR\n";

/// Lines whose validity depends on other lines.
const RELATED: [&str; 24] = [
    "tickTime=100",
    "zookeeper.tickTime=2s",
    "minSessionTimeout=50000",
    "maxSessionTimeout=3000",
    "maxSessionTimeout=60000",
    "audit.enable=true",
    "quorate.audit.file=/audit",
    "quorate.traces.endpoint=http://collector:4318",
    "quorate.traces.endpoint=https://collector:4318",
    "quorate.traces.caFile=/ca",
    "enforce.auth.enabled=true",
    "enforce.auth.schemes=x509",
    "sessionRequireClientSASLAuth=true",
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "quorum.auth.enableSasl=true",
    "quorum.auth.learnerRequireSasl=true",
    "java.security.auth.login.config=DIR/jaas",
    "ssl.crl=true",
    "ssl.crl=false",
    "ssl.crl.location=/crl",
    "ssl.protocol=TLSv1.2",
    "ssl.ciphersuites=TLS_AES_256_GCM_SHA384",
    "Enforce.auth.enabled=true",
    "ticktime=x",
];

/// A data directory that also holds the configuration files. `DIR` in a setting stands for its path.
struct Server(TempDir);

impl Server {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("myid"), "1").unwrap();
        let jaas = "QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };";
        fs::write(dir.path().join("jaas"), jaas).unwrap();
        Self(dir)
    }

    fn dir(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    fn text(&self, lines: &str) -> String {
        let defaults: Vec<String> = defaults().map(|(k, v)| format!("{k}={v}\n")).collect();
        format!("dataDir=DIR\n{}{lines}\n", defaults.concat()).replace("DIR", self.dir())
    }

    fn load(&self, lines: &str) -> Result<Settings, ConfigError> {
        // A new file each time, because ext4 flushes a file that is truncated and rewritten.
        let path = self.0.path().join("zoo.cfg");
        fs::write(&path, self.text(lines)).unwrap();
        let loaded = Settings::load(&path, None, &JvmFlags::default());
        fs::remove_file(path).unwrap();
        loaded
    }

    /// Returns the refusal of the server and that of the check.
    fn refusals(&self, lines: &str) -> (Option<String>, Option<String>) {
        let checked = check_settings(&self.text(lines), &[self.dir()]);
        (
            self.load(lines).err().map(|e| e.to_string()),
            checked.err().map(|e| e.message),
        )
    }
}

#[test]
fn operator_check_and_server_agree_on_every_key() {
    let server = Server::new();
    for base in [String::new(), format!("{ENSEMBLE}{TLS}")] {
        assert_eq!(server.refusals(&base), (None, None));
        for key in keys::all().filter(|key| key.support != Support::NotApplicable) {
            let name = key
                .family()
                .map_or(key.name.to_owned(), |family| format!("{family}2"));
            // The check covers neither all rules for the operator's own keys, nor the contents of files.
            let is_covered = !is_owned(&name) && name != JAAS_KEY;
            for value in VALUES {
                let lines = format!("{base}{name}={value}");
                match server.refusals(&lines) {
                    (None, None) => {}
                    (Some(_), _) if !is_covered => {}
                    (Some(loaded), Some(checked)) if loaded.ends_with(&checked) => {}
                    different => panic!("{lines}: {different:?}"),
                }
            }
        }
    }
}

#[test]
fn operator_check_and_server_agree_on_pairs_of_related_keys() {
    let server = Server::new();
    for tls in ["", TLS] {
        for (at, first) in RELATED.iter().enumerate() {
            for second in &RELATED[at..] {
                let lines = format!("{ENSEMBLE}{tls}{first}\n{second}");
                let (loaded, checked) = server.refusals(&lines);
                assert_eq!(
                    loaded.is_some(),
                    checked.is_some(),
                    "{lines}: {loaded:?}, {checked:?}"
                );
            }
        }
    }
}

/// Writes a Secret in the layout of the kubelet.
fn mount(dir: &Path, data: &[(&str, &[u8])]) {
    use std::os::unix::fs::symlink;
    fs::create_dir_all(dir.join("..version")).unwrap();
    symlink("..version", dir.join("..data")).unwrap();
    for (key, value) in data {
        fs::write(dir.join("..data").join(key), value).unwrap();
        symlink(Path::new("..data").join(key), dir.join(key)).unwrap();
    }
}

#[track_caller]
fn check_secret(data: &[(&str, &[u8])], is_valid: bool) -> Server {
    let server = Server::new();
    mount(&server.0.path().join("users"), data);
    let loaded = server.load("quorate.sasl.usersDir=DIR/users");
    let checked = check_users(data.iter().copied());
    assert_eq!(
        [loaded.is_ok(), checked.is_ok()],
        [is_valid; 2],
        "{loaded:?}, {checked:?}"
    );
    server
}

#[test]
fn operator_check_and_server_agree_on_valid_passwords() {
    for (password, is_valid) in [
        (b"secret".as_slice(), true),
        (b"secret\r\n\n", true),
        (b" ", true),
        (b"gr\xfcn", false),
        (&[b'x'; 4096], true),
        (&[b'x'; 4097], false),
        (b"", false),
        (b"\xef\xbb\xbf\r\n", false),
        (b"one\ntwo", false),
    ] {
        check_secret(&[(".hidden", password)], true);
        let server = check_secret(&[("alice", b"secret"), ("bob", password)], is_valid);
        let loaded = server.load("quorate.superPasswordFile=DIR/users/bob");
        let checked = check_password("bob", password);
        assert_eq!([loaded.is_ok(), checked.is_ok()], [is_valid; 2]);
    }
}

#[test]
fn operator_check_and_server_accept_same_number_of_users() {
    let names: Vec<String> = (0..999).map(|n| format!("user{n}")).collect();
    let data: Vec<(&str, &[u8])> = names
        .iter()
        .map(|name| (name.as_str(), name.as_bytes()))
        .collect();
    for (count, is_valid) in [(0, true), (998, true), (999, false)] {
        check_secret(&data[..count], is_valid);
    }
}
