//! Runs small test programs built on third-party client libraries: kazoo, Apache's Java client and the
//! `zookeeper-client` crate.
//!
//! Each takes a connect string, prints one line of JSON, and exits with 0 if all its checks pass.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};

use super::apache;
use crate::progress::Progress;
use crate::tools::go_compiler;
use crate::{cache, shell};

/// Name of the Rust test client, whose binary is next to the `quorate-e2e` binary.
const RUST_PROGRAM: &str = "quorate-e2e-client";

const GO_LOCKS: [(&str, &str); 3] = [
    ("go.mod", include_str!("../../clients/go-locks/go.mod")),
    ("go.sum", include_str!("../../clients/go-locks/go.sum")),
    ("main.go", include_str!("../../clients/go-locks/main.go")),
];

const GO_HOLDERS: [(&str, &str); 3] = [
    ("go.mod", include_str!("../../clients/go-holders/go.mod")),
    ("go.sum", include_str!("../../clients/go-holders/go.sum")),
    ("main.go", include_str!("../../clients/go-holders/main.go")),
];

const GO_DRIVER: [(&str, &str); 3] = [
    ("go.mod", include_str!("../../clients/go-driver/go.mod")),
    ("go.sum", include_str!("../../clients/go-driver/go.sum")),
    ("main.go", include_str!("../../clients/go-driver/main.go")),
];

/// The report of one client program.
#[derive(Debug)]
pub struct Outcome {
    /// Name of the client library.
    pub name: &'static str,
    /// The line of JSON that the program printed.
    pub report: String,
}

/// Installs kazoo and Apache's jars in advance, for callers that then enter a namespace without network access.
///
/// # Errors
/// As [`commands`].
pub fn bring() -> Result<()> {
    kazoo_python()?;
    apache::class_path()?;
    Ok(())
}

/// Returns a command for each client library's test program. The caller appends the connect string. `beside` is the directory
/// of the Rust program.
///
/// # Errors
/// Fails if Python, Java or one of their packages is unavailable.
pub fn commands(beside: &Path) -> Result<Vec<(&'static str, Command)>> {
    let kazoo = kazoo("kazoo_client.py")?;
    let java = java("Main.java")?;
    let rust = Command::new(beside.join(RUST_PROGRAM));
    Ok(vec![
        ("kazoo", kazoo),
        ("java", java),
        ("zookeeper-client", rust),
    ])
}

/// Returns a command for each TLS client program. The caller appends the arguments.
///
/// # Errors
/// As [`commands`].
pub fn tls_commands() -> Result<Vec<(&'static str, Command)>> {
    Ok(vec![
        ("kazoo", kazoo("kazoo_tls.py")?),
        ("java", java("Tls.java")?),
    ])
}

/// Returns a command for each program whose clients keep working while servers are replaced. The caller appends the connect
/// string and the number of clients.
///
/// # Errors
/// As [`commands`].
pub fn migrating() -> Result<Vec<(&'static str, Command)>> {
    Ok(vec![
        ("kazoo", kazoo("kazoo_migrate.py")?),
        ("java", java("Migrate.java")?),
    ])
}

/// Returns the Java program of [`migrating`], with the client in the directory `jars`.
#[must_use]
pub fn migrating_with(jars: &Path) -> Command {
    java_with(jars, "Migrate.java")
}

/// Returns a command for each program whose clients compete for a lock. The caller appends the connect string and the number
/// of clients.
///
/// # Errors
/// As [`commands`], and if the Go compiler is unavailable.
pub fn locking(progress: &Progress) -> Result<Vec<(&'static str, Command)>> {
    let go = go_compiler::build(progress, "go-locks", &GO_LOCKS)?;
    let mut commands = kazoo_and_curator_locking()?;
    commands.push(("Go", Command::new(go)));
    Ok(commands)
}

