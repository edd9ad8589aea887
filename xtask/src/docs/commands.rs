//! Checks that the shell commands in the documentation exist: `just` recipes and the commands they run, this
//! workspace's binaries with their subcommands and options, Cargo packages and targets, and test filters.
//!
//! The commands are not executed. Each binary is called with the documented arguments plus `--help`, which fails on an
//! unknown argument. Only the first command of a pipeline is checked. Third-party programs are skipped; they are
//! exercised only when a code block is actually run.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use quorate_testkit::shell;
use serde::Deserialize;

use super::root;

/// Paths of this workspace's binaries, whose command lines are validated with `--help`.
#[derive(Debug, Clone)]
pub struct Programs {
    /// Path of the `quorate-e2e` binary.
    pub harness: PathBuf,
    /// Path of the `quorate-bench` binary.
    pub bench: PathBuf,
    /// Path of the `xtask` binary.
    pub xtask: PathBuf,
    /// Path of the `quorate` server binary.
    pub server: PathBuf,
    /// Path of the `quorate-operator` binary.
    pub operator: PathBuf,
    /// Path of the `kubectl-quorate` binary.
    pub plugin: PathBuf,
}

/// A parser for the subset of Cargo's command line that the documentation and the `just` recipes use.
#[derive(Debug, Parser)]
#[command(name = "cargo", disable_help_flag = true)]
struct Cargo {
    job: String,
    #[arg(long, short, action = clap::ArgAction::Append)]
    package: Vec<String>,
    #[arg(long)]
    path: Option<PathBuf>,
    #[arg(long, value_delimiter = ',')]
    features: Vec<String>,
    #[arg(long)]
    test: Vec<String>,
    #[arg(long)]
    bin: Vec<String>,
    #[arg(long)]
    config: Vec<String>,
    #[arg(long)]
    doc: bool,
    #[arg(long)]
    no_fail_fast: bool,
    #[arg(long)]
    profile: Option<String>,
    #[arg(long)]
    target: Option<String>,
    #[arg(long, action = clap::ArgAction::Append)]
    exclude: Vec<String>,
    #[arg(long)]
    workspace: bool,
    #[arg(long)]
    lib: bool,
    #[arg(long)]
    bins: bool,
    #[arg(long)]
    examples: bool,
    #[arg(long)]
    release: bool,
    #[arg(long)]
    locked: bool,
    #[arg(long)]
    tests: bool,
    #[arg(long)]
    quiet: bool,
    filter: Option<String>,
    #[arg(last = true)]
    words: Vec<String>,
}

/// Options of `quorate cli` that take a value.
const CLI_VALUE_OPTIONS: [&str; 5] = ["server", "timeout", "tls-ca", "tls-cert", "tls-key"];

/// The Cargo subcommands whose arguments are checked.
const CARGO_SUBCOMMANDS: [&str; 4] = ["build", "install", "run", "test"];

/// The relevant part of the output of `cargo metadata`.
#[derive(Debug, Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    features: std::collections::BTreeMap<String, Vec<String>>,
    targets: Vec<Target>,
}

#[derive(Debug, Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

/// Validates documented commands against the workspace's binaries, packages and recipes.
#[derive(Debug)]
pub struct CommandChecker {
    programs: Programs,
    packages: Vec<Package>,
}

impl CommandChecker {
    /// Creates a checker, loading the workspace's packages from `cargo metadata`.
    ///
    /// # Errors
    /// Fails if `cargo metadata` fails.
    pub fn new(programs: Programs) -> Result<Self> {
        let mut cargo = Command::new("cargo");
        cargo.args([
            "metadata",
            "--no-deps",
            "--format-version",
            "1",
            "--offline",
        ]);
        let metadata: Metadata = serde_json::from_str(&shell::run(cargo.current_dir(root()))?)?;
        Ok(Self {
            programs,
            packages: metadata.packages,
        })
    }

