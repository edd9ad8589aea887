//! Tests client TLS with kazoo and Apache's Java client: identities, rejected certificates, and renewal under load.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Ensemble, Kind, Settings, ports, programs, wait_for};
use quorate_testkit::pki::Authority;
use tempfile::TempDir;

/// Timeout for the server to reload changed certificate files, or to log a rejection.
const NOTICE_LIMIT: Duration = Duration::from_secs(20);

/// One server with TLS on both of its ports, and the certificate files of its clients.
struct Setup {
    ensemble: Ensemble,
    directory: TempDir,
    authority: Authority,
    secure: String,
}

impl Setup {
    fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let authority = Authority::new("first authority");
        let port = ports::free()?;
        let at = directory.path().display();
        fs::write(
            directory.path().join("server.pem"),
            authority.key_store("server", 2090),
        )?;
        fs::write(directory.path().join("trusted.pem"), &authority.pem)?;
        fs::write(directory.path().join("authorities.pem"), &authority.pem)?;
        let settings = Settings {
            extra: vec![
                format!("secureClientPort={port}"),
                "client.portUnification=true".to_owned(),
                "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider"
                    .to_owned(),
                format!("ssl.keyStore.location={at}/server.pem"),
                format!("ssl.trustStore.location={at}/trusted.pem"),
            ],
            ..Settings::default()
        };
        Ok(Self {
            ensemble: Ensemble::start(Kind::Quorate, 1, &settings)?,
            directory,
            authority,
            secure: format!("127.0.0.1:{port}"),
        })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Builds the command for a TLS client program. `own` is its key store file, or `-` for none, and
    /// `what` is the action to run.
    fn command(&self, program: Command, address: &str, own: &str, what: &[&str]) -> Command {
        let mut program = program;
        program.arg(address).arg(self.file("authorities.pem"));
        if own == "-" {
            program.arg("-")
        } else {
            program.arg(self.file(own))
        };
        program.args(what);
        program
    }

    /// Waits until at least `times` lines of the server's log contain `part`.
    fn logged(&mut self, part: &str, times: usize) -> Result<()> {
        let log = self.ensemble.server(1)?.log_path();
        wait_for("a line of the log", NOTICE_LIMIT, || {
            let text = fs::read_to_string(&log)?;
            let found = text.lines().filter(|line| line.contains(part)).count();
            ensure!(found >= times, "no {part:?} in\n{text}");
            Ok(())
        })
    }
}

fn run(mut command: Command) -> Result<()> {
    let output = command.output()?;
    check(&output)
}

fn check(output: &Output) -> Result<()> {
    let texts = [&output.stdout, &output.stderr].map(|raw| String::from_utf8_lossy(raw));
    ensure!(
        output.status.success(),
        "{}: {}",
        output.status,
        texts.join("\n")
    );
    Ok(())
}

/// Replaces a file atomically, by writing a temporary file and renaming it.
fn replace(path: &Path, text: &str) -> Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, text)?;
    fs::rename(new, path)?;
    Ok(())
}

#[test]
fn tls_clients_authenticate_as_certificate_subject_for_acls() -> Result<()> {
    let mut setup = Setup::start()?;
    fs::write(
        setup.file("alice.pem"),
        setup.authority.key_store("alice", 2090),
    )?;
    fs::write(
        setup.file("bob.pem"),
        setup.authority.key_store("bob", 2090),
    )?;
    let unified = setup.ensemble.server(1)?.client_address().to_string();
    for address in [unified, setup.secure.clone()] {
        for (name, _) in programs::tls_commands()? {
            let path = format!("/{name}-{}", address.replace(':', "-"));
            let program = || -> Result<Command> {
                let found = programs::tls_commands()?
                    .into_iter()
                    .find(|(n, _)| *n == name);
                Ok(found.context("no such program")?.1)
            };
            let work = ["work", "CN=alice,O=Acme\\, Inc", &path];
            run(setup.command(program()?, &address, "alice.pem", &work))?;
            run(setup.command(program()?, &address, "bob.pem", &["denied", &path]))?;
        }
    }
    Ok(())
}

