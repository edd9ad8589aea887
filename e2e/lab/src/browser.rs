//! Headless Chromium from Debian, driven through chromedriver, for tests of the web UI on the admin port.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fantoccini::elements::Element;
use fantoccini::key::Key;
use fantoccini::wd::{Capabilities, WebDriverCompatibleCommand};
use fantoccini::{Client, ClientBuilder, Locator};
use hyper_util::client::legacy::connect::HttpConnector;
use quorate_testkit::peers::{Process, ports, wait_for};
use quorate_testkit::shell;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::{self, Runtime};

/// Startup timeout for chromedriver and Chromium, long enough for a machine that is busy compiling.
const START_LIMIT: Duration = Duration::from_secs(60);

/// Timeout for the page to display content that does not depend on the servers.
const SHOW_LIMIT: Duration = Duration::from_secs(10);

/// A headless browser with one tab. Dropping it closes the browser.
pub struct Browser {
    runtime: Runtime,
    client: Option<Client>,
    // Dropped after the WebDriver session is closed, so that Chromium shuts down cleanly.
    _driver: Process,
    _directory: TempDir,
}

impl Browser {
    /// Starts chromedriver and a headless Chromium.
    ///
    /// # Errors
    /// Fails if Chromium or chromedriver is missing, or does not start.
    pub fn start() -> Result<Self> {
        let program = shell::find("chromedriver")
            .context("no chromedriver; install Debian's chromium-driver")?;
        let directory = tempfile::tempdir()?;
        let port = ports::free()?;
        let mut command = std::process::Command::new(program);
        command.arg(format!("--port={port}"));
        let mut driver = Process::start(&mut command, &directory.path().join("driver.log"))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        wait_for("chromedriver", START_LIMIT, || {
            if let Ok(Some(status)) = driver.ended() {
                bail!("it ended with {status}: {}", driver.log_tail());
            }
            Ok(TcpStream::connect(address)?)
        })?;
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let mut builder = ClientBuilder::new(HttpConnector::new());
        builder.capabilities(capabilities(&directory)?);
        let client = runtime.block_on(builder.connect(&format!("http://{address}")));
        Ok(Self {
            runtime,
            client: Some(client.context("chromedriver gives no session")?),
            _driver: driver,
            _directory: directory,
        })
    }

    fn client(&self) -> Result<&Client> {
        self.client.as_ref().context("the browser is closed")
    }

