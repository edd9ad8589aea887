//! Tests TLS and SASL between Apache and Quorate servers, and enabling them without downtime.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_lab::certificates::{self, Plan};
use quorate_testkit::peers::{Ensemble, Kind, Settings, admin, wait_for};
use quorate_testkit::pki::Authority;
use quorate_testkit::progress::Progress;
use tempfile::TempDir;

use super::{cycle_leaders, equal_trees, write_some};

const KINDS: [Kind; 3] = [Kind::Apache, Kind::Quorate, Kind::Quorate];

/// Timeout for a server to reload changed certificate files.
const NOTICE_LIMIT: Duration = Duration::from_secs(20);

struct Keys {
    directory: TempDir,
    authority: Authority,
}

impl Keys {
    fn make() -> Result<Self> {
        let keys = Self {
            directory: tempfile::tempdir()?,
            authority: Authority::new("authority of servers"),
        };
        fs::write(
            keys.directory.path().join("trusted.pem"),
            &keys.authority.pem,
        )?;
        keys.renew("server")?;
        Ok(keys)
    }

    fn renew(&self, name: &str) -> Result<()> {
        let new = self.directory.path().join("new.pem");
        fs::write(&new, self.authority.key_store(name, 2090))?;
        Ok(fs::rename(new, self.directory.path().join("server.pem"))?)
    }

    fn settings(&self, modes: &[&str]) -> Settings {
        let at = self.directory.path().display();
        let mut extra: Vec<String> = modes.iter().map(|mode| format!("{mode}=true")).collect();
        extra.push(format!("ssl.quorum.keyStore.location={at}/server.pem"));
        extra.push(format!("ssl.quorum.trustStore.location={at}/trusted.pem"));
        extra.push("sslQuorumReloadCertFiles=true".to_owned());
        Settings {
            extra,
            ..Settings::default()
        }
    }
}

#[test]
fn apache_and_quorate_speak_tls_with_each_other() -> Result<()> {
    let keys = Keys::make()?;
    let mut ensemble = Ensemble::configured(&KINDS, &keys.settings(&["sslQuorum"]))?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    cycle_leaders(&mut ensemble, "tls")?;

    // A plaintext connection to the election port must get no response.
    let port = ensemble.server(2)?.ports.election;
    let mut plain = TcpStream::connect(("127.0.0.1", port))?;
    plain.set_read_timeout(Some(NOTICE_LIMIT))?;
    plain.write_all(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0])?;
    let heard = plain.read(&mut [0; 16]);
    ensure!(
        matches!(heard, Ok(0) | Err(_)),
        "a plain connection is answered: {heard:?}"
    );

    // Renewed certificates must be loaded without a restart, and the servers must still accept each other.
    keys.renew("renewed")?;
    let log = ensemble.server(2)?.log_path();
    wait_for("renewed certificates", NOTICE_LIMIT, || {
        let text = fs::read_to_string(&log)?;
        ensure!(text.contains("certificates renewed"), "not in the log");
        Ok(())
    })?;
    cycle_leaders(&mut ensemble, "renewed")
}

/// Applies each of `steps` with a rolling restart that begins with server `first`. If all servers are Quorate, leadership is moved
/// before each restart: to the restarting server if `as_leader` is set, and otherwise away from it.
fn roll_out(kinds: [Kind; 3], steps: &[Settings], first: u8, as_leader: bool) -> Result<()> {
    let mut ensemble = Ensemble::configured(&kinds, &Settings::default())?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    for (step, settings) in steps.iter().enumerate() {
        ensemble.set_settings(settings)?;
        for id in (1..=3).cycle().skip_while(|id| *id != first).take(3) {
            let (leader, wanted) = (ensemble.leader()?, if as_leader { id } else { id % 3 + 1 });
            if !kinds.contains(&Kind::Apache) && leader != wanted {
                let from = ensemble.server(leader)?.admin_address();
                let to = ensemble.server(wanted)?.admin_address();
                admin::transfer_leadership(from, wanted, to, NOTICE_LIMIT)?;
                ensemble.wait_serving()?;
            }
            ensemble.server(id)?.terminate()?;
            ensemble.server(id)?.give_properties(&settings.properties);
            ensemble.start_all()?;
            let context =
                || format!("step {step} on server {id} of {kinds:?}, from server {first}");
            ensemble.wait_serving().with_context(context)?;
        }
        let address = ensemble.server(1)?.client_address();
        write_some(address, &format!("/step-{step}"))?;
    }
    equal_trees(&ensemble).map(drop)
}

