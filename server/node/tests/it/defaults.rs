//! Starts each documented default configuration, stores a secret below a protected znode, and tries every route, four-letter
//! word, opcode and file as a stranger. When run as root, it also tries them as another local account.

mod requests;

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use quorate_server::admin::{Access, ROUTES};
use quorate_server::net::client_port::FOUR_LETTER_WORDS;
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, Connection};
use quorate_testkit::pki::Authority;
use serde_json::Value;
use zk_wire::client::connect::session_password;
use zk_wire::client::{ConnectResponse, Request};
use zk_wire::data::perms;
use zk_wire::tenant::SESSION_KEY_PATH;
use zk_wire::{Acl, Id};

use crate::process::{Server, TIMEOUT, as_nobody, ask, free_ports, page, wait_for, word};
use crate::tenants::{anonymous, password_login, provision};

const SECRET: &str = "secret-value";
const SECRET_NAME: &str = "secret-name";
const SECRET_PATH: &str = "/vault/secret-name";

const QUERIES: [&str; 3] = ["", "?path=/vault", "?path=/vault/secret-name"];

/// The digest identity of `boss:pw`, which the stranger adds to the ACL of `/`.
const BOSS_ID: &str = "boss:Dj81ZYb3gmLJ6Y2x1IJVM0cwkhQ=";

/// Writes `text` as `zoo.cfg`, with its ports, addresses and paths replaced by ones that the test owns.
fn write_localized(dir: &Path, text: &str, extra: &str) -> PathBuf {
    let [client, admin, quorum, election] = free_ports();
    let is_replaced = |line: &&str| {
        let keys = [
            "clientPort",
            "admin.server",
            "server.",
            "quorumListenOnAllIPs",
        ];
        keys.iter().any(|key| line.starts_with(key))
    };
    let kept: Vec<&str> = text.lines().filter(|line| !is_replaced(line)).collect();
    let mut kept = kept
        .join("\n")
        .replace("=/", &format!("={}/", dir.display()));
    if text.contains("\nserver.1=") {
        kept += &format!("\nserver.1=127.0.0.1:{quorum}:{election}");
    }
    let file = dir.join("zoo.cfg");
    let addresses = format!(
        "clientPort={client}\nclientPortAddress=127.0.0.1\nadmin.serverPort={admin}\nadmin.serverAddress=127.0.0.1"
    );
    fs::write(&file, format!("{addresses}\n{kept}\n{extra}")).unwrap();
    file
}

fn start(dir: &Path, text: &str) -> Server {
    fs::set_permissions(dir, Permissions::from_mode(0o755)).unwrap();
    let mut server = Server::start(&write_localized(dir, text, ""));
    server.wait_serving();
    server
}

/// Returns the start of the response to each admin route, with `header` and each of the stranger's logins.
fn ask_routes(server: &Server, header: &str, owner: &mut Client) -> Vec<(String, Vec<u8>)> {
    let mut answers = Vec::new();
    for route in ROUTES {
        let path = route.path().replace("{file}", "page.js");
        let path = path.replace("{command}", "nosuch");
        // Keeps the owner's session alive, and its path among the busiest.
        owner.get(SECRET_PATH, true).unwrap();
        let queries = match path.ends_with("/stream") {
            true => &QUERIES[..1],
            false => &QUERIES[..],
        };
        for (login, query) in ["", "digest made:up", "digest boss:pw", "Bearer 00"]
            .into_iter()
            .flat_map(|login| queries.iter().map(move |query| (login, query)))
        {
            let login = match login {
                "" => String::new(),
                login => format!("Authorization: {login}\r\n"),
            };
            let head = format!(
                "{} {path}{query} HTTP/1.0\r\n{header}{login}\r\n",
                route.method
            );
            let mut stream = TcpStream::connect(&server.admin).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream.write_all(head.as_bytes()).unwrap();
            let (mut reader, mut answer) = (BufReader::new(stream), Vec::new());
            // A stream has no end. Its first event has everything that the later ones have.
            let is_endless = |answer: &[u8]| contains(answer, b"text/event-stream");
            while reader.read_until(b'\n', &mut answer).unwrap() > 0
                && !(is_endless(&answer) && contains(&answer, b"data:"))
            {
                if answer.ends_with(b"\r\n\r\n") && !is_endless(&answer) {
                    reader.read_to_end(&mut answer).unwrap();
                }
            }
            let is_refused = [b"401", b"403"]
                .iter()
                .any(|status| answer[9..12] == **status);
            assert!(
                is_refused || route.access != Access::Administrator,
                "{head}"
            );
            answers.push((head, answer));
        }
    }
    answers
}

