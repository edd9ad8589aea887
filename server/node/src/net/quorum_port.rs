//! The quorum port, which carries Zab packets between a leader and its learners. A server listens on it while leading,
//! and dials it while following or observing.
//!
//! Mirrors `Leader.LearnerCnxAcceptor`, `LearnerHandler` and `Learner` of Apache ZooKeeper 3.9.

mod leader_side;
mod learner_side;
pub(crate) mod snapshot;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use quorate_observability::metrics::Summary;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout};
use tracing::debug;
use zk_core::{Input, LinkId};
use zk_storage::TXN_LEN_MAX;
use zk_wire::quorum::{Packet, PacketSource};

use self::snapshot::ProgressReporter;
use crate::net::messages::PeerMessage;

pub use leader_side::{LeaderPort, LeaderSide, OBSERVER_BIND_PAUSE, QUORUM_BIND_PAUSE};
pub use learner_side::{Dial, LearnerSide};

/// Backpressure threshold: after sending this many bytes to the core, a link pauses reading until the core has handled
/// them.
const UNHANDLED_MAX_BYTES: usize = 4 << 20;

/// How long a closing link waits for packets that are still in flight.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

const READ_CHUNK: usize = 64 * 1024;

/// Returns the maximum length of a field in a quorum packet: `jute.maxbuffer` for the client's data, as much again for
/// what the server adds (as Apache allows), and 64 KiB for headers.
pub(crate) fn field_len_max(jute_maxbuffer: usize) -> usize {
    jute_maxbuffer.saturating_mul(2).saturating_add(64 * 1024)
}

/// Returns the maximum length of a field in a packet from the leader: at least the largest transaction that the log can
/// hold. Apache leaders propose transactions of any size, and a learner that rejected one could never join.
pub(crate) fn leader_field_len_max(jute_maxbuffer: usize) -> usize {
    field_len_max(jute_maxbuffer).max(TXN_LEN_MAX as usize)
}

/// Interval at which a link reports progress to the core during a long transfer. On a slow network, a large packet can
/// take longer than the link's idle timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Reads the next quorum packet from a connection.
///
/// # Errors
/// Fails if the connection closes or the packet is malformed.
async fn next_packet<R: AsyncRead + Unpin>(
    reader: &mut R,
    buf: &mut BytesMut,
    side: PacketSource,
    field_len_max: usize,
) -> Result<Packet, String> {
    loop {
        if let Some(packet) = Packet::take(buf, side, field_len_max).map_err(|e| e.to_string())? {
            return Ok(packet);
        }
        read_more(reader, buf).await?;
    }
}

/// Flow control for the packets that one link sends to the core.
struct LinkFlowControl<'a> {
    link: LinkId,
    to_core: &'a mpsc::Sender<PeerMessage>,
    /// Bytes of packets read since the core last confirmed that it had caught up.
    unhandled_bytes: usize,
}

impl<'a> LinkFlowControl<'a> {
    fn new(link: LinkId, to_core: &'a mpsc::Sender<PeerMessage>) -> Self {
        Self {
            link,
            to_core,
            unhandled_bytes: 0,
        }
    }

    /// Waits for room in the core's channel. If there is room, this avoids the future of `Sender::reserve`.
    async fn reserve(&self) -> Result<mpsc::Permit<'a, PeerMessage>, String> {
        consume_budget().await;
        match self.to_core.try_reserve() {
            Ok(permit) => Ok(permit),
            Err(_) => (self.to_core.reserve().await).map_err(|_| "shutting down".to_owned()),
        }
    }

    /// Once `UNHANDLED_MAX_BYTES` have been sent to the core, waits until the core has handled them all.
    async fn wait_for_core(&mut self) -> Result<(), String> {
        if self.unhandled_bytes < UNHANDLED_MAX_BYTES {
            return Ok(());
        }
        self.drain().await
    }

    /// Waits until the core has handled all packets of this link.
    async fn drain(&mut self) -> Result<(), String> {
        self.unhandled_bytes = 0;
        let (checkpoint, reached) = oneshot::channel();
        let is_sent = self
            .to_core
            .send(PeerMessage::Checkpoint(checkpoint))
            .await
            .is_ok();
        (is_sent && reached.await.is_ok())
            .then_some(())
            .ok_or_else(|| "shutting down".to_owned())
    }
}