/// Rolls out `steps` in every order: starting with each server, restarting leaders or followers, and
/// with an Apache server at each id.
fn roll_out_in_every_order(steps: &[Settings]) -> Result<()> {
    for first in 1..=3 {
        let kinds = [Kind::Quorate; 3];
        roll_out(kinds, steps, first, true)?;
        roll_out(kinds, steps, first, false)?;
        let mut mixed = [Kind::Apache, Kind::Quorate, Kind::Quorate];
        mixed.rotate_right(usize::from(first % 3));
        roll_out(mixed, steps, first, false)?;
    }
    Ok(())
}

#[test]
fn an_ensemble_moves_to_tls_one_server_at_a_time() -> Result<()> {
    let keys = Keys::make()?;
    roll_out_in_every_order(&[
        keys.settings(&["portUnification"]),
        keys.settings(&["portUnification", "sslQuorum"]),
        keys.settings(&["sslQuorum"]),
    ])
}

#[test]
fn an_ensemble_moves_to_sasl_one_server_at_a_time() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let steps = (1..=SASL_KEYS.len()).map(|keys| sasl_settings(directory.path(), keys));
    roll_out_in_every_order(&steps.collect::<Result<Vec<_>>>()?)
}

#[test]
fn valid_peer_certificates_are_accepted_and_invalid_ones_are_rejected_with_cause() -> Result<()> {
    certificates::run(
        &Progress::default(),
        &Plan {
            only: Vec::new(),
            alone: true,
        },
    )
}

#[test]
fn v1_certificates_and_pbes1_keys_get_same_verdict_as_on_apache() -> Result<()> {
    let only = ["common name of version 1", "PBES1 with 3DES"]
        .map(str::to_owned)
        .into();
    certificates::run(&Progress::default(), &Plan { only, alone: false })
}

const JAAS: &str = "
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_member=\"member's secret\";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username=\"member\"
    password=\"member's secret\";
};
";

/// The `quorum.auth.*` keys, in the order in which Apache's guide enables them.
const SASL_KEYS: [&str; 3] = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"];

/// Returns settings that enable the first `keys` of [`SASL_KEYS`], and writes their JAAS file to `directory`.
fn sasl_settings(directory: &Path, keys: usize) -> Result<Settings> {
    let jaas = directory.join("jaas.conf");
    fs::write(&jaas, JAAS)?;
    let line = |key| format!("quorum.auth.{key}=true");
    Ok(Settings {
        extra: SASL_KEYS.iter().take(keys).map(line).collect(),
        properties: vec![
            format!("java.security.auth.login.config={}", jaas.display()),
            // In FIPS mode, Apache's server refuses DIGEST-MD5.
            "zookeeper.fips-mode=false".to_owned(),
        ],
        ..Settings::default()
    })
}

#[test]
fn apache_and_quorate_peers_authenticate_with_digest_md5_and_reject_bad_login() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let settings = sasl_settings(directory.path(), SASL_KEYS.len())?;
    let mut ensemble = Ensemble::configured(&KINDS, &settings)?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    cycle_leaders(&mut ensemble, "sasl")?;

    // A server with a wrong password must not be able to join, and the others must keep serving.
    ensemble.server(3)?.terminate()?;
    let other = directory.path().join("other.conf");
    fs::write(&other, JAAS.replace("member's secret", "a guess"))?;
    let mut properties = settings.properties.clone();
    properties.push(format!(
        "java.security.auth.login.config={}",
        other.display()
    ));
    ensemble.server(3)?.give_properties(&properties);
    ensemble.server(3)?.start()?;
    let leader = ensemble.leader()?;
    let address = ensemble.server(leader)?.client_address();
    write_some(address, "/without-3")?;
    let kept_out = ensemble.server(3)?.wait_serving(Duration::from_secs(5));
    ensure!(kept_out.is_err(), "server 3 was let in: {kept_out:?}");
    Ok(())
}