/// Sends `request` in a new session, and returns the connection with everything that arrives before the reply.
fn send(server: &Server, request: &Request) -> (Connection, Vec<u8>) {
    let mut connection = Connection::connect(&server.client, None).unwrap();
    let answer = received(&mut connection, request);
    (connection, answer)
}

/// Returns the notifications and the reply that follow `request`, up to the end of the connection if the server closes it.
fn received(connection: &mut Connection, request: &Request) -> Vec<u8> {
    let mut answer = Vec::new();
    if connection.send(request).is_ok() {
        while let Ok(reply) = connection.read() {
            answer.extend(reply.body);
            if reply.xid != -1 {
                break;
            }
        }
    }
    answer
}

/// Returns the answers to every opcode, and the notifications that they bring when `owner` writes the secret again.
fn ask_opcodes(server: &Server, owner: &mut Client) -> Vec<(String, Vec<u8>)> {
    let mut answers = Vec::new();
    for path in ["/", "/vault", SECRET_PATH, "/vault/new", SESSION_KEY_PATH] {
        // The root is open, as it is on Apache.
        let all = requests::all(path).into_iter();
        for request in all.filter(|request| path != "/" || !request.op().is_write()) {
            let (mut connection, mut answer) = send(server, &request);
            if !request.op().is_write() {
                owner.set(SECRET_PATH, SECRET.as_bytes()).unwrap();
                answer.extend(received(&mut connection, &Request::Ping));
            }
            answers.push((format!("{request:?}"), answer));
            received(&mut connection, &Request::CloseSession);
        }
    }
    answers
}

/// Returns the files below `dir` that other accounts may read.
fn read_public_files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let (path, metadata) = (entry.path(), entry.metadata().unwrap());
        assert_eq!(metadata.permissions().mode() & 0o002, 0, "{path:?}");
        if metadata.is_dir() {
            files.extend(read_public_files(&path));
        } else if metadata.permissions().mode() & 0o004 != 0 {
            files.push((path.display().to_string(), fs::read(path).unwrap()));
        }
    }
    files
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

/// Returns what a stranger must not change.
fn state(server: &Server, owner: &mut Client) -> impl PartialEq + std::fmt::Debug + use<> {
    let (data, mut stat) = owner.get(SECRET_PATH, false).unwrap();
    // The owner itself writes the same data again.
    (stat.version, stat.mzxid, stat.mtime) = Default::default();
    let status = server.status().unwrap();
    let fields = ["config", "epoch", "protectsSessions"].map(|field| status[field].clone());
    let monitor = page(&server.admin, "/commands/monitor");
    let monitor: Value = serde_json::from_str(monitor.split_once("\r\n\r\n").unwrap().1).unwrap();
    let znodes = monitor["znode_count"].as_u64().unwrap();
    (
        data,
        stat,
        owner.get("/vault", false).unwrap(),
        fields,
        znodes,
    )
}

