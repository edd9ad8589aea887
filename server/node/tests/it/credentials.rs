//! Tests changing the superuser and SASL credentials at runtime, and that passwords never appear in any output.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_testkit::peers::Connection;
use quorate_testkit::pki::Authority;
use serde_json::json;
use sha1::{Digest, Sha1};
use zk_core::sasl::{self, Service};
use zk_core::{NONCE_LEN, Secret};
use zk_wire::client::Request;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::{Acl, Id};

use crate::ensemble::{configs, start_all};
use crate::process::{Server, ask, free_ports, quorate, run_refused, wait_for, word, write_config};
use crate::reload::Setup;

/// The setting that names the JAAS file with the SASL users.
const JAAS: &str = "java.security.auth.login.config";

/// The data of a znode that only the superuser may read.
const PROTECTED_DATA: &str = "for the few";

/// Hashes `user:password` into the form that the digest settings take.
fn digest(login: &str) -> String {
    let (user, _) = login.split_once(':').unwrap();
    format!("{user}:{}", STANDARD.encode(Sha1::digest(login)))
}

/// Connects and authenticates with the scheme `digest`.
fn log_in(server: &Server, login: &str) -> Connection {
    let mut client = Connection::connect(&server.client, None).unwrap();
    let request = Request::Auth {
        scheme: Some("digest".into()),
        auth: Some(Bytes::copy_from_slice(login.as_bytes())),
    };
    assert_eq!(client.call(&request).unwrap().error, 0);
    client
}

/// Reads `/a`, and returns its data or the error code.
fn reads(client: &mut Connection) -> Result<Bytes, i32> {
    client.get("/a").unwrap()
}

/// Whether the admin port returns the data of `/a` to a caller with this digest login.
fn is_shown(server: &Server, login: &str) -> bool {
    let header = format!("Authorization: digest {login}");
    let answer = ask(&server.admin, "GET", "/v1/znodes?path=/a", &header);
    let is_shown = answer.contains(PROTECTED_DATA);
    let status = if is_shown { "200" } else { "403" };
    assert!(
        answer.starts_with(&format!("HTTP/1.1 {status} ")),
        "{answer}"
    );
    is_shown
}

