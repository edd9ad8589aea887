//! Configures and starts the servers of several sites on loopback. Every address in their settings has a port that the
//! test has reserved.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use quorate_admin::site::{REGISTRY_PATH, SURVEY_PATH, Survey};
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::write_member;
use serde_json::{Value, json};

use crate::process::{Server, TIMEOUT, wait_for, write_config};

/// The server ids of the first site. `WEST` has those of the second.
pub(super) const EAST: [u8; 3] = [11, 12, 13];
pub(super) const WEST: [u8; 2] = [1, 21];

pub(super) struct World {
    dir: tempfile::TempDir,
    pub(super) ports: BTreeMap<u8, Ports>,
}

impl World {
    pub(super) fn new() -> Self {
        let reserve = |id| (id, Ports::free().unwrap());
        let world = Self {
            dir: tempfile::tempdir().unwrap(),
            ports: EAST.into_iter().chain(WEST).map(reserve).collect(),
        };
        for id in world.ports.keys() {
            fs::create_dir_all(world.home(*id)).unwrap();
            // The secret files of the two sites differ in a trailing newline, which the servers must ignore.
            world.set_secret(
                *id,
                if EAST.contains(id) {
                    "shared"
                } else {
                    "shared\n"
                },
            );
        }
        world
    }

    pub(super) fn home(&self, id: u8) -> PathBuf {
        self.dir.path().join(format!("s{id}"))
    }

    pub(super) fn set_secret(&self, id: u8, secret: &str) {
        fs::write(self.home(id).join("secret"), secret).unwrap();
    }

    pub(super) fn line(&self, id: u8) -> String {
        let ports = self.ports[&id];
        ports
            .member_line(id)
            .with_client_port(ports.client)
            .to_string()
    }

    pub(super) fn members(&self, ids: &[u8]) -> String {
        ids.iter().map(|id| self.line(*id) + "\n").collect()
    }

    /// Returns the `zoo.cfg` lines with which the operator makes `id` the only voter after a forced recovery in `epoch`.
    pub(super) fn forced(&self, id: u8, epoch: u64) -> String {
        format!(
            "{}quorate.members.version={:x}\n",
            self.members(&[id]),
            forced_version(epoch)
        )
    }

    pub(super) fn seeds(&self, ids: &[u8]) -> String {
        let seed = |id| {
            format!(
                "127.0.0.1:{}:{}",
                self.ports[id].client, self.ports[id].admin
            )
        };
        format!(
            "quorate.site.seeds={}\n",
            ids.iter().map(seed).collect::<Vec<_>>().join(",")
        )
    }

    /// Writes the `zoo.cfg` of a server of a site, with `lines` at its end.
    pub(super) fn configure(&self, id: u8, lines: &str) -> PathBuf {
        let (home, own) = (self.home(id), self.ports[&id]);
        let admin_port =
            |(id, ports): (&u8, &Ports)| format!("quorate.site.adminPort.{id}={}\n", ports.admin);
        let admin_ports: String = self.ports.iter().map(admin_port).collect();
        let extra = format!(
            "reconfigEnabled=true\nquorate.members.file={0}/data/members\nquorate.site.secretFile={0}/secret\n\
             quorate.site.peerPorts={1}:{2}\n{admin_ports}{lines}",
            home.display(),
            own.quorum,
            own.election
        );
        write_config(&home, own.client, own.admin, &extra)
    }

    pub(super) fn start(&self, id: u8, lines: &str) -> Server {
        self.start_on("127.0.0.1", id, lines)
    }

    pub(super) fn start_on(&self, host: &str, id: u8, lines: &str) -> Server {
        let pod = format!("zoo-{}", id - 1);
        let variables = [
            ("QUORATE_POD_NAME", pod.as_str()),
            ("QUORATE_ID_BASE", "1"),
            ("QUORATE_POD_HOST", host),
        ];
        Server::start_with(&self.configure(id, lines), &variables)
    }

    /// Starts the voters `ids`, which have each other in `zoo.cfg`, and waits until they serve.
    pub(super) fn start_voters(&self, ids: &[u8], lines: &str) -> Vec<Server> {
        serving(
            ids.iter()
                .map(|id| self.start(*id, &(self.members(ids) + lines))),
        )
    }