/// Like [`locking`], without the Go client.
///
/// # Errors
/// As [`commands`].
pub fn kazoo_and_curator_locking() -> Result<Vec<(&'static str, Command)>> {
    Ok(vec![
        ("kazoo", kazoo("kazoo_locks.py")?),
        (
            "Curator",
            java_with(&apache::curator_jars()?, "curator/Locks.java"),
        ),
    ])
}

/// Returns a command for each program whose idle clients each hold a lock. The caller appends the connect string and the
/// number of clients. A report's `operations` is the number of locks that were still held at the end.
///
/// # Errors
/// As [`locking`].
pub fn holding(progress: &Progress) -> Result<Vec<(&'static str, Command)>> {
    let go = go_compiler::build(progress, "go-holders", &GO_HOLDERS)?;
    Ok(vec![
        ("kazoo", kazoo("kazoo_holders.py")?),
        ("Curator", curator_holding()?),
        ("Go", Command::new(go)),
    ])
}

/// Returns the program of [`holding`] that uses Curator, with its default settings.
///
/// # Errors
/// As [`commands`].
pub fn curator_holding() -> Result<Command> {
    Ok(java_with(&apache::curator_jars()?, "curator/Holders.java"))
}

/// Returns a command for each program whose clients stay connected to one server. The caller appends the connect string and
/// the number of clients.
///
/// # Errors
/// As [`commands`].
pub fn staying() -> Result<Vec<(&'static str, Command)>> {
    Ok(vec![
        ("kazoo", kazoo("kazoo_stay.py")?),
        ("java", java("Stay.java")?),
    ])
}

/// Returns a command for each program with many light clients, of which a tenth hold locks. The caller appends the connect
/// string and the number of clients.
///
/// # Errors
/// As [`commands`].
pub fn crowds() -> Result<Vec<(&'static str, Command)>> {
    Ok(vec![
        ("kazoo", kazoo("kazoo_crowd.py")?),
        ("java", java("Crowd.java")?),
    ])
}

/// Returns a command that reconfigures an ensemble with kazoo. The caller appends the arguments.
///
/// # Errors
/// As [`commands`].
pub fn kazoo_reconfig() -> Result<Command> {
    kazoo("kazoo_reconfig.py")
}

/// Returns a command that logs in by Kerberos with kazoo. The caller appends the arguments.
///
/// # Errors
/// As [`commands`], and if the Kerberos development library is missing.
pub fn kazoo_kerberos() -> Result<Command> {
    let python = python_with("kazoo-kerberos", "requirements_kerberos.txt")?;
    let mut command = Command::new(python);
    command.arg(clients_directory().join("kazoo_kerberos.py"));
    Ok(command)
}

/// Returns a command that logs in by Kerberos with Apache's client. The caller appends the arguments.
///
/// # Errors
/// As [`commands`].
pub fn java_kerberos() -> Result<Command> {
    java("Kerberos.java")
}

/// Returns the command of a Java client that takes its requests from standard input.
///
/// # Errors
/// Fails if the program cannot be built.
pub fn java_driver() -> Result<Command> {
    compiled_java("Driver")
}

/// Like [`java_driver`], with kazoo.
///
/// # Errors
/// Fails if kazoo cannot be installed.
pub fn kazoo_driver() -> Result<Command> {
    kazoo("kazoo_driver.py")
}

/// Like [`java_driver`], with Curator's lock and cache.
///
/// # Errors
/// Fails if Curator cannot be fetched.
pub fn curator_driver() -> Result<Command> {
    Ok(java_with(
        &apache::curator_jars()?,
        "curator/CuratorDriver.java",
    ))
}

/// Like [`java_driver`], with the Go client.
///
/// # Errors
/// Fails if the program cannot be built.
pub fn go_driver(progress: &Progress) -> Result<Command> {
    go_compiler::build(progress, "go-driver", &GO_DRIVER).map(Command::new)
}

