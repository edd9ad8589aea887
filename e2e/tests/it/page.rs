//! Tests the web UI on the admin port in a real browser.

mod ensemble;
mod load;
mod login;
mod znodes;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_lab::browser::Browser;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings};

const LIMIT: Duration = Duration::from_secs(20);

/// A long session timeout. The test clients send no pings, and are idle while the browser starts and runs.
const SESSION: Duration = Duration::from_secs(600);

/// The `zoo.cfg` line that allows sessions with the timeout [`SESSION`].
fn long_sessions() -> String {
    format!("maxSessionTimeout={}", SESSION.as_millis())
}

/// Maximum response size in bytes.
const ANSWER_LEN_MAX: u64 = 1 << 20;

/// The system property that makes `super:pw` the super user.
const SUPER_DIGEST: &str =
    "zookeeper.DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

/// Makes the browser a stranger, although it runs as the server's user.
const REMOTE: &str = "quorate.admin.trustLoopback=false";

/// Lets any login read the znodes.
const ANY_LOGIN: &str = "quorate.page.login=optional";

/// Starts a standalone server with the super user `super:pw` and these extra `zoo.cfg` lines. Also
/// returns a client and the admin address.
fn alone_with(lines: &[&str]) -> Result<(Ensemble, Client, SocketAddr)> {
    let lines = lines.iter().map(|line| (*line).to_owned());
    let settings = Settings {
        extra: lines.chain([long_sessions()]).collect(),
        properties: vec![SUPER_DIGEST.to_owned()],
        in_memory: true,
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(Kind::Quorate, 1, &settings)?;
    let server = ensemble.server(1)?;
    let client = Client::connect(server.client_address(), SESSION)?;
    let admin = server.admin_address();
    Ok((ensemble, client, admin))
}

/// Opens the web UI through the root URL of the admin port, as a user would.
fn open(browser: &Browser, admin: SocketAddr) -> Result<()> {
    browser.open(&format!("http://{admin}/"))
}

/// Fills in the login form, and clicks its button.
fn log_in(browser: &Browser, user: &str, password: &str) -> Result<()> {
    browser.fill("#user", user)?;
    browser.fill("#password", password)?;
    browser.click("#login-form button")
}

/// Sends a GET request with an optional `Authorization` header. Returns the status code, and the whole response with its headers.
fn get(admin: SocketAddr, path: &str, authorization: Option<&str>) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&admin, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    let line = authorization.map_or_else(String::new, |a| format!("Authorization: {a}\r\n"));
    write!(
        stream,
        "GET {path} HTTP/1.0\r\nHost: localhost\r\n{line}\r\n"
    )?;
    let mut answer = Vec::new();
    stream.take(ANSWER_LEN_MAX).read_to_end(&mut answer)?;
    let text = String::from_utf8_lossy(&answer).into_owned();
    let status = text.split(' ').nth(1).context("no HTTP answer")?;
    Ok((status.parse()?, text))
}

/// Checks that the browser console has no new errors or warnings.
fn check_quiet(browser: &Browser) -> Result<()> {
    let problems = browser.problems()?;
    ensure!(problems.is_empty(), "{problems:?}");
    Ok(())
}

/// Waits for the login form, and checks that the console has only the refusal of a request without a login.
fn check_asked_for_login(browser: &Browser) -> Result<()> {
    browser.shows("#login", "Log in as a super user")?;
    let problems = quorate_testkit::peers::wait_for("the refusal", LIMIT, || {
        Some(browser.problems()?)
            .filter(|found| !found.is_empty())
            .context("the console is empty")
    })?;
    ensure!(
        problems.iter().all(|problem| problem.contains(" 401 ")),
        "{problems:?}"
    );
    Ok(())
}

/// Checks that no content of the page is wider than the viewport.
fn check_width(browser: &Browser) -> Result<()> {
    let script = "const over = [...document.querySelectorAll('main *')].filter((e) =>
                    e.checkVisibility() && e.getBoundingClientRect().right > innerWidth + 1
                    && !e.closest('svg, pre'));
                  return document.documentElement.scrollWidth > innerWidth || over.length > 0
                    ? [document.documentElement.scrollWidth, innerWidth, over.map((e) => e.outerHTML.slice(0, 90))]
                    : null;";
    let over = browser.run(script, Vec::new())?;
    ensure!(over.is_null(), "wider than the screen: {over}");
    Ok(())
}
