//! Tests the replacement of each older ZooKeeper release in place, and the way back: under load, with SASL for clients and
//! between servers, with both kinds of leader, and with that release's own client.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_lab::lab::{Lab, alarms};
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::client::{NO_AUTH, NO_NODE, create_op};
use quorate_testkit::peers::{Client, Kind, Settings, apache, files, programs, quorate};
use quorate_testkit::shell;
use zk_wire::client::request::NO_TTL;
use zk_wire::client::{CreateOp, CreateRequest, MultiOp, MultiResult, Request};
use zk_wire::{Acl, Stat};

use super::LIMIT;

/// Pause of a writer after each write.
const PAUSE: Duration = Duration::from_millis(10);

/// Number of writes between two steps, enough for a snapshot and a new log.
const BETWEEN: u64 = 150;

const UNIMPLEMENTED: i32 = -6;

const JAAS: &str = r#"
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="secret"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="app" password="secret"; };
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_peer="secret"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="peer" password="secret"; };
"#;

struct Replacement<'a> {
    lab: &'a mut Lab,
    is_3_4: bool,
    client_jars: PathBuf,
    /// The JVM option that names the JAAS file.
    login: String,
    /// Counter for unique znode names in [`Self::check_newer_operations`].
    next: u32,
}

fn create(path: &str, op: CreateOp) -> (CreateRequest, CreateOp) {
    let create = CreateRequest {
        path: path.to_owned(),
        data: Some("new".into()),
        acl: Some(vec![Acl::world(31)]),
        flags: if op == CreateOp::Container { 4 } else { 0 },
        ttl_ms: NO_TTL,
    };
    (create, op)
}

/// Apache leaves an empty log if it is stopped while it creates one, and older releases then do not start (ZOOKEEPER-2332).
fn remove_empty_logs(data_directory: &Path) -> Result<()> {
    for log in files::numbered(&data_directory.join("version-2"), "log.")? {
        if fs::metadata(&log)?.len() == 0 {
            fs::remove_file(log)?;
        }
    }
    Ok(())
}

impl Replacement<'_> {
    /// Runs a command in the older release's zkCli, with a SASL login.
    fn zkcli(&self, address: SocketAddr, words: &[&str]) -> Result<String> {
        let mut java = Command::new("java");
        java.args(apache::TEST_OPTIONS)
            .arg("-Dzookeeper.fips-mode=false")
            .arg(&self.login)
            .arg("-cp")
            .arg(self.client_jars.join("*"));
        java.args([
            "org.apache.zookeeper.ZooKeeperMain",
            "-server",
            &address.to_string(),
        ]);
        shell::run(java.args(words))
    }

    fn check_login(&mut self, id: u8) -> Result<()> {
        let address = self.lab.server(id)?.client_address();
        let refusal = Client::connect(address, LIMIT)?
            .get("/private", false)
            .err();
        ensure!(
            refusal.and_then(|error| error.code()) == Some(NO_AUTH),
            "the ACL is lost"
        );
        ensure!(
            self.zkcli(address, &["get", "/private"])?
                .contains("precious"),
            "the login fails"
        );
        Ok(())
    }

    /// Stops a server, and starts the implementation `kind` on its directory. With `empties`, the directory is wiped
    /// first, so that the server needs the leader's snapshot.
    fn restart(&mut self, id: u8, kind: Kind, empties: bool) -> Result<()> {
        let server = self.lab.server(id)?;
        if kind == Kind::Quorate && server.kind == Kind::Apache {
            let mut check = Command::new(quorate::binary()?);
            check.args(["serve", "--check"]).arg(server.config_path());
            shell::run(check.env("SERVER_JVMFLAGS", &self.login))?;
        }
        server.terminate()?;
        if empties {
            server.empty()?;
        } else if (server.kind, kind) == (Kind::Apache, Kind::Apache) {
            remove_empty_logs(&server.data_directory())?;
        }
        server.become_kind(kind)?;
        self.lab.ensemble.configure()?;
        self.lab.wait_writes(BETWEEN)?;
        self.lab.start_servers()?;
        self.lab.wait_writes(BETWEEN)
    }

    /// Restarts leaders until a server of the implementation `kind` is elected, and returns its id.
    fn elect(&mut self, kind: Kind) -> Result<u8> {
        for _ in 0..20 {
            let id = self.lab.ensemble.leader()?;
            match self.lab.server(id)?.kind {
                found if found == kind => return Ok(id),
                other => self.restart(id, other, false)?,
            }
        }
        bail!("no server of {} is elected", kind.name())
    }

    /// Sends operations that ZooKeeper 3.4 lacks through each server that can forward them, and checks
    /// that every server has the results.
    fn check_newer_operations(&mut self) -> Result<()> {
        let servers = &self.lab.ensemble.servers;
        let has_3_4 = self.is_3_4 && servers.iter().any(|server| server.kind == Kind::Apache);
        let mut written = Vec::new();
        for server in servers
            .iter()
            .filter(|server| server.kind == Kind::Quorate || !self.is_3_4)
        {
            self.next += 1;
            let [single, first, second] =
                ["single", "first", "second"].map(|name| format!("/{name}-{}", self.next));
            let mut client = Client::connect(server.client_address(), LIMIT)?;
            let mut call = |(create, op)| client.call(&Request::Create { create, op });
            let mut reply = call(create(&single, CreateOp::Create2))?;
            ensure!(
                reply.string_required("path")? == single
                    && Stat::decode(&mut reply)?.data_length == 3
            );
            let refusal = call(create("/missing/container", CreateOp::Container)).err();
            let expected = if has_3_4 { UNIMPLEMENTED } else { NO_NODE };
            ensure!(
                refusal.as_ref().and_then(|error| error.code()) == Some(expected),
                "{refusal:?}"
            );
            let (create, op) = create(&first, CreateOp::Create2);
            let results = client.multi(vec![
                MultiOp::Create { create, op },
                create_op(&second, b"new"),
            ])?;
            let has_stat = matches!(
                results.as_slice(),
                [MultiResult::Create2(..), MultiResult::Create(_)]
            );
            ensure!(has_stat || server.kind == Kind::Apache, "{results:?}");
            client.close()?;
            written.extend([single, first, second]);
        }
        for server in servers {
            let mut client = Client::connect(server.client_address(), LIMIT)?;
            client.sync()?;
            for path in &written {
                client
                    .get(path, false)
                    .with_context(|| format!("{path} on server {}", server.id))?;
            }
            client.close()?;
        }
        Ok(())
    }

    fn run(&mut self) -> Result<()> {
        let first = self.lab.server(1)?.client_address();
        self.zkcli(first, &["create", "/private", "precious", "sasl:app:cdrwa"])?;
        self.lab.wait_writes(BETWEEN)?;
        self.restart(3, Kind::Quorate, false)?;
        self.check_login(3)?;
        self.elect(Kind::Apache)?;
        self.restart(3, Kind::Quorate, true)?;
        self.check_newer_operations()
            .context("under ZooKeeper's leader")?;
        self.elect(Kind::Quorate)?;
        self.restart(1, Kind::Apache, true)?;
        self.check_newer_operations()
            .context("under Quorate's leader")?;
        self.restart(1, Kind::Quorate, false)?;
        self.restart(2, Kind::Quorate, false)?;
        self.check_newer_operations()
            .context("after the replacement")?;
        for id in self.lab.ensemble.restart_order()? {
            self.restart(id, Kind::Apache, false)?;
        }
        self.check_login(3)?;
        // Delete the protected znode, because the final comparison reads the trees without a login.
        Ok(Client::connect(first, LIMIT)?.delete("/private")?)
    }
}

