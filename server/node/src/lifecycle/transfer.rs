//! Runs a leadership transfer, either on request through the admin port or before a leader shuts down.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use zk_core::{ElectionCause, Input};
use zk_wire::Sid;
use zk_wire::election::ServerState;

use crate::context::{ServerContext, TransferResult};

/// Timeout of the leadership transfer before a leader shuts down.
const SHUTDOWN_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Extra time beyond a leadership transfer's timeout, for the core's timer to fire and report the result.
const MARGIN: Duration = Duration::from_secs(1);

/// Maximum time to wait after a leadership transfer until this server serves clients under the new leader.
const SETTLE_MAX: Duration = Duration::from_secs(2);

/// Transfers the leadership to `to`, or to the most up-to-date voter if `to` is `None`. Returns the new leader's id.
///
/// # Errors
/// Fails with a message if the transfer is refused or times out, or if its outcome is unknown.
pub async fn run(context: &ServerContext, to: Option<Sid>, time_limit: Duration) -> TransferResult {
    let mut outcomes = context.transfers.subscribe();
    outcomes.mark_unchanged();
    let patience_ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
    let cause = ElectionCause::Transfer;
    let input = Input::Transfer {
        to,
        timeout_ms: patience_ms,
        cause,
    };
    if !context.queries.send_input(input).await {
        return Err("the server is shutting down".into());
    }
    match timeout(time_limit + MARGIN, outcomes.changed()).await {
        Ok(Ok(())) => outcomes
            .borrow()
            .clone()
            .unwrap_or_else(|| Err("the result is unknown".into())),
        Ok(Err(_)) => Err("the server is shutting down".into()),
        Err(_) => Err("another election ended this server's leadership".into()),
    }
}

/// Maximum time to wait until the new leader has a quorum without this server. Apache servers need longer, because they
/// notice the transfer only when their socket closes and then run an election.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// Prepares a leader for shutdown: transfers the leadership, then waits until the new leader has a quorum of other
/// servers, so that stopping this server causes no outage.
pub async fn before_stop(context: &ServerContext) {
    if !context.settings.leadership_transfer {
        return;
    }
    let status = &context.published().status;
    if status.state != ServerState::Leading || status.standalone || status.learners.is_empty() {
        return;
    }
    match run(context, None, SHUTDOWN_TRANSFER_TIMEOUT).await {
        Ok(to) => info!("stopping: server {to} takes over the leadership"),
        Err(why) => {
            warn!("stopping without a leadership transfer: {why}");
            return;
        }
    }
    let settled = async {
        loop {
            let status = &context.published().status;
            if status.state != ServerState::Leading && status.serving {
                return;
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    if timeout(SETTLE_MAX, settled).await.is_err() {
        warn!("stopping: the new leader does not serve clients yet");
        return;
    }
    let mut may_leave = context.may_leave.subscribe();
    if !context.queries.send_input(Input::Leave).await {
        return;
    }
    if timeout(LEAVE_MAX, may_leave.wait_for(|may| *may))
        .await
        .is_err()
    {
        warn!(
            "stopping: it is unknown whether a quorum follows the new leader without this server"
        );
    }
}
