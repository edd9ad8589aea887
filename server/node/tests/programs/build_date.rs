//! Tests that a server reports the date of its commit.

use std::process::Command;

use crate::process::{Server, word};

/// The dates of the commits that were checked out lately, because the server may have been built before the last one.
/// Empty outside of a repository.
fn commit_dates() -> Vec<String> {
    let dates = |which: &[&str]| {
        let mut command = Command::new("git");
        command.arg("log").args(which);
        command.args(["--format=%cd", "--date=format-local:%Y-%m-%d %H:%M UTC"]);
        command.current_dir(env!("CARGO_MANIFEST_DIR"));
        String::from_utf8(command.env("TZ", "UTC").output().unwrap().stdout).unwrap()
    };
    let all = dates(&["-1"]) + &dates(&["-50", "--walk-reflogs"]);
    all.lines().map(str::to_owned).collect()
}

#[test]
fn reported_build_date_is_the_date_of_the_commit() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let answer = word(&server.client, "srvr");
    let line = answer.lines().next().unwrap();
    let (_, date) = line.split_once(", built on ").unwrap();
    let expected = match option_env!("SOURCE_DATE_EPOCH").filter(|text| !text.is_empty()) {
        Some(seconds) => {
            let time = jiff::Timestamp::from_second(seconds.parse().unwrap()).unwrap();
            vec![time.strftime("%Y-%m-%d %H:%M UTC").to_string()]
        }
        None => commit_dates(),
    };
    let is_unknown = expected.is_empty() && date == "an unknown date";
    assert!(
        is_unknown || expected.iter().any(|known| known == date),
        "{date} is none of {expected:?}"
    );
}
