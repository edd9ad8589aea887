//! The start of a client connection after its transport is established: a four-letter word, or a connect request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_observability::metrics::Counter;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};
use zk_core::{ConnId, Dialect};
use zk_wire::Id;
use zk_wire::client::ConnectRequest;
use zk_wire::client::variant::Variant;

use crate::net::client_port::client::{Client, ClientMessage};
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::connection_counts::ConnectionPermit;
use crate::net::client_port::first_frame::{FirstFrame, first_frame, refuse_tracing};
use crate::net::client_port::four_letter::{self, SET_TRACE_MASK, WordRequest};
use crate::net::client_port::frames::FrameReader;
use crate::net::client_port::reply_writer::ReplyWriter;
use crate::net::client_port::state::ClientPort;
use crate::net::client_port::stats::ConnStats;
use crate::net::outbox::{DRAIN_TIMEOUT, DirectWriter, Outbox};

/// Timeout for writing the response to a four-letter word.
const WORD_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Properties of an accepted client connection that are known before its first frame.
pub(super) struct ConnectionInfo {
    pub(super) direct: DirectWriter,
    pub(super) address: SocketAddr,
    pub(super) secure: bool,
    pub(super) identities: Vec<Id>,
    /// Deadline for receiving the client's first frame.
    pub(super) deadline: Instant,
    /// The connection's permit under the listener's limits. `None` for an in-process client, which is exempt from those
    /// limits and from the connection rate limit.
    pub(super) permit: Option<ConnectionPermit>,
}

/// A connection whose connect request the driver has received. The driver must be told when it closes.
pub(super) struct OpenConnection<W> {
    pub(super) conn: ConnId,
    pub(super) client: Arc<Client>,
    pub(super) writer: ReplyWriter<W>,
    pub(super) permit: Option<ConnectionPermit>,
}

/// Reads the first frame, and passes a connect request to the driver. Fails if the connection has ended instead, which
/// includes the answer to a four-letter word.
pub(super) async fn open<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    frames: &mut FrameReader<'_, R>,
    writer: W,
    info: ConnectionInfo,
) -> Result<OpenConnection<W>, CloseReason> {
    let port = frames.port;
    let (first, variant) = match first_frame(frames, info.deadline).await? {
        FirstFrame::Connect(frame, variant) => (frame, variant),
        FirstFrame::Tracing => return Err(Box::pin(refuse_tracing(writer)).await),
        FirstFrame::Word(word) => {
            return Err(Box::pin(answer_word(frames, writer, word, info)).await);
        }
    };
    let request = ConnectRequest::decode(first.payload)
        .map_err(|_| CloseReason::by_server("it sent a request before it opened a session"))?;
    if let Some(why) = port.reject_reason(info.permit.as_ref(), &request) {
        return Err(why);
    }
    let metrics = &port.context.metrics;
    metrics.connection_request.inc();
    if request.session.is_some() {
        metrics.connection_revalidate.inc();
    }
    let sessions = &port.context.settings.sessions;
    let timeout_ms = request
        .timeout_ms
        .clamp(sessions.timeout_min_ms, sessions.timeout_max_ms);
    let session_timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let conn = port.next_conn();
    let client = Arc::new(Client {
        outbox: Outbox::for_client(session_timeout),
        admitted: Notify::new(),
        throttled: Notify::new(),
        address: info.address,
        identities: info.identities,
        session_timeout,
        secure: info.secure,
        stats: ConnStats::new(port.context.clock.wall_ms()),
        received: Counter::default(),
        sent: Counter::default(),
    });
    // Direct writes would bypass the `ReplyWriter`.
    if variant == Variant::default() {
        client.outbox.attach_socket(info.direct);
    }
    let writer = ReplyWriter::new(writer, variant, frames.xids.clone());
    // An in-process client keeps Apache's dialect, whichever node it reads first.
    let may_be_keeper = port.context.settings.keeper_extensions && info.permit.is_some();
    frames.dialect = Dialect::new(may_be_keeper, &request);
    port.clients.insert(conn, client.clone());
    frames.owner = Some((conn, client.clone()));
    if let Err(why) = submit(port, conn, &client, request).await {
        port.clients.remove(conn);
        return Err(why);
    }
    Ok(OpenConnection {
        conn,
        client,
        writer,
        permit: info.permit,
    })
}

/// Passes the connect request to the driver.
async fn submit(
    port: &ClientPort,
    conn: ConnId,
    client: &Arc<Client>,
    request: ConnectRequest,
) -> Result<(), CloseReason> {
    note_received(port, client);
    client
        .stats
        .record_connect(request.session.is_some(), port.context.clock.elapsed());
    let connect = ClientMessage::Connect {
        conn,
        client: client.clone(),
        request,
    };
    port.send(connect).await
}

/// Counts a frame that goes to the driver.
pub(super) fn note_received(port: &ClientPort, client: &Client) {
    client.received.inc();
    port.context.metrics.packets_received.inc();
}

async fn answer_word<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    frames: &mut FrameReader<'_, R>,
    mut writer: W,
    word: &'static str,
    info: ConnectionInfo,
) -> CloseReason {
    let port = frames.port;
    port.context.metrics.packets_received.inc();
    let counted = port.clients.count_four_letter_connection();
    let request = WordRequest {
        address: info.address,
        mask: read_trace_mask(frames, word, info.deadline).await,
    };
    let answer = four_letter::answer(port, word, request).await;
    drop(counted);
    let written = timeout(WORD_RESPONSE_TIMEOUT, writer.write_all(answer.as_bytes())).await;
    let written = matches!(written, Ok(Ok(())));
    // Release the connection permit before closing the socket, so that a client that sees EOF can reconnect at once.
    drop(info.permit);
    // The socket is closed either way. A failed write or shutdown means that the client has gone.
    let ended = written && matches!(timeout(DRAIN_TIMEOUT, writer.shutdown()).await, Ok(Ok(())));
    if ended {
        return CloseReason::Normal(format!("answered {word}"));
    }
    CloseReason::Normal(format!(
        "the client closed the connection before the answer to {word}"
    ))
}

/// Reads the 8-byte trace mask that follows `stmk`. Returns `None` for other four-letter words, or if the mask does not
/// arrive by `deadline`.
async fn read_trace_mask<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    word: &str,
    deadline: Instant,
) -> Option<i64> {
    if word != SET_TRACE_MASK {
        return None;
    }
    loop {
        if let Some(mask) = frames.after_head() {
            return Some(i64::from_be_bytes(mask));
        }
        timeout_at(deadline, frames.read_more()).await.ok()?.ok()?;
    }
}
