//! The task that serves one client connection: it reads requests, forwards them to the core, and writes replies.
//!
//! A task's allocation is as large as its largest state, and most connections are idle. Everything but waiting for a
//! request or a reply therefore runs in a boxed future.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use quorate_observability::traces::TracedRequest;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::task::coop::consume_budget;
use tokio::time::{Duration, Instant, timeout};
use zk_core::{ClientFrame, ConnId, Dialect, SHED_REASON};
use zk_wire::Id;
use zk_wire::client::{Request, RequestHeader};

use crate::net::client_port::admission::{Admission, admit, mark_throttled};
use crate::net::client_port::backpressure;
use crate::net::client_port::client::{Client, ClientMessage};
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::connection_counts::ConnectionPermit;
use crate::net::client_port::frames::{Frame, FrameReader};
use crate::net::client_port::handshake::{self, ConnectionInfo, OpenConnection, note_received};
use crate::net::client_port::large::SizePermits;
use crate::net::client_port::negotiation::{ClientStream, ListenerMode, negotiate};
use crate::net::client_port::shared_reads;
use crate::net::client_port::state::ClientPort;
use crate::net::kerberos::KerberosLogin;
use crate::net::outbox::{DRAIN_TIMEOUT, DirectWriter, PlainWriter};

/// Maximum time that a shed connection waits for the client to close its side.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// Serves a client's TCP connection until it closes, and returns the reason.
pub(super) async fn serve(
    port: &Arc<ClientPort>,
    stream: TcpStream,
    address: SocketAddr,
    mode: &ListenerMode,
    permit: ConnectionPermit,
) -> CloseReason {
    let (stream, mut info) = match Box::pin(establish(port, stream, address, mode, permit)).await {
        Ok(established) => established,
        Err(why) => return why,
    };
    match stream {
        ClientStream::Plain(stream) => {
            let (reader, writer) = stream.into_split();
            let (writer, direct) = PlainWriter::share(writer);
            info.direct = direct;
            serve_stream(port, reader, writer, info).await
        }
        ClientStream::Tls(accepted) => {
            let (reader, writer) = tokio::io::split(accepted.stream);
            serve_stream(port, reader, writer, info).await
        }
    }
}

/// Sets the socket's options and negotiates its transport.
async fn establish(
    port: &ClientPort,
    stream: TcpStream,
    address: SocketAddr,
    mode: &ListenerMode,
    permit: ConnectionPermit,
) -> Result<(ClientStream, Box<ConnectionInfo>), CloseReason> {
    let (keep_alive, sessionless_timeout) = {
        let active = port.context.active_settings();
        let settings = &active.settings;
        (settings.tcp_keep_alive, settings.sessionless_timeout)
    };
    stream
        .set_nodelay(true)
        .and_then(|()| SockRef::from(&stream).set_keepalive(keep_alive))
        .map_err(|e| CloseReason::normal(e.to_string()))?;
    let deadline = Instant::now() + sessionless_timeout;
    let negotiated = negotiate(port, mode, stream, address, deadline).await?;
    let secure = matches!(negotiated, ClientStream::Tls(_));
    if !secure {
        port.context.metrics.count_plain_connection(address.ip());
    }
    let info = ConnectionInfo {
        direct: DirectWriter::default(),
        address,
        secure,
        identities: negotiated.identities(),
        // A slow TLS handshake must not use up the time for the connect request.
        deadline: if secure {
            Instant::now() + sessionless_timeout
        } else {
            deadline
        },
        permit: Some(permit),
    };
    Ok((negotiated, Box::new(info)))
}

