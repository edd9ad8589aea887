//! Tests `quorate cli` and the `zk-client` library against a real server, including across a server restart.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use quorate_testkit::pki::Authority;
use rustix::process::{Pid, Signal, kill_process};
use zk_client::{Client, ConnectString, CreateMode, Options, State, WatchSelector};
use zk_wire::client::ErrorCode;
use zk_wire::{Acl, Id};

use crate::process::{
    Server, TIMEOUT, free_ports, metric, quorate, standalone, wait_for, write_config,
};

fn options(server: &str) -> Options {
    Options {
        connect: ConnectString::parse(server).unwrap(),
        timeout: Duration::from_secs(10),
        read_only: false,
        tls: None,
    }
}

fn open() -> Vec<Acl> {
    vec![Acl::world(31)]
}

#[test]
fn session_and_watches_survive_server_restart() {
    let dir = tempfile::tempdir().unwrap();
    let [client_port, admin] = free_ports();
    let config = write_config(dir.path(), client_port, admin, "");
    let mut server = Server::start(&config);
    server.wait_serving();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let address = format!("{}/below", server.client);
    let _inside = runtime.enter();
    let (root, _reported) = Client::start(options(&server.client));
    let (client, mut notices) = Client::start(options(&address));
    let create = |client: &Client, path: &str, mode| {
        let made = client.create(path, Some("x".into()), open(), mode);
        runtime.block_on(made).unwrap()
    };
    create(&root, "/below", CreateMode::Persistent);
    assert_eq!(create(&client, "/eph", CreateMode::Ephemeral), "/eph");
    create(&client, "/watched", CreateMode::Persistent);
    runtime.block_on(client.get_data("/watched", true)).unwrap();
    runtime.block_on(client.add_watch("/tree", true)).unwrap();
    let session = client.session().unwrap();

    server.kill();
    let mut server = Server::start(&config);
    server.wait_serving();
    assert!(runtime.block_on(client.wait_connected(TIMEOUT)));
    assert!(runtime.block_on(root.wait_connected(TIMEOUT)));
    assert_eq!(client.session(), Some(session));
    runtime.block_on(client.exists("/eph", false)).unwrap();
    let set = root.set_data("/below/watched", "y".into(), -1);
    runtime.block_on(set).unwrap();
    create(&root, "/below/tree", CreateMode::Persistent);
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last| *last != "NodeCreated /tree") {
        let next = tokio::time::timeout(TIMEOUT, notices.recv());
        let notice = runtime.block_on(next).unwrap().unwrap();
        let path = notice.path.as_deref().unwrap_or(notice.state);
        seen.push(format!("{} {path}", notice.kind).leak() as &str);
    }
    let want = [
        "None SyncConnected",
        "None Disconnected",
        "None SyncConnected",
        "NodeDataChanged /watched",
        "NodeCreated /tree",
    ];
    assert_eq!(seen, want);
    let none = runtime.block_on(client.remove_watches("/watched", WatchSelector::Data));
    assert!(none.unwrap_err().is(ErrorCode::NoWatcher));
    runtime.block_on(client.close()).unwrap();
    wait_for("the end of the client", || {
        (client.state() == State::Closed).then_some(())
    });
    let gone = runtime.block_on(root.exists("/below/eph", false));
    assert!(gone.unwrap_err().is(ErrorCode::NoNode));
}

/// Runs `quorate` with a pseudoterminal as its output, and returns what the terminal receives.
fn on_a_terminal(arguments: &[&str]) -> String {
    let (passes, shown) = try_on_a_terminal(arguments);
    assert!(passes, "{arguments:?}: {shown}");
    shown
}

fn try_on_a_terminal(arguments: &[&str]) -> (bool, String) {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut command = quorate();
    command.args(arguments).stdin(Stdio::null());
    command.stdout(terminal.slave.try_clone().unwrap());
    let status = command.stderr(terminal.slave.try_clone().unwrap()).status();
    // A marker ends the output, because the processes of other tests may have inherited the terminal.
    std::fs::File::from(terminal.slave)
        .write_all(b"\0")
        .unwrap();
    let mut shown = Vec::new();
    let mut master = BufReader::new(std::fs::File::from(terminal.master));
    master.read_until(0, &mut shown).unwrap();
    let shown = String::from_utf8_lossy(&shown).into_owned();
    (status.unwrap().success(), shown)
}

