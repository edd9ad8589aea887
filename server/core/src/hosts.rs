//! Compares the hosts of server lines and certificates, without resolving names.

use std::net::IpAddr;

use zk_wire::membership::is_wildcard;

/// Whether two hosts are the same name or address.
#[must_use]
pub fn same_host(a: &str, b: &str) -> bool {
    match (a.parse::<IpAddr>(), b.parse::<IpAddr>()) {
        (Ok(a), Ok(b)) => a == b,
        _ => a
            .trim_end_matches('.')
            .eq_ignore_ascii_case(b.trim_end_matches('.')),
    }
}

/// Whether `host`, in the config of the server at `machine`, stands for that machine and is useless elsewhere.
#[must_use]
pub fn is_local_to(host: &str, machine: &str) -> bool {
    let is_loopback = |host: &str| {
        same_host(host, "localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    is_wildcard(host) || is_loopback(host) && !is_loopback(machine)
}

/// Whether one name is the other, or may resolve to it with a search domain.
pub(crate) fn may_be_same_name(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|name| name.trim_end_matches('.').split('.'));
    a.zip(b).all(|(a, b)| a.eq_ignore_ascii_case(b))
}

/// Whether a certificate with the name or address `pattern` is valid for `host`. A wildcard counts only in the first of two
/// or more labels, where it matches any part of that label.
#[must_use]
pub fn is_valid_for(pattern: &str, host: &str) -> bool {
    let without_zone = host.split('%').next().unwrap_or(host);
    if let Ok(address) = without_zone.parse::<IpAddr>() {
        return pattern.parse() == Ok(address.to_canonical());
    }
    let [pattern, host] =
        [pattern, host].map(|name| name.trim_end_matches('.').to_ascii_lowercase());
    let wildcard = || {
        let ((first, domain), (label, host_domain)) =
            (pattern.split_once('.')?, host.split_once('.')?);
        let (prefix, suffix) = first.split_once('*')?;
        Some(domain == host_domain && label.strip_prefix(prefix)?.ends_with(suffix))
    };
    pattern == host || wildcard() == Some(true)
}
