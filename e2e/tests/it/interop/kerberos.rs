//! Tests Kerberos authentication of kazoo, Apache's Java client and Apache servers, with a real KDC.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_testkit::peers::kdc::{Clock, Kdc};
use quorate_testkit::peers::{Ensemble, Kind, Settings, programs, wait_for};

use super::cycle_leaders;

const REALM: &str = "EXAMPLE.COM";

/// The service principal that clients request on loopback.
const SERVICE: &str = "zookeeper/localhost";

/// Timeout for a server to log a rejected login.
const NOTICE_LIMIT: Duration = Duration::from_secs(20);

/// The system properties that point a server to its JAAS file and its `krb5.conf`.
fn properties(kdc: &Kdc, jaas: &Path) -> Vec<String> {
    let krb5 = kdc.krb5_conf(Clock::Right);
    vec![
        format!("java.security.auth.login.config={}", jaas.display()),
        format!("java.security.krb5.conf={}", krb5.display()),
    ]
}

/// Formats a JAAS section that logs in as `principal` with a keytab.
fn section(name: &str, keytab: &Path, principal: &str) -> String {
    format!(
        "{name} {{\n  com.sun.security.auth.module.Krb5LoginModule required\n  useKeyTab=true storeKey=true \
         useTicketCache=false\n  keyTab=\"{}\"\n  principal=\"{principal}\";\n}};\n",
        keytab.display()
    )
}

/// A KDC, and a server that authenticates clients of its realm.
struct Setup {
    kdc: Kdc,
    ensemble: Ensemble,
}

impl Setup {
    fn start(extra: &[&str]) -> Result<Self> {
        let kdc = Kdc::start(REALM)?;
        let keytab = kdc.principal(SERVICE)?;
        for name in ["alice", "bob"] {
            user(&kdc, name, REALM)?;
        }
        let jaas = kdc.file("server.jaas");
        fs::write(
            &jaas,
            section("Server", &keytab, &format!("{SERVICE}@{REALM}")),
        )?;
        let provider =
            "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        let settings = Settings {
            extra: [&[provider], extra]
                .concat()
                .iter()
                .map(|&line| line.to_owned())
                .collect(),
            properties: properties(&kdc, &jaas),
            ..Settings::default()
        };
        Ok(Self {
            ensemble: Ensemble::start(Kind::Quorate, 1, &settings)?,
            kdc,
        })
    }

    fn address(&mut self) -> Result<String> {
        let port = self.ensemble.server(1)?.client_address().port();
        Ok(format!("localhost:{port}"))
    }

    /// Runs the kazoo test program with the Kerberos ticket cache `tickets`.
    fn kazoo(&mut self, clock: Clock, tickets: &Path, what: &[&str]) -> Result<()> {
        let address = self.address()?;
        kazoo(&address, &self.kdc, clock, tickets, what)
    }

    /// Runs the Java test program as the user `name`, who logs in with a keytab.
    fn java(&mut self, name: &str, what: &[&str]) -> Result<()> {
        let address = self.address()?;
        java(&address, &self.kdc, name, what)
    }

    /// Waits until the server's log contains `part`.
    fn logged(&mut self, part: &str) -> Result<()> {
        let log = self.ensemble.server(1)?.log_path();
        wait_for("a line of the log", NOTICE_LIMIT, || {
            let text = fs::read_to_string(&log)?;
            ensure!(text.contains(part), "no {part:?} in\n{text}");
            Ok(())
        })
    }
}

fn kazoo(address: &str, kdc: &Kdc, clock: Clock, tickets: &Path, what: &[&str]) -> Result<()> {
    let mut command = programs::kazoo_kerberos()?;
    command
        .arg(address)
        .args(what)
        .env("KRB5_CONFIG", kdc.krb5_conf(clock))
        .env("KRB5CCNAME", tickets);
    run(clock.set(&mut command))
}

fn java(address: &str, kdc: &Kdc, name: &str, what: &[&str]) -> Result<()> {
    let mut command = programs::java_kerberos()?;
    command
        .arg(address)
        .arg(kdc.krb5_conf(Clock::Right))
        .arg(kdc.file(&format!("{name}.jaas")))
        .args(what);
    run(&mut command)
}

/// Creates a Kerberos user, with the keytab and the JAAS file that clients log in with.
fn user(kdc: &Kdc, name: &str, realm: &str) -> Result<()> {
    let text = section("Client", &kdc.principal(name)?, &format!("{name}@{realm}"));
    Ok(fs::write(kdc.file(&format!("{name}.jaas")), text)?)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let texts = [&output.stdout, &output.stderr].map(|raw| String::from_utf8_lossy(raw));
    let status = output.status;
    ensure!(status.success(), "{status}: {}", texts.join("\n"));
    Ok(())
}

