//! Selects the proxy for the API server by the same rules as kubectl. Does no I/O.

use std::net::IpAddr;

use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::config::Kubeconfig;

/// Environment variables that list the hosts to reach without a proxy.
const NO_PROXY_VARIABLES: [&str; 2] = ["NO_PROXY", "no_proxy"];

/// Returns the `NO_PROXY` variables that have entries which match no host, each without those entries. kubectl ignores
/// such entries, but the Kubernetes client library refuses them.
pub fn repaired_variables(
    variable: impl Fn(&str) -> Option<String>,
) -> Vec<(&'static str, String)> {
    let is_usable = |entry: &&str| {
        let entry = entry.trim();
        let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
        let is_network = |(address, bits): (&str, &str)| {
            let bits_max = if address.contains(':') { 128 } else { 32 };
            is_address(address) && (0..=bits_max).any(|valid: u8| valid.to_string() == bits)
        };
        is_address(entry)
            || entry.split_once('/').is_some_and(is_network)
            || entry.parse::<Uri>().is_ok_and(|uri| uri.host().is_some())
    };
    let repair = |name| {
        let value = variable(name)?;
        let entries = Vec::from_iter(value.split(',').filter(is_usable));
        let repaired = match value.split(',').any(|entry| entry.trim() == "*") {
            true => "*".to_owned(),
            false => entries.join(","),
        };
        (repaired != value).then_some((name, repaired))
    };
    NO_PROXY_VARIABLES.into_iter().filter_map(repair).collect()
}

/// Returns the kubeconfig's `proxy-url` for the cluster of `context`, or of the current context if that is `None`.
#[must_use]
pub fn from_kubeconfig(file: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let wanted = context.or(file.current_context.as_deref())?;
    let context = file.contexts.iter().find(|found| found.name == wanted)?;
    let cluster = &context.context.as_ref()?.cluster;
    let cluster = file.clusters.iter().find(|found| found.name == *cluster)?;
    let url = cluster.cluster.as_ref()?.proxy_url.clone();
    url.filter(|url| !url.is_empty())
}

/// Selects the proxy for `server`. The kubeconfig's proxy (`configured`) always wins. Otherwise `HTTPS_PROXY` or
/// `HTTP_PROXY` applies, except for loopback addresses and hosts in `NO_PROXY`.
///
/// # Errors
/// Fails if the proxy URL cannot be parsed.
pub fn choose(
    server: &Uri,
    configured: Option<String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, String> {
    let Some(url) = configured.or_else(|| from_environment(server, variable)) else {
        return Ok(None);
    };
    let whole = match url.split_once("://") {
        // The client lets a SOCKS5 proxy resolve host names anyway, so `socks5h` is equivalent to `socks5`.
        Some(("socks5h", rest)) => format!("socks5://{rest}"),
        Some(_) => url.clone(),
        None => format!("http://{url}"),
    };
    // Keep the URL out of the error message: it may contain a password.
    let parsed = whole
        .parse()
        .map_err(|error| format!("cannot read the address of the proxy: {error}"));
    parsed.map(Some)
}

fn from_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let first = |names: [&str; 2]| {
        let mut values = names.into_iter().filter_map(&variable);
        values.find(|value| !value.trim().is_empty())
    };
    if is_loopback_host(server.host()?) {
        return None;
    }
    let secure = server.scheme_str() == Some("https");
    let proxy = first(if secure {
        ["HTTPS_PROXY", "https_proxy"]
    } else {
        ["HTTP_PROXY", "http_proxy"]
    })?;
    let port = server.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let no_proxy = first(NO_PROXY_VARIABLES).unwrap_or_default();
    let entries = no_proxy.split(',').filter_map(|entry| host_of(entry, port));
    let entries = entries.collect::<Vec<_>>().join(",");
    // The matcher only evaluates `NO_PROXY`, so its proxy URL is a placeholder.
    let matcher = Matcher::builder().all("http://proxy").no(entries).build();
    matcher.intercept(server).map(|_| proxy)
}

/// Whether `host` is `localhost` or a loopback address.
fn is_loopback_host(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let address: Option<IpAddr> = bare.parse().ok();
    host.eq_ignore_ascii_case("localhost") || address.is_some_and(|address| address.is_loopback())
}