#[test]
fn control_characters_in_znodes_are_escaped_on_terminal_but_not_in_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _inside = runtime.enter();
    let (client, _notices) = Client::start(options(&server.client));
    let hostile = "first\n\u{1b}]0;title\u{7}\u{1b}[2J";
    let acl = vec![
        Acl::world(31),
        Acl {
            perms: 1,
            id: Id::new("digest", "\u{1b}[2J\n:hash"),
        },
    ];
    let made = client.create("/a", Some(hostile.into()), acl, CreateMode::Persistent);
    runtime.block_on(made).unwrap();
    for command in ["get", "getAcl"] {
        let arguments = ["cli", "-server", &server.client, command, "/a"];
        let shown = on_a_terminal(&arguments);
        assert!(shown.contains("\\u{1b}[2J"), "{command}: {shown:?}");
        assert!(!shown.contains(['\u{1b}', '\u{7}']), "{command}: {shown:?}");
        let piped = quorate().args(arguments).output().unwrap();
        let piped = String::from_utf8(piped.stdout).unwrap();
        assert!(piped.contains("\u{1b}[2J"), "{command}: {piped:?}");
    }
}

/// Runs `quorate cli` with `command`, and `typed` as its input. Returns the exit code, stdout and stderr.
pub(crate) fn cli(server: &Server, command: &[&str], typed: &str) -> (Option<i32>, String, String) {
    let mut child = quorate()
        .args(["cli", "-server", &server.client])
        .args(command)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(typed.as_bytes()).unwrap();
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    let [out, errors] = [output.stdout, output.stderr].map(|raw| String::from_utf8(raw).unwrap());
    (output.status.code(), out, errors)
}

#[test]
fn one_command_prints_its_result_on_standard_output_and_leaves_no_session() {
    let (server, _dir) = standalone("");
    let (code, out, errors) = cli(&server, &["create", "-e", "/mine"], "");
    assert_eq!((code, &*out, &*errors), (Some(0), "Created /mine\n", ""));
    let (code, _, errors) = cli(&server, &["get", "/mine"], "");
    assert_eq!(code, Some(1), "it went with its session: {errors}");
}

#[test]
fn invalid_number_or_base64_is_reported_and_script_continues() {
    let (server, _dir) = standalone("");
    let typed = "create /a x\nset -v many /a y\nset -b /a ###\nget /a\n";
    let (code, out, errors) = cli(&server, &[], typed);
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(out.ends_with("Created /a\nx\n"), "{out}");
    for refused in ["a number: many", "### is not valid base64"] {
        assert!(errors.contains(refused), "{errors}");
    }
}

#[test]
fn exit_ends_the_shell_like_quit() {
    let (server, _dir) = standalone("");
    let (code, out, errors) = cli(&server, &[], "create /a\nexit\ncreate /b\n");
    assert_eq!(code, Some(0), "{errors}");
    assert!(out.ends_with("Created /a\n"), "{out}");
}

#[test]
fn recursive_set_acl_prints_no_auth_for_each_denied_node() {
    let (server, _dir) = standalone("");
    let typed = "create /r\ncreate /r/a x world:anyone:r\ncreate /r/b\n\
                 create /r/c x world:anyone:r\n";
    assert_eq!(cli(&server, &[], typed).0, Some(0));
    let all = ["setAcl", "-R", "/r", "world:anyone:cdrwa"];
    let (code, out, _) = cli(&server, &all, "");
    assert_eq!(code, Some(1));
    let line = |path| format!("KeeperErrorCode = NoAuth for {path}\n");
    assert_eq!(out, line("/r/a") + &line("/r/c"));

    // The new ACL forbids listing, so the children cannot be reached.
    let (code, out, _) = cli(&server, &["setAcl", "-R", "/r", "world:anyone:a"], "");
    assert_eq!((code, out), (Some(1), line("/r")));
}

#[test]
fn delete_with_legacy_positional_version_checks_version() {
    let (server, _dir) = standalone("");
    assert_eq!(cli(&server, &["create", "/v"], "").0, Some(0));
    assert_eq!(cli(&server, &["delete", "/v", "7"], "").0, Some(1));
    assert_eq!(cli(&server, &["get", "/v"], "").0, Some(0));
    assert_eq!(cli(&server, &["delete", "/v", "0"], "").0, Some(0));
}

