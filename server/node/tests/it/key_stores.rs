//! Tests serving TLS from Java key stores, and reloading renewed stores with their new passwords.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use quorate_testkit::peers::{Connection, Failure, connection};
use quorate_testkit::pki::{Authority, SignedCertificate, client_config};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::process::{Server, wait_for};

fn certificate(pem: &str) -> Certificate {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    Certificate::from_der(&der).unwrap()
}

/// Writes a PKCS#12 store atomically.
fn write(path: &Path, entry: KeyStoreEntry, password: &str) {
    let mut store = KeyStore::new();
    store.add_entry("one", entry);
    let new = path.with_extension("new");
    std::fs::write(&new, store.writer(password).write().unwrap()).unwrap();
    std::fs::rename(new, path).unwrap();
}

fn own(signed: &SignedCertificate) -> KeyStoreEntry {
    let key = PrivateKeyDer::from_pem_slice(signed.key.as_bytes()).unwrap();
    let key = PrivateKey::from_der(key.secret_der()).unwrap();
    let chain = PrivateKeyChain::new("one", key, [certificate(&signed.certificate)]);
    KeyStoreEntry::PrivateKeyChain(chain)
}

fn connect(server: &Server, config: Arc<ClientConfig>) -> Result<Connection, Failure> {
    let socket = TcpStream::connect(&server.client)?;
    Connection::open(connection::tls(socket, config, "127.0.0.1")?, None)
}

#[test]
fn replaced_key_store_is_loaded_without_restart_once_password_file_matches() {
    let dir = tempfile::tempdir().unwrap();
    let [keys, password, trusted] =
        ["keystore.jks", "password", "truststore.p12"].map(|name| dir.path().join(name));
    let authority = Authority::new("authority");
    // The store is PKCS#12 despite its name `keystore.jks`, as those of current versions of keytool are.
    write(&keys, own(&authority.sign("first", 2090)), "hush-one");
    std::fs::write(&password, "hush-one\n").unwrap();
    let known = KeyStoreEntry::Certificate(certificate(&authority.pem));
    write(&trusted, known, "hush-trust");
    let lines = format!(
        "client.portUnification=true\nssl.keyStore.location={}\nssl.keyStore.passwordPath={}\n\
         ssl.trustStore.location={}\nssl.trustStore.password=hush-trust\n",
        keys.display(),
        password.display(),
        trusted.display()
    );
    let server = Server::alone(dir.path(), &lines);
    let alice = client_config(&authority, Some(&authority.sign("alice", 2090)));
    let mut client = connect(&server, alice.clone()).unwrap();
    assert_eq!(client.create("/a", b"by a store", 0).unwrap().error, 0);

    let mut logged = |part: &str| {
        wait_for(part, || {
            // The client sends no pings, so its session would expire during a long wait.
            client.get("/a").unwrap().unwrap();
            server.log_text().contains(part).then_some(())
        });
    };
    write(&keys, own(&authority.sign("second", 2090)), "hush-two");
    logged("the old ones stay in use");
    logged("ssl.keyStore.passwordPath is wrong");
    connect(&server, alice.clone()).unwrap();
    std::fs::write(&password, "hush-two\n").unwrap();
    logged("certificates renewed; this server uses \"CN=second");
    connect(&server, alice).unwrap();
    assert_eq!(client.get("/a").unwrap().unwrap(), &b"by a store"[..]);
    assert!(!server.log_text().contains("hush"));
}

/// Returns a self-signed certificate with the CA flag, like those of `openssl req -x509`.
fn self_signed(name: &str, last_year: i32) -> SignedCertificate {
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(last_year, 12, 31);
    let key = KeyPair::generate().unwrap();
    SignedCertificate {
        certificate: params.self_signed(&key).unwrap().pem(),
        key: key.serialize_pem(),
    }
}

#[test]
fn unexpired_self_signed_certificate_in_trust_store_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let [keys, trusted] = ["server.pem", "ca.pem"].map(|name| dir.path().join(name));
    let authority = Authority::new("authority");
    authority.sign("server", 2090).write(&keys);
    let (alice, old, eve) = (
        self_signed("alice", 2090),
        self_signed("old", 2021),
        self_signed("alice", 2090),
    );
    std::fs::write(
        &trusted,
        format!("{}{}", alice.certificate, old.certificate),
    )
    .unwrap();
    let lines = format!(
        "client.portUnification=true\nssl.keyStore.location={}\nssl.trustStore.location={}\n",
        keys.display(),
        trusted.display()
    );
    let server = Server::alone(dir.path(), &lines);
    for (own, is_taken) in [(&alice, true), (&old, false), (&eve, false)] {
        let client = connect(&server, client_config(&authority, Some(own)));
        assert_eq!(client.is_ok(), is_taken);
    }
}
