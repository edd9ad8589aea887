//! Tests that JVM flags in `java.env` and `zookeeper-env.sh`, next to `zoo.cfg`, are applied.

use crate::process::Server;
use crate::raw_client::Client;

#[test]
fn a_protection_in_a_file_of_apaches_scripts_is_applied() {
    for name in ["java.env", "zookeeper-env.sh"] {
        let dir = tempfile::tempdir().unwrap();
        // As an editor on Windows saves it.
        let text = "\u{feff}export SERVER_JVMFLAGS=\"-javaagent:/a.jar \\\r\n -Dzookeeper.enforce.auth.enabled=true\"\r\n\
                    JVMFLAGS=-Dzookeeper.enforce.auth.schemes=digest\r\n";
        std::fs::write(dir.path().join(name), text).unwrap();
        let server = Server::alone(dir.path(), "");
        let mut client = Client::connect(&server.client, None).unwrap();
        assert_eq!(client.get("/").unwrap(), Err(-124), "{name}");
        assert!(
            server
                .log_text()
                .contains(&format!("{name}: -javaagent: no effect"))
        );
    }
}
