//! Transfers the leadership before a leader shuts down.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use zk_core::status::TransferRefusal;
use zk_core::{Input, Status};
use zk_wire::election::ServerState;

use crate::core_handle::{CoreHandle, TransferError, TransferResult};

/// Timeout of the leadership transfer before a leader shuts down.
const SHUTDOWN_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum time to wait for a successor that a quorum can reach. It covers most of a DNS cache of 30 s, and leaves the
/// rest of the shutdown within Kubernetes' default grace period.
const REACHABLE_MAX: Duration = Duration::from_secs(20);

/// Maximum time to wait after a leadership transfer until this server serves clients under the new leader.
const SETTLE_MAX: Duration = Duration::from_secs(2);

/// Maximum time to wait until the new leader has a quorum without this server. Apache servers need longer, because they
/// notice the transfer only when their socket closes and then run an election.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// Prepares a leader for shutdown: transfers the leadership, then waits until the new leader has a quorum of other
/// servers, so that stopping this server causes no outage. Returns at once if the others are no quorum.
pub async fn before_stop(core: &CoreHandle) {
    core.refresh().await;
    if !core.published().status.followers_are_quorum() {
        return;
    }
    let transferred = tokio::select! {
        transferred = transfer_once_reachable(core) => transferred,
        () = wait_until(core, |s| s.state == ServerState::Leading && s.serving && !s.followers_are_quorum()) => return,
    };
    match transferred {
        Ok(to) => info!("stopping: server {to} takes over the leadership"),
        Err(why) => {
            warn!("stopping without a leadership transfer: {why}");
            return;
        }
    }
    // An election means that the successor is gone too.
    let is_settled = |s: &Status| s.state != ServerState::Leading && s.serving;
    let settled = wait_until(core, |s| is_settled(s) || s.election.is_some());
    if timeout(SETTLE_MAX, settled).await.is_err() || !is_settled(&core.published().status) {
        warn!("stopping: the new leader does not serve clients yet");
        return;
    }
    let mut may_leave = core.may_leave.subscribe();
    if !core.queries.send_input(Input::Leave).await {
        return;
    }
    let is_permitted = tokio::select! {
        permit = timeout(LEAVE_MAX, may_leave.wait_for(|may| *may)) => permit.is_ok(),
        // The new leader is gone, so its permission cannot arrive.
        () = wait_until(core, |s| !s.serving) => false,
    };
    if !is_permitted {
        warn!(
            "stopping: it is unknown whether a quorum follows the new leader without this server"
        );
    }
}

/// Transfers the leadership. This server keeps leading while a quorum can reach no successor, up to `REACHABLE_MAX`.
async fn transfer_once_reachable(core: &CoreHandle) -> TransferResult {
    let began = Instant::now();
    loop {
        let result = core
            .transfer_leadership(None, SHUTDOWN_TRANSFER_TIMEOUT)
            .await;
        match &result {
            Err(TransferError::Refused(TransferRefusal::NoReachableSuccessor))
                if began.elapsed() < REACHABLE_MAX => {}
            _ => return result,
        }
    }
}

async fn wait_until(core: &CoreHandle, holds: impl Fn(&Status) -> bool) {
    while !holds(&core.published().status) {
        sleep(Duration::from_millis(5)).await;
    }
}
