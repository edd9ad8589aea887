//! Runs the unmodified test suite of kazoo, the Python client, from its source package.
//!
//! The suite starts three servers with `java .. QuorumPeerMain zoo.cfg`, using Java key stores that it generates.
//! `suites/kazoo/java` comes first on the `PATH`, and forwards that call to the server under test.

mod realm;

use std::env;
use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::applications::sources;
use quorate_testkit::cache;
use quorate_testkit::peers::{Kind, apache, ports};
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;

use self::realm::Realm;
use super::junit;
use super::result::TestResults;
use super::workspace::{SuiteWorkspace, report};

/// The kazoo release whose tests are run.
const RELEASE: &str = "kazoo-2.10.0";

const LIMIT: Duration = Duration::from_secs(1_800);

/// Number of consecutive ports that kazoo's test cluster uses.
const CLUSTER_PORTS: u16 = 30;

/// Runs kazoo's tests, or only those named in `only`.
///
/// # Errors
/// Fails if Python or the packages are unavailable, or the tests time out.
pub fn run(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    only: Option<&[String]>,
) -> Result<TestResults> {
    let (python, sources_of_kazoo) = prepare(progress)?;
    let xml = workspace.path().join("kazoo.xml");
    let realm = Realm::start()?;
    let mut path = OsString::from(sources("kazoo"));
    path.push(":");
    path.push(&realm.programs);
    path.push(":");
    path.push(env::var_os("PATH").unwrap_or_default());
    let mut command = Command::new(&python);
    command
        .args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "--tb=short"])
        // A failed lock test joins its blocked threads forever. End such a run with their stack traces.
        .args(["-o", "faulthandler_timeout=180"])
        .args(["-o", "faulthandler_exit_on_timeout=true"])
        .arg(format!("--junitxml={}", xml.display()))
        .current_dir(&sources_of_kazoo)
        .env("PATH", path)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("TMPDIR", workspace.path())
        .env("SUITE_SERVER", workspace.server())
        .env("ZOOKEEPER_VERSION", apache::VERSION)
        // kazoo requires this variable, although the server script sets its own class path.
        .env("ZOOKEEPER_CLASSPATH", workspace.path())
        .env("ZOOKEEPER_PORT_OFFSET", free_ports()?.to_string());
    if workspace.kind == Kind::Apache {
        // Apache refuses DIGEST-MD5 in its default FIPS mode, and a test that fails on Apache is not required of Quorate.
        command.env("JDK_JAVA_OPTIONS", "-Dzookeeper.fips-mode=false");
    }
    realm.show(&mut command);
    match only {
        None => drop(command.arg("kazoo/tests")),
        Some(names) => drop(command.args(names.iter().filter_map(|name| node_id(name)))),
    }
    let log = workspace.run(progress, "kazoo's tests", &mut command, "kazoo.log", LIMIT)?;
    junit::results(&report(&xml, &log)?, "::")
}

/// Converts a JUnit test name, such as `kazoo.tests.test_x.TestX::test_y`, to a pytest node id.
fn node_id(name: &str) -> Option<String> {
    let (class, test) = name.split_once("::")?;
    // The part before `::` is `module.Class`, or only `module` for a test outside a class. A class name starts with a capital.
    let (file, class) = match class.rsplit_once('.') {
        Some((module, class)) if class.starts_with(char::is_uppercase) => {
            (module, format!("::{class}"))
        }
        _ => (class, String::new()),
    };
    Some(format!("{}.py{class}::{test}", file.replace('.', "/")))
}

/// Installs kazoo's sources and test dependencies in the cache, if needed. Returns the paths of Python and of the sources.
fn prepare(progress: &Progress) -> Result<(PathBuf, PathBuf)> {
    let requirements = sources("kazoo").join("requirements.txt");
    let wanted = format!("{RELEASE}\n{}", fs::read_to_string(&requirements)?);
    let directory = cache::directory()?.join("suite-kazoo");
    let found = (directory.join("bin/python"), directory.join(RELEASE));
    let installed = directory.join("installed.txt");
    if fs::read_to_string(&installed).is_ok_and(|text| text == wanted) {
        return Ok(found);
    }
    progress.say("fetching kazoo and what its tests need");
    shell::run(Command::new("python3").args(["-m", "venv"]).arg(&directory))
        .context("cannot make a virtual environment (is python3-venv installed?)")?;
    pip(
        &found.0,
        &[Path::new("install"), Path::new("-r"), &requirements],
    )?;
    let package = RELEASE.replace("kazoo-", "kazoo==");
    pip(
        &found.0,
        &[
            Path::new("download"),
            Path::new("--no-deps"),
            Path::new("--no-binary"),
            Path::new("kazoo"),
            Path::new("--dest"),
            &directory,
            Path::new(&package),
        ],
    )?;
    shell::run(
        Command::new("tar")
            .arg("-xzf")
            .arg(directory.join(format!("{RELEASE}.tar.gz")))
            .arg("-C")
            .arg(&directory),
    )?;
    fs::write(&installed, wanted)?;
    Ok(found)
}

fn pip(python: &Path, words: &[&Path]) -> Result<()> {
    let mut command = Command::new(python);
    command.args(["-m", "pip", "-q", "--disable-pip-version-check"]);
    shell::run(command.args(words)).map(drop)
}

/// Returns the first of [`CLUSTER_PORTS`] consecutive free ports.
fn free_ports() -> Result<u16> {
    for _ in 0..100 {
        let first = ports::free()?;
        let free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if (first..first.saturating_add(CLUSTER_PORTS)).all(free) {
            return Ok(first);
        }
    }
    bail!("there are no {CLUSTER_PORTS} free ports in a row")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn junit_test_names_convert_to_pytest_node_ids() {
        assert_eq!(
            node_id("kazoo.tests.test_lock.KazooLockTests::test_lock").unwrap(),
            "kazoo/tests/test_lock.py::KazooLockTests::test_lock"
        );
        assert_eq!(
            node_id("kazoo.tests.test_utils::test_it").unwrap(),
            "kazoo/tests/test_utils.py::test_it"
        );
    }
}
