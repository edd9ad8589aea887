//! Connects a site's joining and fencing to the start and the restart of the server.

use std::sync::Arc;

use quorate_process::shutdown::ShutdownReason;
use quorate_settings::{PodIdentity, Settings};
use zk_core::Peer;

use super::ServeError;
use crate::driver::PeerPorts;
use crate::site::{MembershipChange, Site};

/// Spawns the tasks that join the ensemble, and then exchange statements with the other servers.
pub(super) fn start(
    site: Option<&Arc<Site>>,
    peer: &mut Peer,
    ports: Option<&PeerPorts>,
    pod: Option<&PodIdentity>,
) {
    if let Some((site, ports)) = site.zip(ports) {
        site.start(peer, ports.election.clone(), pod.cloned());
    }
}

/// Waits until the server must restart with another membership. Never completes outside a site.
pub(super) async fn next_change(site: Option<&Arc<Site>>) -> MembershipChange {
    match site {
        Some(site) => site.next_change().await,
        None => std::future::pending().await,
    }
}

/// Persists `change` for the next start. The core and the storage thread must not be running.
pub(super) fn restart(
    settings: &Settings,
    change: MembershipChange,
) -> Result<ShutdownReason, ServeError> {
    match (&settings.site, change) {
        (Some(site), MembershipChange::Adopt(config)) => site.adopt(&config)?,
        (Some(site), MembershipChange::Halt(reason)) => site.halt(&reason)?,
        (None, _) | (_, MembershipChange::Reload) => {}
    }
    Ok(ShutdownReason::Restart)
}
