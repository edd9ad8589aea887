//! Tests the loading of JKS and PKCS#12 key and trust stores, including corrupted stores and wrong passwords.

use std::time::Duration;

use p12_keystore::KeyStoreEntry;
use quorate_settings::{ClientAuth, ClientHostVerification, TlsProtocols, TlsVersion};

use super::*;
use crate::ReloadableTls;

/// Directory of the fixture stores, written by keytool and OpenSSL. Its `make.sh` regenerates them.
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores");

const PASSWORD: &str = "changeit";

fn file(family: &'static str, path: PathBuf, password: &str) -> StoreFile {
    StoreFile {
        setting_prefix: family,
        path,
        kind: None,
        password: Some(StorePassword::Given(password.into())),
    }
}

fn store(family: &'static str, name: &str) -> StoreFile {
    file(family, Path::new(STORES).join(name), PASSWORD)
}

fn settings(key_store: StoreFile, trust_store: StoreFile) -> TlsSettings {
    TlsSettings {
        revocations: None,
        secure_client: None,
        port_unification: true,
        key_store,
        trust_store: Some(trust_store),
        client_auth: ClientAuth::Need,
        client_host_verification: ClientHostVerification::Unchecked,
        client_auth_setting: "ssl.clientAuth=need",
        protocols: TlsProtocols {
            versions: vec![TlsVersion::V13],
            cipher_suites: Vec::new(),
        },
        reload: false,
        detection_timeout: Duration::ZERO,
        used_for_outbound: true,
    }
}

fn raw(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(STORES).join(name)).unwrap()
}

#[test]
fn every_jks_and_pkcs12_key_and_trust_store_combination_loads() {
    for (own, certificates) in [
        ("server.jks", 2),
        ("java-8.p12", 2),
        ("java-17.p12", 2),
        ("openssl-1.p12", 2),
        ("openssl-3.p12", 2),
    ] {
        for trusted in ["trust.jks", "trust.p12", "openssl-trust.p12", "server.jks"] {
            let settings = settings(store("ssl.keyStore", own), store("ssl.trustStore", trusted));
            let files = StoreContents::read(&settings).unwrap();
            let chain = files.own.identity().unwrap().chain;
            assert_eq!(chain.len(), certificates, "{own}");
            let (_, authorities) = files.trust.trusted().unwrap().unwrap();
            assert_eq!(authorities, chain.get(1..).unwrap(), "{own}, {trusted}");
            let (subject, _) = ReloadableTls::open(settings).unwrap().own_certificate();
            assert_eq!(subject, r#""CN=server,O=Acme""#, "{own}, {trusted}");
        }
    }
}

type Open = fn(&[u8], &str) -> Result<(), KeyStoreFault>;

const JKS: [Open; 2] = [
    |raw, password| jks::identity(raw, password).map(drop),
    |raw, password| jks::trusted(raw, password).map(drop),
];

const PKCS12: [Open; 2] = [
    |raw, password| pkcs12::identity(raw, password).map(drop),
    |raw, password| pkcs12::trusted(raw, password).map(drop),
];

#[test]
#[expect(clippy::too_many_lines, reason = "one row per fault")]
fn wrong_password_and_missing_or_multiple_keys_in_key_store_give_distinct_errors() {
    let two = || KeyStoreFault::SeveralKeys(vec!["one".into(), "two".into()]);
    let key_password = || KeyStoreFault::KeyPassword(Some("server".into()));
    for (name, [identity, trusted], password, own, authorities) in [
        ("server.jks", JKS, PASSWORD, None, None),
        (
            "server.jks",
            JKS,
            "wrong",
            Some(KeyStoreFault::Password),
            Some(KeyStoreFault::Password),
        ),
        (
            "java-17.p12",
            PKCS12,
            "wrong",
            Some(KeyStoreFault::Password),
            Some(KeyStoreFault::Password),
        ),
        (
            "java-8.p12",
            PKCS12,
            "",
            Some(KeyStoreFault::Password),
            Some(KeyStoreFault::Password),
        ),
        (
            "no-password.p12",
            PKCS12,
            "",
            None,
            Some(KeyStoreFault::NoTrusted),
        ),
        (
            "openssl-3.p12",
            PKCS12,
            PASSWORD,
            None,
            Some(KeyStoreFault::NoTrusted),
        ),
        ("trust.jks", JKS, PASSWORD, Some(KeyStoreFault::NoKey), None),
        (
            "trust.p12",
            PKCS12,
            PASSWORD,
            Some(KeyStoreFault::NoKey),
            None,
        ),
        (
            "several-keys.jks",
            JKS,
            PASSWORD,
            Some(two()),
            Some(KeyStoreFault::NoTrusted),
        ),
        (
            "several-keys.p12",
            PKCS12,
            PASSWORD,
            Some(two()),
            Some(KeyStoreFault::NoTrusted),
        ),
        (
            "key-password.jks",
            JKS,
            PASSWORD,
            Some(key_password()),
            Some(KeyStoreFault::NoTrusted),
        ),
        (
            "unicode.jks",
            JKS,
            "schlüssel€",
            None,
            Some(KeyStoreFault::NoTrusted),
        ),
    ] {
        let raw = raw(name);
        let mut found = identity(&raw, password).err();
        if let Some(KeyStoreFault::SeveralKeys(names)) = &mut found {
            names.sort();
        }
        assert_eq!(found, own, "{name} with {password:?}");
        assert_eq!(
            trusted(&raw, password).err(),
            authorities,
            "{name} with {password:?}"
        );
    }
}

#[test]
fn key_store_error_contains_file_name_and_cause_but_no_password() {
    for (name, password, part) in [
        ("server.jks", "hush", "ssl.keyStore.passwordPath is wrong"),
        (
            "server.jks",
            "",
            "it has a password; set ssl.keyStore.password",
        ),
        ("trust.jks", PASSWORD, "no private key"),
        ("several-keys.p12", PASSWORD, "-alias NAME"),
        (
            "key-password.jks",
            PASSWORD,
            r#"the private key "server" has another password"#,
        ),
    ] {
        let own = file("ssl.keyStore", Path::new(STORES).join(name), password);
        let settings = settings(own, store("ssl.trustStore", "trust.jks"));
        let why = ReloadableTls::open(settings).unwrap_err().to_string();
        assert!(why.contains(part) && why.contains(name), "{why}");
        assert!(!why.contains("hush") && !why.contains(PASSWORD), "{why}");
    }
}

#[test]
fn store_type_setting_that_contradicts_content_is_rejected() {
    let pem = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(pem.path(), "-----BEGIN CERTIFICATE-----").unwrap();
    let text = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(text.path(), "garbage").unwrap();
    let at = |name: &str| Path::new(STORES).join(name);
    for (path, kind, part) in [
        (
            at("server.jks"),
            StoreKind::Pem,
            "write ssl.keyStore.type=JKS",
        ),
        (
            at("java-17.p12"),
            StoreKind::Pem,
            "write ssl.keyStore.type=PKCS12",
        ),
        (
            pem.path().to_owned(),
            StoreKind::Java,
            "write ssl.keyStore.type=PEM",
        ),
        (
            text.path().to_owned(),
            StoreKind::Java,
            "neither JKS nor PKCS#12",
        ),
    ] {
        let mut own = file("ssl.keyStore", path, PASSWORD);
        own.kind = Some(kind);
        let files =
            StoreContents::read(&settings(own, store("ssl.trustStore", "trust.jks"))).unwrap();
        let why = files.own.identity().unwrap_err().to_string();
        assert!(why.contains(part), "{why}");
    }
}

#[test]
fn key_store_password_file_is_accepted_with_bom_utf16_or_trailing_newline() {
    let password = tempfile::NamedTempFile::new().unwrap();
    let mut own = store("ssl.keyStore", "server.jks");
    own.password = Some(StorePassword::File(password.path().to_owned()));
    let settings = settings(own, store("ssl.trustStore", "trust.jks"));
    let wide: Vec<u8> = "\u{feff}changeit\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (text, opens) in [
        (&b"changeit"[..], true),
        (b"changeit\r\n", true),
        (b"changeit\r", true),
        (b"\xef\xbb\xbfchangeit\n", true),
        (&wide, true),
        (b"changed it\n", false),
        // A trailing space counts as part of the password.
        (b"changeit \n", false),
    ] {
        std::fs::write(password.path(), text).unwrap();
        let identity = StoreContents::read(&settings).unwrap().own.identity();
        assert_eq!(identity.is_ok(), opens, "{text:?}");
    }
    std::fs::write(password.path(), b"ge\xe4ndert").unwrap();
    let error = StoreContents::read(&settings).err().unwrap().to_string();
    assert!(error.contains("line 1: this is not UTF-8"), "{error}");
    std::fs::write(password.path(), vec![b'x'; 5000]).unwrap();
    let why = StoreContents::read(&settings).err().unwrap().to_string();
    assert!(why.contains("longer than 4096 bytes"), "{why}");
}

