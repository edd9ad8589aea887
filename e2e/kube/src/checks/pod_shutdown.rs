//! Tests that a new connection is accepted or refused promptly while a pod stops. A client whose connection attempt gets
//! no answer may wait until its session expires.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use super::faults::wait_replaced;
use super::{CheckContext, published};
use crate::zke::{pod_name, uids};

/// Interval between two rounds of connection attempts.
const INTERVAL: Duration = Duration::from_millis(20);

/// Timeout of a connection attempt. It allows for one retransmitted SYN.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// Deletes each voter's pod in turn while repeatedly connecting to all addresses of the connect string. An attempt may be refused,
/// but must not hang.
pub(super) fn connections_do_not_hang(context: &CheckContext<'_>) -> Result<String> {
    let zke = &context.zke;
    let addresses = published::addresses(zke)?;
    let mut refused = 0;
    for pod in zke.pods()?.iter().map(pod_name) {
        published::wait_serving(context)?;
        let before = uids(&zke.pods()?);
        let delete = || zke.kubectl.delete_pods(zke.namespace, &[&pod]);
        refused +=
            count_refusals(&addresses, delete).with_context(|| format!("while {pod} stopped"))?;
        wait_replaced(context, &[pod], &before)?;
        context.wait_healthy(before.len())?;
    }
    ensure!(refused > 0, "no connection was routed to a stopping pod");
    Ok(format!("{refused} connections were refused, and none hung"))
}

/// Connects to `addresses` for as long as `action` runs, and returns the number of refused connections.
fn count_refusals(
    addresses: &[SocketAddr],
    action: impl FnOnce() -> Result<()> + Send,
) -> Result<usize> {
    thread::scope(|scope| {
        let action = scope.spawn(action);
        let mut refused = 0;
        while !action.is_finished() {
            for address in addresses {
                match TcpStream::connect_timeout(address, CONNECT_LIMIT) {
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => refused += 1,
                    other => drop(other.with_context(|| format!("connecting to {address}"))?),
                }
            }
            thread::sleep(INTERVAL);
        }
        action
            .join()
            .map_err(|_| anyhow!("the action panicked"))??;
        Ok(refused)
    })
}
