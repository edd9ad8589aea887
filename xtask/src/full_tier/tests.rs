//! Tests the runner of the full test tier, in a Git repository whose `run` script only records the job that it is given.

use std::os::unix::fs::PermissionsExt;

use clap::Parser;
use tempfile::TempDir;

use super::*;

const TWO: [Stage; 2] = [
    Stage {
        name: "group/first",
        job: &["first"],
    },
    Stage {
        name: "group/second",
        job: &["second"],
    },
];

/// A fake `run` script that records each job. It fails if a file `fail-JOB` exists beside the checkout. If a file `edit-JOB`
/// exists there, it moves that file into the checkout.
const RUN: &str = r#"#!/bin/sh
cd "$(dirname "$0")/.."
echo "$1" >>ran
[ ! -e "edit-$1" ] || mv "edit-$1" checkout/
[ ! -e "fail-$1" ]
"#;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    tier: FullTier,
}

struct Fixture(TempDir);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(TempDir::new().unwrap());
        fs::create_dir(fixture.path("checkout")).unwrap();
        let run = fixture.path("checkout/run");
        fs::write(&run, RUN).unwrap();
        fs::set_permissions(run, fs::Permissions::from_mode(0o755)).unwrap();
        git(&fixture.path("checkout"), &["init"]).unwrap();
        fixture.commit();
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn commit(&self) {
        let checkout = self.path("checkout");
        git(&checkout, &["add", "."]).unwrap();
        let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
        let commit = ["commit", "--allow-empty", "--no-gpg-sign", "--message=test"];
        git(&checkout, &[&identity[..], &commit].concat()).unwrap();
    }

    /// Returns the jobs that ran, and whether the tier has passed.
    fn run(&self, options: &[&str]) -> (String, bool) {
        fs::write(self.path("ran"), "").unwrap();
        let results = format!("--results={}", self.path("results").display());
        let tier = CommandLine::parse_from([&["full-tier", &results], options].concat()).tier;
        let outcome = tier.run_in(&Progress::default(), &self.path("checkout"), &TWO);
        let ran = fs::read_to_string(self.path("ran")).unwrap();
        (ran.trim().replace('\n', " "), outcome.is_ok())
    }
}

#[test]
fn failed_stage_does_not_stop_the_run_and_is_the_only_one_repeated() {
    let fixture = Fixture::new();
    fs::write(fixture.path("fail-first"), "").unwrap();
    assert_eq!(fixture.run(&[]), ("first second".into(), false));
    fs::remove_file(fixture.path("fail-first")).unwrap();
    assert_eq!(fixture.run(&["--summary"]), (String::new(), false));
    assert_eq!(fixture.run(&[]), ("first".into(), true));
    assert_eq!(fixture.run(&[]), (String::new(), true));
    assert_eq!(fixture.run(&["--again"]), ("first second".into(), true));
}

#[test]
fn pass_on_an_earlier_commit_counts_only_with_since() {
    let fixture = Fixture::new();
    fixture.run(&[]);
    fixture.commit();
    fixture.commit();
    assert_eq!(fixture.run(&["--since=HEAD~2"]), (String::new(), true));
    assert_eq!(fixture.run(&["--summary"]), (String::new(), false));
    let repeated = fixture.run(&["--since=HEAD~1"]);
    assert_eq!(repeated, ("first second".into(), true));
}

#[test]
fn result_of_a_checkout_with_uncommitted_changes_is_never_reused() {
    let fixture = Fixture::new();
    fs::write(fixture.path("checkout/new"), "").unwrap();
    for _ in 0..2 {
        assert_eq!(fixture.run(&[]), ("first second".into(), true));
    }
    fs::remove_file(fixture.path("checkout/new")).unwrap();
    assert_eq!(fixture.run(&[]), ("first second".into(), true));
}

#[test]
fn stage_during_which_the_checkout_changes_stops_the_run_and_is_repeated() {
    let fixture = Fixture::new();
    fs::write(fixture.path("edit-first"), "").unwrap();
    assert_eq!(fixture.run(&[]), ("first".into(), false));
    fs::remove_file(fixture.path("checkout/edit-first")).unwrap();
    assert_eq!(fixture.run(&[]), ("first second".into(), true));
}

#[test]
fn stages_do_not_inherit_variables_that_change_a_test() {
    let names = ["KUBECONFIG", "PATH", "QUORATE_BLESS", "QUORATE_CACHE"];
    let inherited = names.map(|name| is_inherited(name.as_ref()));
    assert_eq!(inherited, [false, true, false, true]);
}

#[test]
fn run_that_is_out_of_time_starts_no_stage_and_fails() {
    let stopped = Fixture::new().run(&["--stop-after=0"]);
    assert_eq!(stopped, (String::new(), false));
}

#[test]
fn stages_are_selected_by_name_or_group_and_an_unknown_name_is_refused() {
    let names = |words: &[&str]| {
        let words: Vec<String> = words.iter().map(ToString::to_string).collect();
        stages::select(&words).map(|stages| stages.iter().map(|s| s.name).collect::<Vec<_>>())
    };
    assert_eq!(
        names(&["release", "code/docs"]).unwrap(),
        [
            "code/docs",
            "release/drop-in",
            "release/docker",
            "release/machines",
            "release/install"
        ]
    );
    assert_eq!(names(&[]).unwrap().len(), STAGES.len());
    let error = names(&["docs"]).unwrap_err().to_string();
    assert_eq!(error, "no stage is named docs; --summary lists them");
}