/// Serves an in-process client until it disconnects, and returns the reason. The client is treated as authenticated
/// with `identities` and bypasses the connection rate limit.
pub(super) async fn serve_in_process(
    port: &Arc<ClientPort>,
    stream: DuplexStream,
    address: SocketAddr,
    identities: Vec<Id>,
    deadline: Instant,
) -> CloseReason {
    let info = ConnectionInfo {
        direct: DirectWriter::default(),
        address,
        secure: true,
        identities,
        deadline,
        permit: None,
    };
    let (reader, writer) = tokio::io::split(stream);
    serve_stream(port, reader, writer, Box::new(info)).await
}

async fn serve_stream<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    port: &Arc<ClientPort>,
    reader: R,
    writer: W,
    info: Box<ConnectionInfo>,
) -> CloseReason {
    let mut frames = FrameReader::new(port, reader);
    let mut open = match Box::pin(handshake::open(&mut frames, writer, *info)).await {
        Ok(open) => open,
        Err(why) => return why,
    };
    let why = tokio::select! {
        why = read_frames(&mut frames, open.conn, &open.client) => why,
        why = backpressure::report_drained(port, open.conn, &open.client) => why,
        // Whichever component closed the outbox has already logged the reason.
        done = open.client.outbox.drain_to(&mut open.writer) => {
            CloseReason::Normal(done.unwrap_or_else(|e| e.to_string()))
        }
    };
    if matches!(&why, CloseReason::Normal(reason) if reason == SHED_REASON) {
        Box::pin(linger(&mut frames, &mut open.writer)).await;
    }
    drop(frames);
    Box::pin(close(port, open, why)).await
}

/// Ends the stream of replies, and discards requests until the client has closed its side. Closing a socket with unread
/// requests would send a reset, on which the client loses the replies that it has not read yet.
async fn linger<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    writer: &mut (impl AsyncWrite + Unpin),
) {
    let closed = async { writer.shutdown().await.and(frames.discard_rest().await) };
    if !matches!(timeout(LINGER_MAX, closed).await, Ok(Ok(()))) {
        tracing::debug!("a client has not closed its side of a shed connection");
    }
}

/// Closes the socket, and tells the driver.
async fn close<W: AsyncWrite + Unpin>(
    port: &ClientPort,
    mut open: OpenConnection<W>,
    mut why: CloseReason,
) -> CloseReason {
    // The core may queue more replies until it learns that the connection has closed. Discard them.
    open.client.outbox.discard(why.to_string());
    drop(open.permit);
    // Shutdown fails if the client has already gone. It needs a timeout because sending the TLS `close_notify` blocks
    // if the client does not read.
    let shutdown = timeout(DRAIN_TIMEOUT, open.writer.shutdown()).await;
    if !matches!(shutdown, Ok(Ok(()))) {
        why = why.with_detail("reset");
    }
    drop(open.writer);
    let conn = open.conn;
    port.clients.remove(conn);
    // The channel to the driver closes only when the process is exiting.
    match port.to_core.send(ClientMessage::Closed { conn }).await {
        Ok(()) => why,
        Err(_) => why.with_detail("shutting down"),
    }
}

/// A request that must go through the driver.
struct Unanswered {
    request: ClientFrame,
    raw: Bytes,
    permits: Option<SizePermits>,
    traced: Option<Box<TracedRequest>>,
}

async fn read_frames<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    conn: ConnId,
    client: &Client,
) -> CloseReason {
    let mut login = KerberosLogin::default();
    // Replies to reads that this task answers itself are batched, and flushed before the task waits for anything.
    let mut has_replies = false;
    loop {
        let forwarding = {
            let frame = frames.next(RequestHeader::LEN).await;
            let waiting = match frame
                .and_then(|frame| dispatch(frames, conn, client, frame, &mut has_replies))
            {
                Ok(waiting) => waiting,
                Err(why) => return why,
            };
            if has_replies && !(waiting.is_none() && frames.has_short_frame()) {
                has_replies = false;
                client.outbox.flush_inline();
            }
            waiting.map(|request| Box::pin(forward(frames, conn, client, &mut login, *request)))
        };
        match forwarding {
            // Yield periodically, so that the other connections on this thread are not starved.
            None => consume_budget().await,
            Some(forwarding) => {
                if let Err(why) = forwarding.await {
                    return why;
                }
            }
        }
    }
}

