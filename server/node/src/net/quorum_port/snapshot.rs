//! Sends and receives the snapshot stream that follows a SNAP packet.
//!
//! Both sides report progress to their core, so a large snapshot may take longer than `initLimit`, while a stalled
//! transfer still times out.

use bytes::{Buf, Bytes, BytesMut};
use quorate_process::memory::pressure;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio::time::Instant;
use zk_core::{Database, Input, LinkId, RecoveryBuilder};
use zk_wire::Zxid;
use zk_wire::jute::Writer;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{BodyParser, Progress, SNAP_SIGNATURE};

use super::{PROGRESS_INTERVAL, read_more};
use crate::net::messages::PeerMessage;

/// Periodically reports to the core that a snapshot transfer is making progress on a link.
#[derive(Debug)]
pub(crate) struct ProgressReporter {
    link: LinkId,
    to_core: mpsc::Sender<PeerMessage>,
    reported: Instant,
}

impl ProgressReporter {
    pub(crate) fn new(link: LinkId, to_core: mpsc::Sender<PeerMessage>) -> Self {
        Self {
            link,
            to_core,
            reported: Instant::now(),
        }
    }

    fn report(&mut self) {
        let message = PeerMessage::Input(Input::LinkProgress { link: self.link });
        // If the core's channel is full, the report is retried with the next piece of the snapshot.
        if self.reported.elapsed() >= PROGRESS_INTERVAL && self.to_core.try_send(message).is_ok() {
            self.reported = Instant::now();
        }
    }
}

/// Serializes `state` lazily as a snapshot stream, ending with the signature. Pieces are produced only as fast as the
/// learner reads them.
pub(crate) fn pieces(
    state: &Database,
    mut activity: ProgressReporter,
) -> impl Iterator<Item = Bytes> + use<> {
    let mut signature = Writer::with_capacity(4 + SNAP_SIGNATURE.len());
    signature.string(SNAP_SIGNATURE);
    let all = state.snapshot().chain([signature.into_bytes()]);
    all.inspect(move |_| activity.report())
}

/// Reads a snapshot stream, builds the database incrementally, and checks the trailing signature.
pub(super) async fn receive<R: AsyncRead + Unpin>(
    reader: &mut R,
    buf: &mut BytesMut,
    zxid: Zxid,
    field_len_max: usize,
    mut activity: ProgressReporter,
) -> Result<Box<Database>, String> {
    let mut parser = BodyParser::new(field_len_max);
    let mut builder = RecoveryBuilder::new();
    builder.begin(zxid);
    loop {
        if let Some(records) = parser.take_nodes(buf) {
            builder.nodes(records)?;
        }
        match parser
            .next(buf)
            .map_err(|e| format!("snapshot stream: {e}"))?
        {
            Progress::NeedMore => {
                // This server's own snapshot may still hold the old tree.
                pressure::pace().await;
                read_more(reader, buf).await?;
                activity.report();
            }
            Progress::Item(item) => builder.item(item)?,
            Progress::End => break,
        }
    }
    let len = 4 + SNAP_SIGNATURE.len();
    while buf.len() < len {
        read_more(reader, buf).await?;
    }
    if buf.get(4..len) != Some(SNAP_SIGNATURE.as_bytes()) {
        return Err("the snapshot stream does not end with its signature".into());
    }
    buf.advance(len);
    builder.into_database()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a progress reporter whose next report is due, and the receiver that stands in for the core.
    fn activity() -> (ProgressReporter, mpsc::Receiver<PeerMessage>) {
        let (to_core, core) = mpsc::channel(8);
        let mut activity = ProgressReporter::new(LinkId(2), to_core);
        activity.reported -= PROGRESS_INTERVAL;
        (activity, core)
    }

    fn was_reported(core: &mut mpsc::Receiver<PeerMessage>) -> bool {
        matches!(
            core.try_recv(),
            Ok(PeerMessage::Input(Input::LinkProgress { link: LinkId(2) }))
        )
    }

    #[tokio::test]
    async fn snapshot_sender_and_receiver_report_progress() {
        let (sending, mut leader) = activity();
        let stream = pieces(&Database::new(), sending);
        assert!(!was_reported(&mut leader));
        let raw: Vec<u8> = stream.flatten().chain(*b"next packet").collect();
        assert!(was_reported(&mut leader));

        let (receiving, mut learner) = activity();
        let (mut buf, zxid) = (BytesMut::new(), Zxid::from_u64(7));
        let database = receive(&mut raw.as_slice(), &mut buf, zxid, 4096, receiving).await;
        assert_eq!(database.unwrap().last_applied(), zxid);
        assert_eq!(buf, "next packet");
        assert!(was_reported(&mut learner));
    }

    #[tokio::test]
    async fn snapshot_stream_with_bad_signature_is_rejected() {
        let mut raw: BytesMut = pieces(&Database::new(), activity().0).flatten().collect();
        *raw.last_mut().unwrap() = b'!';
        let read = receive(&mut &b""[..], &mut raw, Zxid::ZERO, 4096, activity().0).await;
        assert!(read.unwrap_err().contains("signature"));
    }
}