    /// Navigates to `url`.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn open(&self, url: &str) -> Result<()> {
        Ok(self.runtime.block_on(self.client()?.goto(url))?)
    }

    /// Runs `script` in the page as the body of a JavaScript function, and returns its result.
    ///
    /// # Errors
    /// Fails if the script throws.
    pub fn run(&self, script: &str, arguments: Vec<Value>) -> Result<Value> {
        let ran = self.client()?.execute(script, arguments);
        Ok(self.runtime.block_on(ran)?)
    }

    /// Returns the visible text of the element that matches `css`, or an empty string if the element is hidden or missing.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn text(&self, css: &str) -> Result<String> {
        let script = "const found = document.querySelector(arguments[0]);
                      return found && found.checkVisibility() ? found.innerText : '';";
        let text = self.run(script, vec![json!(css)])?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the text of the element that matches `css` contains `part`, and returns the whole text.
    ///
    /// # Errors
    /// Fails if `part` does not appear within `limit`.
    pub fn wait_text(&self, css: &str, part: &str, limit: Duration) -> Result<String> {
        wait_for(&format!("{part:?} in {css}"), limit, || {
            let text = self.text(css)?;
            ensure!(text.contains(part), "it shows {text:?}");
            Ok(text)
        })
    }

    /// Like [`Browser::wait_text`], with the default timeout.
    ///
    /// # Errors
    /// As [`Browser::wait_text`].
    pub fn shows(&self, css: &str, part: &str) -> Result<String> {
        self.wait_text(css, part, SHOW_LIMIT)
    }

    fn element(&self, css: &str) -> Result<Element> {
        let found = self.client()?.find(Locator::Css(css));
        self.runtime
            .block_on(found)
            .with_context(|| format!("no element {css}"))
    }

    /// Clicks the element that matches `css`.
    ///
    /// # Errors
    /// Fails if there is no such element, or another element covers it.
    pub fn click(&self, css: &str) -> Result<()> {
        let element = self.element(css)?;
        self.runtime
            .block_on(element.click())
            .with_context(|| format!("clicking {css}"))
    }

    /// Replaces the content of the input field that matches `css` with `text`.
    ///
    /// # Errors
    /// When there is no such field.
    pub fn fill(&self, css: &str, text: &str) -> Result<()> {
        let element = self.element(css)?;
        self.runtime.block_on(async {
            element.clear().await?;
            element.send_keys(text).await
        })?;
        Ok(())
    }

    /// Types `text` into the element that has the keyboard focus.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn keys(&self, text: &str) -> Result<()> {
        let client = self.client()?;
        self.runtime
            .block_on(async { client.active_element().await?.send_keys(text).await })?;
        Ok(())
    }

    /// Presses Tab until the focused element matches `css`.
    ///
    /// # Errors
    /// Fails if that takes more than `most` presses, or a focused element has no visible focus outline.
    pub fn tab_to(&self, css: &str, most: usize) -> Result<()> {
        let tab = char::from(Key::Tab).to_string();
        let script = "const at = document.activeElement;
                      const style = getComputedStyle(at);
                      return [at.matches(arguments[0]), at.outerHTML.slice(0, 80),
                              at === document.body || style.outlineStyle !== 'none'];";
        for _ in 0..most {
            self.keys(&tab)?;
            let at = self.run(script, vec![json!(css)])?;
            let shown = at.get(2) == Some(&json!(true));
            ensure!(shown, "no sign of the keyboard at {at}");
            if at.get(0) == Some(&json!(true)) {
                return Ok(());
            }
        }
        bail!("{css} is not reached by {most} times Tab")
    }

    /// Sets the viewport size in CSS pixels. With `phone`, the browser also emulates a mobile device.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn resize(&self, width: u32, height: u32, phone: bool) -> Result<()> {
        let wanted =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": phone});
        self.devtools("Emulation.setDeviceMetricsOverride", wanted)?;
        Ok(())
    }

    /// Emulates the user preference `prefers-color-scheme: dark`.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn darken(&self) -> Result<()> {
        let feature = json!({"name": "prefers-color-scheme", "value": "dark"});
        self.devtools("Emulation.setEmulatedMedia", json!({"features": [feature]}))?;
        Ok(())
    }

    /// Returns the errors and warnings in the browser console since the last call, such as uncaught exceptions, missing
    /// files and violations of the content security policy.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn problems(&self) -> Result<Vec<String>> {
        let entries = self.command("se/log", json!({"type": "browser"}))?;
        let entries = entries.as_array().context("no log")?;
        let loud = entries.iter().filter(|e| {
            e.get("level")
                .is_some_and(|level| level == "SEVERE" || level == "WARNING")
        });
        Ok(loud.map(Value::to_string).collect())
    }

    /// Takes a PNG screenshot of the page, cropped to a height of `height_max` CSS pixels.
    ///
    /// # Errors
    /// Fails if the WebDriver command fails.
    pub fn picture(&self, height_max: u32) -> Result<Vec<u8>> {
        let metrics = self.devtools("Page.getLayoutMetrics", json!({}))?;
        let size = metrics.get("cssContentSize").context("no size")?;
        let height = size.get("height").and_then(Value::as_f64);
        let height = height.context("no height")?.min(f64::from(height_max));
        let clip =
            json!({"x": 0, "y": 0, "width": size.get("width"), "height": height, "scale": 1});
        let wanted = json!({"captureBeyondViewport": true, "clip": clip});
        let picture = self.devtools("Page.captureScreenshot", wanted)?;
        let data = picture
            .get("data")
            .and_then(Value::as_str)
            .context("no picture")?;
        Ok(STANDARD.decode(data)?)
    }

    fn devtools(&self, method: &str, parameters: Value) -> Result<Value> {
        let body = json!({"cmd": method, "params": parameters});
        self.command("goog/cdp/execute", body)
    }

    fn command(&self, path: &'static str, body: Value) -> Result<Value> {
        let command = DriverCommand { path, body };
        Ok(self.runtime.block_on(self.client()?.issue_cmd(command))?)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Close the WebDriver session first: stopping chromedriver alone would leave Chromium running.
        if let Some(client) = self.client.take()
            && let Err(e) = self.runtime.block_on(client.close())
        {
            eprintln!("closing the browser: {e}");
        }
    }
}

fn capabilities(directory: &TempDir) -> Result<Capabilities> {
    let profile = format!(
        "--user-data-dir={}",
        directory.path().join("profile").display()
    );
    // Chromium's sandbox does not work as root, and dedicated test machines run the tests as root.
    let flags = [
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-dev-shm-usage",
        "--no-first-run",
        // Disable animations, because WebDriver clicks without waiting for them to finish.
        "--force-prefers-reduced-motion",
        &profile,
    ];
    let wanted = json!({
        "goog:chromeOptions": {"args": flags},
        "goog:loggingPrefs": {"browser": "ALL"},
    });
    Ok(wanted.as_object().context("an object")?.clone())
}

/// A vendor-specific chromedriver command, outside the WebDriver standard.
#[derive(Debug)]
struct DriverCommand {
    path: &'static str,
    body: Value,
}

impl WebDriverCompatibleCommand for DriverCommand {
    fn endpoint(
        &self,
        base_url: &url::Url,
        session_id: Option<&str>,
    ) -> Result<url::Url, url::ParseError> {
        let session = session_id.unwrap_or_default();
        base_url.join(&format!("session/{session}/{}", self.path))
    }

    fn method_and_body(&self, _: &url::Url) -> (http::Method, Option<String>) {
        (http::Method::POST, Some(self.body.to_string()))
    }
}