#[test]
fn bad_certificates_are_refused_and_the_log_says_why() -> Result<()> {
    let mut setup = Setup::start()?;
    let stranger = Authority::new("other authority");
    fs::write(
        setup.file("expired.pem"),
        setup.authority.key_store("old", 2021),
    )?;
    fs::write(setup.file("stranger.pem"), stranger.key_store("eve", 2090))?;
    let address = setup.secure.clone();
    for (own, reason) in [
        (
            "expired.pem",
            r#"the client certificate "CN=old,O=Acme\, Inc" expired at 2021-12-31"#,
        ),
        (
            "stranger.pem",
            r#""CN=eve,O=Acme\, Inc" was issued by "CN=other authority", which"#,
        ),
        (
            "-",
            "the client sent no certificate, which ssl.clientAuth=need requires",
        ),
    ] {
        for (_, program) in programs::tls_commands()? {
            // Restart the server first, because it aggregates the log messages of repeated rejections.
            setup.ensemble.server(1)?.terminate()?;
            setup.ensemble.start_all()?;
            setup.ensemble.wait_serving()?;
            let log = setup.ensemble.server(1)?.log_path();
            let before = fs::read_to_string(&log)?.matches(reason).count();
            run(setup.command(program, &address, own, &["refused"]))?;
            setup.logged(reason, before + 1)?;
        }
    }
    Ok(())
}

/// A client program that keeps writing until its standard input is closed.
struct Load {
    child: Child,
    output: BufReader<std::process::ChildStdout>,
}

impl Load {
    fn start(mut command: Command) -> Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("no output")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        ensure!(line.trim() == "ready", "{line}");
        Ok(Self { child, output })
    }

    /// Stops the client program, and returns its number of writes.
    fn finish(mut self) -> Result<u64> {
        drop(self.child.stdin.take());
        let mut text = String::new();
        self.output.read_to_string(&mut text)?;
        let status = self.child.wait()?;
        ensure!(status.success(), "{status}: {text}");
        let writes = text.trim().strip_prefix("writes ").context("no count")?;
        Ok(writes.parse()?)
    }
}

#[test]
fn certificates_and_authorities_are_renewed_while_clients_write() -> Result<()> {
    let mut setup = Setup::start()?;
    fs::write(
        setup.file("alice.pem"),
        setup.authority.key_store("alice", 2090),
    )?;
    let address = setup.secure.clone();
    let mut loads = Vec::new();
    for (name, program) in programs::tls_commands()? {
        let path = format!("/{name}");
        loads.push(Load::start(setup.command(
            program,
            &address,
            "alice.pem",
            &["load", &path],
        ))?);
    }
    let second = Authority::new("second authority");
    let (trusted, own) = (setup.file("trusted.pem"), setup.file("server.pem"));
    let both = format!("{}{}", setup.authority.pem, second.pem);
    replace(&trusted, &both)?;
    setup.logged("TLS: certificates renewed", 1)?;
    replace(&own, &second.key_store("server again", 2090))?;
    setup.logged("CN=server again", 1)?;
    replace(&trusted, &second.pem)?;
    setup.logged("TLS: certificates renewed", 3)?;
    // New connections now need a certificate from the new CA. The existing connections must be unaffected.
    fs::write(setup.file("bob.pem"), second.key_store("bob", 2090))?;
    replace(&setup.file("authorities.pem"), &second.pem)?;
    for (name, program) in programs::tls_commands()? {
        let work = ["work", "CN=bob,O=Acme\\, Inc", &format!("/{name}-bob")];
        run(setup.command(program, &address, "bob.pem", &work))?;
    }
    for (_, program) in programs::tls_commands()? {
        run(setup.command(program, &address, "alice.pem", &["refused"]))?;
    }
    for load in loads {
        let writes = load.finish()?;
        ensure!(writes > 100, "{writes} writes");
    }
    Ok(())
}
