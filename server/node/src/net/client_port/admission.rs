//! Waits until the core's flow control admits a request, and handles requests that go stale meanwhile.
//!
//! The `request_throttle_*` settings have the same meaning as in Apache ZooKeeper 3.9, except for
//! `request_throttle_stall_time`: Apache polls for free capacity at that interval, whereas Quorate wakes the next
//! waiter as soon as a permit is free.

use std::time::Duration;

use tokio::io::AsyncRead;
use tokio::time::sleep;
use zk_core::socket::SocketEvent;
use zk_core::{ClientFrame, ConnId};
use zk_wire::client::Request;

use crate::net::client_port::client::{Client, ClientMessage};
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::frames::FrameReader;

/// The outcome for a request that passed the request throttle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The request was admitted in time and is executed.
    InTime,
    /// The request waited at the throttle for longer than `throttled_op_wait_time`.
    Late,
}

/// Waits until the core admits a complete request that needs `bytes` of memory. Fails if the request goes stale while
/// it waits, in which case the caller closes the connection.
pub(super) async fn admit<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    (conn, client): (ConnId, &Client),
    bytes: u64,
    received_at: Duration,
) -> Result<Admission, CloseReason> {
    let event = SocketEvent::Received(bytes);
    frames
        .port
        .send(ClientMessage::Socket { conn, event })
        .await?;
    tokio::select! {
        biased;
        () = client.throttled.notified() => wait_at_throttle(frames, client, received_at).await,
        () = client.admitted.notified() => Ok(Admission::InTime),
    }
}

async fn wait_at_throttle<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<'_, R>,
    client: &Client,
    received_at: Duration,
) -> Result<Admission, CloseReason> {
    let context = &frames.port.context;
    let (clock, metrics) = (context.clock, &context.metrics);
    let rules = &context.settings.limits.requests;
    let began = clock.elapsed();
    let too_old = client
        .session_timeout
        .saturating_sub(began.saturating_sub(received_at));
    let stale = tokio::select! {
        () = client.admitted.notified() => None,
        why = frames.disconnected(), if rules.drop_stale && rules.stale_by_connection => Some(why),
        () = sleep(too_old), if rules.drop_stale && rules.stale_by_latency => {
            let why = "a request waited longer than the session timeout (request_stale_latency_check)";
            Some(CloseReason::by_server(why))
        }
    };
    if let Some(why) = stale {
        metrics.stale_requests_dropped.inc();
        return Err(why);
    }
    let now = clock.elapsed();
    if rules.stale_by_latency && now.saturating_sub(received_at) > client.session_timeout {
        metrics.stale_requests.inc();
    }
    let waited = now.saturating_sub(began);
    metrics.request_throttle_queue_time.observe_ms(waited);
    Ok(classify_wait(waited, rules.throttled_op_wait))
}

fn classify_wait(waited: Duration, max: Option<Duration>) -> Admission {
    if max.is_some_and(|max| waited > max) {
        Admission::Late
    } else {
        Admission::InTime
    }
}

/// Replaces a request that waited too long with `ClientFrame::Throttled`. Pings and `closeSession` are never replaced.
pub(super) fn mark_throttled(frame: ClientFrame) -> ClientFrame {
    match frame {
        ClientFrame::Request {
            xid,
            request,
            body: _,
        } if !matches!(request, Request::Ping | Request::CloseSession) => {
            ClientFrame::Throttled { xid }
        }
        other @ (ClientFrame::Request { .. }
        | ClientFrame::Undecodable { .. }
        | ClientFrame::WritesInMultiRead { .. }
        | ClientFrame::Sasl { .. }
        | ClientFrame::Unimplemented { .. }
        | ClientFrame::Oversized { .. }
        | ClientFrame::Throttled { .. }) => other,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::Xid;

    use super::*;

    #[test]
    fn request_waiting_longer_than_limit_is_classified_late() {
        let ms = Duration::from_millis;
        assert_eq!(classify_wait(ms(10), None), Admission::InTime);
        assert_eq!(classify_wait(ms(10), Some(ms(10))), Admission::InTime);
        assert_eq!(classify_wait(ms(11), Some(ms(10))), Admission::Late);
    }

    #[test]
    fn ping_and_close_session_requests_are_never_throttled() {
        let frame = |request| ClientFrame::Request {
            xid: Xid(7),
            request,
            body: Bytes::new(),
        };
        for request in [Request::Ping, Request::CloseSession] {
            assert_eq!(mark_throttled(frame(request.clone())), frame(request));
        }
        let sync = Request::Sync { path: None };
        assert_eq!(
            mark_throttled(frame(sync)),
            ClientFrame::Throttled { xid: Xid(7) }
        );
    }
}
