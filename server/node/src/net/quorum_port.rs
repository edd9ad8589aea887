//! The port between leader and learners: open while leading, dialed while following.
//!
//! Sources: `Leader.LearnerCnxAcceptor`, `LearnerHandler` and `Learner` of Apache ZooKeeper 3.9.

mod leader_side;
mod learner_side;
pub(crate) mod snapshot;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tracing::debug;
use zk_core::{Input, LinkId};
use zk_storage::TXN_LEN_MAX;
use zk_wire::quorum::{From, Packet};

use self::snapshot::Activity;
use crate::net::messages::PeerMessage;
use crate::observability::metrics::Summary;

pub use leader_side::{LeaderPort, LeaderSide, OBSERVER_BIND_PAUSE, QUORUM_BIND_PAUSE};
pub use learner_side::{Dial, LearnerSide};

/// A link is not read while this many of its bytes wait for the core.
const UNHANDLED_MAX_BYTES: usize = 4 << 20;

/// How long the last packets of a link that ends may be on the way.
const LAST_WORDS: Duration = Duration::from_secs(1);

const READ_CHUNK: usize = 64 * 1024;

/// Largest field of a packet: what a client may send, the slack that Apache allows for what the
/// server adds, and the names and numbers around it.
pub(crate) fn field_len_max(jute_maxbuffer: usize) -> usize {
    jute_maxbuffer.saturating_mul(2).saturating_add(64 * 1024)
}

/// Largest field of a leader's packet: whatever the log can hold. Apache's leaders propose transactions of any size, and
/// a learner that refused one could never join.
pub(crate) fn leader_field_len_max(jute_maxbuffer: usize) -> usize {
    field_len_max(jute_maxbuffer).max(TXN_LEN_MAX as usize)
}

/// The core hears this often of bytes whose packet is not whole yet: over a slow network, a long one takes
/// longer than silence may last.
const BYTES_PAUSE: Duration = Duration::from_millis(200);

/// The next packet of a link.
///
/// # Errors
/// Why the link is over.
async fn next_packet<R: AsyncRead + Unpin>(
    reader: &mut R,
    buf: &mut BytesMut,
    side: From,
    field_len_max: usize,
) -> Result<Packet, String> {
    loop {
        if let Some(packet) = Packet::take(buf, side, field_len_max).map_err(|e| e.to_string())? {
            return Ok(packet);
        }
        read_more(reader, buf).await?;
    }
}

/// The way of one link's packets to the core.
struct Intake<'a> {
    link: LinkId,
    to_core: &'a mpsc::Sender<PeerMessage>,
    /// Bytes of packets since the core was last known to have handled all.
    unhandled_bytes: usize,
}

impl<'a> Intake<'a> {
    fn new(link: LinkId, to_core: &'a mpsc::Sender<PeerMessage>) -> Self {
        Self {
            link,
            to_core,
            unhandled_bytes: 0,
        }
    }

    /// Waits until the core has caught up, if it may be too far behind.
    async fn make_room(&mut self) -> Result<(), String> {
        if self.unhandled_bytes < UNHANDLED_MAX_BYTES {
            return Ok(());
        }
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

/// The next packet of a link that the core knows: it hears of the bytes of a long one, too.
///
/// # Errors
/// Why the link is over.
async fn next_of_link<R: AsyncRead + Unpin>(
    intake: &mut Intake<'_>,
    reader: &mut R,
    buf: &mut BytesMut,
    side: From,
    field_len_max: usize,
) -> Result<Packet, String> {
    intake.make_room().await?;
    let (link, to_core) = (intake.link, intake.to_core);
    let mut reported = Instant::now();
    loop {
        let buffered = buf.len();
        if let Some(packet) = Packet::take(buf, side, field_len_max).map_err(|e| e.to_string())? {
            intake.unhandled_bytes += buffered - buf.len();
            return Ok(packet);
        }
        if !buf.is_empty() && reported.elapsed() >= BYTES_PAUSE {
            let sign = PeerMessage::Input(Input::LinkBytes { link });
            let sent = to_core.send(sign).await;
            sent.map_err(|_| "shutting down".to_owned())?;
            reported = Instant::now();
        }
        read_more(reader, buf).await?;
    }
}

/// Carries packets both ways and returns why that ended.
///
/// Where writing fails because the other side has closed, what it said before is still to be read.
async fn carry(
    read: impl Future<Output = String>,
    write: impl Future<Output = io::Result<String>>,
) -> String {
    let mut read = pin!(read);
    tokio::select! {
        why = &mut read => why,
        done = write => match done {
            Ok(why) => why,
            Err(e) => timeout(LAST_WORDS, read).await.unwrap_or_else(|_| e.to_string()),
        },
    }
}

/// Closes a connection so that the other side gets all that was written: a socket that is dropped
/// with something unread in it resets the connection, and with that what is on the way. `closing` gets how long
/// that takes.
async fn part(
    mut reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
    closing: Arc<Summary>,
) {
    let began = Instant::now();
    let parted = timeout(LAST_WORDS, async {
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
    async fn the_core_hears_of_a_long_packet_while_it_comes() {
        let zxid = Zxid::from_u64(7);
        let txn = Bytes::from_static(&[1; 4000]);
        let packet = Packet::Proposal { zxid, txn };
        let (mut writer, mut reader) = tokio::io::duplex(100);
        let raw = packet.encode();
        let (to_core, mut heard) = mpsc::channel(1);
        let slowly = async {
            // A byte now and then, until the core has heard of it.
            let mut pause = Duration::from_millis(20);
            for byte in raw.chunks(1) {
                writer.write_all(byte).await.unwrap();
                if !pause.is_zero() && timeout(pause, heard.recv()).await.is_ok() {
                    pause = Duration::ZERO;
                }
            }
            pause.is_zero()
        };
        let mut buf = BytesMut::new();
        let mut link = Intake::new(LinkId(2), &to_core);
        let next = next_of_link(&mut link, &mut reader, &mut buf, From::Leader, 4096);
        let (read, reported) = tokio::join!(next, slowly);
        assert_eq!(read, Ok(packet));
        assert!(reported);
    }
}
