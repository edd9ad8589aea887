//! Runs the released tests of Apache Curator's recipes and framework from their test jars. Service discovery has
//! tests written for this project, because Curator publishes no jar with its own.
//!
//! The tests normally start in-process servers through curator-test. The classes in `suites/curator` come first on the
//! class path, and start three servers under test in place of each one.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use quorate_testkit::applications::{jars, sources};
use quorate_testkit::peers::apache;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;

use super::junit;
use super::result::TestResults;
use super::workspace::{SuiteWorkspace, report};

const RECIPES: &str = "curator-recipes-5.9.0-tests.jar";
const FRAMEWORK: &str = "curator-framework-5.9.0-tests.jar";

/// The name of this project's own test class for Curator's service discovery.
const OWN: &str = "ServiceDiscoveryTest";

const LIMIT: Duration = Duration::from_secs(3_000);

/// Per-test timeout, so that a hanging test fails and the others still run.
const TEST_LIMIT: &str = "junit.jupiter.execution.timeout.testable.method.default=240 s";

const BETWEEN: &str = "#";

/// Number of shards that run in parallel. The tests spend most of their time waiting for timeouts.
const PARTS: usize = 4;

/// Start of the shards' port ranges, which are below the kernel's ephemeral range.
const FIRST_PORT: usize = 12_000;
const PART_PORTS: usize = 4_000;

/// The class names of the JVM agents that instrument Curator's tests. Each agent's jar has the same name, and
/// contains only a manifest.
const LATE: &str = "Late";
const AWAIT_CONFIG: &str = "AwaitConfig";
const CALL_ORDER: &str = "CallOrder";

/// The name of the service provider file through which JUnit discovers test listeners.
const LISTENERS: &str = "org.junit.platform.launcher.TestExecutionListener";

/// The share of the tests that one JVM runs.
struct Shard {
    /// JUnit console launcher arguments that select the tests.
    selected: Vec<String>,
    /// The argument for the JVM agent `Late.java`: the client methods to delay in order to trigger a race.
    /// `None` injects no delay.
    late: Option<String>,
}

/// Runs the tests of Curator's recipes and of service discovery, or only those named in `only`.
///
/// # Errors
/// Fails if Java or the jars are unavailable, or the tests time out.
pub fn run_recipes(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    only: Option<&[String]>,
) -> Result<TestResults> {
    run_jar(progress, workspace, RECIPES, Some(OWN), only)
}

/// Runs the tests of the framework, or those with the names in `only`.
///
/// # Errors
/// As [`run_recipes`].
pub fn run_framework(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    only: Option<&[String]>,
) -> Result<TestResults> {
    run_jar(progress, workspace, FRAMEWORK, None, only)
}

fn run_jar(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    jar: &str,
    extra_class: Option<&str>,
    only: Option<&[String]>,
) -> Result<TestResults> {
    let jars = jars(progress, "curator")?;
    let class_path = compile(&jars, workspace)?;
    let selected = match only {
        None => {
            let mut names = test_classes(&jars.join(jar))?;
            names.extend(extra_class.map(str::to_owned));
            names.into_iter().map(|name| ["-c".into(), name]).collect()
        }
        Some(names) => names.iter().map(|name| method(name)).collect::<Vec<_>>(),
    };
    // Assign the tests to shards round-robin, because the slow cache tests are adjacent in the list.
    let count = if only.is_some() { 1 } else { PARTS };
    let dealt = (0..count).map(|n| Shard {
        selected: selected
            .iter()
            .skip(n)
            .step_by(count)
            .flatten()
            .cloned()
            .collect(),
        late: None,
    });
    run_parts(progress, workspace, &class_path, &dealt.collect::<Vec<_>>())
}

/// Runs each of `tests` in its own JVM, with delays injected into the client. Each entry is a test name and the argument for the
/// JVM agent `Late.java`, which lists the methods to delay.
///
/// # Errors
/// As [`run_recipes`].
pub fn run_late(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    tests: &[(&str, &str)],
) -> Result<TestResults> {
    let class_path = compile(&jars(progress, "curator")?, workspace)?;
    let mut all = TestResults::new();
    for at_once in tests.chunks(PARTS) {
        let parts = at_once.iter().map(|(test, late)| Shard {
            selected: method(test).into(),
            late: Some((*late).to_owned()),
        });
        all.extend(run_parts(
            progress,
            workspace,
            &class_path,
            &parts.collect::<Vec<_>>(),
        )?);
    }
    Ok(all)
}

/// Runs all shards in parallel, and merges their results.
fn run_parts(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    class_path: &OsStr,
    parts: &[Shard],
) -> Result<TestResults> {
    thread::scope(|scope| {
        let running: Vec<_> = parts
            .iter()
            .enumerate()
            .map(|(n, part)| {
                scope.spawn(move || run_part(progress, workspace, class_path, n + 1, part))
            })
            .collect();
        let mut all = TestResults::new();
        for part in running {
            let results = part.join().map_err(|_| anyhow!("a part panicked"))??;
            all.extend(results);
        }
        Ok(all)
    })
}