#[test]
fn superuser_digests_reload_without_disconnecting_clients() {
    let settings = |revision: &str, people: &str, operator: &[&str]| {
        let operator: Vec<String> = operator.iter().map(|login| digest(login)).collect();
        format!(
            "quorate.settings.revision={revision}\nquorate.operatorDigest={}\n\
             DigestAuthenticationProvider.superDigest={}\n",
            operator.join(", "),
            digest(people)
        )
    };
    let setup = Setup::start(&settings("one", "super:one", &["op:one"]));
    let taken = |revision: &str| {
        setup.waits_for(&json!({"revision": revision, "refused": null, "pending": []}));
    };
    let server = &setup.server;
    let mut people = log_in(server, "super:one");
    let mut operator = log_in(server, "op:one");
    let create = CreateRequest {
        path: "/a".into(),
        data: Some(Bytes::from_static(PROTECTED_DATA.as_bytes())),
        acl: Some(vec![Acl {
            perms: 31,
            id: Id::new("digest", "nobody:x"),
        }]),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    let op = CreateOp::Create;
    let created = people.call(&Request::Create { create, op }).unwrap();
    assert_eq!(created.error, 0);
    assert!(reads(&mut people).is_ok() && reads(&mut operator).is_ok());

    setup.write(&settings("two", "super:two", &["op:one", "op:two"]));
    taken("two");
    assert_eq!(reads(&mut people), Err(-102));
    assert!(reads(&mut operator).is_ok());
    for (login, may) in [
        ("super:one", false),
        ("super:two", true),
        ("op:one", true),
        ("op:two", true),
    ] {
        assert_eq!(reads(&mut log_in(server, login)).is_ok(), may, "{login}");
        assert_eq!(is_shown(server, login), may, "{login}");
    }

    setup.write(&settings("three", "super:two", &["op:two"]));
    taken("three");
    assert_eq!(reads(&mut operator), Err(-102));
    assert_eq!(reads(&mut log_in(server, "op:one")), Err(-102));
    assert!(reads(&mut log_in(server, "op:two")).is_ok());
    assert!(is_shown(server, "op:two") && !is_shown(server, "op:one"));
    let log = server.log_text();
    let expected_line =
        "settings two: applied DigestAuthenticationProvider.superDigest, quorate.operatorDigest of";
    assert!(log.contains(expected_line), "{log}");
}

/// Whether a SASL login with this user and password succeeds on a new connection.
fn sasl_succeeds(server: &Server, user: &str, password: &str) -> bool {
    let mut client = Connection::connect(&server.client, None).unwrap();
    let token = Bytes::new();
    let reply = client.call(&Request::Sasl { token }).unwrap();
    let challenge = zk_wire::jute::Reader::unlimited(reply.body).buffer();
    let challenge = challenge.unwrap().expect("SASL is configured");
    let password = Secret(password.to_owned());
    let random = [7; NONCE_LEN];
    let answer =
        sasl::Client::from_challenge(Service::CLIENTS, user, &password, &challenge, random);
    let token = answer.unwrap().token();
    let last = client.call(&Request::Sasl { token });
    last.is_ok_and(|reply| reply.error == 0)
}

/// Returns a JAAS section that configures `DigestLoginModule` with `options`.
fn section(name: &str, options: &str) -> String {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    format!("{name} {{\n {module}\n {options};\n}};\n")
}

/// Replaces a file atomically, so that the server never reads a partial write.
fn replace_file(path: &Path, text: &str) {
    let aside = path.with_extension("aside");
    std::fs::write(&aside, text).unwrap();
    std::fs::rename(aside, path).unwrap();
}

fn write_users(path: &Path, options: &str) {
    replace_file(path, &section("Server", options));
}

#[test]
fn sasl_users_reload_without_restart() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("jaas.conf");
    write_users(&users, "user_bob=\"old\"");
    let names = format!("{JAAS}={}\n", users.display());
    let setup = Setup::start(&format!("quorate.settings.revision=one\n{names}"));
    let server = &setup.server;
    assert!(sasl_succeeds(server, "bob", "old") && !sasl_succeeds(server, "bob", "new"));
    write_users(&users, "user_bob=\"new\" user_eve=\"hers\"");
    wait_for("the new password", || {
        sasl_succeeds(server, "bob", "new").then_some(())
    });
    assert!(sasl_succeeds(server, "eve", "hers") && !sasl_succeeds(server, "bob", "old"));
    // A syntax error in the JAAS file is reported, and the previous users stay valid.
    write_users(&users, "user_bob \"secret\"");
    let refused = wait_for("the refusal", || {
        let status = server.status()?;
        Some(status["settings"]["refused"]["error"].as_str()?.to_owned())
    });
    assert!(refused.contains("jaas.conf:3: expected ="));
    assert!(sasl_succeeds(server, "bob", "new"));
    // A changed SASL super password needs a restart, and holds back the changes to the users until then.
    let other = "SASLAuthenticationProvider.superPassword";
    setup.write(&format!(
        "quorate.settings.revision=two\n{names}{other}=x\n"
    ));
    write_users(&users, "user_bob=\"newer\"");
    setup.waits_for(&json!({"revision": "two", "refused": null, "pending": [other]}));
    assert!(sasl_succeeds(server, "bob", "new") && !sasl_succeeds(server, "super", "x"));
    setup.write(&format!("quorate.settings.revision=three\n{names}"));
    setup.waits_for(&json!({"revision": "three", "refused": null, "pending": []}));
    assert!(sasl_succeeds(server, "bob", "newer"));
}

#[test]
fn removed_user_cannot_log_in_although_zoo_cfg_is_not_reloaded() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("jaas.conf");
    write_users(&users, "user_bob=his user_eve=hers");
    let setup = Setup::start(&format!("{JAAS}={}\n", users.display()));
    let server = &setup.server;
    setup.write("maxClientCnxns=invalid\n");
    for (remaining, removed, password) in [("user_bob=his", "eve", "hers"), ("", "bob", "his")] {
        assert!(sasl_succeeds(server, removed, password));
        write_users(&users, remaining);
        wait_for("the removal", || {
            (!sasl_succeeds(server, removed, password)).then_some(())
        });
    }
}

