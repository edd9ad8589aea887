//! The date of the sources that a binary is built from.
//!
//! This is a macro and no build script, so that a new commit has Cargo build the file anew that asks for the date,
//! and nothing else. A build script, or a crate with the date in it, would take the whole server along.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// The variable by which builds are made reproducible: s since 1970.
const VARIABLE: &str = "SOURCE_DATE_EPOCH";

/// Files that change with the commit that is checked out; the first that there is counts.
const OF_COMMITS: [&str; 2] = ["logs/HEAD", "HEAD"];

/// When the sources were committed, s since 1970, as an `Option<i64>`: `SOURCE_DATE_EPOCH`, or else the date of
/// the commit that is checked out. `None`: neither is known.
#[proc_macro]
pub fn built_at(_: TokenStream) -> TokenStream {
    let variable = std::env::var(VARIABLE).ok();
    let here = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_else(|_| ".".into());
    let code = match reported(variable.as_deref()) {
        Ok(Some(seconds)) => expression(Some(seconds), None),
        Ok(None) => expression(committed_at(Path::new(&here)), watched(Path::new(&here))),
        Err(why) => format!("::core::compile_error!({why:?})"),
    };
    code.parse().unwrap_or_default()
}

/// What the variable says; empty is as good as none.
fn reported(variable: Option<&str>) -> Result<Option<i64>, String> {
    let text = variable.unwrap_or_default().trim();
    if text.is_empty() {
        return Ok(None);
    }
    let seconds = text.parse().ok().filter(|seconds| *seconds >= 0);
    let why = || format!("{VARIABLE} is {text:?}; it must be a number of seconds since 1970");
    seconds.map(Some).ok_or_else(why)
}

/// The expression that the macro becomes. It names what it depends on to Cargo: the variable, and a file.
fn expression(seconds: Option<i64>, file: Option<PathBuf>) -> String {
    let file = file.map_or_else(String::new, |file| {
        format!("const _: &[u8] = ::core::include_bytes!({file:?});")
    });
    let value = seconds.map_or_else(
        || "::core::option::Option::None::<i64>".to_owned(),
        |seconds| format!("::core::option::Option::Some({seconds}_i64)"),
    );
    format!(
        "{{ const _: ::core::option::Option<&str> = ::core::option_env!({VARIABLE:?}); {file} {value} }}"
    )
}

/// What git answers in a directory; `None`: there is no git, or no commit.
fn git(here: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    let output = command.args(arguments).current_dir(here).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn committed_at(here: &Path) -> Option<i64> {
    git(here, &["log", "-1", "--format=%ct"])?.parse().ok()
}

fn watched(here: &Path) -> Option<PathBuf> {
    let file = |name: &&str| Some(here.join(git(here, &["rev-parse", "--git-path", name])?));
    let files = OF_COMMITS.iter().filter_map(file);
    files.filter_map(|file| file.canonicalize().ok()).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_comes_first_and_is_a_number() {
        assert_eq!(reported(None), Ok(None));
        assert_eq!(reported(Some("")), Ok(None));
        assert_eq!(reported(Some("1795341206\n")), Ok(Some(1_795_341_206)));
        for wrong in ["yesterday", "-1", "1.5"] {
            let why = reported(Some(wrong)).unwrap_err();
            assert!(why.contains("SOURCE_DATE_EPOCH") && why.contains("seconds"));
        }
    }

    #[test]
    fn a_commit_has_a_date_and_a_file_that_changes_with_the_next() {
        let dir = std::env::temp_dir().join(format!("quorate-built-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        assert_eq!((committed_at(&dir), watched(&dir)), (None, None));
        let commit = |at: &str| {
            let who = ["-c", "user.name=x", "-c", "user.email=x@example.org"];
            let what = ["commit", "-q", "--allow-empty", "-m", "x"];
            let mut command = Command::new("git");
            command.args(who).args(what).current_dir(&dir);
            assert!(
                command
                    .env("GIT_COMMITTER_DATE", at)
                    .status()
                    .unwrap()
                    .success()
            );
            std::fs::read(watched(&dir).unwrap()).unwrap()
        };
        assert!(git(&dir, &["init", "-q"]).is_some());
        let before = commit("1795341206 +0200");
        assert_eq!(committed_at(&dir), Some(1_795_341_206));
        assert_ne!(commit("1795341300 +0000"), before);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
