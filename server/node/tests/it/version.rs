//! Tests the version string that the four-letter words and the admin server report.

use zk_wire::APACHE_VERSION;

use crate::process::{Server, page, word};

#[test]
fn reported_version_has_apache_release_quorate_version_and_a_date() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let own = env!("CARGO_PKG_VERSION");
    let answer = word(&server.client, "srvr");
    let line = answer.lines().next().unwrap();
    let version = line.strip_prefix("Zookeeper version: ").unwrap();
    let (name, _) = version.split_once(", built on ").unwrap();
    assert_eq!(name, format!("{APACHE_VERSION}-quorate-{own}"));
    for (asked, before) in [
        ("stat", "Zookeeper version: "),
        ("envi", "zookeeper.version="),
        ("mntr", "zk_version\t"),
    ] {
        let answer = word(&server.client, asked);
        assert!(answer.contains(&format!("{before}{version}")), "{answer}");
    }
    let answer = page(&server.admin, "/commands/srvr");
    assert!(answer.contains(version), "{answer}");
}
