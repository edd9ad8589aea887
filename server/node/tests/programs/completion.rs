//! Runs the completion scripts of the server and of the plugin in bash.

use std::ffi::OsStr;
use std::process::Command;

use crate::process::quorate;

/// Loads the completion script of `program`, and returns what its `function` offers for the last word of `line`.
fn complete(program: &OsStr, function: &str, line: &str) -> String {
    let script = format!(
        r#"source <("$0" completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        {function} "$1" "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"; echo "${{COMPREPLY[*]}}""#
    );
    let mut bash = Command::new("bash");
    bash.args(["-c", &script]).arg(program);
    String::from_utf8(bash.args(line.split(' ')).output().unwrap().stdout).unwrap()
}

#[test]
fn bash_completes_commands_and_options() {
    let complete = |line| complete(quorate().get_program(), "_quorate", line);
    assert_eq!(complete("quorate ens"), "ensemble\n");
    assert_eq!(complete("quorate dev --ser"), "--servers\n");
}

#[test]
fn bash_completes_the_commands_of_a_subcommand_of_the_plugin() {
    let plugin = std::env::var_os("QUORATE_PLUGIN_BIN").expect("use ./run unit");
    let offered = complete(&plugin, "_kubectl__quorate", "kubectl-quorate site pr");
    assert_eq!(offered, "promote\n");
}
