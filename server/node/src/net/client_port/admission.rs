//! Admission control: the limits that a client request must pass before it is sent to the core.
//!
//! The `request_throttle_*` settings have the same meaning as in Apache ZooKeeper 3.9, except for
//! `request_throttle_stall_time`: Apache polls for free capacity at that interval, whereas Quorate wakes the next
//! waiter as soon as a permit is free.

use std::time::Duration;

use tokio::io::AsyncRead;
use tokio::time::sleep;
use zk_core::ClientFrame;
use zk_wire::client::Request;

use crate::net::client_port::connection::Client;
use crate::net::client_port::ending::Ending;
use crate::net::client_port::frames::Frames;
use crate::net::client_port::large::Large;
use crate::observability::metrics::Limit;

/// The outcome for a request that passed the request throttle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Passed {
    /// The request was admitted in time and is executed.
    InTime,
    /// The request waited at the throttle for longer than `throttled_op_wait_time`.
    Late,
}

/// Waits until the request limits admit a request. Fails if the request goes stale while it waits, in which case the
/// caller closes the connection.
pub(super) async fn admit<R: AsyncRead + Unpin>(
    frames: &mut Frames<'_, R>,
    client: &Client,
    large: Option<Large>,
) -> Result<Passed, Ending> {
    let context = &frames.port.context;
    let (clock, metrics) = (context.clock, &context.metrics);
    let came = clock.elapsed();
    client.throttle.admit(came, large, &metrics.limits).await;
    if !client.throttle.is_throttled() {
        return Ok(Passed::InTime);
    }
    // Boxed because throttling is rare, and inlining this future would enlarge the task of every connection.
    Box::pin(wait_at_throttle(frames, client, came)).await
}

async fn wait_at_throttle<R: AsyncRead + Unpin>(
    frames: &mut Frames<'_, R>,
    client: &Client,
    came: Duration,
) -> Result<Passed, Ending> {
    let context = &frames.port.context;
    let (clock, metrics) = (context.clock, &context.metrics);
    let rules = &context.settings.limits.requests;
    metrics.request_throttle_wait_count.inc();
    metrics.limits.count(Limit::Throttle);
    let began = clock.elapsed();
    let too_old = client
        .session_timeout
        .saturating_sub(began.saturating_sub(came));
    let stale = tokio::select! {
        () = client.throttle.pass_throttle() => None,
        why = frames.gone(), if rules.drop_stale && rules.stale_by_connection => Some(why),
        () = sleep(too_old), if rules.drop_stale && rules.stale_by_latency => {
            let why = "a request waited longer than the session timeout (request_stale_latency_check)";
            Some(Ending::closed(why))
        }
    };
    if let Some(why) = stale {
        metrics.stale_requests_dropped.inc();
        return Err(why);
    }
    let now = clock.elapsed();
    if rules.stale_by_latency && now.saturating_sub(came) > client.session_timeout {
        metrics.stale_requests.inc();
    }
    let waited = now.saturating_sub(began);
    metrics.request_throttle_queue_time.observe_ms(waited);
    Ok(judge(waited, rules.throttled_op_wait))
}

fn judge(waited: Duration, max: Option<Duration>) -> Passed {
    if max.is_some_and(|max| waited > max) {
        Passed::Late
    } else {
        Passed::InTime
    }
}

/// Replaces a request that waited too long with `ClientFrame::Throttled`. Pings and `closeSession` are never replaced.
pub(super) fn late(frame: ClientFrame) -> ClientFrame {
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
        | ClientFrame::Throttled { .. }) => other,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::Xid;

    use super::*;

    #[test]
    fn who_waits_too_long_is_late() {
        let ms = Duration::from_millis;
        assert_eq!(judge(ms(10), None), Passed::InTime);
        assert_eq!(judge(ms(10), Some(ms(10))), Passed::InTime);
        assert_eq!(judge(ms(11), Some(ms(10))), Passed::Late);
    }

    #[test]
    fn pings_and_closes_are_never_late() {
        let frame = |request| ClientFrame::Request {
            xid: Xid(7),
            request,
            body: Bytes::new(),
        };
        for request in [Request::Ping, Request::CloseSession] {
            assert_eq!(late(frame(request.clone())), frame(request));
        }
        let sync = Request::Sync { path: None };
        assert_eq!(late(frame(sync)), ClientFrame::Throttled { xid: Xid(7) });
    }
}
