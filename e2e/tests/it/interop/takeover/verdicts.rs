//! Tests that `serve --check` reports a blocker exactly when replacing ZooKeeper with Quorate would affect clients.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Client, Process, apache, four_letter, ports, quorate, wait_for};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(60);

/// A standalone ZooKeeper whose working directory is `home`. Quorate replaces it from the working directory `elsewhere`.
struct Installation {
    directory: TempDir,
    address: SocketAddr,
    admin_port: u16,
    /// System properties that only ZooKeeper's process gets, as if from its service definition.
    service_options: Vec<String>,
    other_program: Option<TcpListener>,
}

type Edit = fn(&mut Installation) -> Result<()>;

/// Test cases: a name, an edit before ZooKeeper starts, an edit while it runs, and the blocker that
/// `serve --check` must report, if any.
const CASES: [(&str, Edit, Edit, Option<&str>); 12] = [
    ("plain", |_| Ok(()), |_| Ok(()), None),
    (
        "separate log",
        |it| it.add("dataLogDir=HOME/log"),
        |_| Ok(()),
        None,
    ),
    (
        "required login",
        |it| it.add("sessionRequireClientSASLAuth=true"),
        |_| Ok(()),
        None,
    ),
    (
        "harmless edit",
        |_| Ok(()),
        |it| it.add("autopurge.purgeInterval=1"),
        None,
    ),
    (
        "relative data",
        |it| it.add("dataDir=data"),
        |_| Ok(()),
        Some("set dataDir=/"),
    ),
    (
        "log directory removed from the file",
        |it| it.add("dataLogDir=HOME/log"),
        |it| it.add("dataLogDir=HOME/data"),
        Some("writes its log to"),
    ),
    (
        "changed port",
        |_| Ok(()),
        |it| it.add(&format!("clientPort={}", ports::free()?)),
        Some("would serve clients at"),
    ),
    (
        "taken admin port",
        |it| {
            it.other_program = Some(TcpListener::bind((Ipv4Addr::LOCALHOST, it.admin_port))?);
            it.service_options
                .push("zookeeper.admin.enableServer=false".to_owned());
            Ok(())
        },
        |_| Ok(()),
        Some("set admin.serverPort"),
    ),
    (
        "changed password",
        |_| Ok(()),
        |it| it.set_password("other"),
        Some("refuses the password"),
    ),
    (
        "login required by the service",
        |it| {
            it.service_options
                .push("zookeeper.sessionRequireClientSASLAuth=true".to_owned());
            Ok(())
        },
        |_| Ok(()),
        Some("requires a login"),
    ),
    (
        "limit that ZooKeeper ignores",
        |it| it.add("jute.maxbuffer=10000"),
        |_| Ok(()),
        Some("which ZooKeeper ignores"),
    ),
    (
        "too many sessions",
        |it| it.add("quorate.sessions.max=1"),
        |_| Ok(()),
        Some("raise quorate.sessions.max"),
    ),
];

