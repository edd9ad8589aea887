//! Tests the probes, status and metrics of a server that is still loading its data directory.

use std::net::TcpStream;

use crate::process::{Server, free_ports, page, wait_for, write_config};

#[test]
fn loading_server_is_live_but_not_ready_and_reports_no_zxid() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let config = write_config(dir.path(), client, admin, "quorate.ensembleId=orders\n");
    let files = dir.path().join("data/version-2");
    std::fs::create_dir(&files).unwrap();
    // The snapshot is a FIFO without a writer, so loading it blocks forever.
    let snapshot = files.join("snapshot.1");
    nix::unistd::mkfifo(&snapshot, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut server = Server::start(&config);
    wait_for("the admin port", || TcpStream::connect(&server.admin).ok());

    let ask = |path: &str| page(&server.admin, path);
    assert!(ask("/livez").starts_with("HTTP/1.1 200 "));
    let how_far = "reading the data directory: 0 znodes and 0 transactions so far";
    for path in ["/readyz", "/v1/status", "/commands/ruok", "/v1/overview"] {
        let answer = ask(path);
        assert!(answer.starts_with("HTTP/1.1 503 "), "{path}: {answer}");
        assert!(answer.contains(how_far), "{path}: {answer}");
    }
    let status = server.status().unwrap();
    assert_eq!(status["ensembleId"], "orders");
    assert!(status["instanceId"].is_string(), "{status}");
    assert!(status["instanceId"].is_string(), "{status}");
    assert_eq!(status.get("zxidLogged"), None, "nobody knows it yet");
    let metrics = ask("/metrics");
    assert!(metrics.contains("\nzk_serving 0\n"), "{metrics}");
    assert!(!metrics.contains("zk_zxid_logged"), "{metrics}");
    assert!(TcpStream::connect(&server.client).is_err());

    server.kill();
    std::fs::remove_file(&snapshot).unwrap();
    server = Server::start(&config);
    assert_eq!(server.wait_serving()["ensembleId"], "orders");
}