/// Runs all attempts against `server`, on which `owner` has created the secret.
fn check_secret_is_safe(server: &Server, dir: &Path, mut owner: Client) {
    owner.set(SECRET_PATH, SECRET.as_bytes()).unwrap();
    owner.get(SECRET_PATH, true).unwrap();
    let boss = Acl {
        perms: perms::ALL,
        id: Id::new("digest", BOSS_ID),
    };
    let named = Request::SetAcl {
        path: "/".into(),
        acl: Some(vec![boss, Acl::world(perms::ALL)]),
        version: -1,
    };
    anonymous(server).call(&named).unwrap();
    let before = state(server, &mut owner);

    let mut answers = ask_routes(server, "X-Forwarded-For: 192.0.2.1\r\n", &mut owner);
    answers.extend(as_nobody(|| ask_routes(server, "", &mut owner)).unwrap_or_default());
    // `stmk` waits for an argument.
    for name in FOUR_LETTER_WORDS
        .iter()
        .map(|word| word.name)
        .filter(|name| *name != "stmk")
    {
        answers.push((name.to_owned(), word(&server.client, name).into()));
    }
    answers.extend(ask_opcodes(server, &mut owner));
    answers.extend(read_public_files(dir));

    let session = owner.session().clone();
    for (question, answer) in answers {
        for secret in [SECRET.as_bytes(), SECRET_NAME.as_bytes(), &session.password] {
            let text = String::from_utf8_lossy(&answer);
            assert!(!contains(&answer, secret), "{question}: {text}");
        }
    }
    let guessed = ConnectResponse {
        password: session_password(session.session),
        ..session
    };
    assert!(
        Connection::connect(&server.client, Some(&guessed))
            .unwrap()
            .refused()
    );
    assert_eq!(state(server, &mut owner), before);
}

/// Checks a server on which the secret has an ACL of its own.
fn check_standalone(text: &str) {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), text);
    let mut owner = anonymous(&server);
    owner.log_in("digest", "owner", "pw").unwrap();
    owner.create_private("/vault").unwrap();
    owner.create_private(SECRET_PATH).unwrap();
    check_secret_is_safe(&server, dir.path(), owner);
}

#[test]
fn stranger_gets_nothing_from_the_debian_package() {
    check_standalone(include_str!("../../../../deploy/debian/zoo.cfg"));
}

#[test]
fn stranger_gets_nothing_from_the_plain_image() {
    check_standalone(include_str!("../../../../deploy/image/zoo.cfg"));
}

#[test]
fn stranger_gets_nothing_from_the_drop_in_images() {
    check_standalone(include_str!("../../../drop-in/src/tests/official.cfg"));
    check_standalone(include_str!("../../../drop-in/src/tests/bitnami.cfg"));
    check_standalone(include_str!("../../../drop-in/src/tests/confluent.cfg"));
}

/// The secret is an ephemeral znode with an open ACL, as client libraries create it. With Keeper's extensions, a stranger has
/// more opcodes.
#[test]
fn stranger_gets_nothing_from_a_tenant_of_the_operators_configuration() {
    let text = include_str!("../../../../operator/src/ensemble/build/zoo.cfg");
    let text = text.replace("DIGEST", "operator:AAAAAAAAAAAAAAAAAAAAAAAAAAA=");
    // A new ensemble has no recorded version of its members.
    let text = text.replace("quorate.members.version=200000007\n", "");
    for extra in ["", crate::keeper_extensions::ON] {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let authority = Authority::new("authority");
        for name in ["quorate-auth", "data"] {
            fs::create_dir(dir.join(name)).unwrap();
        }
        authority
            .sign("server", 2090)
            .write(&dir.join("quorate-auth/peer-key"));
        fs::write(dir.join("quorate-auth/peer-ca"), &authority.pem).unwrap();
        fs::write(dir.join("data/myid"), "1\n").unwrap();
        // The test takes the operator's steps through loopback.
        let config = write_localized(dir, &text, "quorate.admin.trustLoopback=true\n");
        let mut server = Server::start(&config);
        server.wait_read();
        wait_for("the bootstrap", || {
            let path = "/v1/bootstrap?ensembleId=uid-of-demo";
            let answer = ask(&server.admin, "POST", path, "Accept: */*");
            answer.starts_with("HTTP/1.1 2").then_some(())
        });
        server.wait_serving();
        provision(
            &server,
            "vault",
            password_login("vault", "digest", "pw", false),
        );
        server.terminate();

        let server = start(dir, &format!("{text}{extra}"));
        let mut owner = anonymous(&server);
        owner.log_in("digest", "zktenant.shop.vault", "pw").unwrap();
        owner.create(SECRET_PATH, b"", flags::EPHEMERAL).unwrap();
        check_secret_is_safe(&server, dir, owner);
    }
}
