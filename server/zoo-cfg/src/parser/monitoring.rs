//! Settings for the admin port, the four-letter words, the metrics provider and the log levels.
//!
//! Mirrors `JettyAdminServer`, `FourLetterCommands` and `MetricsProviderBootstrap` of Apache ZooKeeper 3.9.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_tracing_setup::{Levels, ParseLevelsError};

use super::address::{BindAddress, address, bind};
use super::error::ConfigError;
use super::reader::{Reader, comma_list, ms};
use super::tls::{self, AdminHttps, TlsSettings};
use crate::keys;

/// Settings of the HTTP admin port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminSettings {
    /// The listen address, from `admin.serverAddress` and `admin.serverPort`.
    pub bind: BindAddress,
    /// `admin.commandURL`: the path prefix of the admin commands, with a leading slash and no trailing slash.
    pub command_url: String,
    /// `admin.snapshot.enabled`: whether the `snapshot` admin command is available.
    pub snapshot_enabled: bool,
    /// The minimum interval between `snapshot` commands. Like Apache, Quorate interprets
    /// `admin.rateLimiterIntervalInMS` as microseconds for snapshots.
    pub snapshot_interval: Duration,
    /// `admin.restore.enabled`: whether the `restore` admin command is available.
    pub restore_enabled: bool,
    /// The minimum interval between `restore` commands: `admin.rateLimiterIntervalInMS` in milliseconds, as in Apache.
    pub restore_interval: Duration,
    /// `quorate.page.login`, if it is set.
    pub page_login: Option<PageLogin>,
    /// `quorate.page.url.N`: the `http` or `https` URLs of the members' pages, by server id.
    pub page_urls: BTreeMap<i64, String>,
    /// `quorate.admin.trustLoopback`: whether a local process of root or of the server's user is an administrator.
    pub trusts_loopback: bool,
    /// `quorate.admin.hosts`: host names that browsers may use for the admin port, in addition to this server's known
    /// names.
    pub hosts: Vec<String>,
    /// `admin.idleTimeout`: the timeout for idle HTTP connections.
    pub idle_timeout: Duration,
    /// The HTTPS mode of the admin port.
    pub https: AdminHttps,
    /// The TLS settings for HTTPS. `None` if the admin port serves only plain HTTP.
    pub tls: Option<TlsSettings>,
}

/// An exception to the admin port's rule that the status is open, and that the details need an administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageLogin {
    /// Everybody may read the details, as with Apache's admin commands.
    Optional,
    /// The status that the page shows needs an administrator too.
    Required,
}

/// The provider selected by `metricsProvider.className`, which determines how metrics are named and where they are
/// served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetricsProvider {
    /// Emulates Apache's `DefaultMetricsProvider`.
    Default,
    /// Emulates Apache's `PrometheusMetricsProvider`.
    Prometheus {
        /// The address that serves `/metrics`, from `metricsProvider.httpHost` and `metricsProvider.httpPort`.
        bind: BindAddress,
    },
    /// Emulates Apache's `NullMetricsProvider`.
    Null,
}

/// Reads `4lw.commands.whitelist`. Always adds `srvr`, and adds `isro` if read-only mode is enabled.
pub fn whitelist(r: &Reader, read_only_mode: bool, keeper_extensions: bool) -> BTreeSet<String> {
    // ClickHouse Keeper answers these words by default.
    let default = if keeper_extensions {
        "apiv,ftfl,lgif"
    } else {
        ""
    };
    let text = r.text("4lw.commands.whitelist").unwrap_or(default);
    let mut words: BTreeSet<String> = comma_list(text).map(str::to_owned).collect();
    words.insert("srvr".into());
    if read_only_mode {
        words.insert("isro".into());
    }
    words
}

/// Reads the admin port settings. Returns `None` if `admin.enableServer=false`.
///
/// # Errors
/// Fails if a value is invalid, or needs a key that is not set.
pub fn admin(r: &Reader) -> Result<Option<AdminSettings>, ConfigError> {
    let bind = listener(r, "admin.serverAddress", "admin.serverPort")?;
    let url = r.text_or_default("admin.commandURL");
    let interval = r.count("admin.rateLimiterIntervalInMS")?;
    // As in Apache, only the exact string `false` disables the admin server.
    let is_off = r.text_or_default("admin.enableServer") == "false";
    let https = AdminHttps {
        port_unification: r.boolean("admin.portUnification")?,
        forced: r.boolean("admin.forceHttps")?,
        client_certificate: r.boolean("admin.needClientAuth")?,
    };
    let settings = AdminSettings {
        bind,
        command_url: command_url(r, url)?,
        snapshot_enabled: r.boolean("admin.snapshot.enabled")?,
        snapshot_interval: Duration::from_micros(interval),
        restore_enabled: r.boolean("admin.restore.enabled")?,
        restore_interval: Duration::from_millis(interval),
        page_login: page_login(r)?,
        page_urls: page_urls(r)?,
        // Distrust loopback by default in operator-managed pods, where a sidecar may proxy remote requests through
        // loopback.
        trusts_loopback: r.boolean_or(
            "quorate.admin.trustLoopback",
            r.text_unchecked("quorate.operatorDigest").is_none(),
        )?,
        hosts: hosts(r),
        idle_timeout: ms(r.count("admin.idleTimeout")?),
        https,
        tls: match is_off {
            true => None,
            false => tls::read_admin(r, https)?,
        },
    };
    Ok(Some(settings).filter(|_| !is_off))
}

