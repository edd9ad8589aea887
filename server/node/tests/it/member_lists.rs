//! Tests every way to configure the membership that Apache ZooKeeper's administrator guide shows. Each is started on an
//! empty data directory, on the resulting directory, and with an edited member list.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::{MemberLine, Role};

use crate::process::{Server, free_ports, run_refused};

/// The file that holds the `server.N` lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberListFile {
    /// The lines are in `zoo.cfg`.
    Static,
    /// The lines are in the named file next to `zoo.cfg`, which `dynamicConfigFile` points to.
    Dynamic(&'static str),
}

/// The expected result of starting the servers of a test case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The servers run as an ensemble.
    Members,
    /// The server runs in standalone mode.
    Alone,
    /// The servers refuse to start, with an error that contains this text.
    Refused(&'static str),
}
use Outcome::{Alone, Members, Refused};

struct Case {
    lines: MemberListFile,
    servers: usize,
    /// Whether the client port is in the `server.N` line instead of a `clientPort` setting.
    has_client: bool,
    /// Extra lines for `zoo.cfg`.
    zoo: &'static str,
    /// Extra lines for the file that holds the `server.N` lines.
    beside: &'static str,
    outcome: Outcome,
}

const GUIDE: MemberListFile = MemberListFile::Dynamic("zoo.cfg.dynamic");

const CASES: &[(&str, Case)] = &[
    ("static", one(MemberListFile::Static, false, "", Alone)),
    (
        "static, with the client port",
        one(
            MemberListFile::Static,
            true,
            "standaloneEnabled=false\n",
            Members,
        ),
    ),
    (
        "static, an ensemble of one",
        one(
            MemberListFile::Static,
            false,
            "standaloneEnabled=false\n",
            Members,
        ),
    ),
    (
        "static, reconfigurable",
        one(
            MemberListFile::Static,
            false,
            "standaloneEnabled=false\nreconfigEnabled=true\n",
            Members,
        ),
    ),
    (
        "static, three",
        Case {
            servers: 3,
            ..one(MemberListFile::Static, false, "", Members)
        },
    ),
    ("dynamic", one(GUIDE, false, "", Alone)),
    (
        "dynamic, an ensemble of one",
        one(GUIDE, true, "standaloneEnabled=false\n", Members),
    ),
    (
        "dynamic, reconfigurable",
        one(
            GUIDE,
            true,
            "standaloneEnabled=false\nreconfigEnabled=true\n",
            Members,
        ),
    ),
    (
        "dynamic, not reconfigurable",
        one(
            GUIDE,
            true,
            "standaloneEnabled=false\nreconfigEnabled=false\n",
            Members,
        ),
    ),
    (
        "dynamic, three, as the guide has it",
        Case {
            servers: 3,
            ..one(
                GUIDE,
                true,
                "standaloneEnabled=false\nreconfigEnabled=true\n",
                Members,
            )
        },
    ),
    (
        "dynamic, as a reconfiguration names it",
        one(
            MemberListFile::Dynamic("zoo.cfg.dynamic.100000000"),
            true,
            "standaloneEnabled=false\nreconfigEnabled=true\n",
            Members,
        ),
    ),
    (
        "dynamic, with a version in it",
        Case {
            beside: "version=100000000\n",
            ..one(GUIDE, true, "", Refused("version"))
        },
    ),
    (
        "both",
        one(
            GUIDE,
            true,
            "server.2=127.0.0.1:1:2\n",
            Refused("move the server lines into that file"),
        ),
    ),
];

const fn one(lines: MemberListFile, has_client: bool, zoo: &'static str, outcome: Outcome) -> Case {
    Case {
        lines,
        servers: 1,
        has_client,
        zoo,
        beside: "",
        outcome,
    }
}

/// The configuration files of the servers of a test case.
struct CaseFiles {
    configs: Vec<PathBuf>,
    /// The path and the original content of each file, for rewriting it.
    texts: Vec<(PathBuf, String)>,
}

