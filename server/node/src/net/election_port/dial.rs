//! Dials a peer's election port with exponential backoff, until it is connected or there is nothing left to send.

use std::sync::Arc;
use std::time::Duration;

use quorate_process::nonce;
use quorate_tls::PeerStream;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::ElectionPort;
use super::link;
use super::peer_link::PeerLink;
use crate::net::connect;

/// Initial delay between dial attempts. Doubles after each failure, up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// Maximum delay between dial attempts, and so roughly the longest time until a restarted peer is reached.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Maximum random addition to each delay, so that servers that lost the same peer do not retry in lockstep.
const JITTER_MAX: Duration = Duration::from_millis(32);

pub(super) async fn run(port: Arc<ElectionPort>, peer_link: Arc<PeerLink>) {
    let mut pause = BACKOFF_MIN;
    let connect_timeout = port.reachability_timeout.unwrap_or(port.connect_timeout);
    while let Some(targets) = peer_link.next_attempt() {
        let began = Instant::now();
        let introduce = |stream, host| handshake(&port, &peer_link, stream, host);
        match connect::any(&targets, connect_timeout, introduce).await {
            Ok(Some(stream)) => {
                link::spawn(&port, &peer_link, stream);
                // `link::spawn` has taken the unsent message, so `next_attempt` now ends the loop.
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

/// Begins a connection to the peer, whose name is `host`. Returns `Ok(None)` if the peer has the larger id, so that it will
/// dial back.
async fn handshake(
    port: &ElectionPort,
    peer_link: &PeerLink,
    stream: TcpStream,
    host: String,
) -> Result<Option<PeerStream>, String> {
    let mut stream = port
        .introduce(stream, &host, &port.initial_message())
        .await?;
    if port.sid > peer_link.sid {
        return Ok(Some(stream));
    }
    let greeting = port.greeting(&stream).encode();
    let sent = link::write_message(&mut stream, greeting).await;
    // A peer that does not know greetings may already have closed the connection.
    if let Err(e) = sent.and(stream.shutdown().await) {
        debug!("closing a dial-back request to {host}: {e}");
    }
    Ok(None)
}
