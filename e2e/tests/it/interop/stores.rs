//! Tests that Quorate works with the same `keytool` key stores as Apache's client and servers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Ensemble, Kind, Settings, ports, programs, wait_for};
use quorate_testkit::pki::Authority;
use quorate_testkit::shell;

use super::{equal_trees, write_some};

const PASSWORD: &str = "changeit";

/// Timeout for a server to reload changed key stores.
const NOTICE_LIMIT: Duration = Duration::from_secs(20);

/// Runs keytool in `directory`.
pub(super) fn keytool(directory: &Path, words: &str) -> Result<()> {
    let mut command = Command::new("keytool");
    command.current_dir(directory).args(words.split(' '));
    shell::run(command.args(["-noprompt"])).map(drop)
}

/// Converts a PEM key and certificate into the key stores `{name}.p12` and `{name}.jks`.
fn own(directory: &Path, name: &str, signed: &str) -> Result<()> {
    fs::write(directory.join("own.pem"), signed)?;
    let mut export = Command::new("openssl");
    let words =
        format!("pkcs12 -export -in own.pem -name {name} -passout pass:{PASSWORD} -out made.p12");
    shell::run(export.current_dir(directory).args(words.split(' ')))?;
    for (ending, kind) in [("p12", "PKCS12"), ("jks", "JKS")] {
        let words = format!(
            "-importkeystore -srckeystore made.p12 -srcstorepass {PASSWORD} -destkeystore new \
             -deststorepass {PASSWORD} -deststoretype {kind}"
        );
        keytool(directory, &words)?;
        fs::rename(
            directory.join("new"),
            directory.join(format!("{name}.{ending}")),
        )?;
    }
    Ok(())
}

/// Creates the trust stores `trusted.p12` and `trusted.jks` with a CA's certificate.
fn trusted(directory: &Path, authority: &Authority) -> Result<()> {
    fs::write(directory.join("ca.pem"), &authority.pem)?;
    for (ending, kind) in [("p12", "PKCS12"), ("jks", "JKS")] {
        let words = format!(
            "-importcert -alias ca -file ca.pem -keystore trusted.{ending} -storetype {kind} -storepass \
             {PASSWORD}"
        );
        keytool(directory, &words)?;
    }
    Ok(())
}

#[test]
fn java_client_connects_over_tls_with_jks_and_pkcs12_stores() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let at = directory.path();
    let authority = Authority::new("authority");
    trusted(at, &authority)?;
    own(at, "server", &authority.key_store("server", 2090))?;
    own(at, "alice", &authority.key_store("alice", 2090))?;
    for ending in ["jks", "p12"] {
        let port = ports::free()?;
        let shown = at.display();
        let extra = format!(
            "secureClientPort={port}\nssl.keyStore.location={shown}/server.{ending}\n\
             ssl.keyStore.password={PASSWORD}\nssl.trustStore.location={shown}/trusted.{ending}\n\
             ssl.trustStore.password={PASSWORD}"
        );
        let settings = Settings {
            extra: extra.lines().map(str::to_owned).collect(),
            ..Settings::default()
        };
        let _server = Ensemble::start(Kind::Quorate, 1, &settings)?;
        let found = programs::tls_commands()?;
        let java = found.into_iter().find(|(name, _)| *name == "java");
        let (_, mut java) = java.context("no program of Java")?;
        java.arg(format!("127.0.0.1:{port}"))
            .arg(at.join(format!("trusted.{ending}")))
            .arg(at.join(format!("alice.{ending}")))
            .args(["work", "CN=alice,O=Acme\\, Inc", "/by-stores"]);
        shell::run(&mut java)?;
    }
    Ok(())
}

#[test]
fn apache_and_quorate_form_tls_ensemble_with_java_key_stores() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let at = directory.path();
    let authority = Authority::new("authority of servers");
    trusted(at, &authority)?;
    own(at, "server", &authority.key_store("server", 2090))?;
    fs::write(at.join("password"), format!("{PASSWORD}\n"))?;
    let shown = at.display();
    let extra = format!(
        "sslQuorum=true\nsslQuorumReloadCertFiles=true\nssl.quorum.keyStore.location={shown}/server.jks\n\
         ssl.quorum.keyStore.passwordPath={shown}/password\n\
         ssl.quorum.trustStore.location={shown}/trusted.p12\nssl.quorum.trustStore.password={PASSWORD}"
    );
    let settings = Settings {
        extra: extra.lines().map(str::to_owned).collect(),
        ..Settings::default()
    };
    let kinds = [Kind::Apache, Kind::Quorate, Kind::Quorate];
    let mut ensemble = Ensemble::configured(&kinds, &settings)?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    let logs = [2, 3].map(|id| ensemble.server(id).map(|server| server.log_path()));
    for turn in 0..2 {
        let leader = ensemble.leader()?;
        ensemble.server(leader)?.kill()?;
        let next = ensemble.leader()?;
        write_some(ensemble.server(next)?.client_address(), &format!("/{turn}"))?;
        if turn == 0 {
            // Renew the key store. The running servers must reload it, and the killed server reads it when it restarts.
            own(at, "server", &authority.key_store("renewed", 2090))?;
        }
        ensemble.start_all()?;
        ensemble.wait_serving()?;
    }
    // At least one Quorate server was running during the renewal, and must have logged the reload.
    let logs = logs.into_iter().collect::<Result<Vec<_>>>()?;
    wait_for("renewed certificates", NOTICE_LIMIT, || {
        let renewed = "certificates renewed; this server uses \"CN=renewed";
        let says = |log: &PathBuf| fs::read_to_string(log).is_ok_and(|text| text.contains(renewed));
        ensure!(logs.iter().any(says), "not in the logs");
        Ok(())
    })?;
    let tree = equal_trees(&ensemble)?;
    ensure!(!tree.is_empty(), "nothing was written");
    Ok(())
}