fn settings(jaas: &Path) -> Settings {
    let extra = [
        "snapCount=100",
        "preAllocSize=64",
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "quorum.auth.enableSasl=true",
        "quorum.auth.learnerRequireSasl=true",
        "quorum.auth.serverRequireSasl=true",
        "fips-mode=false",
    ];
    Settings {
        extra: extra.map(str::to_owned).into(),
        properties: vec![format!(
            "java.security.auth.login.config={}",
            jaas.display()
        )],
        ..Settings::default()
    }
}

fn replace_and_go_back(release: &str, client: &str) -> Result<()> {
    let (jars, client_jars) = (
        apache::release_jars(release)?,
        apache::release_jars(client)?,
    );
    let jaas = tempfile::NamedTempFile::new()?;
    fs::write(&jaas, JAAS)?;
    Lab::on_loopback(&[Kind::Apache; 3], &settings(jaas.path()), 1)?.run(|lab| {
        for server in &mut lab.ensemble.servers {
            server.jars = Some(jars.clone());
        }
        lab.start_servers()?;
        let command = programs::migrating_with(&client_jars);
        let clients = Program::start(vec![("java", command)], &lab.ensemble.connect_string(), 3)?;
        lab.start_load(PAUSE)?;
        let mut replacement = Replacement {
            lab,
            is_3_4: release.starts_with("3.4."),
            client_jars,
            login: format!(
                "-Djava.security.auth.login.config={}",
                jaas.path().display()
            ),
            next: 0,
        };
        replacement.run()?;
        for program in clients {
            program.finish(|_| Ok(()))?;
        }
        lab.check()?;
        alarms::check_none(&lab.ensemble)
    })
}

#[test]
fn zookeeper_3_4_is_replaced_and_brought_back() -> Result<()> {
    // The clients of 3.4.13 and 3.4.14 cannot resolve a server's address on Java 14 or later.
    replace_and_go_back("3.4.14", "3.4.12")
}

#[test]
fn zookeeper_3_5_is_replaced_and_brought_back() -> Result<()> {
    replace_and_go_back("3.5.10", "3.5.10")
}

#[test]
fn zookeeper_3_6_is_replaced_and_brought_back() -> Result<()> {
    replace_and_go_back("3.6.4", "3.6.4")
}

#[test]
fn zookeeper_3_7_is_replaced_and_brought_back() -> Result<()> {
    replace_and_go_back("3.7.2", "3.7.2")
}

#[test]
fn zookeeper_3_8_is_replaced_and_brought_back() -> Result<()> {
    replace_and_go_back("3.8.4", "3.8.4")
}

#[test]
fn zookeeper_3_9_is_replaced_and_brought_back() -> Result<()> {
    replace_and_go_back(apache::VERSION, apache::VERSION)
}
