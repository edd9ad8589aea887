//! Shell completion: a script for `kubectl-quorate`, and the answers to kubectl's own completion of `kubectl quorate`.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::arguments::Arguments;
use crate::failure::Failure;

/// The name of this program's file.
const PROGRAM: &str = "kubectl-quorate";

/// The name of the program that kubectl runs to complete the arguments of this plugin.
const KUBECTL_HELPER: &str = "kubectl_complete-quorate";

/// Prints the completion script for `shell`.
///
/// # Errors
/// Fails if standard output is closed.
pub fn print_script(shell: Shell) -> Result<u8, Failure> {
    print(script(shell).as_bytes())
}

/// Prints the candidates for the last argument if this program was started as kubectl's completion helper, through a
/// link of that name. Returns `None` otherwise.
#[must_use]
pub fn answer_kubectl(
    mut arguments: impl Iterator<Item = OsString>,
) -> Option<Result<u8, Failure>> {
    if Path::new(&arguments.next()?).file_name()? != KUBECTL_HELPER {
        return None;
    }
    let words: Vec<String> = arguments
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let lines: String = candidates(&words)
        .into_iter()
        .map(|word| word + "\n")
        .collect();
    Some(print(lines.as_bytes()))
}

fn print(text: &[u8]) -> Result<u8, Failure> {
    let written = std::io::stdout().write_all(text);
    written
        .map(|()| 0)
        .map_err(|error| Failure::System("cannot print the completion", error))
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(
        shell,
        &mut Arguments::command().name(PROGRAM),
        PROGRAM,
        &mut script,
    );
    // The generator for bash takes the hyphen of the program's name for a subcommand, but only in its case labels.
    String::from_utf8_lossy(&script).replace("kubectl__subcmd__quorate", "kubectl__quorate")
}

/// Returns the subcommands or long options that complete the last of `words`.
fn candidates(words: &[String]) -> Vec<String> {
    let (begun, before) = words
        .split_last()
        .map_or(("", words), |(last, before)| (last.as_str(), before));
    let mut root = Arguments::command();
    root.build();
    let command = before.iter().fold(&root, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    });
    let options = command
        .get_arguments()
        .filter(|option| !option.is_hide_set());
    let mut names: Vec<String> = match begun.starts_with('-') {
        true => options
            .filter_map(|option| Some(format!("--{}", option.get_long()?)))
            .collect(),
        false => command
            .get_subcommands()
            .map(|command| command.get_name().to_owned())
            .collect(),
    };
    names.retain(|name| name.starts_with(begun));
    names
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn completion_script_for_each_shell_contains_the_program_name_and_subcommands() {
        for shell in Shell::value_variants() {
            let script = script(*shell);
            assert!(
                script.contains(PROGRAM) && script.contains("export-diff"),
                "{shell}"
            );
        }
    }

    #[test]
    fn kubectl_gets_the_subcommands_or_options_that_continue_the_last_word() {
        for (line, expected) in [
            ("rest", "restart restore"),
            ("-n shop site pro", "promote"),
            ("status orders --n", "--namespace"),
            ("status ", ""),
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(candidates(&words).join(" "), expected, "{line}");
        }
    }

    #[test]
    fn kubectl_completion_is_skipped_when_invoked_as_kubectl_quorate() {
        assert!(
            answer_kubectl(["/bin/kubectl-quorate".into(), "status".into()].into_iter()).is_none()
        );
    }
}
