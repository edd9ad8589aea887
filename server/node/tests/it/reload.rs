//! Tests that a running server reloads its runtime settings, and applies either all of them or none.

use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use serde_json::{Value, json};

use crate::process::{Server, free_ports, metric, page, wait_for, write_config};

/// A running server whose `zoo.cfg` the test can replace.
pub(crate) struct Setup {
    pub(crate) server: Server,
    file: PathBuf,
    ports: [u16; 2],
    pub(crate) dir: tempfile::TempDir,
}

impl Setup {
    pub(crate) fn start(lines: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ports = free_ports();
        let file = write_config(dir.path(), ports[0], ports[1], lines);
        let mut server = Server::start(&file);
        server.wait_serving();
        Self {
            server,
            file,
            ports,
            dir,
        }
    }

    /// Replaces `zoo.cfg` atomically by a rename, as the kubelet does.
    pub(crate) fn write(&self, lines: &str) {
        let aside = self.dir.path().join("aside");
        std::fs::create_dir_all(&aside).unwrap();
        let new = write_config(&aside, self.ports[0], self.ports[1], lines);
        let text = std::fs::read_to_string(&new).unwrap();
        let data = |dir: &Path| dir.join("data").display().to_string();
        let text = text.replace(&data(&aside), &data(self.dir.path()));
        std::fs::write(&new, text).unwrap();
        std::fs::rename(&new, &self.file).unwrap();
    }

    /// Waits until the `settings` field of the status equals `expected`.
    pub(crate) fn waits_for(&self, expected: &Value) {
        wait_for("the settings", || {
            let status = self.server.status()?;
            (status["settings"] == *expected).then_some(())
        });
    }

    fn word(&self, word: &str) -> String {
        crate::process::word(&self.server.client, word)
    }
}

#[test]
fn runtime_settings_reload_without_disconnecting_clients() {
    let setup = Setup::start("quorate.settings.revision=one\n");
    setup.waits_for(&json!({"revision": "one", "refused": null, "pending": []}));
    let mut first = Connection::connect(&setup.server.client, None).unwrap();
    assert!(setup.word("conf").contains("\nmaxClientCnxns=60\n"));
    setup.write(
        "quorate.settings.revision=two\nmaxClientCnxns=2\n4lw.commands.whitelist=conf\nsnapCount=9\n",
    );
    setup.waits_for(&json!({"revision": "two", "refused": null, "pending": ["snapCount"]}));
    assert!(setup.word("conf").contains("\nmaxClientCnxns=2\n"));
    assert!(setup.word("ruok").contains("not in the whitelist"));
    let _second = Connection::connect(&setup.server.client, None).unwrap();
    assert!(Connection::connect(&setup.server.client, None).is_err());
    assert_eq!(first.create("/a", b"", 0).unwrap().error, 0);
    assert_eq!(metric(&setup.server, "zk_settings_applied_total"), 1);
    assert_eq!(metric(&setup.server, "zk_settings_refused_total"), 0);
    let log = setup.server.log_text();
    let expected_line = "settings two: applied 4lw.commands.whitelist, maxClientCnxns of";
    assert!(log.contains(expected_line), "{log}");
    assert!(
        log.contains("these settings need a restart: snapCount"),
        "{log}"
    );
}

