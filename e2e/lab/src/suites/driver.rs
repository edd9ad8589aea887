//! Runs a Java client of an application, and calls it over HTTP. `e2e/suites/Driver.java` has the protocol.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::applications::{jars, jvm, sources, wait_ready};
use quorate_testkit::peers::{Process, ports};
use quorate_testkit::progress::Progress;
use quorate_testkit::{plain_http, shell};
use tempfile::TempDir;

use super::application::Tables;

/// Timeout of an HTTP request to the application's Java client. It is longer than that client's own timeouts.
const REQUEST_LIMIT: Duration = Duration::from_secs(120);

/// A compiled subclass of `Driver.java`, which may or may not be running.
#[derive(Debug)]
pub(super) struct Driver {
    process: Option<Process>,
    suite: &'static str,
    class: &'static str,
    jars: PathBuf,
    classes: TempDir,
    port: u16,
}

impl Driver {
    /// Compiles `class` in the folder `suite` of `e2e/suites`.
    pub(super) fn compile(
        progress: &Progress,
        suite: &'static str,
        class: &'static str,
    ) -> Result<Self> {
        let (jars, classes) = (jars(progress, suite)?, tempfile::tempdir()?);
        shell::run(
            Command::new("javac")
                .args(["-proc:none", "-cp"])
                .arg(jars.join("*"))
                .arg("-d")
                .arg(classes.path())
                .arg(sources("Driver.java"))
                .arg(sources(suite).join(format!("{class}.java"))),
        )?;
        Ok(Self {
            process: None,
            suite,
            class,
            jars,
            classes,
            port: ports::free()?,
        })
    }

    /// A JVM with the application's jars, its settings and the driver on the class path.
    pub(super) fn java(&self) -> Command {
        let log4j = sources("log4j.properties");
        let (settings, jars) = (sources(self.suite), self.jars.join("*"));
        let class_path = [self.classes.path(), &settings, &jars].map(Path::as_os_str);
        let mut command = jvm();
        command
            .arg(format!("-Dlog4j.configuration=file:{}", log4j.display()))
            .arg("-cp")
            .arg(class_path.join(OsStr::new(":")));
        command
    }

    /// Starts the application's Java client with the JVM command `java` and the ZooKeeper connect string `servers`, and waits
    /// until it answers over HTTP.
    pub(super) fn start(
        &mut self,
        mut java: Command,
        servers: &str,
        directory: &Path,
    ) -> Result<()> {
        let port = self.port;
        java.arg(self.class).arg(port.to_string()).arg(servers);
        let process = Process::start(&mut java, &directory.join("driver.log"))?;
        wait_ready(self.suite, self.process.insert(process), || {
            call(port, "GET /", "").map(drop)
        })
    }

    pub(super) fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the driver does not run")?;
        process.terminate().map(drop)
    }
}

impl Tables for Driver {
    fn create(&self, table: &str) -> Result<()> {
        call(self.port, &format!("PUT /{table}"), "").map(drop)
    }

    fn add(&self, table: &str, number: u32) -> Result<()> {
        call(self.port, &format!("POST /{table}"), &number.to_string()).map(drop)
    }

    fn replicas(&self, table: &str) -> Result<Vec<BTreeSet<u32>>> {
        let text = call(self.port, &format!("GET /{table}"), "")?;
        serde_json::from_str(&text).with_context(|| format!("no lists of numbers: {text}"))
    }
}

fn call(port: u16, route: &str, content: &str) -> Result<String> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    plain_http::send_content(address, route, ("text/plain", content), REQUEST_LIMIT)
        .and_then(plain_http::Response::ok)
        .with_context(|| route.to_owned())
}