#[test]
fn cli_logs_in_with_its_options_or_the_jaas_file_of_zkcli() {
    let dir = tempfile::tempdir().unwrap();
    let [jaas, password] = ["jaas.conf", "password"].map(|name| dir.path().join(name));
    let sections = [
        ("Server", "user_bob=his"),
        ("Client", "username=bob password=his"),
    ];
    replace_file(
        &jaas,
        &sections
            .map(|(name, options)| section(name, options))
            .concat(),
    );
    replace_file(&password, "\u{feff}his\r\n");
    let setup = Setup::start(&format!(
        "{JAAS}={}\nsessionRequireClientSASLAuth=true\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n",
        jaas.display()
    ));
    let flag = format!("-D{JAAS}={}", jaas.display());
    let turned_off = format!("{flag} -Dzookeeper.sasl.client=false");
    let from_file = format!(
        "--sasl-user=bob --sasl-password-file={}",
        password.display()
    );
    for (options, variable, expected) in [
        ("", ("CLIENT_JVMFLAGS", flag.as_str()), Ok("sasl: bob")),
        (&from_file, ("UNUSED", ""), Ok("sasl: bob")),
        (
            "--sasl-user=bob",
            ("QUORATE_SASL_PASSWORD", "his"),
            Ok("sasl: bob"),
        ),
        (
            "--sasl-user=bob",
            ("QUORATE_SASL_PASSWORD", "hers"),
            Err("the user or the password is wrong"),
        ),
        (
            "--sasl-user=bob",
            ("UNUSED", ""),
            Err("needs --sasl-password-file"),
        ),
        (
            "",
            ("CLIENT_JVMFLAGS", &turned_off),
            Err("failed to authenticate"),
        ),
    ] {
        let mut command = quorate();
        command
            .args(["cli", "-server", &setup.server.client])
            .envs([variable]);
        let output = command
            .args(options.split_whitespace())
            .arg("whoami")
            .output()
            .unwrap();
        let (part, text) = match expected {
            Ok(part) => (part, &output.stdout),
            Err(part) => (part, &output.stderr),
        };
        assert_eq!(output.status.success(), expected.is_ok(), "{output:?}");
        assert!(String::from_utf8_lossy(text).contains(part), "{output:?}");
    }
}

#[test]
fn password_files_reload_without_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (users, root) = (dir.path().join("users"), dir.path().join("super"));
    std::fs::create_dir(&users).unwrap();
    let write_user = |name: &str, password: &str| {
        std::fs::write(users.join(".new"), password).unwrap();
        std::fs::rename(users.join(".new"), users.join(name)).unwrap();
    };
    write_user("bob", "old\n");
    replace_file(&root, "one\n");
    let setup = Setup::start(&format!(
        "quorate.settings.revision=one\nquorate.sasl.usersDir={}\nquorate.superPasswordFile={}\n",
        users.display(),
        root.display()
    ));
    let server = &setup.server;
    assert!(sasl_succeeds(server, "bob", "old") && !sasl_succeeds(server, "bob", "new"));
    let create = CreateRequest {
        path: "/a".into(),
        data: Some(Bytes::new()),
        acl: Some(vec![Acl {
            perms: 31,
            id: Id::new("sasl", "bob"),
        }]),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    let (mut admin, op) = (log_in(server, "super:one"), CreateOp::Create);
    let created = admin.call(&Request::Create { create, op }).unwrap();
    assert_eq!(created.error, 0);
    assert!(reads(&mut admin).is_ok());

    write_user("eve", "hers");
    std::fs::remove_file(users.join("bob")).unwrap();
    replace_file(&root, "two");
    wait_for("the new passwords", || {
        let is_super = reads(&mut log_in(server, "super:two")).is_ok();
        (is_super && !sasl_succeeds(server, "bob", "old")).then_some(())
    });
    assert!(sasl_succeeds(server, "eve", "hers"));
    assert_eq!(reads(&mut admin), Err(-102));
}