type Identify = fn(&[u8], &str) -> Result<Identity, KeyStoreFault>;

#[test]
fn corrupt_store_is_rejected_or_yields_original_chain() {
    // Rewrite the PKCS#12 store with one key derivation iteration, so that loading many corrupted copies is fast.
    let archive = p12_keystore::Pkcs12Archive::from_pkcs12(&raw("java-17.p12"), PASSWORD).unwrap();
    let chain = archive.certs.iter().map(|bag| bag.cert.clone());
    let key = archive.keys.first().unwrap().key.clone();
    let chain = p12_keystore::PrivateKeyChain::new("one", key, chain);
    let mut few = p12_keystore::KeyStore::new();
    few.add_entry("server", KeyStoreEntry::PrivateKeyChain(chain));
    let few = few.writer(PASSWORD).encryption_iterations(1);
    let few = few.mac_iterations(1).write().unwrap();
    for (raw, identity) in [
        (raw("server.jks"), jks::identity as Identify),
        (few, pkcs12::identity as Identify),
    ] {
        let chain = |raw: &[u8]| identity(raw, PASSWORD).map(|found| found.chain);
        let whole = chain(&raw).unwrap();
        for at in 0..raw.len() {
            assert!(chain(raw.get(..at).unwrap()).is_err(), "{at} bytes");
            let mut flipped = raw.clone();
            *flipped.get_mut(at).unwrap() ^= 0x40;
            let found = chain(&flipped);
            assert!(found.as_ref().is_ok_and(|chain| *chain == whole) || found.is_err());
        }
    }
}

#[test]
fn pkcs12_with_over_a_million_iterations_is_rejected() {
    let mut raw = raw("java-8.p12");
    let thousands = [2, 3, 1, 0x86, 0xa0];
    let at = raw.windows(5).rposition(|at| *at == thousands).unwrap();
    raw.get_mut(at + 2..at + 5)
        .unwrap()
        .copy_from_slice(&[0x7f, 0xff, 0xff]);
    let why = pkcs12::identity(&raw, PASSWORD).unwrap_err();
    let KeyStoreFault::Unreadable(why) = why else {
        panic!("{why:?}")
    };
    assert!(why.contains("more than a million iterations"), "{why}");
}