    /// Starts the servers `ids` with only the given seeds, and waits until they serve.
    pub(super) fn start_standby(&self, ids: &[u8], seeds: &[u8]) -> Vec<Server> {
        let lines = self.seeds(seeds) + "db.autocreate=false\n";
        serving(ids.iter().map(|id| self.start(*id, &lines)))
    }

    /// Starts static members that belong to no site, like servers outside Kubernetes, and waits until they serve.
    pub(super) fn start_external(&self, ids: &[u8], lines: &str) -> Vec<Server> {
        serving(ids.iter().map(|id| {
            let lines = self.members(ids) + lines;
            Server::start(&write_member(&self.home(*id), *id, self.ports[id], &lines).unwrap())
        }))
    }
}

pub(super) fn forced_version(epoch: u64) -> u64 {
    (epoch + (1 << 16)) << 32
}

/// Starts all servers, and then waits until each serves.
pub(super) fn serving(servers: impl Iterator<Item = Server>) -> Vec<Server> {
    let mut servers: Vec<Server> = servers.collect();
    for server in &mut servers {
        server.wait_serving();
    }
    servers
}

/// Posts JSON to the admin port. Returns the status code and the body of the response.
pub(crate) fn post(server: &Server, path: &str, body: &Value) -> (u16, Value) {
    let (body, mut stream) = (body.to_string(), TcpStream::connect(&server.admin).unwrap());
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = "Host: localhost\r\nContent-Type: application/json\r\nConnection: close";
    write!(
        stream,
        "POST {path} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (
        head[9..12].parse().unwrap(),
        serde_json::from_str(body).unwrap(),
    )
}

pub(super) fn survey(server: &Server, check_reachability: bool) -> Survey {
    wait_for("a survey", || {
        let (status, body) = post(
            server,
            SURVEY_PATH,
            &json!({"checkReachability": check_reachability}),
        );
        (status != 503).then(|| serde_json::from_value(body).unwrap())
    })
}

/// Builds a site registry in which each site has its servers on 127.0.0.1.
pub(super) fn registry(lineage: &str, sites: &[(&str, &[u8])]) -> Value {
    let record = |(name, ids): &(&str, &[u8])| {
        let servers: BTreeMap<u8, &str> = ids.iter().map(|id| (*id, "127.0.0.1")).collect();
        (
            (*name).to_owned(),
            json!({"firstId": ids[0], "votes": true, "servers": servers}),
        )
    };
    json!({"lineage": lineage, "sites": sites.iter().map(record).collect::<BTreeMap<_, _>>()})
}

/// Creates the site registry through the first of `servers`, and waits until all have saved it in `quorate.site`.
pub(super) fn register(world: &World, servers: &[&Server], registry: &Value) {
    let write = json!({"fromVersion": null, "registry": registry});
    let (status, body) = post(servers[0], REGISTRY_PATH, &write);
    assert_eq!(status, 200, "{body}");
    for server in servers {
        let id = server.status().unwrap()["serverId"].as_u64().unwrap();
        let file = world.home(id.try_into().unwrap()).join("data/quorate.site");
        wait_for("the saved registry", || file.exists().then_some(()));
    }
}

/// Returns the config version in a status page.
pub(super) fn version(status: &Value) -> u64 {
    u64::from_str_radix(status["config"]["version"].as_str().unwrap(), 16).unwrap()
}

/// Waits until a server has a `peerFailures` entry that contains `text`, and returns its status.
pub(super) fn wait_failure(server: &Server, text: &str) -> Value {
    wait_for(text, || {
        server
            .status()
            .filter(|s| s["peerFailures"].to_string().contains(text))
    })
}

pub(crate) fn create(server: &Server, path: &str) {
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create(path, b"v", 0).unwrap().error, 0, "{path}");
}

/// Whether the znode exists. Opening the session is a write, so the server has applied all earlier ones.
pub(crate) fn has(server: &Server, path: &str) -> bool {
    let mut client = Connection::connect(&server.client, None).unwrap();
    client.get(path).unwrap().is_ok()
}