#[test]
fn unreachable_server_reports_connection_loss_and_exits_with_1() {
    let [port] = free_ports();
    let server = format!("127.0.0.1:{port}");
    let output = quorate()
        .args(["cli", "-server", &server, "ls", "/"])
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        errors.contains("KeeperErrorCode = ConnectionLoss for /\n"),
        "{errors}"
    );
    assert!(errors.contains(&server), "{errors}");
    assert!(output.stdout.is_empty());
    let waiting = quorate()
        .args([
            "cli",
            "-server",
            &server,
            "-timeout",
            "300",
            "-waitforconnection",
        ])
        .output()
        .unwrap();
    assert_eq!(waiting.status.code(), Some(1));
}

/// Starts a server with a TLS port, which it also returns. Writes the PEM files of all parties into `dir`.
fn with_tls(dir: &Path, authority: &Authority) -> (Server, u16) {
    let file = |name: &str| dir.join(name).display().to_string();
    for name in ["server", "client"] {
        let pem = dir.join(format!("{name}.pem"));
        authority.sign(name, 2090).write(&pem);
    }
    std::fs::write(file("ca.pem"), &authority.pem).unwrap();
    let stranger = Authority::new("stranger");
    std::fs::write(file("stranger.pem"), &stranger.pem).unwrap();
    let [client, secure, admin] = free_ports();
    let extra = format!(
        "secureClientPort={secure}\nsecureClientPortAddress=127.0.0.1\n\
         ssl.keyStore.location={}\nssl.trustStore.location={}\n",
        file("server.pem"),
        file("ca.pem")
    );
    let config = write_config(dir, client, admin, &extra);
    let mut server = Server::start(&config);
    server.wait_serving();
    (server, secure)
}

#[test]
fn tls_connection_needs_trusted_server_and_client_certificate() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("authority"));
    let file = |name: &str| dir.path().join(name).display().to_string();
    let (_server, secure) = with_tls(dir.path(), &authority);
    let run = |ca: &str, own: bool| {
        let mut command = quorate();
        command
            .args(["cli", "-server", &format!("127.0.0.1:{secure}"), "--tls-ca"])
            .arg(file(ca));
        if own {
            let pem = file("client.pem");
            command.args(["--tls-cert", &pem, "--tls-key", &pem]);
        }
        let output = command.args(["whoami"]).output().unwrap();
        let text = |raw: &[u8]| String::from_utf8_lossy(raw).into_owned();
        (
            output.status.code(),
            text(&output.stdout),
            text(&output.stderr),
        )
    };
    let (code, out, errors) = run("ca.pem", true);
    assert_eq!(code, Some(0), "{errors}");
    assert!(out.starts_with("Auth scheme: User\n"), "{out}");
    assert!(out.contains("x509: "), "{out}");
    let (code, _, errors) = run("stranger.pem", true);
    assert_eq!(code, Some(1));
    assert!(errors.contains("certificate"), "{errors}");
    let (code, _, _) = run("ca.pem", false);
    assert_eq!(code, Some(1), "the server wants a certificate");
    let (code, _, errors) = run("nowhere.pem", true);
    assert_eq!(code, Some(1));
    assert!(errors.contains("nowhere.pem"), "{errors}");
}

#[test]
fn tls_settings_of_zkcli_apply_from_the_variable_and_from_the_file() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("authority"));
    let file = |name: &str| dir.path().join(name).display().to_string();
    let (server, secure) = with_tls(dir.path(), &authority);
    let with_properties = |extra: &[String], in_file: bool| {
        let stores = [("key", "client.pem"), ("trust", "ca.pem")];
        let stores = stores.map(|(kind, name)| format!("ssl.{kind}Store.location={}", file(name)));
        let all = ["client.secure=true".to_owned()]
            .into_iter()
            .chain(stores)
            .chain(extra.to_vec());
        let all: Vec<String> = all
            .map(|property| format!("zookeeper.{property}"))
            .collect();
        let mut command = quorate();
        command.args(["cli", "-server", &format!("127.0.0.1:{secure}")]);
        if in_file {
            std::fs::write(file("client.properties"), all.join("\r\n")).unwrap();
            command.args(["-client-configuration", &file("client.properties")]);
        } else {
            command.env("CLIENT_JVMFLAGS", format!("-D{}", all.join(" -D")));
        }
        let output = command.arg("whoami").output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let untrusted = [format!("ssl.trustStore.location={}", file("stranger.pem"))];
    for in_file in [false, true] {
        assert!(with_properties(&[], in_file).contains("x509: "));
        assert!(with_properties(&untrusted, in_file).contains("certificate"));
    }
    server.kill();
    authority
        .sign_for("other.example.com", "server", 2090)
        .write(file("server.pem").as_ref());
    let mut server = Server::start(&dir.path().join("zoo.cfg"));
    server.wait_serving();
    assert!(with_properties(&[], false).contains("the server's certificate"));
    let unverified = ["ssl.hostnameVerification=false".to_owned()];
    assert!(with_properties(&unverified, false).contains("x509: "));
}

