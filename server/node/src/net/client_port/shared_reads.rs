//! The fast path for reads: a connection's task answers them itself under the core's shared lock, in parallel with
//! other threads.

use quorate_observability::metrics::AnsweredRead;
use zk_core::{ClientFrame, ConnId, Mono};

use crate::net::client_port::client::Client;
use crate::net::client_port::state::ClientPort;

/// Tries to answer a read under the core's shared lock, and queues the reply. `raw` is the encoded request. Returns
/// false if the request must go through the driver.
pub(super) fn try_answer(
    port: &ClientPort,
    conn: ConnId,
    client: &Client,
    request: &ClientFrame,
    raw: &[u8],
) -> bool {
    let context = &port.context;
    // A read must not overtake earlier requests of its connection. Check that here, because the core cannot see
    // requests that are still in its input channel.
    let limits = &port.flow_limits;
    if limits.throttle.is_some()
        || client.stats.unanswered() > 0
        || !client.outbox.allows_shared_read(limits)
    {
        return false;
    }
    let began_ms = context.clock.elapsed_ms();
    let answered = port.shared_peer.try_read(&mut |peer| {
        let read = peer.read_shared(Mono::from_ms(began_ms), conn, request)?;
        client.outbox.push_shared_read(&read.reply);
        let now_ms = context.clock.elapsed_ms();
        let took_ms = now_ms.saturating_sub(began_ms);
        client.received.inc();
        client.sent.inc();
        client
            .stats
            .record_shared_read(raw, read.reply.head(), took_ms, now_ms);
        context.metrics.count_read(&AnsweredRead {
            reply_bytes: read.reply.size() as u64,
            took_ms,
            traffic: read.traffic,
        });
        Some(())
    });
    answered.is_some()
}
