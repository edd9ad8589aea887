//! Names to addresses, anew on every attempt.
//!
//! Pods get new addresses under the same name, so nothing is cached between attempts. The lookup is
//! asynchronous, so that one name that does not resolve holds up nobody else. The C library's
//! resolver is not used: a static binary cannot load it. Its files are: a name that `/etc/hosts` has needs no
//! name server, others are looked for as `/etc/resolv.conf` says.

mod hosts;
mod servers;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use thiserror::Error;

use zk_wire::text_file::text_of;

/// Bound of one lookup, all name servers and search domains included.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Names and their addresses on this machine.
const HOSTS: &str = "/etc/hosts";

/// A name without an address.
#[derive(Debug, Error)]
pub enum ResolveError {
    /// `/etc/resolv.conf` cannot be used, or the name servers answered with an error.
    #[error("cannot resolve {host:?}: {why}")]
    Failed {
        /// What was looked up.
        host: String,
        /// As the resolver says it.
        why: String,
    },
    /// No answer in time.
    #[error("cannot resolve {host:?}: no answer within {} s", LOOKUP_MAX.as_secs())]
    TimedOut {
        /// What was looked up.
        host: String,
    },
}

/// The addresses of `host`, at least one; those of IPv4 first, where Java's servers listen and dial.
///
/// # Errors
/// A name that does not resolve now.
pub async fn addresses(host: &str, port: u16) -> Result<Vec<SocketAddr>, ResolveError> {
    let failed = |why: String| ResolveError::Failed {
        host: host.to_owned(),
        why,
    };
    if let Some(address) = hosts::literal(host, port) {
        return address
            .map(|at| vec![at])
            .map_err(|e| failed(e.to_string()));
    }
    if host.eq_ignore_ascii_case("localhost") {
        return Ok(vec![SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port)]);
    }
    let listed = hosts::listed(&hosts_file(), host, port);
    if !listed.is_empty() {
        return Ok(listed);
    }
    let found = tokio::time::timeout(LOOKUP_MAX, servers::ask(host)).await;
    let found = found.map_err(|_| ResolveError::TimedOut {
        host: host.to_owned(),
    })?;
    let found = found.map_err(failed)?;
    Ok(found.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
}

/// What `/etc/hosts`, else the name servers call an address; nothing where they do not say. Whoever owns an address
/// decides what it is called, but not where that name leads.
pub async fn names(address: IpAddr) -> Vec<String> {
    let listed = hosts::names(&hosts_file(), address);
    if !listed.is_empty() {
        return listed;
    }
    let found = tokio::time::timeout(LOOKUP_MAX, servers::ask_names(address)).await;
    found.ok().and_then(Result::ok).unwrap_or_default()
}

/// A machine may do without the file; what it cannot tell, a name server may.
fn hosts_file() -> String {
    let text = std::fs::read(HOSTS).map(|raw| text_of(&raw));
    text.unwrap_or_default()
}

/// The name that a certificate has for `host`: without the interface of `fe80::1%eth0`.
#[must_use]
pub fn certified(host: &str) -> &str {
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
            let found = addresses(host, 5).await.unwrap();
            assert_eq!(found, [expected.parse().unwrap()], "{host}");
        }
    }

    #[tokio::test]
    async fn an_interface_that_is_not_there_is_named() {
        let said = addresses("fe80::1%nowhere0", 5).await.unwrap_err();
        assert!(said.to_string().contains("\"nowhere0\""), "{said}");
    }
}
