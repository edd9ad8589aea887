//! Leadership transfer: on request of an operator, and before a leader stops.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use zk_core::{ElectionCause, Input};
use zk_wire::Sid;
use zk_wire::election::ServerState;

use crate::context::{ServerContext, Transfer};

/// Patience of a leader that is to stop.
const BEFORE_STOP: Duration = Duration::from_secs(2);

/// What the core and its timer may take beyond the patience of a leadership transfer.
const MARGIN: Duration = Duration::from_secs(1);

/// Bound of the wait for the successor to serve.
const SETTLE_MAX: Duration = Duration::from_secs(2);

/// Transfers the leadership to `to`, or to whichever voter has most.
///
/// # Errors
/// Why this server leads on, or that it is not known who does.
pub async fn run(context: &ServerContext, to: Option<Sid>, patience: Duration) -> Transfer {
    let mut outcomes = context.transfers.subscribe();
    outcomes.mark_unchanged();
    let patience_ms = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
    let cause = ElectionCause::Transfer;
    let input = Input::Transfer {
        to,
        patience_ms,
        cause,
    };
    if !context.queries.tell(input).await {
        return Err("the server is shutting down".into());
    }
    match timeout(patience + MARGIN, outcomes.changed()).await {
        Ok(Ok(())) => outcomes
            .borrow()
            .clone()
            .unwrap_or_else(|| Err("the result is unknown".into())),
        Ok(Err(_)) => Err("the server is shutting down".into()),
        Err(_) => Err("another election ended this server's leadership".into()),
    }
}

/// Bound of the wait for a quorum without this server. A server of Apache's hears of the end of the
/// lead from its socket and takes part in an election of its own first.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// A leader that is asked to stop transfers the leadership first, and goes when its successor serves with
/// a quorum of others: by then everybody has heard, and nothing depends on this server.
pub async fn before_stop(context: &ServerContext) {
    if !context.settings.transfer {
        return;
    }
    let status = &context.published().status;
    if status.state != ServerState::Leading || status.standalone || status.learners.is_empty() {
        return;
    }
    match run(context, None, BEFORE_STOP).await {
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
    if !context.queries.tell(Input::Leave).await {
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