/// Reads the address of an HTTP listener. Port 0 lets the operating system choose.
fn listener(r: &Reader, host_key: &str, port_key: &str) -> Result<BindAddress, ConfigError> {
    let port = r.port(port_key)?.unwrap_or(0);
    let host = address(r, host_key).unwrap_or(keys::default_text(host_key));
    Ok(bind(host, port))
}

fn hosts(r: &Reader) -> Vec<String> {
    let text = r.text("quorate.admin.hosts").unwrap_or_default();
    comma_list(text).map(str::to_ascii_lowercase).collect()
}

fn page_login(r: &Reader) -> Result<Option<PageLogin>, ConfigError> {
    const KEY: &str = "quorate.page.login";
    match r.text(KEY) {
        None => Ok(None),
        Some("optional") => Ok(Some(PageLogin::Optional)),
        Some("required") => Ok(Some(PageLogin::Required)),
        Some(_) => Err(r.invalid(KEY, "write optional or required")),
    }
}

fn page_urls(r: &Reader) -> Result<BTreeMap<i64, String>, ConfigError> {
    const PREFIX: &str = "quorate.page.url.";
    // The page makes a link of the value, so no other scheme is safe.
    let is_url = |text: &&str| {
        let rest = text
            .strip_prefix("http://")
            .or(text.strip_prefix("https://"));
        rest.is_some_and(|rest| !rest.is_empty() && rest.chars().all(|c| c.is_ascii_graphic()))
    };
    let mut urls = BTreeMap::new();
    for (id, property) in r.with_prefix(PREFIX) {
        let url = Some(property.value.trim())
            .filter(is_url)
            .map(str::to_owned);
        let why =
            format!("write a server id and a URL, for example {PREFIX}1=http://127.0.0.1:8081/ui");
        let entry = id.parse().ok().zip(url);
        urls.extend([entry.ok_or_else(|| r.invalid(&format!("{PREFIX}{id}"), why))?]);
    }
    Ok(urls)
}

fn command_url(r: &Reader, url: &str) -> Result<String, ConfigError> {
    let trimmed = url.trim_end_matches('/');
    let plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
    let taken = ["livez", "readyz", "metrics", "v1", "ui"];
    let first = trimmed.split('/').nth(1).unwrap_or_default();
    if !trimmed.starts_with('/') || !trimmed.chars().all(plain) || taken.contains(&first) {
        let why = "write a path such as /commands that this server does not use for another page";
        return Err(r.invalid("admin.commandURL", why));
    }
    Ok(trimmed.to_owned())
}

/// Reads the `metricsProvider.*` keys.
///
/// # Errors
/// Fails if the port is invalid or the provider is unknown.
pub fn metrics(r: &Reader) -> Result<MetricsProvider, ConfigError> {
    let key = "metricsProvider.className";
    let bind = listener(r, "metricsProvider.httpHost", "metricsProvider.httpPort")?;
    match r.text(key) {
        None | Some("org.apache.zookeeper.metrics.impl.DefaultMetricsProvider") => {
            Ok(MetricsProvider::Default)
        }
        Some("org.apache.zookeeper.metrics.impl.NullMetricsProvider") => Ok(MetricsProvider::Null),
        Some("org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider") => {
            Ok(MetricsProvider::Prometheus { bind })
        }
        Some(_) => Err(r.invalid(
            key,
            "write org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider, or remove \
             the line for the default",
        )),
    }
}

/// Reads `quorate.log.level`.
///
/// # Errors
/// Fails if the value is not a list of log levels.
pub fn log_levels(r: &Reader) -> Result<Option<Levels>, ConfigError> {
    const KEY: &str = "quorate.log.level";
    let levels = r.text(KEY).map(str::parse).transpose();
    levels.map_err(|e: ParseLevelsError| r.invalid(KEY, e.to_string()))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::parser::JvmFlags;

    #[test]
    fn invalid_log_level_is_rejected_with_key_and_example() {
        let read = |text: &str| {
            let text = format!("quorate.log.level={text}");
            let reader = Reader::new(Path::new("zoo.cfg"), &text, &JvmFlags::default());
            log_levels(&reader).map_err(|e| e.to_string())
        };
        let levels = read("warn,zk_core=debug").unwrap().unwrap();
        assert_eq!(levels.to_string(), "warn,zk_core=debug");
        assert_eq!(read(""), Ok(None));
        let why = read("warn,zk_core=debgu").unwrap_err();
        for expected in [
            "quorate.log.level",
            "\"zk_core=debgu\"",
            "write for example",
        ] {
            assert!(why.contains(expected), "{why}");
        }
    }
}
