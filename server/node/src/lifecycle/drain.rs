//! Hands the clients of an observer over gradually before it stops. A voter does not wait: while it is stopping, the
//! ensemble tolerates one failure less.

use std::time::Duration;

use quorate_admin::balance::SHED_DURATION_MAX;
use tokio::time::{sleep, timeout};
use tracing::info;
use zk_core::ShedScope;
use zk_wire::election::ServerState;

use crate::core_handle::CoreHandle;
use crate::shedding;

/// Maximum time for the whole drain, including the replies to the last requests.
const DRAIN_MAX: Duration = SHED_DURATION_MAX.saturating_add(Duration::from_secs(2));

/// Interval at which the number of connections is checked.
const POLL: Duration = Duration::from_millis(20);

/// Sheds all connections if this server is an observer. The client ports must be closed already.
pub(super) async fn before_stop(core: &CoreHandle) {
    let has_clients = || {
        let status = &core.published().status;
        status.state == ServerState::Observing && status.serving && status.connections > 0
    };
    let drain = async {
        core.refresh().await;
        while has_clients() {
            if let Err(error) = shedding::shed(core, ShedScope::All, |total| total).await {
                tracing::debug!("draining: {error}");
            }
            sleep(POLL).await;
        }
    };
    if timeout(DRAIN_MAX, drain).await.is_err() {
        info!("stopping: closing the remaining client connections at once");
    }
}
