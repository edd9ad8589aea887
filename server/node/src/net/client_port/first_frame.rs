//! Reads the first message of a client connection: a four-letter word or a connect request.

use quorate_observability::metrics::Limit;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};
use zk_core::socket::CREDIT_BYTES;
use zk_wire::client::ConnectResponse;
use zk_wire::client::variant::{Handshake, Variant};

use crate::net::client_port::close_reason::{CloseReason, detect_other_protocol};
use crate::net::client_port::four_letter::{self, TELNET_CLOSE};
use crate::net::client_port::frames::{Frame, FrameReader};
use crate::net::outbox::DRAIN_TIMEOUT;

/// The first message of a connection.
pub(super) enum FirstFrame {
    Word(&'static str),
    /// A connect request in the standard layout, and the framing of all later messages.
    Connect(Frame, Variant),
    /// A connect request of ClickHouse that asks for trace contexts.
    Tracing,
}

/// Waits for the first message, and switches `frames` to the variant that a connect request asks for.
pub(super) async fn first_frame<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    deadline: Instant,
) -> Result<FirstFrame, CloseReason> {
    loop {
        if let Some(first) = take_first(frames)? {
            return Ok(first);
        }
        match timeout_at(deadline, frames.read_more()).await {
            Ok(read) => read?,
            Err(_) => {
                let metrics = &frames.port.context.metrics;
                metrics.sessionless_expired.inc();
                metrics.limits.count(Limit::SessionlessTime);
                let why = "it opened no session in time (nio.sessionlessCnxnTimeout)";
                return Err(CloseReason::by_server(why));
            }
        }
    }
}

fn take_first<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
) -> Result<Option<FirstFrame>, CloseReason> {
    let keeper_extensions = frames.port.context.settings.keeper_extensions;
    let head = frames.head();
    if let Some(word) = head.and_then(|head| four_letter::parse_word(head, keeper_extensions)) {
        return Ok(Some(FirstFrame::Word(word)));
    }
    if head == Some(TELNET_CLOSE.0) {
        return Ok(Some(FirstFrame::Word(TELNET_CLOSE.1)));
    }
    let variant = match keeper_extensions.then(|| frames.take_handshake()) {
        None => Variant::default(),
        Some(Handshake::Supported(variant)) => variant,
        Some(Handshake::Incomplete) => return Ok(None),
        Some(Handshake::Tracing) => return Ok(Some(FirstFrame::Tracing)),
    };
    // An invalid length prefix may mean that the client speaks another protocol, such as TLS or HTTP. Report that
    // instead.
    let explain = |why| head.and_then(detect_other_protocol).unwrap_or(why);
    let Some(frame) = frames.take(0).map_err(explain)? else {
        // The flow control does not know the connection yet.
        if frames
            .incoming_len()
            .is_some_and(|len| len as u64 > CREDIT_BYTES)
        {
            return Err(explain(CloseReason::by_server(
                "its first frame is too long for a connect request",
            )));
        }
        return Ok(None);
    };
    frames.switch_to(variant);
    Ok(Some(FirstFrame::Connect(frame, variant)))
}

/// Refuses a handshake that asks for trace contexts. The response has protocol version 0, which ClickHouse reports at
/// once as an unexpected version for tracing.
pub(super) async fn refuse_tracing<W: AsyncWrite + Unpin>(mut writer: W) -> CloseReason {
    let why = CloseReason::by_server(
        "it asks to send OpenTelemetry trace contexts, which is not supported; turn off \
         pass_opentelemetry_tracing_context in the <zookeeper> section of ClickHouse's configuration",
    );
    let response = ConnectResponse::refusal(None).encode();
    let write = async {
        let len = u32::try_from(response.len()).map_err(std::io::Error::other)?;
        writer
            .write_all(&[&len.to_be_bytes()[..], &response].concat())
            .await?;
        writer.shutdown().await
    };
    match timeout(DRAIN_TIMEOUT, write).await {
        Ok(Ok(())) => why,
        _ => why.with_detail("reset"),
    }
}
