//! Dials a peer's election port with exponential backoff, until it is connected or there is nothing left to send.

use std::sync::Arc;
use std::time::Duration;

use quorate_process::nonce;
use quorate_tls::PeerStream;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tracing::debug;
use zk_wire::membership::HostPort;

use super::ElectionPort;
use super::link;
use super::peer_link::PeerLink;
use crate::net::connect::AddressPass;

/// Initial delay between dial attempts. Doubles after each failure, up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// Maximum delay between dial attempts, and so roughly the longest time until a restarted peer is reached.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Maximum random addition to each delay, so that servers that lost the same peer do not retry in lockstep.
const JITTER_MAX: Duration = Duration::from_millis(32);

pub(super) async fn run(port: Arc<ElectionPort>, peer_link: Arc<PeerLink>) {
    let mut pause = BACKOFF_MIN;
    while !peer_link.end_dial() {
        let began = Instant::now();
        match attempt(&port, &peer_link).await {
            Ok(Some(stream)) => {
                // A peer for which SASL is optional reads the first message to find out whether this server logs in.
                peer_link.requeue();
                link::spawn(&port, &peer_link, stream);
                // `link::spawn` has marked the peer as connected, so `end_dial` now ends the loop.
                continue;
            }
            // The peer has a larger id and will dial back. Wait the maximum delay, because a second initial message
            // would make the peer drop the connection that it is about to open. On a slow link, that connection takes
            // up to twice as long to arrive as this attempt took.
            Ok(None) => pause = BACKOFF_MAX + 2 * began.elapsed(),
            Err(why) => debug!("election port of server {}: {why}", peer_link.sid),
        }
        let rest = pause + JITTER_MAX.mul_f64(nonce::fraction());
        pause = (pause * 2).min(BACKOFF_MAX);
        tokio::select! {
            () = sleep(rest) => {}
            // The peer has just requested a dial-back. Retry at once, or the election may finish during the backoff.
            () = peer_link.interrupt_backoff.notified() => pause = BACKOFF_MIN,
        }
    }
}

/// Makes one pass over the peer's addresses. Returns `Ok(None)` if the peer was reached but has the larger id, so that
/// it will dial back.
async fn attempt(port: &ElectionPort, peer_link: &PeerLink) -> Result<Option<PeerStream>, String> {
    let mut last = String::new();
    let addresses = peer_link.dial_addresses();
    let connect_timeout = port.reachability_timeout.unwrap_or(port.connect_timeout);
    let mut pass = AddressPass::new(&addresses, connect_timeout);
    while let Some(dialed) = pass.dial_next().await {
        last = match dialed {
            Ok((target, stream)) => match handshake(port, peer_link, stream, target).await {
                Ok(reached) => return Ok(reached),
                Err(why) => why,
            },
            Err(error) => error.to_string(),
        };
    }
    Err(last)
}

async fn handshake(
    port: &ElectionPort,
    peer_link: &PeerLink,
    stream: TcpStream,
    target: &HostPort,
) -> Result<Option<PeerStream>, String> {
    let hello = port.initial_message();
    let introduced = port.introduce(stream, &target.host, &hello).await;
    let mut stream = introduced.map_err(|why| format!("{target}: {why}"))?;
    if port.sid > peer_link.sid {
        return Ok(Some(stream));
    }
    stream.shutdown().await.map_err(|e| e.to_string())?;
    Ok(None)
}
