//! Checks the commands in the documentation: each is either executed or validated against the programs of this
//! checkout.

use quorate_testkit::docs::blocks::{self, Block, RunEnvironment, Treatment};
use quorate_testkit::docs::runner::BlockRunner;
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::clients;
use xtask::docs::commands::{CommandChecker, Programs};

use crate::built;

fn commands() -> anyhow::Result<CommandChecker> {
    let xtask = std::path::Path::new(env!("CARGO_BIN_EXE_xtask"));
    let programs = Programs {
        harness: xtask.with_file_name("quorate-e2e"),
        bench: xtask.with_file_name("quorate-bench"),
        xtask: xtask.to_owned(),
        server: built("QUORATE_BIN"),
        operator: built("QUORATE_OPERATOR_BIN"),
        plugin: built("QUORATE_PLUGIN_BIN"),
    };
    CommandChecker::new(programs)
}

/// A documentation block marked `parsed` is never run. It may use only this repository's programs, because other commands cannot
/// be validated.
#[test]
fn every_documented_command_exists_and_parses() {
    let (commands, mut wrong) = (commands().unwrap(), Vec::new());
    for block in blocks::all().unwrap() {
        match commands.check(&block.text) {
            Ok(others) if block.treatment == Treatment::Parsed && !others.is_empty() => {
                wrong.push(format!(
                    "{}: {others:?} is not of this checkout",
                    block.at()
                ));
            }
            Ok(_) => {}
            Err(error) => wrong.push(format!("{}: {error:#}", block.at())),
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn unknown_subcommand_flag_or_package_fails_the_command_check() {
    let commands = commands().unwrap();
    for (line, why) in [
        ("./run no-such", "no-such"),
        ("./run replay", "replay"),
        ("./run suites --no-such", "--no-such"),
        ("quorate-e2e twin --no-such", "--no-such"),
        ("quorate-e2e histories --minutes many", "many"),
        ("quorate cli --no-such x", "--no-such"),
        ("quorate cli -server a:2181 no-such /x", "no-such"),
        ("kubectl quorate no-such", "no-such"),
        ("cargo test -p no-such", "no-such"),
        (
            "cargo test -p quorate-operator --lib no_such_test",
            "no_such_test",
        ),
        ("cargo test -p quorate-e2e --test no-such", "no-such"),
        (
            "cargo build -p quorate-operator --features no-such",
            "no-such",
        ),
        ("cargo run -p quorate-server -- no-such", "no-such"),
    ] {
        let error = commands.check(line).expect_err(line);
        assert!(format!("{error:#}").contains(why), "{line}: {error:#}");
    }
}

#[test]
fn documented_local_commands_run_successfully() {
    let here = |block: &Block| {
        matches!(
            block.treatment,
            Treatment::Run {
                place: RunEnvironment::Here,
                ..
            }
        )
    };
    let blocks: Vec<_> = blocks::all().unwrap().into_iter().filter(here).collect();
    assert!(!blocks.is_empty());
    let helm = clients::helm(&Progress::default()).unwrap();
    let place = BlockRunner::new(&[("helm", &helm)]).unwrap();
    for block in blocks {
        place.run(&block, &[]).unwrap();
    }
}

/// A block fails if a command fails, or if the block never prints its `until` text.
#[test]
fn block_runner_fails_on_a_failing_command_or_missing_expected_output() {
    let place = BlockRunner::new(&[]).unwrap();
    let block = |text: &str, until: Option<&str>| Block {
        page: "a.md".into(),
        line: 1,
        text: text.to_owned(),
        treatment: Treatment::Run {
            place: RunEnvironment::Here,
            until: until.map(str::to_owned),
        },
    };
    place
        .run(&block("test -d charts\ntrue\n", None), &[])
        .unwrap();
    place
        .run(&block("test NAME = x\n", None), &[("NAME", "x")])
        .unwrap();
    for text in [
        "false\ntrue\n",
        "false | true\n",
        "echo $NO_SUCH_VARIABLE\n",
        "no-such-program\n",
    ] {
        assert!(place.run(&block(text, None), &[]).is_err(), "{text}");
    }
    let endless = "echo it is; tail -f /dev/null\n";
    place.run(&block(endless, Some("it is")), &[]).unwrap();
    let error = place
        .run(&block("echo no\n", Some("it is")), &[])
        .unwrap_err();
    assert!(format!("{error:#}").contains("it is"), "{error:#}");
}
