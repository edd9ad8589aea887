//! Determines the bind address of the client port, without silently overriding a setting that restricts the address.
//!
//! Mirrors `QuorumPeerConfig.setupClientPort` of Apache ZooKeeper 3.9. Apache rejects `clientPortAddress` if the
//! server's own `server.N` line has the wildcard address; Quorate uses the more specific address.

use std::net::IpAddr;

use quorate_zoo_cfg::parser::{BindAddress, ConfigError, Reader, address, bind};
use zk_wire::membership::{HostPort, ServerSpec, is_wildcard};

use super::mode::Mode;

/// Returns the bind address for the client address of a server line. If the line has the wildcard address or only a
/// port, `client_port_address` restricts the listener.
#[must_use]
pub fn client_bind(line: &HostPort, client_port_address: Option<&str>) -> BindAddress {
    let host = client_port_address.filter(|_| is_wildcard(&line.host));
    bind(host.unwrap_or(&line.host), line.port)
}

/// Whether `client_port_address` restricts the listener, because it is a specific address and the server line has the
/// wildcard.
pub(super) fn narrows(client_port_address: &str, line: &HostPort) -> bool {
    is_wildcard(&line.host) && !is_wildcard(client_port_address)
}

/// Returns the client address in this server's own `server.N` line, if there is one.
fn own_client_address(r: &Reader, mode: &Mode, own_line: Option<&ServerSpec>) -> Option<HostPort> {
    match mode {
        Mode::Standalone => {
            // The official Docker image puts the client port of a standalone server in its `server.N` line.
            let mut lines = r.with_prefix("server.").into_iter();
            let (_, line) = lines.next()?;
            ServerSpec::parse(&line.value).ok()?.client
        }
        Mode::Ensemble { sid, membership } => {
            let own = own_line.or_else(|| membership.servers.get(sid));
            own.and_then(|spec| spec.client.clone())
        }
    }
}

/// Returns the bind address of the client port, from this server's `server.N` line or else from `clientPort`. If given,
/// `own_line` overrides the line in the membership.
pub(super) fn client_address(
    r: &Reader,
    mode: &Mode,
    own_line: Option<&ServerSpec>,
) -> Result<Option<BindAddress>, ConfigError> {
    const KEY: &str = "clientPortAddress";
    let port = r.port("clientPort")?;
    let client_port_address = address(r, KEY);
    let Some(own) = own_client_address(r, mode, own_line) else {
        if client_port_address.is_some() && port.is_none() {
            return Err(r.invalid(KEY, "clientPort is missing; add clientPort=2181"));
        }
        if port.is_none()
            && r.raw("clientPort").is_some_and(str::is_empty)
            && r.text("secureClientPort").is_none()
        {
            let why =
                "the value is empty, so clients cannot connect; write for example clientPort=2181";
            return Err(r.invalid("clientPort", why));
        }
        return Ok(port.map(|port| bind(client_port_address.unwrap_or_default(), port)));
    };
    if port.is_some_and(|port| port != own.port) {
        let why = format!(
            "this server's own server line has port {}; remove one of the two",
            own.port
        );
        return Err(r.invalid("clientPort", why));
    }
    if let Some(host) =
        client_port_address.filter(|host| !is_wildcard(host) && !is_wildcard(&own.host))
    {
        match (host.parse::<IpAddr>(), own.host.parse::<IpAddr>()) {
            (Ok(here), Ok(there)) if here != there => {
                let why = format!(
                    "this server's own server line has {own}; write the same address in both"
                );
                return Err(r.invalid(KEY, why));
            }
            // If `clientPortAddress` or the server line gives a host name, a mismatch is only a warning, because both
            // may resolve to the same address.
            (Err(_), _) | (_, Err(_)) if !host.eq_ignore_ascii_case(&own.host) => r.warn(format!(
                "{KEY}={host}: ignored, because this server's own server line has {own}"
            )),
            _ => {}
        }
    }
    Ok(Some(client_bind(&own, client_port_address)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use zk_wire::Sid;
    use zk_wire::membership::Membership;

    use super::*;
    use crate::JvmFlags;

    /// Returns the client bind address and the warnings for the config `text` and server `line`, or the error message.
    fn resolve(text: &str, line: &str) -> Result<(String, Vec<String>), String> {
        let r = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        let membership = Membership::parse(&format!("server.1={line}")).unwrap();
        let sid = Sid(1);
        let found = client_address(&r, &Mode::Ensemble { sid, membership }, None);
        let found = found.map_err(|e| e.to_string())?;
        let shown = found.map_or_else(String::new, |at| at.to_string());
        Ok((shown, r.check_unread_keys().unwrap()))
    }

    #[test]
    fn wildcard_in_server_line_does_not_override_client_port_address() {
        let only = "clientPort=5\nclientPortAddress=127.0.0.1\n";
        for line in ["a:1:2;5", "a:1:2;0.0.0.0:5", "a:1:2;[::]:5", "a:1:2"] {
            let found = resolve(only, line);
            assert_eq!(found, Ok(("127.0.0.1:5".into(), vec![])), "{line}");
        }
        let without_port = resolve("clientPortAddress=127.0.0.1\n", "a:1:2;5").unwrap();
        assert_eq!(without_port.0, "127.0.0.1:5");
        assert_eq!(resolve("clientPort=5\n", "a:1:2;5").unwrap().0, "*:5");
        let all = "clientPort=5\nclientPortAddress=0.0.0.0\n";
        assert_eq!(resolve(all, "a:1:2;10.0.0.1:5").unwrap().0, "10.0.0.1:5");
    }

    #[test]
    fn conflicting_client_address_is_error_for_ips_and_warning_for_host_name() {
        let only = "clientPort=5\nclientPortAddress=127.0.0.1\n";
        let said = resolve(only, "a:1:2;10.0.0.1:5").unwrap_err();
        assert!(said.contains("clientPortAddress=127.0.0.1") && said.contains("10.0.0.1:5"));
        let (found, warnings) = resolve(only, "a:1:2;a:5").unwrap();
        assert_eq!((found.as_str(), warnings.len()), ("a:5", 1));
        assert!(warnings[0].contains("clientPortAddress=127.0.0.1"));
    }

    #[test]
    fn empty_client_port_address_warns_of_listening_on_all_addresses() {
        let (_, warnings) = resolve("clientPort=5\nclientPortAddress=\n", "a:1:2").unwrap();
        assert!(
            warnings[0].contains("listens on all addresses"),
            "{warnings:?}"
        );
    }
}
