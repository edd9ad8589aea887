//! Tests the web UI's section on the recent load, and the metrics of the same load.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Result, ensure};
use quorate_lab::browser::Browser;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, ports, wait_for};

use super::{LIMIT, SESSION, alone_with, check_quiet, check_width, get, open};

const MARKUP_PATH: &str = "/<img src=x onerror=alert(1)>\"";

const CLIENT_SERIES: &str = "zk_client_requests_per_second{client=\"127.0.0.1\"}";

#[test]
fn client_that_has_disconnected_and_its_path_are_shown_as_text() -> Result<()> {
    let (mut ensemble, _idle, admin) = alone_with(&[super::REMOTE])?;
    let mut noisy = Client::connect(ensemble.server(1)?.client_address(), SESSION)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    noisy.create(MARKUP_PATH, b"", PERSISTENT)?;
    for _ in 0..600 {
        noisy.set(MARKUP_PATH, b"value")?;
    }
    noisy.close()?;

    browser.wait_text("#load-paths", MARKUP_PATH, LIMIT)?;
    ensure!(browser.run("return document.images.length", Vec::new())? == 1);
    browser.shows("#load-facts", " ms / ")?;
    browser.shows("#load-clients", "127.0.0.1")?;
    // 600 requests in a window of 30 seconds at most, less a margin for late samples.
    wait_for("the requests of the closed connection", LIMIT, || {
        let (_, metrics) = get(admin, "/metrics", None)?;
        let value = metrics.lines().find_map(|l| l.strip_prefix(CLIENT_SERIES));
        let rate = value.and_then(|value| value.trim().parse::<f64>().ok());
        ensure!(rate >= Some(15.0), "{rate:?}");
        Ok(())
    })?;
    let (_, metrics) = get(admin, "/metrics", None)?;
    // Besides the sets, there is one create, two new sessions and one close.
    ensure!(
        metrics.contains("zk_write_duration_seconds_count 604\n"),
        "{metrics}"
    );
    browser.resize(360, 740, true)?;
    check_width(&browser)?;
    check_quiet(&browser)
}

#[test]
fn metrics_name_no_client_if_the_page_requires_a_login() -> Result<()> {
    let (_ensemble, _client, admin) = alone_with(&["quorate.page.login=required"])?;
    wait_for("a sample with the client", LIMIT, || {
        let (_, overview) = get(admin, "/v1/overview", Some("digest super:pw"))?;
        let is_listed = overview.contains(r#""clients":[{"address":"127.0.0.1""#);
        ensure!(is_listed, "{overview}");
        Ok(())
    })?;
    let (_, metrics) = get(admin, "/metrics", None)?;
    ensure!(!metrics.contains(CLIENT_SERIES), "{metrics}");
    Ok(())
}

#[test]
fn port_of_the_prometheus_provider_names_no_client() -> Result<()> {
    let provider = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
    let (_ensemble, _client, admin) = alone_with(&[
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        "metricsProvider.httpHost=127.0.0.1",
        &format!("metricsProvider.httpPort={}", provider.port()),
    ])?;
    wait_for("a sample with the client", LIMIT, || {
        let (_, metrics) = get(admin, "/metrics", None)?;
        ensure!(metrics.contains(CLIENT_SERIES), "{metrics}");
        Ok(())
    })?;
    let (status, metrics) = get(provider, "/metrics", None)?;
    ensure!(
        status == 200 && !metrics.contains(CLIENT_SERIES),
        "{metrics}"
    );
    Ok(())
}