impl Installation {
    fn new() -> Result<Self> {
        let mut it = Self {
            directory: tempfile::tempdir()?,
            address: (Ipv4Addr::LOCALHOST, ports::free()?).into(),
            admin_port: ports::free()?,
            service_options: Vec::new(),
            other_program: None,
        };
        for name in ["home", "elsewhere"] {
            fs::create_dir(it.path(name))?;
        }
        let jaas = format!(
            "java.security.auth.login.config={}",
            it.path("home/jaas.conf").display()
        );
        fs::write(
            it.path("home/java.env"),
            format!("SERVER_JVMFLAGS=-D{jaas}"),
        )?;
        it.service_options.push(jaas);
        it.set_password("secret")?;
        fs::write(it.path("home/zoo.cfg"), "")?;
        it.add(&format!(
            "tickTime=2000\ndataDir=HOME/data\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\n\
             admin.serverPort={}\nfips-mode=false\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            it.address.port(),
            it.admin_port
        ))?;
        Ok(it)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn add(&self, lines: &str) -> Result<()> {
        let config = self.path("home/zoo.cfg");
        let lines = lines.replace("HOME", &self.path("home").display().to_string());
        Ok(fs::write(
            &config,
            fs::read_to_string(&config)? + &lines + "\n",
        )?)
    }

    fn set_password(&self, password: &str) -> Result<()> {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        Ok(fs::write(
            self.path("home/jaas.conf"),
            format!("Server {{ {module} required user_app=\"{password}\"; }};"),
        )?)
    }

    fn quorate(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(quorate::binary()?);
        command.args(words).current_dir(self.path("elsewhere"));
        Ok(command)
    }

    /// Runs a `quorate cli` command, with a SASL login if `logs_in` is set, and returns whether it succeeds.
    fn client(&self, logs_in: bool, words: &[&str]) -> Result<bool> {
        let mut command = self.quorate(&["cli", "-server", &self.address.to_string()])?;
        command
            .args(logs_in.then_some("--sasl-user=app"))
            .env("QUORATE_SASL_PASSWORD", "secret");
        Ok(command.args(words).output()?.status.success())
    }

    /// Returns whether clients can read with a login, read without one, and write a large value.
    fn observe(&self) -> Result<[bool; 3]> {
        Ok([
            self.client(true, &["get", "/kept"])?,
            self.client(false, &["get", "/kept"])?,
            self.client(true, &["set", "/kept", &"x".repeat(50_000)])?,
        ])
    }

    /// Waits until the server has opened its ports, or has exited.
    fn wait_started(&self, server: &mut Process) -> Result<()> {
        wait_for("the server", LIMIT, || {
            let is_done = four_letter::mode(self.address).is_ok()
                || server.ended().is_ok_and(|status| status.is_some())
                || server
                    .said()
                    .is_ok_and(|log| log.contains("serving clients"));
            ensure!(is_done, "{}", server.log_tail());
            Ok(())
        })
    }
}

fn replace(before_start: Edit, while_running: Edit, blocker: Option<&str>) -> Result<()> {
    let mut it = Installation::new()?;
    before_start(&mut it)?;
    let config = it.path("home/zoo.cfg");
    let mut command = apache::command(&config, &it.service_options)?;
    let mut zookeeper =
        Process::start(command.current_dir(it.path("home")), &it.path("apache.log"))?;
    it.wait_started(&mut zookeeper)?;
    ensure!(
        it.client(true, &["create", "/kept"])?,
        "{}",
        zookeeper.log_tail()
    );
    let _session = Client::connect(it.address, LIMIT);
    let before = it.observe()?;
    while_running(&mut it)?;
    let check = it.quorate(&["serve", "--check"])?.arg(&config).output()?;
    let said = String::from_utf8(check.stdout)?;
    let blockers = said.split_once("Blocks:").map(|(_, blockers)| blockers);
    ensure!(
        check.status.success() == blocker.is_none()
            && blockers
                .unwrap_or_default()
                .contains(blocker.unwrap_or_default()),
        "{said}"
    );

    zookeeper.terminate()?;
    let mut server = Process::start(
        it.quorate(&["serve"])?.arg(&config),
        &it.path("quorate.log"),
    )?;
    it.wait_started(&mut server)?;
    let after = it.observe()?;
    ensure!(
        (after == before) == blocker.is_none(),
        "{before:?} before and {after:?} after:\n{said}\n{}",
        server.log_tail()
    );
    Ok(())
}

#[test]
fn check_blocks_exactly_the_replacements_that_clients_would_notice() -> Result<()> {
    (CASES.into_iter()).try_for_each(|(name, before_start, while_running, blocker)| {
        replace(before_start, while_running, blocker).context(name)
    })
}

#[test]
fn check_does_not_blame_a_password_that_zookeeper_refuses_because_of_fips_mode() -> Result<()> {
    let it = Installation::new()?;
    it.add("fips-mode=true")?;
    let config = it.path("home/zoo.cfg");
    let mut command = apache::command(&config, &it.service_options)?;
    let mut zookeeper = Process::start(&mut command, &it.path("apache.log"))?;
    it.wait_started(&mut zookeeper)?;
    let check = it.quorate(&["serve", "--check"])?.arg(&config).output()?;
    let said = String::from_utf8(check.stdout)?;
    ensure!(
        check.status.success() && said.contains("refuses all with fips-mode"),
        "{said}"
    );
    Ok(())
}