#[test]
fn client_does_not_connect_without_the_login_or_tls_that_its_script_may_set() {
    let (server, dir) = standalone("");
    let run = |script: &str, options: &str| {
        std::fs::write(dir.path().join("java.env"), script).unwrap();
        let mut command = quorate();
        command
            .current_dir(dir.path())
            .env("ZOOCFGDIR", ".")
            .env("CLIENT_JVMFLAGS", options);
        let output = command
            .args(["cli", "-server", &server.client, "whoami"])
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    for key in [
        "java.security.auth.login.config",
        "zookeeper.sasl.client",
        "zookeeper.client.secure",
    ] {
        let script = format!(". $ZOOCFGDIR/optional.sh\nx && CLIENT_JVMFLAGS=-D{key}=true");
        let (code, errors) = run(&script, "");
        assert!(
            code == Some(1) && errors.contains("java.env:2: only a shell"),
            "{key}: {errors}"
        );
        assert_eq!(run(&script, &format!("-D{key}=")).0, Some(0), "{key}");
    }
    let (code, errors) = run("CLIENT_JVMFLAGS=-Dzookeeper.client.secure=true\nfi", "");
    assert!(
        code == Some(1) && errors.contains("java.env:2: syntax error"),
        "{errors}"
    );
}

#[test]
fn common_mistakes_get_a_hint_on_a_terminal_and_zkclis_output_in_a_pipe() {
    let (server, _dir) = standalone("");
    cli(&server, &["create", "-p", "/a/b/c", "x"], "");
    assert_eq!(
        cli(&server, &["ls", "-R", "/a"], "").1,
        "/a\n/a/b\n/a/b/c\n"
    );
    for (line, hint) in [
        (r#"create /app {"a": 1}"#, "Quote data"),
        ("set /a hello world", "Quote data"),
        ("create /x/y", "create -p"),
        ("delete /a", "deleteall"),
        ("addWatch /a", "`watch PATH`"),
        ("craete /a", "Did you mean `create`?"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        let (_, shown) =
            try_on_a_terminal(&[&["cli", "-server", &server.client], &words[..]].concat());
        let (_, out, errors) = cli(&server, &words, "");
        assert!(
            shown.contains(hint) && !(out + &errors).contains(hint),
            "{line}: {shown}"
        );
    }
}

#[test]
fn help_of_a_command_needs_no_server() {
    let shown = on_a_terminal(&["cli", "-server", "127.0.0.1:1", "help", "create"]);
    assert!(shown.contains("Example: create -p"), "{shown}");
}

#[test]
fn watch_prints_the_changes_of_a_subtree_until_it_is_interrupted() {
    let (server, _dir) = standalone("");
    for (options, root, expected) in [
        (&[][..], "/text", "NodeCreated /text/"),
        (&["--json"], "/json", r#""path":"/json/"#),
    ] {
        let mut command = quorate();
        command
            .args(["cli", "-server", &server.client])
            .args(options)
            .args(["watch", root]);
        let mut watch = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(watch.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        if !options.is_empty() {
            assert_eq!(lines.next().unwrap(), r#"{"watching":"/json"}"#);
        }
        wait_for("the watch", || {
            (metric(&server, "watch_count") > 0).then_some(())
        });
        cli(&server, &["create", "-p", &format!("{root}/a")], "");
        let line = lines.nth(1).unwrap();
        assert!(line.contains(expected), "{line}");
        kill_process(Pid::from_child(&watch), Signal::INT).unwrap();
        assert!(watch.wait().unwrap().success());
        wait_for("the end of the watch", || {
            (metric(&server, "watch_count") == 0).then_some(())
        });
    }
}
