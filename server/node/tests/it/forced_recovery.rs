//! Tests recovery from the loss of a quorum, as the operator performs it for `kubectl quorate recover`. One server
//! restarts as the only voter of a membership with a higher version, and the others join it.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::MemberLine;

use crate::ensemble::wait_equal;
use crate::process::{Server, TIMEOUT, ask, free_ports, quorate, wait_for, write_config};

/// The version of the forced membership. Its epoch is far above all epochs that the servers have used.
const FORCED: &str = "quorate.members.version=1000200000000\n";

/// Three servers that, like pods, have distinct IP addresses and the same quorum and election ports.
struct Pods {
    dir: tempfile::TempDir,
    clients: [u16; 3],
    admins: [u16; 3],
    peers: [u16; 2],
}

impl Pods {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            clients: free_ports(),
            admins: free_ports(),
            peers: free_ports(),
        }
    }

    fn line(&self, id: usize) -> String {
        let [quorum, election] = self.peers;
        let (client, id) = (self.clients[id - 1], u8::try_from(id).unwrap());
        let line = MemberLine {
            host: [127, 0, 0, id].into(),
            ..MemberLine::new(id, quorum, election)
        };
        line.with_client_port(client).to_string()
    }

    fn home(&self, id: usize) -> PathBuf {
        self.dir.path().join(format!("s{id}"))
    }

    /// Starts a server with these members in its `zoo.cfg`.
    fn start(&self, id: usize, members: &[usize], version: &str) -> Server {
        let home = self.home(id);
        let lines: Vec<String> = members.iter().map(|id| self.line(*id)).collect();
        let extra = format!(
            "standaloneEnabled=false\nreconfigEnabled=true\ndb.autocreate=false\nquorate.ensembleId=e\n\
             quorate.admitUnlistedServers=true\n\
             quorate.members.file={}\n{version}{}\n",
            home.join("data/members").display(),
            lines.join("\n")
        );
        let config = write_config(&home, self.clients[id - 1], self.admins[id - 1], &extra);
        let (pod, host) = (format!("zoo-{}", id - 1), format!("127.0.0.{id}"));
        let variables = [
            ("QUORATE_POD_NAME", pod.as_str()),
            ("QUORATE_ID_BASE", "1"),
            ("QUORATE_POD_HOST", host.as_str()),
        ];
        Server::start_with(&config, &variables)
    }
}

fn write(server: &Server, path: &str) {
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create(path, b"v", 0).unwrap().error, 0, "{path}");
}

fn has(server: &Server, path: &str) -> bool {
    let mut client = Connection::connect(&server.client, None).unwrap();
    client.get(path).unwrap().is_ok()
}

/// Adds the voter in `line` by a reconfiguration, and returns the new config version.
fn add(leader: &Server, line: &str) -> u64 {
    let body = format!("{{\"joining\": [\"{line}\"]}}");
    let mut stream = TcpStream::connect(&leader.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(
        stream,
        "POST /v1/reconfig HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    version(leader)
}

fn version(server: &Server) -> u64 {
    let status = server.status().unwrap();
    let version = status["config"]["version"].as_str().unwrap();
    u64::from_str_radix(version, 16).unwrap()
}

/// Waits until a transaction log contains `path`. A server can apply a write that the two others have logged before it has
/// logged the write itself.
pub(crate) fn wait_in_log(data: &Path, path: &str) {
    wait_for("the write in the log", || {
        let mut files = fs::read_dir(data.join("version-2")).unwrap();
        let found = files.any(|file| {
            let file = file.unwrap();
            file.file_name().to_string_lossy().starts_with("log.")
                && String::from_utf8_lossy(&fs::read(file.path()).unwrap()).contains(path)
        });
        found.then_some(())
    });
}

fn wipe(data: &Path) {
    fs::remove_dir_all(data).unwrap();
}

#[test]
fn survivor_serves_after_forced_recovery_and_newer_server_rejoins_after_accept_loss_command() {
    let pods = Pods::new();
    let all = [1, 2, 3];
    let mut servers = all.map(|id| pods.start(id, &all, ""));
    for server in &servers {
        wait_for("the admin port", || TcpStream::connect(&server.admin).ok());
        wait_for("the bootstrap", || {
            let answer = ask(
                &server.admin,
                "POST",
                "/v1/bootstrap?ensembleId=e",
                "Accept: */*",
            );
            answer.starts_with("HTTP/1.1 200 ").then_some(())
        });
    }
    servers
        .iter_mut()
        .for_each(|server| drop(server.wait_serving()));
    write(&servers[0], "/before");
    wait_equal(&servers);
    wait_in_log(&pods.home(1).join("data"), "/before");
    servers.into_iter().for_each(Server::kill);
    // Servers 2 and 3 commit a write that server 1 lacks.
    let mut others = [2, 3].map(|id| pods.start(id, &all, ""));
    others
        .iter_mut()
        .for_each(|server| drop(server.wait_serving()));
    write(&others[0], "/later");
    others.into_iter().for_each(Server::kill);

    // Force server 1 to be the only voter. It must keep that membership after a restart with the old member list.
    let mut first = pods.start(1, &[1], FORCED);
    first.wait_serving();
    write(&first, "/after");
    let forced = version(&first);
    first.kill();
    let mut first = pods.start(1, &all, "");
    first.wait_serving();
    assert_eq!(version(&first), forced);

    // Server 2 has a write that server 1 lacks, and server 3 has lost its volume.
    wipe(&pods.home(3).join("data"));
    let mut second = pods.start(2, &[1], FORCED);
    let mut third = pods.start(3, &[1], FORCED);
    wait_for("the refusal", || {
        let status = second.status();
        status.filter(|s| s["blocker"]["reason"] == "conflict")
    });
    let data = pods.home(2).join("data");
    let accepted = quorate().arg("accept-loss").arg(data).output().unwrap();
    assert!(accepted.status.success(), "{accepted:?}");
    for server in [&mut second, &mut third] {
        let status = server.wait_serving();
        assert_eq!(status["leader"], 1, "{status}");
    }
    let servers = [first, second, third];
    wait_equal(&servers);
    for server in &servers {
        let found = ["/before", "/after", "/later"].map(|path| has(server, path));
        assert_eq!(found, [true, true, false]);
    }

    // Servers 2 and 3 become voters again, and remain voters after a restart.
    let versions = [2, 3].map(|id| add(&servers[0], &pods.line(id)));
    assert!(forced < versions[0] && versions[0] < versions[1]);
    servers.into_iter().for_each(Server::kill);
    let mut two = [2, 3].map(|id| pods.start(id, &all, ""));
    two.iter_mut()
        .for_each(|server| drop(server.wait_serving()));
    assert!(has(&two[0], "/after"), "two of three are a quorum");
}
