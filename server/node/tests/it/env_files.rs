//! Tests that JVM flags in the environment, and in the scripts next to `zoo.cfg`, are applied.

use quorate_testkit::peers::Connection;

use crate::process::{Server, free_ports, write_config};

#[test]
fn security_setting_in_apache_env_file_is_applied() {
    for name in ["java.env", "zookeeper-env.sh", "environment"] {
        let dir = tempfile::tempdir().unwrap();
        // The file has a byte order mark and CRLF line ends, as if saved on Windows.
        let text = "\u{feff}export SERVER_JVMFLAGS=\"-javaagent:/a.jar \\\r\n -Dzookeeper.enforce.auth.enabled=true\"\r\n\
                    JVMFLAGS=-Dzookeeper.enforce.auth.schemes=digest\r\n";
        std::fs::write(dir.path().join(name), text).unwrap();
        let server = Server::alone(dir.path(), "");
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(client.get("/").unwrap(), Err(-124), "{name}");
        assert!(
            server
                .log_text()
                .contains(&format!("{name}: -javaagent: no effect"))
        );
    }
}

#[test]
fn security_setting_in_java_or_kafka_env_var_is_applied() {
    for name in [
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "_JAVA_OPTIONS",
        "JAVA_OPTS",
        "KAFKA_OPTS",
    ] {
        let (dir, [client, admin]) = (tempfile::tempdir().unwrap(), free_ports());
        let flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";
        let config = write_config(dir.path(), client, admin, "");
        let mut server = Server::start_with(&config, &[(name, flags)]);
        server.wait_serving();
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(client.get("/").unwrap(), Err(-124), "{name}");
    }
}