impl CaseFiles {
    fn new(dir: &Path, case: &Case) -> Self {
        let ports: Vec<[u16; 4]> = (0..case.servers).map(|_| free_ports()).collect();
        let members: String = (1..)
            .zip(&ports)
            .map(|(id, [client, _, quorum, election])| {
                let line = MemberLine::new(id, *quorum, *election);
                match case.has_client {
                    true => format!("{}\n", line.with_client_port(*client)),
                    false => format!("{line}\n"),
                }
            })
            .collect();
        let members = format!("{members}{}", case.beside);
        let (mut configs, mut texts) = (Vec::new(), Vec::new());
        for (id, [client, admin, ..]) in (1..).zip(&ports) {
            let home = dir.join(format!("s{id}"));
            fs::create_dir_all(home.join("data")).unwrap();
            fs::write(home.join("data/myid"), format!("{id}\n")).unwrap();
            // `Server::start` finds the client port in this line even if it is commented out.
            let comment = if case.has_client { "# " } else { "" };
            let (dynamic, lines) = match case.lines {
                MemberListFile::Static => (None, members.clone()),
                MemberListFile::Dynamic(name) => {
                    let file = home.join(name);
                    let line = format!("dynamicConfigFile={}\n", file.display());
                    (Some((file, members.clone())), line)
                }
            };
            let text = format!(
                "tickTime=500\ninitLimit=20\nsyncLimit=10\ndataDir={}\n{comment}clientPort={client}\n\
                 admin.serverAddress=127.0.0.1\nadmin.serverPort={admin}\npreAllocSize=64\nsnapCount=2\n\
                 {}{lines}",
                home.join("data").display(),
                case.zoo,
            );
            let config = home.join("zoo.cfg");
            texts.extend(dynamic);
            texts.push((config.clone(), text));
            configs.push(config);
        }
        Self { configs, texts }
    }

    /// Rewrites the original files, discarding the servers' changes to them, and appends `more` to the member list.
    fn write(&self, more: &str) {
        for (path, text) in &self.texts {
            let has_members = text.lines().any(|line| line.starts_with("server."));
            let more = if has_members { more } else { "" };
            fs::write(path, format!("{text}{more}")).unwrap();
        }
    }

    /// Starts the servers, checks the znodes of the earlier rounds, creates those of this round, and stops the servers.
    fn run(&self, name: &str, outcome: Outcome, round: usize) {
        let mut servers: Vec<Server> = self.configs.iter().map(|c| Server::start(c)).collect();
        for server in &mut servers {
            let status = server.wait_serving();
            let alone = status["role"] == "standalone";
            assert_eq!(alone, outcome == Alone, "{name}: {status}");
        }
        let mut client = Connection::connect(&servers[0].client, None).unwrap();
        for before in 0..round {
            let found = client.get(&format!("/round-{before}")).unwrap();
            assert!(found.is_ok(), "{name}: round {before} is lost in {round}");
        }
        for n in 0..6 {
            // Six writes trigger a snapshot, which contains the membership.
            let path = format!("/round-{round}{}", "x".repeat(n));
            assert_eq!(client.create(&path, b"", 0).unwrap().error, 0, "{name}");
        }
        for server in servers {
            assert!(server.terminate().success(), "{name}");
        }
    }
}

fn check(name: &str, case: &Case) {
    let dir = tempfile::tempdir().unwrap();
    let written = CaseFiles::new(dir.path(), case);
    written.write("");
    if let Refused(why) = case.outcome {
        let output = run_refused(&written.configs[0], &[]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(why), "{name}: {said}");
        return;
    }
    written.run(name, case.outcome, 0);
    written.run(name, case.outcome, 1);
    written.write("");
    written.run(name, case.outcome, 2);
    // A dynamic file with a version in its name comes from a reconfiguration, and must not be edited by hand.
    let has_version = matches!(case.lines, MemberListFile::Dynamic(_)) && case.lines != GUIDE;
    if case.outcome == Members && !has_version {
        let [quorum, election] = free_ports();
        let observer = MemberLine::new(9, quorum, election).with_role(Role::Observer);
        written.write(&format!("{observer}\n"));
        written.run(name, case.outcome, 3);
    }
}

#[test]
fn every_documented_membership_config_starts_on_empty_and_existing_directory() {
    for (name, case) in CASES {
        check(name, case);
    }
}