/// Returns a command that runs SQL in chdb. The caller appends the database directory.
pub(super) fn chdb() -> Result<Command> {
    let mut command = Command::new(python_with("chdb", "requirements_chdb.txt")?);
    command.arg(clients_directory().join("chdb_sql.py"));
    Ok(command)
}

/// Returns a command that runs a complete ClickHouse server.
///
/// # Errors
/// Fails if ClickHouse cannot be installed.
pub fn clickhouse_server() -> Result<Command> {
    let mut command = Command::new(python_with("clickhouse", "requirements_clickhouse.txt")?);
    command.arg(clients_directory().join("clickhouse_server.py"));
    Ok(command)
}

fn kazoo(script: &str) -> Result<Command> {
    let mut command = Command::new(kazoo_python()?);
    command.arg(clients_directory().join(script));
    Ok(command)
}

fn java(source: &str) -> Result<Command> {
    Ok(java_with(&apache::jars()?, source))
}

/// Compiles a program into the cache, which saves seconds at each start.
fn compiled_java(class: &str) -> Result<Command> {
    let source = apache::java_sources().join(format!("{class}.java"));
    let key = cache::key(&Sha256::digest(fs::read(&source)?));
    let classes = cache::directory()?.join(format!("bin/{class}-{key}"));
    let jars = apache::jars()?.join("*");
    let _lock = cache::lock(class)?;
    if !classes.join(format!("{class}.class")).is_file() {
        shell::run(
            Command::new("javac")
                .arg("-cp")
                .arg(&jars)
                .arg("-d")
                .args([&classes, &source]),
        )?;
    }
    let mut command = jvm(std::env::join_paths([classes, jars])?.as_ref());
    command.args(apache::QUICK_START_OPTIONS).arg(class);
    Ok(command)
}

fn java_with(jars: &Path, source: &str) -> Command {
    let mut command = jvm(&jars.join("*"));
    command.arg(apache::java_sources().join(source));
    command
}

fn jvm(class_path: &Path) -> Command {
    let mut command = Command::new("java");
    let logback = apache::java_sources().join("logback.xml");
    command
        .args(apache::TEST_OPTIONS)
        .arg(format!("-Dlogback.configurationFile={}", logback.display()))
        .arg("-cp")
        .arg(class_path);
    command
}

/// Runs every program against `connect`, one after the other.
///
/// # Errors
/// Fails if a program fails, with its output in the message.
pub fn run_all(beside: &Path, connect: &str) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for (name, mut command) in commands(beside)? {
        let output = command.arg(connect).output();
        let output = output.with_context(|| format!("cannot start the {name} program"))?;
        let report = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!(
                "the {name} program ended with {}: {report}\n{errors}",
                output.status
            );
        }
        outcomes.push(Outcome { name, report });
    }
    Ok(outcomes)
}

fn clients_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients")
}

fn kazoo_python() -> Result<PathBuf> {
    python_with("kazoo", "requirements.txt")
}

/// Installs `requirements` into the cached virtual environment `name` if necessary, and returns the path of its Python.
fn python_with(name: &str, requirements: &str) -> Result<PathBuf> {
    let requirements = clients_directory().join(requirements);
    let wanted = fs::read_to_string(&requirements)?;
    let _lock = cache::lock(name)?;
    let directory = cache::directory()?.join(name);
    let python = directory.join("bin/python");
    let installed = directory.join("installed.txt");
    if fs::read_to_string(&installed).is_ok_and(|text| text == wanted) {
        return Ok(python);
    }
    shell::run(Command::new("python3").args(["-m", "venv"]).arg(&directory))
        .context("cannot make a virtual environment (is python3-venv installed?)")?;
    shell::run(
        Command::new(&python)
            .args([
                "-m",
                "pip",
                "install",
                "-q",
                "--disable-pip-version-check",
                "-r",
            ])
            .arg(&requirements),
    )?;
    fs::write(&installed, wanted)?;
    Ok(python)
}
