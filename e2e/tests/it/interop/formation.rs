//! Tests ensembles that store their membership on the data volume. They bootstrap on request, grow by joining servers
//! that are not yet members, and shrink. A stale disk must not bring back an old state.
//!
//! Like pods, all servers use the same ports, each on its own loopback address.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Process, four_letter, ports, quorate, wait_for};
use serde_json::{Value, json};

use super::LIMIT;

/// Observation period for a server that must not start serving.
const WATCHED: Duration = Duration::from_secs(4);

/// Timeout for an admin request.
const ANSWER_MAX: Duration = Duration::from_secs(40);

/// Maximum response size in bytes.
const ANSWER_LEN_MAX: u64 = 1 << 20;

const ENSEMBLE: &str = "formation-test";

/// The ports, which are the same for every server.
#[derive(Clone, Copy)]
struct Ports {
    client: u16,
    quorum: u16,
    election: u16,
    admin: u16,
}

/// A server that imitates a pod, with a volume and a process.
struct Pod {
    id: u8,
    ports: Ports,
    home: PathBuf,
    process: Option<Process>,
}

impl Pod {
    fn host(&self) -> Ipv4Addr {
        Ipv4Addr::new(127, 0, 0, self.id)
    }

    fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    fn line(&self) -> String {
        let Ports {
            client,
            quorum,
            election,
            ..
        } = self.ports;
        let (id, host) = (self.id, self.host());
        format!("server.{id}={host}:{quorum}:{election}:participant;{host}:{client}")
    }

    /// Writes `zoo.cfg` with the member lines in `list`, and starts the server.
    fn start(&mut self, list: &str) -> Result<()> {
        fs::create_dir_all(self.data())?;
        let (host, data) = (self.host(), self.data());
        let text = format!(
            "dataDir={data}\nclientPort={}\nclientPortAddress={host}\ntickTime=500\ninitLimit=20\n\
             syncLimit=10\n4lw.commands.whitelist=*\nadmin.serverAddress={host}\n\
             admin.serverPort={}\ndb.autocreate=false\nskipACL=yes\nquorate.admitUnlistedServers=true\n\
             quorate.ensembleId={ENSEMBLE}\nquorate.members.file={data}/members\n{list}\n",
            self.ports.client,
            self.ports.admin,
            data = data.display(),
        );
        let config = self.home.join("zoo.cfg");
        fs::write(&config, text)?;
        let mut command = quorate::command(&config, &[])?;
        command
            .env("QUORATE_POD_NAME", format!("zoo-{}", self.id - 1))
            .env("QUORATE_ID_BASE", "1")
            .env("QUORATE_POD_HOST", host.to_string())
            .current_dir(&self.home);
        self.process = Some(Process::start(&mut command, &self.home.join("server.log"))?);
        Ok(())
    }

    fn kill(&mut self) -> Result<()> {
        self.process.take().context("it does not run")?.kill()
    }

    fn mode(&self) -> Result<String> {
        four_letter::mode((self.host(), self.ports.client).into())
    }

    fn wait_mode(&self, modes: &[&str]) -> Result<String> {
        let waited = wait_for("a mode", START_LIMIT, || match self.mode() {
            Ok(mode) if modes.contains(&mode.as_str()) => Ok(mode),
            Ok(mode) => bail!("server {} is {mode}", self.id),
            Err(e) => bail!("server {}: {e}", self.id),
        });
        waited.with_context(|| {
            let process = self.process.as_ref();
            process.map_or_else(String::new, Process::log_tail)
        })
    }

