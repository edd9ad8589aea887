//! Paces the closing of client connections. The core decides which ones close, and in which order.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_admin::balance::{LoadPage, SHED_DURATION_MAX};
use thiserror::Error;
use tokio::time::{Instant, sleep};
use tracing::info;
use zk_core::{ConnId, Peer, ShedScope};

use crate::core_handle::CoreHandle;

/// Pause between two batches. A batch has at least one connection, so at least twenty close per second.
const STEP: Duration = Duration::from_millis(50);

/// Time after the last batch in which busy connections are tried again.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The reason why no connection was shed.
#[derive(Debug, Error)]
pub(crate) enum ShedError {
    #[error("this server has no leader, or is stopping")]
    NotServing,
    #[error("this server is already shedding connections; try again in a few seconds")]
    InProgress,
}

async fn order(core: &CoreHandle) -> Result<Vec<(ConnId, bool)>, ShedError> {
    let order = core.queries.inspect(Peer::shedding_order).await;
    order.flatten().ok_or(ShedError::NotServing)
}

/// Counts the client connections.
pub(crate) async fn load(core: &CoreHandle) -> Result<LoadPage, ShedError> {
    let order = order(core).await?;
    Ok(LoadPage {
        connections: order.len() as u64,
        movable: order
            .iter()
            .filter(|(_, is_sensitive)| !is_sensitive)
            .count() as u64,
    })
}

/// Closes `count(total)` of the `total` client connections, and returns how many it has closed.
pub(crate) async fn shed(
    core: &CoreHandle,
    scope: ShedScope,
    count: impl FnOnce(usize) -> usize,
) -> Result<usize, ShedError> {
    let _exclusive = core
        .shedding
        .try_lock()
        .map_err(|_| ShedError::InProgress)?;
    let order = order(core).await?;
    let total = order.len();
    let is_in_scope = |(_, is_sensitive): &(ConnId, bool)| scope == ShedScope::All || !is_sensitive;
    let mut candidates: VecDeque<ConnId> = order
        .into_iter()
        .filter(is_in_scope)
        .map(|(conn, _)| conn)
        .collect();
    let wanted = count(total).min(candidates.len());
    let steps = usize::try_from(SHED_DURATION_MAX.as_millis() / STEP.as_millis()).unwrap_or(1);
    let (batch_len, mut closed) = (wanted.div_ceil(steps), 0);
    let deadline = Instant::now() + SHED_DURATION_MAX + RETRY_TIME;
    while closed < wanted && !candidates.is_empty() && Instant::now() < deadline {
        let len = batch_len.min(wanted - closed).min(candidates.len());
        let Some(result) = core
            .queries
            .shed(candidates.drain(..len).collect(), scope)
            .await
        else {
            break;
        };
        closed += result.closed;
        candidates.extend(result.busy);
        sleep(STEP).await;
    }
    if closed > 0 {
        info!("shed {closed} of {total} client connections");
    }
    Ok(closed)
}