/// Decodes a frame. Answers a read that needs no exclusive lock, which sets `has_replies`, and passes a write to the
/// driver if no limit delays it. Returns any other request, boxed so that the other cases move no large result.
fn dispatch<R>(
    frames: &mut FrameReader<'_, R>,
    conn: ConnId,
    client: &Client,
    frame: Frame,
    has_replies: &mut bool,
) -> Result<Option<Box<Unanswered>>, CloseReason> {
    let port = frames.port;
    let context = &port.context;
    let limits = &context.settings.limits;
    // Limit fields inside a request to `jute.maxbuffer` plus the extra allowance, to accept any value that the server
    // may have stored.
    let field_len_max = limits.jute_maxbuffer.saturating_add(limits.jute_extra);
    let raw = frame.payload.clone();
    let request = (frames
        .dialect
        .refuse_if_oversized(&raw, limits.jute_maxbuffer))
    .map_or_else(|| frames.dialect.decode(frame.payload, field_len_max), Ok)
    .map_err(|e| CloseReason::ByServer(format!("cannot read a request: {e}")))?;
    let traces = &context.telemetry.traces;
    let traced = traces.sample(|| TracedRequest::new(&request, context.clock.elapsed()));
    let is_write =
        matches!(&request, ClientFrame::Request { request, .. } if request.op().is_write());
    if traced.is_none() && !is_write && shared_reads::try_answer(port, conn, client, &request, &raw)
    {
        *has_replies = true;
        return Ok(None);
    }
    note_received(port, client);
    if is_write
        && traced.is_none()
        && frame.permits.is_none()
        && let Ok(send_permit) = port.to_core.try_reserve()
        && let admitted_at = context.clock.elapsed()
        && client.throttle.try_admit(admitted_at, raw.len())
    {
        client.stats.record_request(&raw, None);
        send_permit.send(ClientMessage::Frame {
            conn,
            frame: request,
            admitted_at,
        });
        return Ok(None);
    }
    Ok(Some(Box::new(Unanswered {
        request,
        raw,
        permits: frame.permits,
        traced,
    })))
}

/// Passes a request to the driver, once the request limits admit it.
async fn forward<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    conn: ConnId,
    client: &Client,
    login: &mut KerberosLogin,
    mut unanswered: Unanswered,
) -> Result<(), CloseReason> {
    let port = frames.port;
    let context = &port.context;
    if matches!(&unanswered.request, ClientFrame::Request { request, .. } if !request.op().is_write())
    {
        backpressure::pause(port, client).await;
    }
    let admission = admit(frames, client, unanswered.raw.len(), unanswered.permits).await?;
    let mut request = unanswered.request;
    // ClickHouse does not know `THROTTLEDOP`, so a connection that may be one of its own is only delayed.
    if admission == Admission::Late && frames.dialect == Dialect::Apache {
        request = mark_throttled(request);
        if matches!(request, ClientFrame::Throttled { .. }) {
            context.metrics.throttled_ops.inc();
        }
    }
    let admitted_at = context.clock.elapsed();
    if let Some(traced) = &mut unanswered.traced {
        traced.admitted = admitted_at;
    }
    (client.stats).record_request(&unanswered.raw, unanswered.traced);
    drop(unanswered.raw);
    if matches!(
        request,
        ClientFrame::Request {
            request: Request::Sasl { .. },
            ..
        }
    ) {
        request = Box::pin(login.verify_sasl_frame(request, context, client.address.ip())).await;
    }
    let Ok(send_permit) = port.to_core.reserve().await else {
        return Err(CloseReason::normal("shutting down"));
    };
    send_permit.send(ClientMessage::Frame {
        conn,
        frame: request,
        admitted_at,
    });
    Ok(())
}