    fn http(&self, head: &str, body: &str) -> Result<(u16, Value)> {
        let address: SocketAddr = (self.host(), self.ports.admin).into();
        let mut stream = TcpStream::connect_timeout(&address, LIMIT)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        write!(
            stream,
            "{head} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )?;
        let mut answer = Vec::new();
        stream.take(ANSWER_LEN_MAX).read_to_end(&mut answer)?;
        let answer = String::from_utf8_lossy(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").context("no HTTP answer")?;
        let code = head.split(' ').nth(1).context("no status")?.parse()?;
        let body = serde_json::from_str(body).with_context(|| format!("{code}: {body}"))?;
        Ok((code, body))
    }

    fn status(&self) -> Result<Value> {
        Ok(self.http("GET /v1/status", "")?.1)
    }

    fn wait_status(&self, what: &str, is: impl Fn(&Value) -> bool) -> Result<Value> {
        wait_for(what, START_LIMIT, || {
            let status = self.status()?;
            ensure!(is(&status), "{status}");
            Ok(status)
        })
    }

    fn form(&self, ensemble: &str) -> Result<(u16, Value)> {
        self.http(&format!("POST /v1/bootstrap?ensembleId={ensemble}"), "")
    }

    fn reconfig(&self, body: &Value) -> Result<(u16, Value)> {
        self.http("POST /v1/reconfig", &body.to_string())
    }

    fn version(&self) -> Result<String> {
        let status = self.status()?;
        let version = status.pointer("/config/version").and_then(Value::as_str);
        Ok(version.context("no version")?.to_owned())
    }
}

/// The test fixture: servers 1 to 4, indexed by id minus one.
struct PodFixture {
    pods: Vec<Pod>,
    directory: tempfile::TempDir,
}

impl PodFixture {
    fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let ports = Ports {
            client: ports::free()?,
            quorum: ports::free()?,
            election: ports::free()?,
            admin: ports::free()?,
        };
        let pod = |id: u8| Pod {
            id,
            ports,
            home: directory.path().join(format!("server-{id}")),
            process: None,
        };
        Ok(Self {
            pods: (1..=4).map(pod).collect(),
            directory,
        })
    }

    fn pod(&mut self, id: u8) -> Result<&mut Pod> {
        let found = self.pods.iter_mut().find(|pod| pod.id == id);
        found.context("no such pod")
    }

    fn list(&self, ids: &[u8]) -> String {
        let pods = self.pods.iter().filter(|pod| ids.contains(&pod.id));
        let lines: Vec<String> = pods.map(Pod::line).collect();
        lines.join("\n")
    }

    fn start(&mut self, ids: &[u8], list: &str) -> Result<()> {
        for id in ids {
            self.pod(*id)?.start(list)?;
        }
        Ok(())
    }

    fn kill(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            self.pod(*id)?.kill()?;
        }
        Ok(())
    }

