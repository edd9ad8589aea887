//! Creates listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use quorate_zoo_cfg::parser::BindAddress;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use tracing::warn;
use zk_wire::membership::HostPort;

/// Opens a TCP listener. A host name is resolved, and the first of its addresses that can be bound is used.
///
/// # Errors
/// Fails if the name cannot be resolved or no address can be bound.
pub async fn listen(at: &BindAddress, backlog: u32) -> io::Result<TcpListener> {
    match at {
        BindAddress::All(port) => {
            // Use one dual-stack socket if IPv6 is available, as Apache ZooKeeper does.
            let v6 = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), *port);
            let v4 = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), *port);
            match bind(v6, backlog) {
                Err(e) if e.kind() != io::ErrorKind::AddrInUse => bind(v4, backlog),
                other => other,
            }
        }
        BindAddress::Host(host) => {
            let found = zk_dns::resolve(&host.host, host.port).await;
            let mut last = io::Error::other(format!("no address for {host}"));
            for address in found.map_err(io::Error::other)? {
                match bind(address, backlog) {
                    Ok(listener) => {
                        warn_of_loopback(host, address);
                        return Ok(listener);
                    }
                    Err(e) => last = e,
                }
            }
            Err(last)
        }
    }
}

/// Warns if a host name resolves to a loopback address. Many systems map their own name to 127.0.1.1 in `/etc/hosts`.
fn warn_of_loopback(host: &HostPort, address: SocketAddr) {
    let is_name = host.host.parse::<IpAddr>().is_err() && host.host != "localhost";
    if is_name && address.ip().is_loopback() {
        warn!(
            target: "quorate_server::net::listen",
            "{host} resolves to {address}, which other machines cannot reach; correct /etc/hosts"
        );
    }
}

fn bind(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let named = |e: io::Error| io::Error::new(e.kind(), format!("bind {address}: {e}"));
    let open = || {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        if address.is_ipv6() {
            socket.set_only_v6(!address.ip().is_unspecified())?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
        TcpListener::from_std(socket.into())
    };
    open().map_err(named)
}
