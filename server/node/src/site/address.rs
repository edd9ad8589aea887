//! Connects to the hosts of server lines.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use zk_wire::membership::{HostPort, is_wildcard};

use crate::net::connect;

/// Timeout for connecting to one address. It allows for one retransmitted SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

pub(super) fn host_port(host: &str, port: u16) -> HostPort {
    HostPort {
        host: host.to_owned(),
        port,
    }
}

/// Connects to the first address of `to` that accepts. The caller limits the total time.
pub(super) async fn dial(to: &HostPort) -> io::Result<TcpStream> {
    if is_wildcard(&to.host) {
        let why = "this is a wildcard address; write the server's name in its server line";
        return Err(io::Error::other(why));
    }
    let addresses = zk_dns::resolve(&to.host, to.port).await;
    let mut last = io::Error::other("the name has no address");
    for address in addresses.map_err(io::Error::other)? {
        match connect::server(address, CONNECT_TIMEOUT).await {
            Ok(stream) => return Ok(stream),
            Err(e) => last = e,
        }
    }
    Err(last)
}

/// Runs `work`, and fails with a message if it takes longer than `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let outcome = tokio::time::timeout(limit, work).await;
    outcome.unwrap_or_else(|_| Err(format!("no answer within {} s", limit.as_secs_f32())))
}
