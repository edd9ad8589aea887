//! Tests the audit log file: its content, its escaping, and that a stalled disk drops lines instead of blocking
//! requests.

use std::path::Path;

use quorate_testkit::peers::Connection;

use crate::process::{Server, ask, free_ports, metric, run_refused, wait_for, write_config};

/// The digest of `super:pw`.
const SUPER: &str = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

fn config(dir: &Path, file: &Path) -> std::path::PathBuf {
    let lines = format!(
        "audit.enable=true\nquorate.audit.file={}\n\
         DigestAuthenticationProvider.superDigest={SUPER}\n",
        file.display()
    );
    let [client, admin] = free_ports();
    write_config(dir, client, admin, &lines)
}

/// Returns the fields of each line of an audit log, without the time, the session and the user.
pub(crate) fn reported(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.lines().map(|line| {
        let (_, fields) = line.split_once(" audit: ").unwrap();
        let fields = fields.split('\t').filter(|f| !f.starts_with("session="));
        let fields: Vec<&str> = fields.filter(|f| !f.starts_with("user=")).collect();
        fields.join(" ")
    });
    lines.collect()
}

#[test]
fn audit_file_records_server_start_stop_and_successful_and_failed_creates() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let mut server = Server::start(&config(dir.path(), &file));
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 1).unwrap().error, 0);
    assert_eq!(client.create("/a", b"", 0).unwrap().error, -110);
    assert_eq!(client.create("/a\n\tx", b"", 0).unwrap().error, -8);
    assert!(server.terminate().success());
    assert_eq!(
        reported(&file),
        [
            "operation=serverStart result=success",
            "ip=127.0.0.1 operation=create znode=/a znode_type=ephemeral result=success",
            "ip=127.0.0.1 operation=create znode=/a znode_type=persistent result=failure",
            "ip=127.0.0.1 operation=create znode=/a\\n\\tx znode_type=persistent result=failure",
            "operation=serverStop result=invoked",
        ]
    );
}

#[test]
fn admin_port_audits_privileged_requests_and_failed_logins() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let mut server = Server::start(&config(dir.path(), &file));
    server.wait_serving();
    let login = "Authorization: digest me:secret";
    let (remote, remote_login) = ("Via: proxy", &format!("Via: proxy\r\n{login}"));
    for (method, path, header, status) in [
        ("POST", "/v1/log/level?level=info", "Accept: */*", 200),
        ("POST", "/v1/leader/transfer", login, 409),
        ("GET", "/commands/snap?streaming=false", remote_login, 403),
        (
            "GET",
            "/commands/snap?streaming=false",
            "Authorization: digest super:pw",
            200,
        ),
        ("GET", "/commands/snap", remote, 401),
        (
            "GET",
            "/v1/znodes?path=/",
            "Via: proxy\r\nAuthorization: nosuch me:s",
            401,
        ),
        ("GET", "/v1/znodes?path=/", login, 200),
        ("GET", "/v1/znodes?path=/", remote, 401),
        ("GET", "/metrics", "Accept: */*", 200),
    ] {
        let answer = ask(&server.admin, method, path, header);
        let expected = format!("HTTP/1.1 {status} ");
        assert!(answer.starts_with(&expected), "{method} {path}: {answer}");
    }
    assert!(server.terminate().success());
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("user=super\tip=127.0.0.1\toperation=snapshot"));
    assert!(!text.contains("secret") && !text.contains(":pw"), "{text}");
    assert_eq!(
        reported(&file)[1..7],
        [
            "ip=127.0.0.1 operation=setLogLevel result=success",
            "ip=127.0.0.1 operation=transferLead scheme=digest result=failure",
            "ip=127.0.0.1 operation=snapshot scheme=digest result=failure",
            "ip=127.0.0.1 operation=snapshot scheme=digest result=success",
            "ip=127.0.0.1 operation=snapshot result=failure",
            "ip=127.0.0.1 operation=authenticate scheme=nosuch result=failure",
        ]
    );
    assert!(reported(&file)[7].contains("serverStop"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn full_audit_disk_drops_lines_without_failing_requests() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start(&config(dir.path(), Path::new("/dev/full")));
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    wait_for("the lost lines", || {
        (metric(&server, "zk_audit_lines_lost_total") >= 2).then_some(())
    });
    assert_eq!(metric(&server, "zk_audit_lines_total"), 0);
    let log = server.log_text();
    assert_eq!(
        log.matches("cannot write the audit log").count(),
        1,
        "{log}"
    );
}

#[test]
fn unopenable_audit_file_fails_startup_with_path_and_remedy_in_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("no/such/audit.log");
    let output = run_refused(&config(dir.path(), &file), &[]);
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stderr);
    for expected in ["no/such/audit.log", "choose another quorate.audit.file"] {
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn newlines_and_tabs_in_login_cannot_inject_lines_or_fields_into_audit_or_server_log() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let lines = format!(
        "audit.enable=true\nquorate.audit.file={}\nensembleAuthName=right\nquorate.log.level=debug\n\
         authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n",
        file.display()
    );
    let server = Server::alone(dir.path(), &lines);
    for scheme in ["digest", "ensemble", "\nforged\tforged"] {
        let mut client = Connection::connect(&server.client, None).unwrap();
        let (scheme, auth) = (
            Some(scheme.to_owned()),
            Some("a\nforged\tforged=1:pw".into()),
        );
        let login = client.call(&zk_wire::client::Request::Auth { scheme, auth });
        if login.is_ok_and(|reply| reply.error == 0) {
            assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
        }
    }
    let log = server.log_text();
    assert!(server.terminate().success());
    let audit = std::fs::read_to_string(&file).unwrap();
    assert!(audit.contains("a\\nforged\\tforged"), "{audit}");
    for text in [log, audit] {
        assert!(
            !text.contains("\nforged") && !text.contains("\tforged"),
            "{text}"
        );
    }
}