    fn wait_serving(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            self.pod(*id)?.wait_mode(&["leader", "follower"])?;
        }
        Ok(())
    }

    /// Waits until each of these servers has stopped serving. They notice the loss of the quorum at different times.
    fn wait_ended(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            wait_for("the end of the lead", START_LIMIT, || {
                let mode = self.pod(*id).and_then(|pod| pod.mode());
                mode.map_or(Ok(()), |mode| bail!("it is {mode}"))
            })?;
        }
        Ok(())
    }

    /// Checks that none of these servers serves during the period `watched`.
    fn watch_idle(&mut self, ids: &[u8], watched: Duration) -> Result<()> {
        for id in ids {
            self.pod(*id)?.wait_status("a status", |_| true)?;
        }
        let began = Instant::now();
        while began.elapsed() < watched {
            for id in ids {
                if let Ok(mode) = self.pod(*id)?.mode() {
                    anyhow::bail!("server {id} is {mode}");
                }
            }
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Starts servers 1 to 3, bootstraps them through `POST /v1/bootstrap`, and waits until they serve.
    fn formed(&mut self) -> Result<()> {
        let list = self.list(&[1, 2, 3]);
        self.start(&[1, 2, 3], &list)?;
        self.watch_idle(&[1, 2, 3], Duration::from_secs(3))?;
        for id in 1..=3 {
            let pod = self.pod(id)?;
            ensure!(field(&pod.status()?, "history") == "lost");
            let (code, answer) = pod.form("another")?;
            let error = field(&answer, "error").as_str().unwrap_or_default();
            ensure!(
                code == 409 && error.contains("another") && error.contains(ENSEMBLE),
                "{code} {answer}"
            );
        }
        for id in 1..=3 {
            let (code, answer) = self.pod(id)?.form(ENSEMBLE)?;
            // Server 3 may refuse the bootstrap with 409, because it may already have joined the quorum of servers 1 and 2.
            ensure!(
                code == 200 && field(&answer, "bootstrapped") == true || id == 3 && code == 409
            );
        }
        self.wait_serving(&[1, 2, 3])?;
        for id in 1..=3 {
            let pod = self.pod(id)?;
            ensure!(field(&pod.status()?, "history") == "whole");
            let (code, answer) = pod.form(ENSEMBLE)?;
            ensure!(
                code == 200 && field(&answer, "bootstrapped") == true,
                "again: {answer}"
            );
        }
        Ok(())
    }

    fn write(&mut self, id: u8, path: &str) -> Result<()> {
        let pod = self.pod(id)?;
        let address = (pod.host(), pod.ports.client).into();
        let mut client = Client::connect(address, LIMIT)?;
        client.create(path, b"", PERSISTENT)?;
        client.close()?;
        Ok(())
    }

    fn has(&mut self, id: u8, path: &str) -> Result<()> {
        let pod = self.pod(id)?;
        let mut client = Client::connect((pod.host(), pod.ports.client).into(), LIMIT)?;
        client.sync()?;
        client.get(path, false)?;
        client.close()?;
        Ok(())
    }

    fn copy_of(&mut self, id: u8) -> Result<PathBuf> {
        let to = self.directory.path().join(format!("old-{id}"));
        copy(&self.pod(id)?.data(), &to)?;
        Ok(to)
    }

    fn put(&mut self, id: u8, from: &Path) -> Result<()> {
        let data = self.pod(id)?.data();
        fs::remove_dir_all(&data)?;
        copy(from, &data)
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").arg("-a").args([from, to]).status()?;
    ensure!(status.success(), "cp: {status}");
    Ok(())
}

fn joins(status: &Value) -> bool {
    field(status, "joining") == true && field(status, "serving") == true
}

/// Returns a field of a JSON object, or null if it is missing.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

#[test]
fn ensemble_keeps_data_through_bootstrap_join_leave_and_disk_loss() -> Result<()> {
    let mut fixture = PodFixture::new()?;
    fixture.formed()?;
    fixture.write(1, "/formed")?;

    // Start a fourth server that is not in the member list, and add it with a reconfiguration.
    let list = fixture.list(&[1, 2, 3]);
    fixture.start(&[4], &list)?;
    let four = fixture.pod(4)?;
    four.wait_status("a server that joins", joins)?;
    ensure!(four.mode()? == "follower");
    let (line, version) = (four.line(), four.version()?);
    let wrong = json!({"fromVersion": "77", "joining": [line]});
    let (code, answer) = fixture.pod(1)?.reconfig(&wrong)?;
    let error = field(&answer, "error").as_str().unwrap_or_default();
    ensure!(
        code == 409 && error.starts_with("BadVersion: "),
        "{code} {answer}"
    );
    let (code, _) = fixture
        .pod(1)?
        .reconfig(&json!({"joining": ["nonsense"]}))?;
    ensure!(code == 400);
    let change = json!({"fromVersion": version, "joining": [line], "leaving": []});
    let (code, answer) = fixture.pod(1)?.reconfig(&change)?;
    let members = field(&answer, "members").as_array().map(Vec::len);
    ensure!(code == 200 && members == Some(4), "{code} {answer}");
    let added = |s: &Value| {
        field(s, "joining") == false
            && field(field(s, "config"), "version") == field(&answer, "version")
    };
    fixture.pod(4)?.wait_status("a member", added)?;

    // Remove server 2 while it is down, so that it misses the change.
    fixture.kill(&[2])?;
    fixture.wait_serving(&[1, 3, 4])?;
    let (code, answer) = fixture.pod(4)?.reconfig(&json!({"leaving": [2]}))?;
    ensure!(code == 200, "{code} {answer}");
    let version = field(&answer, "version")
        .as_str()
        .context("no version")?
        .to_owned();
    let newer = format!(
        "{}\nquorate.members.version={version}",
        fixture.list(&[1, 3, 4])
    );
    fixture.write(4, "/without-2")?;
    fixture.start(&[2], &newer)?;
    let status = fixture.pod(2)?.wait_status("a server that joins", joins)?;
    ensure!(
        field(field(&status, "config"), "version") == version.as_str(),
        "{status}"
    );
    fixture.has(2, "/without-2")?;

    // Wipe the disk of server 3. It must not vote until a leader has synchronized it, and must vote afterwards.
    fixture.kill(&[3])?;
    fs::remove_dir_all(fixture.pod(3)?.data())?;
    fixture.start(&[3], &newer)?;
    fixture.wait_serving(&[3])?;
    let log = fs::read_to_string(fixture.pod(3)?.home.join("server.log"))?;
    let last = log.rsplit("the data directory is empty").next();
    let said = last.unwrap_or_default();
    ensure!(said.contains("may have lost data"), "{said}");
    ensure!(field(&fixture.pod(3)?.status()?, "history") == "whole");
    fixture.has(3, "/formed")?;
    fixture.kill(&[1])?;
    fixture.wait_serving(&[3, 4])?;
    fixture.write(3, "/without-1")?;
    // Killing server 4 leaves one voter of three (server 3) and the removed server 2. These two must not form a quorum.
    fixture.kill(&[4])?;
    fixture.wait_ended(&[2, 3])?;
    fixture.watch_idle(&[2, 3], WATCHED)
}

#[test]
fn removed_majority_restarted_on_old_data_cannot_form_quorum() -> Result<()> {
    let mut fixture = PodFixture::new()?;
    fixture.formed()?;
    fixture.write(1, "/of-three")?;
    fixture.kill(&[1, 2, 3])?;
    let old = [(2, fixture.copy_of(2)?), (3, fixture.copy_of(3)?)];
    let list = fixture.list(&[1, 2, 3]);
    fixture.start(&[1, 2, 3], &list)?;
    fixture.wait_serving(&[1, 2, 3])?;
    let (code, answer) = fixture.pod(1)?.reconfig(&json!({"leaving": [2, 3]}))?;
    // If the leader is among the removed servers, the response can be lost (504) although the change commits.
    ensure!([200, 504].contains(&code), "{code} {answer}");
    let one = |s: &Value| {
        field(field(s, "config"), "voters") == &json!([1]) && field(s, "role") == "leader"
    };
    fixture.pod(1)?.wait_status("a leader of one", one)?;
    let version = fixture.pod(1)?.version()?;
    fixture.write(1, "/of-one")?;
    fixture.kill(&[1, 2, 3])?;

    for (id, disk) in &old {
        fixture.put(*id, disk)?;
    }
    let newer = format!("{}\nquorate.members.version={version}", fixture.list(&[1]));
    fixture.start(&[2, 3], &newer)?;
    fixture.watch_idle(&[2, 3], WATCHED)?;
    fixture.start(&[1], &newer)?;
    for id in [2, 3] {
        fixture.pod(id)?.wait_status("a server that joins", joins)?;
        fixture.has(id, "/of-one")?;
    }
    ensure!(fixture.pod(1)?.mode()? == "leader");
    // Once server 1, the only voter, is down, the two removed servers must stop serving although their data is current.
    fixture.kill(&[1])?;
    for id in [2, 3] {
        wait_for("the end of the lead", START_LIMIT, || {
            let mode = fixture.pod(id).and_then(|pod| pod.mode());
            mode.map_or(Ok(()), |mode| bail!("it is {mode}"))
        })?;
    }
    fixture.watch_idle(&[2, 3], WATCHED)
}
