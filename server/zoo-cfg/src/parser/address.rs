//! The bind addresses of listeners.

use zk_wire::membership::HostPort;

use super::reader::Reader;

/// The address on which a listener binds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BindAddress {
    /// The given port on all local addresses, both IPv4 and IPv6 where available.
    All(u16),
    /// A specific host and port. The host name is resolved before each bind attempt.
    Host(HostPort),
}

impl BindAddress {
    /// Returns the `host:port` at which a process on the same machine reaches this listener.
    #[must_use]
    pub fn local_address(&self) -> String {
        match self {
            Self::All(port) => format!("127.0.0.1:{port}"),
            Self::Host(host) => host.to_string(),
        }
    }
}

impl std::fmt::Display for BindAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::All(port) => write!(f, "*:{port}"),
            Self::Host(host) => host.fmt(f),
        }
    }
}

/// Builds a bind address. An empty host and the IPv4 and IPv6 wildcards all mean every local address.
#[must_use]
pub fn bind(host: &str, port: u16) -> BindAddress {
    match host {
        "0.0.0.0" | "::" | "" => BindAddress::All(port),
        host => BindAddress::Host(HostPort {
            host: host.to_owned(),
            port,
        }),
    }
}

/// Reads the bind address in `key`; `None` means all addresses. Warns about an empty value, which an unset template
/// variable can leave behind.
pub fn address<'a>(r: &'a Reader, key: &str) -> Option<&'a str> {
    if r.raw(key).is_some_and(str::is_empty) {
        r.warn(format!(
            "{key}: the value is empty, so the port listens on all addresses; write one address, or remove \
             the line"
        ));
    }
    r.text(key)
}
