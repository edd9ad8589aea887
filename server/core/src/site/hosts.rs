//! Compares the hosts of server lines, without resolving names.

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
