//! Reads that the thread of a connection answers itself, beside those of other threads.

use zk_core::{ClientFrame, ConnId, Mono};

use crate::net::client_port::connection::Client;
use crate::net::client_port::listener::ClientPort;
use crate::observability::metrics::AnsweredRead;

/// A client with more unread replies than this, bytes, goes through the driver: its task has to write them meanwhile.
const UNREAD_MAX_BYTES: usize = 32 * 1024;

/// Queues the reply to a request, whose bytes are `raw`. False: the request is for the driver.
pub(super) fn answer(
    port: &ClientPort,
    conn: ConnId,
    client: &Client,
    request: &ClientFrame,
    raw: &[u8],
) -> bool {
    let context = &port.context;
    let is_throttled = context.settings.limits.requests.max.is_some();
    // The core cannot know of requests that are on their way to it.
    if is_throttled
        || client.throttle.unanswered() > 0
        || client.outbox.held_bytes() > UNREAD_MAX_BYTES
    {
        return false;
    }
    let began_ms = context.clock.elapsed_ms();
    let answered = port.core.read(|peer| {
        let read = peer.read_shared(Mono::from_ms(began_ms), conn, request)?;
        client.outbox.push_frame(&read.reply).ok()?;
        let now_ms = context.clock.elapsed_ms();
        let took_ms = now_ms.saturating_sub(began_ms);
        client.received.inc();
        client.sent.inc();
        client.stats.read(raw, &read.reply, took_ms, now_ms);
        context.metrics.count_read(&AnsweredRead {
            reply_bytes: read.reply.len() as u64,
            took_ms,
            traffic: read.traffic,
        });
        Some(())
    });
    context.relieve();
    answered.is_some()
}