    /// Checks each command in a code block. Returns the names of the third-party programs that were skipped.
    ///
    /// # Errors
    /// Fails on the first invalid command.
    pub fn check(&self, block: &str) -> Result<Vec<String>> {
        let mut others = Vec::new();
        for line in lines(block) {
            let words = words(&line).with_context(|| format!("{line:?} is no command"))?;
            if !self.check_words(&words).with_context(|| line.clone())? {
                others.extend(words.into_iter().next());
            }
        }
        Ok(others)
    }

    /// Checks one command. Returns false if it runs a third-party program and was skipped.
    fn check_words(&self, words: &[String]) -> Result<bool> {
        let Some((program, rest)) = words.split_first() else {
            return Ok(true);
        };
        let name = Path::new(program)
            .file_name()
            .and_then(|name| name.to_str());
        match (program.as_str(), name, rest) {
            ("./run", _, _) => self.recipe(rest)?,
            ("cargo", _, _) => self.cargo(words)?,
            (_, Some("quorate-e2e"), _) => check_with_help(&self.programs.harness, rest)?,
            (_, Some("quorate-bench"), _) => check_with_help(&self.programs.bench, rest)?,
            (_, Some("xtask"), _) => check_with_help(&self.programs.xtask, rest)?,
            // Check the recipe inside a command substitution, as in `eval "$(./run env)"`.
            ("eval", _, [inner]) if inner.starts_with("$(./run ") => {
                self.check(inner.trim_start_matches("$(").trim_end_matches(')'))?;
            }
            ("quorate", _, _) => self.server(rest)?,
            ("quorate-operator", _, _) => check_with_help(&self.programs.operator, rest)?,
            ("kubectl", _, [plugin, rest @ ..]) if plugin == "quorate" => {
                check_with_help(&self.programs.plugin, rest)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Checks with a dry run that a `just` recipe exists and accepts these arguments, then checks the commands that it
    /// would run.
    fn recipe(&self, words: &[String]) -> Result<()> {
        ensure!(!words.is_empty(), "./run lists the jobs; name one");
        let mut just = Command::new("just");
        just.arg("--dry-run").args(words).current_dir(root());
        let output = just
            .output()
            .context("cannot start just; ./run brings it")?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}", said.trim());
        self.check(&said).map(drop)
    }

    fn server(&self, words: &[String]) -> Result<()> {
        match words {
            [job, rest @ ..] if job == "cli" => cli(&self.programs.server, rest),
            _ => check_with_help(&self.programs.server, words),
        }
    }

    fn cargo(&self, words: &[String]) -> Result<()> {
        if !words
            .get(1)
            .is_some_and(|job| CARGO_SUBCOMMANDS.contains(&job.as_str()))
        {
            return Ok(());
        }
        let cargo = Cargo::try_parse_from(words)?;
        for name in &cargo.exclude {
            self.package(name)?;
        }
        if let Some(path) = &cargo.path {
            let manifest = root().join(path).join("Cargo.toml");
            ensure!(manifest.is_file(), "there is no {}", manifest.display());
        }
        for name in cargo.test.iter().chain(&cargo.bin) {
            let mut targets = self.packages.iter().flat_map(|package| &package.targets);
            ensure!(
                targets.any(|t| t.name == *name),
                "there is no target {name}"
            );
        }
        if cargo.job == "run" && cargo.package.is_empty() && cargo.bin.is_empty() {
            self.server(&cargo.words)?;
        }
        for name in &cargo.package {
            let package = self.package(name)?;
            package.check(&cargo)?;
            match (cargo.job.as_str(), name.as_str()) {
                ("run", "quorate-server") => self.server(&cargo.words)?,
                ("run", "quorate-operator") => {
                    check_with_help(&self.programs.operator, &cargo.words)?
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn package(&self, name: &str) -> Result<&Package> {
        let found = self.packages.iter().find(|package| package.name == name);
        found.with_context(|| format!("there is no package {name}"))
    }
}

impl Package {
    fn check(&self, cargo: &Cargo) -> Result<()> {
        for feature in &cargo.features {
            let (package, feature) = feature.split_once('/').unwrap_or((&self.name, feature));
            let known = package != self.name || self.features.contains_key(feature);
            ensure!(known, "{} has no feature {feature}", self.name);
        }
        for test in &cargo.test {
            let is_it = |t: &Target| t.name == *test && t.kind.iter().any(|kind| kind == "test");
            ensure!(
                self.targets.iter().any(is_it),
                "{} has no test {test}",
                self.name
            );
        }
        if let Some(filter) = cargo.filter.as_ref().filter(|_| cargo.job == "test") {
            let directory = self.manifest_path.parent().unwrap_or(Path::new("."));
            let word = filter.rsplit("::").next().unwrap_or(filter);
            ensure!(
                has_test(directory, word)?,
                "{} has no test of the name {filter}",
                self.name
            );
        }
        Ok(())
    }
}

/// Whether any Rust file under `directory` declares a function or module whose first line contains `word`.
fn has_test(directory: &Path, word: &str) -> Result<bool> {
    let mut left = vec![directory.to_owned()];
    while let Some(next) = left.pop() {
        for entry in std::fs::read_dir(&next)? {
            let path = entry?.path();
            if path.is_dir() {
                left.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let text = std::fs::read_to_string(&path)?;
                let named = |line: &str| {
                    let line = line.trim_start();
                    let is_item = ["fn ", "async fn ", "mod "]
                        .iter()
                        .any(|i| line.starts_with(i));
                    is_item && line.contains(word)
                };
                if text.lines().any(named) {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

/// Checks that `program` accepts the arguments, by appending `--help` and expecting a usage message.
fn check_with_help(program: &Path, words: &[String]) -> Result<()> {
    let mut command = Command::new(program);
    let own = words.iter().take_while(|word| *word != "--");
    match shell::run(command.args(own).arg("--help")) {
        Ok(said) if said.contains("Usage:") => Ok(()),
        Ok(said) => bail!("{} printed no usage but {said:?}", program.display()),
        Err(error) => Err(error),
    }
}

/// Checks a `quorate cli` command line. The client command is looked up in `quorate cli help`, because a `--help` after
/// it would be taken as its argument and the CLI would connect.
fn cli(server: &Path, words: &[String]) -> Result<()> {
    let mut options = vec!["cli".to_owned()];
    let mut left = words.iter();
    while let Some(word) = left.next() {
        if !word.starts_with('-') {
            let commands = shell::call(server, &["cli", "help"])?;
            let known = commands.split_whitespace().any(|known| known == word);
            ensure!(known, "quorate cli has no command {word}");
            break;
        }
        options.push(word.clone());
        if CLI_VALUE_OPTIONS.contains(&word.trim_start_matches('-')) {
            options.extend(left.next().cloned());
        }
    }
    check_with_help(server, &options)
}

/// Splits a code block into command lines, joining backslash continuations and dropping blank lines and comments.
fn lines(block: &str) -> Vec<String> {
    let joined = block.replace("\\\n", " ");
    let lines = joined.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Splits the first command of a line into shell words, without comments and leading variable assignments.
fn words(line: &str) -> Option<Vec<String>> {
    let words = shlex::split(line)?.into_iter();
    let is_setting = |word: &String| {
        let name = word.split_once('=').map(|(name, _)| name);
        name.is_some_and(|name| name.bytes().all(|b| b.is_ascii_uppercase() || b == b'_'))
    };
    let ends = ["|", "&&", ";", ">", "||", "&"];
    let words = words.skip_while(is_setting);
    Some(
        words
            .take_while(|word| !ends.contains(&word.as_str()))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_text_is_split_into_words_without_comments_assignments_or_redirects() {
        let words = |line: &str| words(line).unwrap().join(",");
        assert_eq!(words("A_B=1 x 'y z' # why"), "x,y z");
        assert_eq!(words("x --y=z > file"), "x,--y=z");
        assert_eq!(lines("a \\\n  b\n\n# c\nd\n"), ["a    b", "d"]);
    }
}