#[test]
fn quorum_sasl_password_rotates_without_restart() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("peers.conf");
    let write = |password: &str| {
        let known = section("QuorumServer", &format!("user_peer=\"{password}\""));
        let own = format!("username=\"peer\" password=\"{password}\"");
        replace_file(&users, &(known + &section("QuorumLearner", &own)));
    };
    write("old");
    let configs = configs(dir.path());
    for config in &configs {
        let mut text = std::fs::read_to_string(config).unwrap();
        text += "quorate.settings.revision=one\nquorum.auth.enableSasl=true\n";
        text += "quorum.auth.learnerRequireSasl=true\nquorum.auth.serverRequireSasl=true\n";
        writeln!(text, "{JAAS}={}", users.display()).unwrap();
        std::fs::write(config, text).unwrap();
    }
    let mut servers = start_all(&configs);
    write("new");
    for server in &servers {
        wait_for("the new password", || {
            let expected_line = format!("applied {JAAS} of");
            server.log_text().contains(&expected_line).then_some(())
        });
    }
    // A restarted server knows only the new password, so it can rejoin only if the others accept that.
    servers.remove(2).kill();
    let mut back = Server::start(&configs[2]);
    back.wait_serving();
}

/// A substring of every password in `AllPasswordsSetup`, by which the tests detect a leak.
const HUSH: &str = "hush";

/// The admin port's pages that are searched for passwords, in addition to `COMMANDS`.
const PAGES: [&str; 6] = [
    "/",
    "/metrics",
    "/v1/status",
    "/v1/overview",
    "/v1/log/level",
    "/commands",
];

/// The admin commands, served below `/commands`, that are searched for passwords.
const COMMANDS: [&str; 18] = [
    "configuration",
    "connections",
    "dirs",
    "dump",
    "environment",
    "hash",
    "initial_configuration",
    "last_snapshot",
    "leader",
    "monitor",
    "observers",
    "server_stats",
    "stats",
    "system_properties",
    "voting_view",
    "watches",
    "watches_by_path",
    "zabstate",
];

const WORDS: [&str; 12] = [
    "conf", "cons", "dirs", "dump", "envi", "hash", "mntr", "srvr", "stat", "wchc", "wchp", "wchs",
];

/// The files and ports of a server that is configured with every kind of password.
struct AllPasswordsSetup {
    dir: tempfile::TempDir,
    ports: [u16; 3],
    users: PathBuf,
    audit: PathBuf,
}

impl AllPasswordsSetup {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new("authority");
        let signed = authority.sign("server", 2090);
        signed.write(&dir.path().join("server.pem"));
        std::fs::write(dir.path().join("ca.pem"), &authority.pem).unwrap();
        let users = dir.path().join("jaas.conf");
        write_users(&users, "user_bob=\"hush-bob\" user_eve='hush-eve'");
        Self {
            ports: free_ports(),
            users,
            audit: dir.path().join("audit.log"),
            dir,
        }
    }

    /// Writes the configuration, with `extra` lines.
    fn write(&self, extra: &str) -> PathBuf {
        let [client, admin, secure] = self.ports;
        let lines = format!(
            "secureClientPort={secure}\nsecureClientPortAddress=127.0.0.1\n\
             ssl.keyStore.location={dir}/server.pem\nssl.keyStore.password=hush-key\n\
             ssl.trustStore.location={dir}/ca.pem\nssl.trustStore.password=hush-trust\n\
             java.security.auth.login.config={users}\n\
             SASLAuthenticationProvider.superPassword=hush-sasl\n\
             DigestAuthenticationProvider.superDigest={people}\n\
             quorate.operatorDigest={operator}\n\
             audit.enable=true\nquorate.audit.file={audit}\nquorate.log.level=trace\n{extra}",
            dir = self.dir.path().display(),
            users = self.users.display(),
            audit = self.audit.display(),
            people = digest("super:hush-super"),
            operator = digest("op:hush-operator"),
        );
        write_config(self.dir.path(), client, admin, &lines)
    }
}

/// Asserts that `text` contains neither a password nor a password hash.
#[track_caller]
fn assert_no_password(what: &str, text: &str) {
    for hash in ["super:hush-super", "op:hush-operator"].map(digest) {
        let (_, hash) = hash.split_once(':').unwrap();
        assert!(!text.contains(hash), "{what} has the hash {hash}: {text}");
    }
    let line = text.lines().find(|line| line.contains(HUSH));
    assert_eq!(line, None, "{what}");
}

/// System properties with passwords, which the test passes in `SERVER_JVMFLAGS`.
const JVM_FLAGS: &str = "-Dzookeeper.ssl.quorum.keyStore.password=hush-quorum \
                           -Dzookeeper.ssl.quorum.trustStore.password='hush quorum' \
                           -Djavax.net.ssl.keyStorePassword=hush-java -Dzookeeper.snapCount=77";

