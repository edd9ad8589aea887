//! Runs the tests of the Go client `github.com/go-zookeeper/zk` from its module.
//!
//! The tests start one or three servers with `$ZOOKEEPER_BIN_PATH/zkServer.sh start-foreground zoo.cfg`.
//! `suites/go/zkServer.sh` forwards that call to the server under test.
//!
//! The client parses the build date in the `srvr` response only in the format of 3.5 and 3.6 (`10/08/2019`), and its
//! tests use `srvr` to wait for servers. Against any 3.9 server, including Apache's, no integration test would reach
//! its first request. The tested copy is therefore patched to also accept the 3.9 format (`2026-01-27`), and is
//! otherwise unmodified.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::sources;
use quorate_testkit::peers::apache;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use quorate_testkit::tools;
use serde_json::Value;

use super::result::{TestResult, TestResults};
use super::workspace::SuiteWorkspace;

const MODULE: &str = "github.com/go-zookeeper/zk@v1.0.4";

/// Timeout for the whole suite. Some tests wait for session timeouts and elections; the suite takes two to five
/// minutes.
const LIMIT: Duration = Duration::from_secs(900);

/// Replacements in the client's `flw.go` that make it accept the 3.9 date format as well.
const DATES: [(&str, &str); 2] = [
    (
        r"(\d\d/\d\d/\d\d\d\d \d\d:\d\d",
        r"((?:\d\d/\d\d/\d\d\d\d|\d\d\d\d-\d\d-\d\d) \d\d:\d\d",
    ),
    (
        r#"time.Parse("01/02/2006 15:04 MST", match[1])"#,
        r#"time.Parse(map[bool]string{true: "01/02/2006 15:04 MST", false: "2006-01-02 15:04 MST"}[match[1][2] == '/'], match[1])"#,
    ),
];

/// Runs the Go client's tests, or only those named in `only`, with their subtests.
///
/// # Errors
/// Fails if Go or the module is unavailable, or the tests time out.
pub fn run(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    only: Option<&[String]>,
) -> Result<TestResults> {
    let go = tools::of_run("go")?;
    let copy = copy_of_module(&go, workspace.path())?;
    let mut command = Command::new(&go);
    command
        .args(["test", "-count=1", "-json", "-timeout"])
        .arg(format!("{}s", LIMIT.as_secs()));
    if let Some(names) = only {
        // Subtests run with their parents.
        let mut names: Vec<&str> = names
            .iter()
            .filter_map(|name| name.split('/').next())
            .collect();
        names.dedup();
        command.arg(format!("-run=^({})$", names.join("|")));
    }
    command
        .arg(".")
        .current_dir(&copy)
        .env("GOFLAGS", "-mod=mod")
        .env("ZOOKEEPER_BIN_PATH", sources("go"))
        .env("SUITE_SERVER", workspace.server())
        .env("ZK_VERSION", apache::VERSION);
    let log = workspace.run(
        progress,
        "the Go client's tests",
        &mut command,
        "go.json",
        LIMIT,
    )?;
    let results = results(&fs::read_to_string(&log)?);
    ensure!(
        !results.is_empty(),
        "no test ran: {}",
        shell::log_tail(&log)
    );
    Ok(results)
}

fn copy_of_module(go: &Path, workspace: &Path) -> Result<PathBuf> {
    let answer = shell::run(
        Command::new(go)
            .args(["mod", "download", "-json", MODULE])
            .env("GOFLAGS", "-mod=mod")
            .current_dir("/"),
    )?;
    let answer: Value = serde_json::from_str(&answer)?;
    let from = answer.get("Dir").and_then(Value::as_str);
    let from = Path::new(from.context("go named no directory")?);
    let copy = workspace.join("zk");
    if copy.exists() {
        return Ok(copy);
    }
    fs::create_dir(&copy)?;
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        // Skip subdirectories, such as the examples, which are not part of the package.
        if let (true, Some(name)) = (path.is_file(), path.file_name()) {
            fs::write(copy.join(name), fs::read(&path)?)?;
        }
    }
    let file = copy.join("flw.go");
    let mut text = fs::read_to_string(&file)?;
    for (from, to) in DATES {
        ensure!(text.contains(from), "flw.go of {MODULE} is another one");
        text = text.replace(from, to);
    }
    fs::write(&file, text)?;
    Ok(copy)
}

/// Parses the output of `go test -json`, skipping lines that are not JSON.
fn results(text: &str) -> TestResults {
    let mut found = TestResults::new();
    let mut said = std::collections::BTreeMap::<String, String>::new();
    for line in text.lines() {
        let Ok(event) = serde_json::from_str::<Value>(line) else {
            continue;
        };
        let field = |name: &str| event.get(name).and_then(Value::as_str);
        let (Some(test), Some(action)) = (field("Test"), field("Action")) else {
            continue;
        };
        let result = match action {
            "output" => {
                let line = field("Output").unwrap_or_default().trim();
                if line.contains("_test.go:") && !line.contains("[ZKERR]") {
                    said.insert(test.to_owned(), line.to_owned());
                }
                continue;
            }
            "pass" => TestResult::Passed,
            "fail" => TestResult::Failed(said.get(test).cloned().unwrap_or_default()),
            "skip" => TestResult::Skipped(said.get(test).cloned().unwrap_or_default()),
            _ => continue,
        };
        found.insert(test.to_owned(), result);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_test_json_events_are_parsed_into_results() {
        let text = r#"
{"Action":"run","Package":"zk","Test":"TestA"}
noise
{"Action":"output","Test":"TestA","Output":"    a_test.go:3: it broke\n"}
{"Action":"output","Test":"TestA","Output":"    a_test.go:15: [ZKERR] a server's log\n"}
{"Action":"fail","Package":"zk","Test":"TestA","Elapsed":1}
{"Action":"pass","Package":"zk","Test":"TestB/sub","Elapsed":1}
{"Action":"fail","Package":"zk","Elapsed":1}
"#;
        let found = results(text);
        assert_eq!(found.len(), 2);
        assert_eq!(
            found["TestA"],
            TestResult::Failed("a_test.go:3: it broke".into())
        );
        assert_eq!(found["TestB/sub"], TestResult::Passed);
    }
}