/// Reads the next packet of an established link, with backpressure from the core. Reports progress to the core while a
/// long packet is arriving.
///
/// # Errors
/// Fails if the connection closes, the packet is malformed, or the server is shutting down.
async fn next_link_packet<R: AsyncRead + Unpin>(
    flow: &mut LinkFlowControl<'_>,
    reader: &mut R,
    buf: &mut BytesMut,
    side: PacketSource,
    field_len_max: usize,
) -> Result<Packet, String> {
    flow.wait_for_core().await?;
    let mut reported = None;
    loop {
        let buffered = buf.len();
        if let Some(packet) = Packet::take(buf, side, field_len_max).map_err(|e| e.to_string())? {
            flow.unhandled_bytes += buffered - buf.len();
            return Ok(packet);
        }
        // The first part is reported at once, because the link may have been silent for long before it.
        if !buf.is_empty() && reported.is_none_or(|at: Instant| at.elapsed() >= PROGRESS_INTERVAL) {
            let progress = Input::LinkProgress { link: flow.link };
            flow.reserve().await?.send(PeerMessage::Input(progress));
            reported = Some(Instant::now());
        }
        read_more(reader, buf).await?;
    }
}

/// Runs a link's read and write loops until one ends, and returns the reason.
///
/// After a write error, reading continues briefly, to deliver the packets that the peer sent before it closed.
async fn run_link(
    read: impl Future<Output = String>,
    write: impl Future<Output = io::Result<String>>,
) -> String {
    let mut read = pin!(read);
    tokio::select! {
        why = &mut read => why,
        done = write => match done {
            Ok(why) => why,
            Err(e) => timeout(LINGER_TIMEOUT, read).await.unwrap_or_else(|_| e.to_string()),
        },
    }
}

/// Closes a connection gracefully: shuts down the write half, then discards input until EOF. Dropping a socket with
/// unread data would send a TCP reset and lose the data in flight. Records the duration in `closing`.
async fn close_gracefully(
    mut reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
    closing: Arc<Summary>,
) {
    let began = Instant::now();
    let parted = timeout(LINGER_TIMEOUT, async {
        writer.shutdown().await?;
        tokio::io::copy(&mut reader, &mut tokio::io::sink()).await
    });
    match parted.await {
        Ok(Ok(_)) => {}
        Ok(Err(e)) => debug!("closing a link: {e}"),
        Err(_) => debug!("closing a link: the other side keeps sending"),
    }
    closing.observe_ms(began.elapsed());
}

async fn read_more<R: AsyncRead + Unpin>(reader: &mut R, buf: &mut BytesMut) -> Result<(), String> {
    buf.reserve(READ_CHUNK);
    match reader.read_buf(buf).await {
        Ok(0) => Err("closed by the other side".into()),
        Ok(_) => Ok(()),
        Err(e) => Err(e.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::Zxid;

    use super::*;

    #[tokio::test]
    async fn progress_is_reported_to_core_while_slow_packet_arrives() {
        let zxid = Zxid::from_u64(7);
        let txn = Bytes::from_static(&[1; 4000]);
        let packet = Packet::Proposal { zxid, txn };
        let (mut writer, mut reader) = tokio::io::duplex(100);
        let raw = packet.encode();
        let (to_core, mut heard) = mpsc::channel(1);
        let slowly = async {
            // Send one byte at a time, slowly, until the second progress report reaches the core's channel.
            let (pause, mut reports) = (Duration::from_millis(20), 0);
            for byte in raw.chunks(1) {
                writer.write_all(byte).await.unwrap();
                if reports < 2 && timeout(pause, heard.recv()).await.is_ok() {
                    reports += 1;
                }
            }
            reports == 2
        };
        let mut buf = BytesMut::new();
        let mut link = LinkFlowControl::new(LinkId(2), &to_core);
        let next = next_link_packet(&mut link, &mut reader, &mut buf, PacketSource::Leader, 4096);
        let (read, reported) = tokio::join!(next, slowly);
        assert_eq!(read, Ok(packet));
        assert!(reported);
    }
}
