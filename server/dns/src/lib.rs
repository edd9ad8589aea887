//! Asynchronous host name resolution without caching.
//!
//! Pods get new addresses under the same name, so every connection attempt resolves the name again. Lookups are
//! asynchronous, so an unresolvable name does not block other tasks. The libc resolver is not used, because a static
//! binary cannot load it, but its files are honored: `/etc/hosts` first, then DNS as configured in `/etc/resolv.conf`.

mod hosts;
mod servers;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use thiserror::Error;

use zk_wire::text_file::decode_text;

/// Overall timeout of one lookup, across all name servers and search domains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

const HOSTS_PATH: &str = "/etc/hosts";

/// Failure to resolve a host name.
#[derive(Debug, Error)]
pub enum ResolveError {
    /// The lookup failed, for example because the name does not exist or `/etc/resolv.conf` is unusable.
    #[error("cannot resolve {host:?}: {reason}")]
    Failed {
        /// The host name that failed to resolve.
        host: String,
        /// The resolver's error message.
        reason: String,
    },
    /// No name server responded before the lookup timeout.
    #[error("cannot resolve {host:?}: no answer within {} s", LOOKUP_TIMEOUT.as_secs())]
    TimedOut {
        /// The host name whose lookup timed out.
        host: String,
    },
}

/// Resolves `host` to at least one socket address. IPv4 addresses come first, because Java servers prefer IPv4 for
/// listening and connecting.
///
/// # Errors
/// Fails if the name does not resolve or the lookup times out.
pub async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, ResolveError> {
    let failed = |why: String| ResolveError::Failed {
        host: host.to_owned(),
        reason: why,
    };
    if let Some(address) = hosts::parse_literal(host, port) {
        return address
            .map(|at| vec![at])
            .map_err(|e| failed(e.to_string()));
    }
    if host.eq_ignore_ascii_case("localhost") {
        return Ok(vec![SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port)]);
    }
    let listed = hosts::lookup(&hosts_file(), host, port);
    if !listed.is_empty() {
        return Ok(listed);
    }
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, servers::resolve(host)).await;
    let found = found.map_err(|_| ResolveError::TimedOut {
        host: host.to_owned(),
    })?;
    let found = found.map_err(failed)?;
    Ok(found.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
}

/// Looks up the host names of `address` in `/etc/hosts`, then in reverse DNS. Returns an empty list on failure.
///
/// The owner of an address controls its PTR records, so confirm a name with a forward lookup before trusting it.
pub async fn reverse_lookup(address: IpAddr) -> Vec<String> {
    let listed = hosts::reverse_lookup(&hosts_file(), address);
    if !listed.is_empty() {
        return listed;
    }
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, servers::reverse_lookup(address)).await;
    found.ok().and_then(Result::ok).unwrap_or_default()
}

/// Reads `/etc/hosts`. A missing or unreadable file counts as empty, so that lookups fall through to DNS.
fn hosts_file() -> String {
    let text = std::fs::read(HOSTS_PATH).map(|raw| decode_text(&raw));
    text.unwrap_or_default()
}

/// Returns `host` as it appears in a TLS certificate, that is, without an IPv6 zone suffix such as `%eth0`.
#[must_use]
pub fn certificate_name(host: &str) -> &str {
    host.split_once('%').map_or(host, |(address, _)| address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn literals_and_localhost_need_no_name_server() {
        for (host, expected) in [
            ("127.0.0.9", "127.0.0.9:5"),
            ("::1", "[::1]:5"),
            ("localhost", "127.0.0.1:5"),
            ("fe80::1%7", "[fe80::1%7]:5"),
        ] {
            let found = resolve(host, 5).await.unwrap();
            assert_eq!(found, [expected.parse().unwrap()], "{host}");
        }
    }

    #[tokio::test]
    async fn an_interface_that_is_not_there_is_named() {
        let said = resolve("fe80::1%nowhere0", 5).await.unwrap_err();
        assert!(said.to_string().contains("\"nowhere0\""), "{said}");
    }
}