#[test]
fn clients_authenticate_as_ticket_principal_before_and_after_keytab_rotation() -> Result<()> {
    let mut setup = Setup::start(&[])?;
    let tickets = setup.kdc.log_in("alice", Clock::Right, "10h")?;
    let alice = format!("alice@{REALM}");
    setup.kazoo(Clock::Right, &tickets, &["work", &alice, "/kazoo"])?;
    setup.java("bob", &["work", &format!("bob@{REALM}"), "/java"])?;

    // Rotate the service key. The server must use the new keytab at once, and reject tickets for the old key.
    let keytab = setup.kdc.file("zookeeper-localhost.keytab");
    setup.kdc.renew(SERVICE, &keytab)?;
    setup.kazoo(Clock::Right, &tickets, &["refused"])?;
    setup.logged("export the keytab again, or let the client log in again")?;
    let tickets = setup.kdc.log_in("alice", Clock::Right, "9h")?;
    setup.kazoo(Clock::Right, &tickets, &["work", &alice, "/kazoo-again"])?;
    setup.java("bob", &["work", &format!("bob@{REALM}"), "/java-again"])
}

#[test]
fn principals_map_to_user_names_by_apache_auth_to_local_rules() -> Result<()> {
    let mut setup = Setup::start(&[
        "kerberos.removeHostFromPrincipal=true",
        "kerberos.removeRealmFromPrincipal=true",
        "security.auth_to_local=RULE:[1:$1@$0](alice@.*)s/@.*/_a/ DEFAULT",
        "sessionRequireClientSASLAuth=true",
    ])?;
    let tickets = setup.kdc.log_in("alice", Clock::Right, "10h")?;
    setup.kazoo(Clock::Right, &tickets, &["work", "alice_a", "/kazoo"])?;
    setup.java("bob", &["work", "bob", "/java"])
}

#[test]
fn expired_ticket_clock_skew_and_foreign_realm_are_rejected_and_logged() -> Result<()> {
    let mut setup = Setup::start(&[])?;
    let expired = setup.kdc.log_in("alice", Clock::Slow, "10m")?;
    setup.kazoo(Clock::Slow, &expired, &["refused"])?;
    setup.logged(&format!("the ticket of alice@{REALM} expired"))?;
    let good = setup.kdc.log_in("alice", Clock::Slow, "10h")?;
    setup.kazoo(Clock::Slow, &good, &["refused"])?;
    setup.logged(&format!("the clock of alice@{REALM} differs by"))?;

    // A ticket for a service of the same name in another realm must be rejected.
    const OTHER: &str = "OTHER.ORG";
    let other = Kdc::start(OTHER)?;
    other.principal(SERVICE)?;
    user(&other, "eve", OTHER)?;
    let tickets = other.log_in("eve", Clock::Right, "10h")?;
    let address = setup.address()?;
    kazoo(&address, &other, Clock::Right, &tickets, &["refused"])?;
    setup.logged("the ticket is for zookeeper/localhost@OTHER.ORG")?;
    java(&address, &other, "eve", &["refused"])
}

/// The servers' Kerberos principal. On loopback, Apache uses the IP address as the host name.
const MEMBER: &str = "zkquorum/127.0.0.1";

#[test]
fn apache_and_quorate_peers_authenticate_with_kerberos_and_reject_non_members() -> Result<()> {
    let kdc = Kdc::start(REALM)?;
    let keytab = kdc.principal(MEMBER)?;
    let jaas = kdc.file("servers.jaas");
    let sections = ["QuorumServer", "QuorumLearner"];
    let sections = sections.map(|name| section(name, &keytab, &format!("{MEMBER}@{REALM}")));
    fs::write(&jaas, sections.concat())?;
    let mut extra = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"]
        .map(|key| format!("quorum.auth.{key}=true"))
        .to_vec();
    extra.push("quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST".to_owned());
    let settings = Settings {
        extra,
        properties: properties(&kdc, &jaas),
        ..Settings::default()
    };
    let kinds = [Kind::Apache, Kind::Quorate, Kind::Quorate];
    let mut ensemble = Ensemble::configured(&kinds, &settings)?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    cycle_leaders(&mut ensemble, "turn")?;

    // Server 3 must not be able to join with the service principal of another host, or with a user principal.
    for name in ["zkquorum/elsewhere", "eve"] {
        let stranger = kdc.principal(name)?;
        let text = section("QuorumServer", &keytab, &format!("{MEMBER}@{REALM}"))
            + &section("QuorumLearner", &stranger, &format!("{name}@{REALM}"));
        let other = kdc.file("stranger.jaas");
        fs::write(&other, text)?;
        ensemble.server(3)?.terminate()?;
        let mut properties = settings.properties.clone();
        properties.push(format!(
            "java.security.auth.login.config={}",
            other.display()
        ));
        ensemble.server(3)?.give_properties(&properties);
        ensemble.server(3)?.start()?;
        let kept_out = ensemble.server(3)?.wait_serving(Duration::from_secs(5));
        ensure!(kept_out.is_err(), "{name} was let in: {kept_out:?}");
    }
    Ok(())
}
