//! Tests `quorate serve --check`.

use std::fs;
use std::path::Path;

use quorate_testkit::peers::Connection;

use crate::process::{Server, free_ports, quorate, write_config};

fn check(dir: &Path) -> (bool, String) {
    let output = quorate()
        .args(["serve", "--check"])
        .arg(dir.join("zoo.cfg"))
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[test]
fn check_lists_settings_hides_passwords_and_creates_no_file() {
    let (dir, [client, admin]) = (tempfile::tempdir().unwrap(), free_ports());
    let lines = "SASLAuthenticationProvider.superPassword=hush\nfoo=1\n";
    write_config(dir.path(), client, admin, lines);
    fs::write(
        dir.path().join("environment"),
        "JAVA_OPTS=-Djute.maxbuffer=2000000",
    )
    .unwrap();
    let (passes, said) = check(dir.path());
    assert!(passes && !said.contains("hush"), "{said}");
    for part in [
        "-Djute.maxbuffer=2000000 (from environment)",
        "Ignored:\n",
        "foo: unknown key",
        "would start empty",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 0);

    for (lines, cause) in [
        ("ssl.ocsp=true", "not supported"),
        (
            "secureClientPort=1\nssl.clientAuth=none\nssl.keyStore.location=/missing.pem",
            "/missing.pem",
        ),
    ] {
        write_config(dir.path(), client, admin, lines);
        let (passes, said) = check(dir.path());
        let blockers = said.split_once("Blocks:\n").unwrap_or_default().1;
        assert!(!passes && blockers.contains(cause), "{said}");
    }
}

#[test]
fn check_blocks_on_a_log_without_a_snapshot_until_its_advice_is_followed() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    Connection::connect(&server.client, None)
        .unwrap()
        .create("/a", b"", 0)
        .unwrap();
    assert!(check(dir.path()).0, "a running server is no obstacle");
    server.terminate();
    // Keep only the logs. A data directory of ZooKeeper 3.4 looks like this until its first snapshot.
    for entry in fs::read_dir(dir.path().join("data/version-2"))
        .unwrap()
        .map(Result::unwrap)
    {
        if !entry.file_name().to_string_lossy().starts_with("log.") {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    let (passes, said) = check(dir.path());
    assert!(
        !passes && said.contains("set snapshot.trust.empty=true"),
        "{said}"
    );
    let [client, admin] = free_ports();
    write_config(dir.path(), client, admin, "snapshot.trust.empty=true");
    let (passes, said) = check(dir.path());
    assert!(
        passes && said.contains(" znodes, up to transaction 0x3"),
        "{said}"
    );
}

#[test]
fn relative_file_is_found_in_the_working_directory_or_else_beside_the_configuration() {
    let (dir, [client, admin]) = (tempfile::tempdir().unwrap(), free_ports());
    let config = write_config(
        &dir.path().join("conf"),
        client,
        admin,
        "java.security.auth.login.config=jaas.conf\n",
    );
    let check = || {
        let output = quorate()
            .args(["serve", "--check"])
            .arg(&config)
            .current_dir(&dir)
            .output()
            .unwrap();
        (
            output.status.success(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    let (passes, said) = check();
    assert!(
        !passes && said.contains("found neither") && said.contains("/conf/jaas.conf"),
        "{said}"
    );
    let valid =
        "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };";
    fs::write(config.with_file_name("jaas.conf"), valid).unwrap();
    assert!(check().0);
    fs::write(dir.path().join("jaas.conf"), valid).unwrap();
    fs::write(config.with_file_name("jaas.conf"), "Server {").unwrap();
    let (passes, said) = check();
    assert!(
        passes && said.contains("in the working directory, and not"),
        "{said}"
    );
}
