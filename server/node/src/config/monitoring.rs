//! The admin port, the four-letter words and the metrics provider.
//!
//! Source: `JettyAdminServer`, `FourLetterCommands`, `MetricsProviderBootstrap` of Apache ZooKeeper
//! 3.9.

use std::collections::BTreeSet;
use std::time::Duration;

use super::error::ConfigError;
use super::listeners::address;
use super::reader::{Instead, Reader};
use super::settings::{BindAddress, bind, ms};
use super::tls::{self, TlsSettings};

/// The admin port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminSettings {
    /// `admin.serverAddress`, `admin.serverPort`.
    pub bind: BindAddress,
    /// `admin.commandURL`: begins with a slash and does not end with one.
    pub command_url: String,
    /// `admin.snapshot.enabled`.
    pub snapshot_enabled: bool,
    /// `admin.rateLimiterIntervalInMS`, as Apache's limit of snapshots takes it: microseconds.
    pub snapshot_interval: Duration,
    /// `admin.restore.enabled`.
    pub restore_enabled: bool,
    /// `admin.rateLimiterIntervalInMS`, as Apache's limit of restores takes it: milliseconds.
    pub restore_interval: Duration,
    /// `quorate.page.login`.
    pub page_login: PageLogin,
    /// `quorate.admin.trustLoopback`: a connection from loopback counts as local. Otherwise only the token does.
    pub trusts_loopback: bool,
    /// `quorate.admin.hosts`: names by which browsers may call, beside those that are known to mean this
    /// server.
    pub hosts: Vec<String>,
    /// `admin.idleTimeout`.
    pub idle_timeout: Duration,
    /// HTTPS.
    pub https: AdminHttps,
    /// Its keys; `None`: it is not spoken.
    pub keys: Option<TlsSettings>,
}

/// HTTPS on the admin port, with the keys for other servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdminHttps {
    /// `admin.portUnification`: beside HTTP.
    pub beside_http: bool,
    /// `admin.forceHttps`: HTTP is refused.
    pub forced: bool,
    /// `admin.needClientAuth`: who asks shows a certificate.
    pub client_certificate: bool,
}

/// Who sees the page and what it is made of. Its znode browser wants an identity in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageLogin {
    /// Everybody, as everybody sees the commands.
    Optional,
    /// Who is super, or is named at the root for everything.
    Required,
}

/// `metricsProvider.className`: how metrics are spelled, and where they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetricsProvider {
    /// `DefaultMetricsProvider`.
    Default,
    /// `PrometheusMetricsProvider`.
    Prometheus {
        /// `metricsProvider.httpHost`, `metricsProvider.httpPort`: the page `/metrics` there.
        bind: BindAddress,
    },
    /// `NullMetricsProvider`.
    Null,
}

/// `4lw.commands.whitelist`.
pub(super) fn whitelist(r: &Reader, read_only_mode: bool) -> BTreeSet<String> {
    let text = r.text("4lw.commands.whitelist").unwrap_or_default();
    let names = text.split(',').map(str::trim).filter(|w| !w.is_empty());
    let mut words: BTreeSet<String> = names.map(str::to_owned).collect();
    words.insert("srvr".into());
    if read_only_mode {
        words.insert("isro".into());
    }
    words
}

/// `None` when there is no admin port.
pub(super) fn admin(r: &Reader) -> Result<Option<AdminSettings>, ConfigError> {
    let port = r.int("admin.serverPort", 8080, 0..=65_535, "8080")?;
    let host = address(r, "admin.serverAddress").unwrap_or("0.0.0.0");
    let url = r.text("admin.commandURL").unwrap_or("/commands");
    let interval = r.at_least("admin.rateLimiterIntervalInMS", 300_000, 0, Instead::Lowest)?;
    // Only this very word switches it off in Apache, too.
    let is_off = r.text("admin.enableServer") == Some("false");
    let https = AdminHttps {
        beside_http: r.flag("admin.portUnification", false)?,
        forced: r.flag("admin.forceHttps", false)?,
        client_certificate: r.flag("admin.needClientAuth", false)?,
    };
    let settings = AdminSettings {
        bind: bind(host, u16::try_from(port).unwrap_or(8080)),
        command_url: command_url(r, url)?,
        snapshot_enabled: r.flag("admin.snapshot.enabled", true)?,
        snapshot_interval: Duration::from_micros(interval),
        restore_enabled: r.flag("admin.restore.enabled", true)?,
        restore_interval: Duration::from_millis(interval),
        page_login: page_login(r)?,
        // A sidecar in an operator's pod may connect from loopback on behalf of anybody.
        trusts_loopback: r.flag(
            "quorate.admin.trustLoopback",
            r.plain("quorate.operatorDigest").is_none(),
        )?,
        hosts: hosts(r),
        idle_timeout: ms(r.at_least("admin.idleTimeout", 30_000, 1, Instead::Default)?),
        https,
        keys: match is_off {
            true => None,
            false => tls::read_admin(r, https)?,
        },
    };
    Ok(Some(settings).filter(|_| !is_off))
}

fn hosts(r: &Reader) -> Vec<String> {
    let text = r.text("quorate.admin.hosts").unwrap_or_default();
    let names = text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    names.map(str::to_ascii_lowercase).collect()
}

fn page_login(r: &Reader) -> Result<PageLogin, ConfigError> {
    const KEY: &str = "quorate.page.login";
    match r.text(KEY) {
        None | Some("optional") => Ok(PageLogin::Optional),
        Some("required") => Ok(PageLogin::Required),
        Some(_) => Err(r.bad(KEY, "write optional or required")),
    }
}

fn command_url(r: &Reader, url: &str) -> Result<String, ConfigError> {
    let trimmed = url.trim_end_matches('/');
    let plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
    let taken = ["livez", "readyz", "metrics", "v1", "ui"];
    let first = trimmed.split('/').nth(1).unwrap_or_default();
    if !trimmed.starts_with('/') || !trimmed.chars().all(plain) || taken.contains(&first) {
        let why = "write a path such as /commands that this server does not use for another page";
        return Err(r.bad("admin.commandURL", why));
    }
    Ok(trimmed.to_owned())
}

/// `metricsProvider.*`.
pub(super) fn metrics(r: &Reader) -> Result<MetricsProvider, ConfigError> {
    let key = "metricsProvider.className";
    let port = r.int("metricsProvider.httpPort", 7000, 0..=65_535, "7000")?;
    let host = address(r, "metricsProvider.httpHost").unwrap_or("0.0.0.0");
    match r.text(key) {
        None | Some("org.apache.zookeeper.metrics.impl.DefaultMetricsProvider") => {
            Ok(MetricsProvider::Default)
        }
        Some("org.apache.zookeeper.metrics.impl.NullMetricsProvider") => Ok(MetricsProvider::Null),
        Some("org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider") => {
            Ok(MetricsProvider::Prometheus {
                bind: bind(host, u16::try_from(port).unwrap_or(7000)),
            })
        }
        Some(_) => Err(r.bad(
            key,
            "write org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider, or remove \
             the line for the default",
        )),
    }
}