/// Tries valid and invalid logins on the client and admin ports. Returns the admin port's responses.
fn try_logins(server: &Server) -> String {
    drop(log_in(server, "super:hush-super"));
    drop(log_in(server, "super:hush-wrong"));
    assert!(sasl_succeeds(server, "bob", "hush-bob"));
    assert!(!sasl_succeeds(server, "bob", "hush-wrong"));
    let nonsense = Request::Auth {
        scheme: Some("nonsense".into()),
        auth: Some(Bytes::from_static(b"hush")),
    };
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_ne!(client.call(&nonsense).unwrap().error, 0);
    let mut seen = String::new();
    for login in [
        "digest super:hush-super",
        "digest hush-alone",
        "nosuch me:hush",
        "hush",
    ] {
        let header = format!("Authorization: {login}");
        for path in [
            "/v1/znodes?path=/",
            "/commands/snapshot?streaming=false",
            "/commands/restore",
        ] {
            seen += &ask(&server.admin, "GET", path, &header);
        }
        seen += &ask(&server.admin, "POST", "/v1/leader/transfer", &header);
    }
    seen
}

#[test]
fn no_password_is_shown_anywhere() {
    let full = AllPasswordsSetup::new();
    let config = full.write("quorate.settings.revision=one\n");
    let mut server = Server::start_with(&config, &[("SERVER_JVMFLAGS", JVM_FLAGS)]);
    server.wait_serving();

    assert_no_password("an answer to a login", &try_logins(&server));

    // The error of a refused reload must not show a password, whether a password or another setting is invalid.
    for (bad, named) in [
        ("quorate.operatorDigest=hush-bad", "quorate.operatorDigest"),
        ("maxClientCnxns=many", "maxClientCnxns"),
        ("ssl.keyStore.passwordPath=/dev/null/x", "/dev/null/x"),
    ] {
        full.write(&format!("quorate.settings.revision=two\n{bad}\n"));
        let refused = wait_for(bad, || {
            let status = server.status()?;
            let why = status["settings"]["refused"]["error"].as_str()?;
            why.contains(named).then(|| why.to_owned())
        });
        assert_no_password(bad, &refused);
    }
    write_users(&full.users, "user_bob \"hush-bob\"");
    full.write("quorate.settings.revision=three\n");
    wait_for("the refusal of the users", || {
        let status = server.status()?;
        let why = status["settings"]["refused"]["error"].as_str()?;
        why.contains("jaas.conf").then_some(())
    });

    let token = std::fs::read_to_string(config.with_file_name("data").join("admin.token")).unwrap();
    let login = format!("Authorization: Bearer {}", token.trim());
    let as_administrator = |path: &str| ask(&server.admin, "GET", path, &login);
    for path in PAGES {
        assert_no_password(path, &as_administrator(path));
    }
    for command in COMMANDS {
        let answer = as_administrator(&format!("/commands/{command}"));
        assert!(answer.starts_with("HTTP/1.1 200 "), "{command}: {answer}");
        assert_no_password(command, &answer);
    }
    for asked in WORDS {
        assert_no_password(asked, &word(&server.client, asked));
    }
    let log = server.log.clone();
    assert!(server.terminate().success());
    let log = std::fs::read_to_string(log).unwrap();
    assert!(
        log.contains(" DEBUG ") && log.contains("are refused"),
        "{log}"
    );
    assert_no_password("the log", &log);
    let audit = std::fs::read_to_string(&full.audit).unwrap();
    assert!(audit.contains("user=super"), "{audit}");
    assert_no_password("the audit log", &audit);
}

#[test]
fn no_refusal_to_start_shows_a_password() {
    let full = AllPasswordsSetup::new();
    let mut said = String::new();
    for bad in [
        "quorate.operatorDigest=hush-bad",
        "quorate.operatorDigest=op:aHVzaA==,hush",
        "tickTime=none",
        "ssl.keyStore.type=BCFKS",
        "quorum.auth.enableSasl=true",
    ] {
        let output = run_refused(&full.write(&format!("{bad}\n")), &[]);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_ne!(text, "", "{bad}");
        write!(said, "{text}").unwrap();
    }
    assert_no_password("a refusal", &said);
}
