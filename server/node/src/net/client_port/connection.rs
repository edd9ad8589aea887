//! The task that serves one client connection: it reads requests, forwards them to the core, and writes replies.
//!
//! A task's allocation is as large as its largest state, and most connections are idle. Everything but waiting for a
//! request or a reply therefore runs in a boxed future.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use quorate_observability::traces::TracedRequest;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::task::coop::consume_budget;
use tokio::time::{Duration, Instant, timeout};
use zk_core::socket::{CREDIT_BYTES, request_bytes};
use zk_core::{ClientFrame, ConnId, Dialect, SHED_REASON};
use zk_wire::Id;
use zk_wire::client::{OpCode, Request, RequestHeader};

use crate::net::client_port::admission::{Admission, admit, mark_throttled};
use crate::net::client_port::client::{Client, ClientMessage};
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::connection_counts::ConnectionPermit;
use crate::net::client_port::frames::{Frame, FrameReader};
use crate::net::client_port::handshake::{self, ConnectionInfo, OpenConnection, note_received};
use crate::net::client_port::negotiation::{ClientStream, ListenerMode, negotiate};
use crate::net::client_port::shared_reads;
use crate::net::client_port::state::ClientPort;
use crate::net::kerberos::KerberosLogin;
use crate::net::outbox::{DRAIN_TIMEOUT, DirectWriter, PlainWriter};

/// Maximum time that a shed connection waits for the client to close its side.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// The kernel accepts no more bytes for a client while it has this many that it has not sent. It would otherwise take
/// megabytes, deliver them after the session's lease has ended, and hide the client's progress.
#[cfg(target_os = "linux")]
const KERNEL_UNSENT_BYTES: u32 = 32 << 10;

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
            let (mut writer, direct) = PlainWriter::share(writer);
            info.direct = direct;
            let why = serve_stream(port, reader, &mut writer, info).await;
            reset_if_due(writer.stream(), why)
        }
        ClientStream::Tls(mut accepted) => {
            let (reader, writer) = tokio::io::split(&mut accepted.stream);
            let why = serve_stream(port, reader, writer, info).await;
            reset_if_due(accepted.stream.get_ref().0, why)
        }
    }
}

/// Makes the close of `socket` a reset, if `why` asks for one.
fn reset_if_due(socket: &TcpStream, why: CloseReason) -> CloseReason {
    if matches!(why, CloseReason::Reset(_))
        && let Err(e) = SockRef::from(socket).set_linger(Some(Duration::ZERO))
    {
        return CloseReason::ByServer(format!("{why}; cannot reset the connection: {e}"));
    }
    why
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
    let socket = SockRef::from(&stream);
    let options = (stream.set_nodelay(true)).and_then(|()| socket.set_keepalive(keep_alive));
    #[cfg(target_os = "linux")]
    let options = options.and_then(|()| socket.set_tcp_notsent_lowat(KERNEL_UNSENT_BYTES));
    options.map_err(|e| CloseReason::normal(e.to_string()))?;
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
        biased;
        // The router has logged why it closed the outbox.
        done = open.client.outbox.drain_to(&mut open.writer) => match done {
            Ok(why) if !open.client.outbox.is_discarded() => CloseReason::Normal(why),
            done => CloseReason::Reset(done.unwrap_or_else(|e| e.to_string())),
        },
        why = report_unsent(port, open.conn, &open.client) => why,
        why = read_frames(&mut frames, open.conn, &open.client) => why,
    };
    if matches!(&why, CloseReason::Normal(reason) if reason == SHED_REASON) {
        Box::pin(linger(&mut frames, &mut open.writer)).await;
    }
    drop(frames);
    Box::pin(close(port, open, why)).await
}