/// When a pod moves to another zone, its `zoo.cfg` gets the new zone but keeps its settings revision.
#[test]
fn availability_zone_change_is_reloaded_without_new_settings_revision() {
    let setup = Setup::start("quorate.settings.revision=one\nquorate.zone=a\n");
    let shows = |zone: &str| {
        wait_for("the zone on the page", || {
            let page = page(&setup.server.admin, "/v1/overview");
            let expected = format!(r#""zone":"{zone}""#);
            page.contains(&expected).then_some(())
        });
    };
    shows("a");
    setup.write("quorate.settings.revision=one\nquorate.zone=b\nquorate.zone.7=c\n");
    shows("b");
    setup.waits_for(&json!({"revision": "one", "refused": null, "pending": []}));
}

#[test]
fn reload_with_one_invalid_value_applies_no_setting_and_reports_error() {
    let setup = Setup::start("quorate.settings.revision=one\n");
    setup.write("quorate.settings.revision=two\nmaxCnxns=1\nmaxClientCnxns=many\n");
    let refused = wait_for("the refusal", || {
        let status = setup.server.status()?;
        let refused = &status["settings"]["refused"];
        let why = refused["error"].as_str()?.to_owned();
        assert_eq!(refused["revision"], "two");
        assert_eq!(status["settings"]["revision"], "one");
        Some(why)
    });
    for expected in ["maxClientCnxns", "many", "write for example"] {
        assert!(refused.contains(expected), "{refused}");
    }
    assert!(setup.word("conf").contains("\nmaxClientCnxns=60\n"));
    let _clients = [(); 2].map(|()| Connection::connect(&setup.server.client, None).unwrap());
    assert_eq!(metric(&setup.server, "zk_settings_refused_total"), 1);
    assert_eq!(metric(&setup.server, "zk_settings_applied_total"), 0);
    // Restoring the previous revision clears the error, as a new valid revision does.
    setup.write("quorate.settings.revision=one\n");
    setup.waits_for(&json!({"revision": "one", "refused": null, "pending": []}));
    setup.write("quorate.settings.revision=three\nmaxClientCnxns=7\n");
    setup.waits_for(&json!({"revision": "three", "refused": null, "pending": []}));
    assert!(setup.word("conf").contains("\nmaxClientCnxns=7\n"));
}

#[test]
fn config_without_revision_is_not_reloaded() {
    let setup = Setup::start("maxClientCnxns=5\n");
    let reloading = Setup::start("quorate.settings.revision=one\n");
    let status = setup.server.status().unwrap();
    assert_eq!(status["settings"], Value::Null);
    setup.write("quorate.settings.revision=two\nmaxClientCnxns=6\n");
    // Wait until a second server, which has a revision, has reloaded twice. By then the first would have reloaded too.
    for revision in ["two", "three"] {
        reloading.write(&format!("quorate.settings.revision={revision}\n"));
        reloading.waits_for(&json!({"revision": revision, "refused": null, "pending": []}));
    }
    assert!(setup.word("conf").contains("\nmaxClientCnxns=5\n"));
}

/// Returns the response of `GET /v1/log/level`.
fn levels(setup: &Setup) -> Value {
    let page = crate::process::page(&setup.server.admin, "/v1/log/level");
    let (_, body) = page.split_once("\r\n\r\n").unwrap();
    serde_json::from_str(body).unwrap()
}

#[test]
fn log_levels_reload_without_restart() {
    let setup = Setup::start("quorate.settings.revision=one\n");
    let start = levels(&setup);
    assert_eq!(
        (&start["source"], &start["secondsLeft"]),
        (&json!("start"), &Value::Null)
    );
    drop(Connection::connect(&setup.server.client, None).unwrap());
    assert!(!setup.server.log_text().contains(" DEBUG "));
    setup.write("quorate.settings.revision=two\nquorate.log.level=warn,quorate_server=debug\n");
    setup.waits_for(&json!({"revision": "two", "refused": null, "pending": []}));
    assert_eq!(
        levels(&setup),
        json!({"level": "warn,quorate_server=debug", "source": "settings", "secondsLeft": null})
    );
    drop(Connection::connect(&setup.server.client, None).unwrap());
    wait_for("a line of the level debug", || {
        setup.server.log_text().contains(" DEBUG ").then_some(())
    });
    setup.write("quorate.settings.revision=three\nquorate.log.level=warn,quorate_server=loud\n");
    let why = wait_for("the refusal", || {
        let status = setup.server.status()?;
        Some(status["settings"]["refused"]["error"].as_str()?.to_owned())
    });
    assert!(why.contains("\"quorate_server=loud\""), "{why}");
    setup.write("quorate.settings.revision=four\n");
    setup.waits_for(&json!({"revision": "four", "refused": null, "pending": []}));
    assert_eq!(levels(&setup), start);
}