/// Returns the JUnit launcher arguments that select a test, given its name in the report. The parameter list is removed.
fn method(name: &str) -> [String; 2] {
    let method = name.split('(').next().unwrap_or(name);
    ["-m".to_owned(), method.to_owned()]
}

fn run_part(
    progress: &Progress,
    workspace: &SuiteWorkspace,
    class_path: &OsStr,
    number: usize,
    part: &Shard,
) -> Result<TestResults> {
    let home = workspace.path().join(format!("servers-{number}"));
    fs::create_dir_all(&home)?;
    let reports = workspace.path().join(format!("reports-{number}"));
    // Remove the reports of an earlier run, so that they cannot be mistaken for this run's.
    if reports.exists() {
        fs::remove_dir_all(&reports)?;
    }
    let logback = apache::java_sources().join("logback.xml");
    let mut command = Command::new("java");
    if let Some(late) = &part.late {
        command.arg(format!("-javaagent:{LATE}.jar={late}"));
    }
    command
        .args([AWAIT_CONFIG, CALL_ORDER].map(|agent| format!("-javaagent:{agent}.jar")))
        .args(["-Xmx768m", "-XX:+UseSerialGC"])
        .arg(format!("-Dlogback.configurationFile={}", logback.display()))
        .arg(format!("-Dsuite.server={}", workspace.server().display()))
        .arg(format!("-Dsuite.home={}", home.display()))
        .arg(format!(
            "-Dsuite.ports={}",
            FIRST_PORT + number * PART_PORTS
        ))
        .arg("-cp")
        .arg(class_path)
        .args(["org.junit.platform.console.ConsoleLauncher", "execute"])
        .args(["--include-engine=junit-jupiter", "--details=tree"])
        .args(["--disable-banner", "--disable-ansi-colors"])
        .args(["--config", TEST_LIMIT])
        .arg(format!("--reports-dir={}", reports.display()))
        .args(&part.selected)
        .current_dir(workspace.path());
    let what = format!("Curator's tests, part {number}");
    let log = format!("curator-{number}.log");
    let log = workspace.run(progress, &what, &mut command, &log, LIMIT)?;
    let xml = reports.join("TEST-junit-jupiter.xml");
    junit::results(&report(&xml, &log)?, BETWEEN)
}

/// Compiles this project's Java classes and agents, and returns a class path with them and Curator's jars.
fn compile(jars: &Path, workspace: &SuiteWorkspace) -> Result<OsString> {
    let classes = workspace.path().join("classes");
    let services = classes.join("META-INF/services");
    fs::create_dir_all(&services)?;
    fs::write(services.join(LISTENERS), CALL_ORDER)?;
    let root = sources("curator").join("src");
    let curator = root.join("org/apache/curator/test");
    let own = [OWN, "Agents", LATE, AWAIT_CONFIG, CALL_ORDER];
    shell::run(
        Command::new("javac")
            .arg("-d")
            .arg(&classes)
            .arg("-cp")
            .arg(jars.join("*"))
            .args(own.map(|class| root.join(format!("{class}.java"))))
            .arg(curator.join("SuiteEnsemble.java"))
            .arg(curator.join("ZooKeeperServerEmbeddedAdapter.java")),
    )
    .context("cannot compile the servers for Curator's tests (is a JDK installed?)")?;
    for agent in [LATE, AWAIT_CONFIG, CALL_ORDER] {
        let manifest = workspace.path().join(format!("{agent}.mf"));
        fs::write(&manifest, format!("Premain-Class: {agent}\n"))?;
        let jar = manifest.with_extension("jar");
        shell::run(Command::new("jar").arg("cfm").args([jar, manifest]))?;
    }
    let mut path = classes.into_os_string();
    path.push(":");
    path.push(jars.join("*"));
    Ok(path)
}

/// Lists the test classes in a jar. Curator's test classes start with `Test`, and its base classes do not.
fn test_classes(jar: &Path) -> Result<Vec<String>> {
    let python = shell::find("python3").context("no python3")?;
    let list = "import sys, zipfile; print('\\n'.join(zipfile.ZipFile(sys.argv[1]).namelist()))";
    let names = shell::run(Command::new(python).args(["-c", list]).arg(jar))?;
    let mut classes: Vec<String> = names
        .lines()
        .filter_map(|name| name.strip_suffix(".class"))
        .filter(|name| {
            (!jar.ends_with(RECIPES) || name.contains("/recipes/")) && !name.contains('$')
        })
        .filter(|name| {
            name.rsplit('/')
                .next()
                .is_some_and(|n| n.starts_with("Test"))
        })
        .map(|name| name.replace('/', "."))
        .collect();
    classes.sort();
    Ok(classes)
}