/// Tells the driver whenever the core needs a report on the send queue. Must be polled after `Outbox::drain_to`, in the
/// same task: it registers no waker of its own, and a report is due only for bytes that the socket has refused.
async fn report_unsent(port: &ClientPort, conn: ConnId, client: &Client) -> CloseReason {
    loop {
        poll_fn(|_| match client.outbox.claim_report() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
        if let Err(why) = Box::pin(port.send(ClientMessage::ReportDue { conn })).await {
            return why;
        }
    }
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
    let is_closed_by_core = open.client.outbox.is_discarded();
    // The core may queue more replies until it learns that the connection has closed. Discard them.
    open.client.outbox.discard(why.to_string());
    drop(open.permit);
    // Shutdown fails if the client has already gone. It needs a timeout because sending the TLS `close_notify` blocks
    // if the client does not read.
    if !matches!(why, CloseReason::Reset(_))
        && !matches!(
            timeout(DRAIN_TIMEOUT, open.writer.shutdown()).await,
            Ok(Ok(()))
        )
    {
        why = why.with_detail("reset");
    }
    let conn = open.conn;
    port.clients.remove(conn);
    // The core has forgotten a connection that it has reset, and the reset must not wait for room in the channel.
    if is_closed_by_core {
        return why;
    }
    match port.send(ClientMessage::Closed { conn }).await {
        Ok(()) => why,
        Err(_) => why.with_detail("shutting down"),
    }
}

/// A request that must go through the driver.
struct Unanswered {
    raw: Bytes,
    received_at: Duration,
    /// `None` if decoding needs memory that the core has to admit first.
    decoded: Option<Decoded>,
    /// The memory for which the request needs an admission, if it needs one.
    bytes: Option<u64>,
}

struct Decoded {
    request: ClientFrame,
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

#[inline]
fn decode<R>(frames: &mut FrameReader<'_, R>, raw: &Bytes) -> Result<Decoded, CloseReason> {
    let context = &frames.port.context;
    let limits = &context.settings.limits;
    // Limit fields inside a request to `jute.maxbuffer` plus the extra allowance, to accept any value that the server
    // may have stored.
    let field_len_max = limits.jute_maxbuffer.saturating_add(limits.jute_extra);
    let request = (frames
        .dialect
        .refuse_if_oversized(raw, limits.jute_maxbuffer))
    .map_or_else(|| frames.dialect.decode(raw.clone(), field_len_max), Ok)
    .map_err(|e| CloseReason::ByServer(format!("cannot read a request: {e}")))?;
    let traces = &context.telemetry.traces;
    let traced = traces.sample(|| TracedRequest::new(&request, context.clock.elapsed()));
    Ok(Decoded { request, traced })
}

fn is_sasl(frame: &ClientFrame) -> bool {
    matches!(
        frame,
        ClientFrame::Request {
            request: Request::Sasl { .. },
            ..
        }
    )
}

/// Answers a read that needs no exclusive lock, which sets `has_replies`, or passes the request to the driver if that
/// needs no waiting. Otherwise returns it, boxed so that the other cases move no large result.
fn dispatch<R>(
    frames: &mut FrameReader<'_, R>,
    conn: ConnId,
    client: &Client,
    Frame {
        payload: raw,
        announced,
    }: Frame,
    has_replies: &mut bool,
) -> Result<Option<Box<Unanswered>>, CloseReason> {
    let port = frames.port;
    let op = raw.get(4..).and_then(<[u8]>::first_chunk);
    let op = op.and_then(|op| OpCode::from_wire(i32::from_be_bytes(*op)));
    let bytes = request_bytes(raw.len(), op);
    let unreserved = bytes.saturating_sub(announced as u64);
    let mut decoded = None;
    if unreserved <= CREDIT_BYTES {
        let Decoded { request, traced } = decoded.insert(decode(frames, &raw)?);
        let may_share = announced == 0 && traced.is_none() && !op.is_some_and(OpCode::is_write);
        if may_share && shared_reads::try_answer(port, conn, client, request, &raw) {
            *has_replies = true;
            return Ok(None);
        }
    }
    note_received(port, client);
    let (is_first, is_saturated) = (client.stats.unanswered() == 0, port.clients.is_saturated());
    let is_covered = (frames.credit).take(&port.flow_limits, unreserved, is_first, is_saturated);
    let received_at = port.context.clock.elapsed();
    if is_covered
        && let Ok(send_permit) = port.to_core.try_reserve()
        && let Some(Decoded { request, .. }) =
            decoded.take_if(|d| d.traced.is_none() && !is_sasl(&d.request))
    {
        client.stats.record_request(&raw, received_at, None);
        send_permit.send(ClientMessage::Frame {
            conn,
            frame: request,
            admitted_at: received_at,
        });
        return Ok(None);
    }
    Ok(Some(Box::new(Unanswered {
        raw,
        received_at,
        decoded,
        bytes: (!is_covered).then_some(bytes),
    })))
}

/// Passes a request to the driver, once the core has admitted it.
async fn forward<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    conn: ConnId,
    client: &Client,
    login: &mut KerberosLogin,
    unanswered: Unanswered,
) -> Result<(), CloseReason> {
    let port = frames.port;
    let context = &port.context;
    let Unanswered {
        raw,
        received_at,
        decoded,
        bytes,
    } = unanswered;
    let admission = match bytes {
        Some(bytes) => admit(frames, (conn, client), bytes, received_at).await?,
        None => Admission::InTime,
    };
    let Decoded {
        mut request,
        mut traced,
    } = decoded.map_or_else(|| decode(frames, &raw), Ok)?;
    // ClickHouse does not know `THROTTLEDOP`, so a connection that may be one of its own is only delayed.
    if admission == Admission::Late && frames.dialect == Dialect::Apache {
        request = mark_throttled(request);
        if matches!(request, ClientFrame::Throttled { .. }) {
            context.metrics.throttled_ops.inc();
        }
    }
    let admitted_at = context.clock.elapsed();
    if let Some(traced) = &mut traced {
        traced.admitted = admitted_at;
    }
    client.stats.record_request(&raw, received_at, traced);
    drop(raw);
    if is_sasl(&request) {
        request = Box::pin(login.verify_sasl_frame(request, context, client.address.ip())).await;
    }
    let message = ClientMessage::Frame {
        conn,
        frame: request,
        admitted_at,
    };
    port.send(message).await
}
