//! Chooses the ports of the servers of `quorate dev`.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use thiserror::Error;

/// Offset from a server's client port to its admin port. Port 2181 maps to 8080, the default of `quorate status`.
const ADMIN_OFFSET: u16 = 5899;

/// How long to wait for a taken port. The servers of a killed `quorate dev` exit a moment after it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The ports of one server.
#[derive(Debug, Clone, Copy)]
pub(super) struct ServerPorts {
    pub(super) client: u16,
    pub(super) admin: u16,
    /// The quorum and election ports; `None` for a standalone server.
    pub(super) peer: Option<(u16, u16)>,
}

/// The reason why the servers cannot get their ports.
#[derive(Debug, Error)]
pub enum PortError {
    /// The base port is so high that a port derived from it would exceed 65535.
    #[error("--port {0} is too high: the other ports of the servers are above it")]
    TooHigh(u16),
    /// A client, quorum or election port cannot be bound.
    #[error(
        "cannot listen on port {0}: {1}. Stop the program that uses it, or move all ports with --port"
    )]
    Unavailable(u16, io::Error),
}

/// The ports of `servers` servers, at fixed distances from the first client port.
pub(super) fn defaults(servers: u16, first: u16) -> Result<Vec<ServerPorts>, PortError> {
    let ports = |index: u16| {
        let at = |offset| {
            first
                .checked_add(offset + index)
                .ok_or(PortError::TooHigh(first))
        };
        Ok(ServerPorts {
            client: at(0)?,
            admin: at(ADMIN_OFFSET)?,
            peer: (servers > 1).then_some((at(701)?, at(1701)?)),
        })
    };
    (0..servers).map(ports).collect()
}

/// Returns the default ports, with a free port in place of each admin port that is taken. Clients know their port, so
/// the other ports never move.
pub(super) fn assign(servers: u16, first: u16) -> Result<Vec<ServerPorts>, PortError> {
    let mut ports = defaults(servers, first)?;
    for server in &ports {
        let peer = server.peer.into_iter().flat_map(<[u16; 2]>::from);
        for port in peer.chain([server.client]) {
            wait_until_free(port).map_err(|e| PortError::Unavailable(port, e))?;
        }
    }
    let last = ports.last().map_or(first, |server| server.admin);
    let mut spare = (last..=u16::MAX)
        .skip(1)
        .filter(|port| try_bind(*port).is_ok());
    for server in &mut ports {
        if try_bind(server.admin).is_err() {
            let taken = server.admin;
            server.admin = spare.next().ok_or(PortError::TooHigh(first))?;
            println!(
                "Port {taken} is in use, so this admin port moves. For `quorate status` and `quorate ensemble`, add \
                 --admin http://127.0.0.1:{}",
                server.admin
            );
        }
    }
    Ok(ports)
}

fn wait_until_free(port: u16) -> io::Result<()> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match try_bind(port) {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(10));
            }
            outcome => return outcome,
        }
    }
}

fn try_bind(port: u16) -> io::Result<()> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_ports_start_at_2181_and_8080() {
        let [first, second] = defaults(2, 2181).unwrap().try_into().unwrap();
        assert_eq!((first.client, first.admin), (2181, 8080));
        assert_eq!(
            (first.peer, second.peer),
            (Some((2882, 3882)), Some((2883, 3883)))
        );
        assert!(matches!(defaults(3, 65_000), Err(PortError::TooHigh(_))));
    }
}