/// Returns the host or network of a `NO_PROXY` entry, or `None` if the entry names a different port.
fn host_of(entry: &str, port: u16) -> Option<&str> {
    let entry = entry.trim();
    let (host, for_port) = match entry.rsplit_once(':') {
        // An IPv6 address contains colons, so it can have a port only if it is in brackets.
        Some((host, tail)) if !host.contains(':') || host.ends_with(']') => {
            (host, tail.parse().ok())
        }
        _ => (entry, None),
    };
    if for_port.is_some_and(|wanted: u16| wanted != port) {
        return None;
    }
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let below = host.strip_prefix('*');
    below.filter(|rest| rest.starts_with('.')).or(Some(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_loses_only_the_entries_that_match_no_host() {
        let repaired = |value: &str| {
            let variable = |name: &str| (name == "NO_PROXY").then(|| value.to_owned());
            repaired_variables(variable).pop().map(|(_, value)| value)
        };
        let usable = "10.0.0.0/8, ::1,fd00::/8,*.corp.example:443,.svc,localhost";
        for unchanged in [usable, "*", ""] {
            assert_eq!(repaired(unchanged), None, "{unchanged}");
        }
        let padded = format!(",{usable},<local>,a b,10.0.0.0/+8,");
        assert_eq!(repaired(&padded).as_deref(), Some(usable));
        assert_eq!(repaired("a,*").as_deref(), Some("*"));
        assert_eq!(repaired(" ").as_deref(), Some(""));
    }

    const SERVER: &str = "https://api.example:6443";

    /// Runs `choose` with the given kubeconfig proxy and environment variables.
    fn chosen(server: &str, named: Option<&str>, variables: &[(&str, &str)]) -> Option<String> {
        let server = server.parse().unwrap();
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let proxy = choose(&server, named.map(str::to_owned), variable).unwrap();
        proxy.map(|proxy| proxy.to_string())
    }

    #[test]
    fn kubeconfig_proxy_takes_precedence_over_the_environment() {
        let variables = [("HTTPS_PROXY", "http://other:1"), ("NO_PROXY", "*")];
        let named = Some("http://proxy:3128");
        let wanted = Some("http://proxy:3128/".to_owned());
        assert_eq!(chosen(SERVER, named, &variables), wanted);
        assert_eq!(chosen("https://127.0.0.1:6443", named, &[]), wanted);
        assert_eq!(
            chosen(SERVER, Some("socks5h://proxy:1080"), &[]).as_deref(),
            Some("socks5://proxy:1080/")
        );
        assert_eq!(chosen(SERVER, None, &[]), None);
    }

    #[test]
    fn environment_proxy_is_chosen_by_scheme_and_skipped_for_loopback() {
        let variables = [
            ("https_proxy", "secure:1"),
            ("HTTP_PROXY", "http://plain:2"),
        ];
        let found = |server| chosen(server, None, &variables);
        assert_eq!(found(SERVER).as_deref(), Some("http://secure:1/"));
        let plain = found("http://api.example:8080");
        assert_eq!(plain.as_deref(), Some("http://plain:2/"));
        for here in [
            "https://localhost:6443",
            "https://127.0.0.1:1",
            "https://[::1]:1",
        ] {
            assert_eq!(found(here), None, "{here}");
        }
    }

    #[test]
    fn no_proxy_matches_hosts_cidr_ranges_and_ports() {
        let goes_by_proxy = |server: &str, none_for: &str| {
            let variables = [("HTTPS_PROXY", "http://proxy:1"), ("NO_PROXY", none_for)];
            chosen(server, None, &variables).is_some()
        };
        for none_for in [
            "*",
            "api.example",
            "a, example ,",
            ".example",
            "*.example",
            "api.example:6443",
        ] {
            assert!(!goes_by_proxy(SERVER, none_for), "{none_for:?}");
        }
        for none_for in ["", "pi.example", "api.example:443", "proxy", "10.0.0.0/8"] {
            assert!(goes_by_proxy(SERVER, none_for), "{none_for:?}");
        }
        let address = "https://10.1.2.3:6443";
        assert!(!goes_by_proxy(address, "10.0.0.0/8") && !goes_by_proxy(address, "10.1.2.3:6443"));
        assert!(goes_by_proxy(address, "10.1.2.4"));
        let six = "https://[fd00::1]:6443";
        assert!(!goes_by_proxy(six, "fd00::/8") && !goes_by_proxy(six, "[fd00::1]:6443"));
    }

    #[test]
    fn invalid_proxy_url_error_does_not_leak_its_password() {
        let server = SERVER.parse().unwrap();
        let named = Some("http://ann:secret@a b".to_owned());
        let text = choose(&server, named, |_| None).unwrap_err();
        assert!(
            text.contains("address of the proxy") && !text.contains("secret"),
            "{text}"
        );
    }
}
