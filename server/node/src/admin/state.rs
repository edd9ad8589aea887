//! The state that the handlers of the admin port share.

use std::sync::Arc;

use quorate_observability::peer_failures::PeerFailures;
use quorate_process::nonce;
use quorate_process::shutdown::RestartSignal;
use tokio::sync::Semaphore;

use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::disk::StagedRestore;
use crate::migration::MigrationRequests;
use crate::net::client_port::ClientPort;
use crate::site::Site;

/// The admin port's own state, and its handles to the subsystems that it reports on and controls.
#[derive(Debug)]
pub struct AdminContext {
    /// The server's clock, settings and metrics.
    pub context: Arc<ServerContext>,
    /// The bearer token with which a caller proves that it can read the data directory.
    pub token: String,
    /// This server's contact with other sites. `None` unless `quorate.site.secretFile` is set.
    pub site: Option<Arc<Site>>,
    /// A random id of this process. Callers detect a restart by a change of this id.
    pub(super) instance_id: String,
    pub(super) migration: MigrationRequests,
    pub(super) core: Arc<CoreHandle>,
    pub(super) port: Arc<ClientPort>,
    pub(super) staged_restore: Arc<StagedRestore>,
    pub(super) peer_failures: Arc<PeerFailures>,
    pub(super) restart: RestartSignal,
    /// Admits one scan for the largest subtrees at a time.
    pub(super) subtree_scans: Arc<Semaphore>,
    /// Admits one scan of a tenant's subtree at a time.
    pub(super) tenant_scans: Arc<Semaphore>,
}

impl AdminContext {
    /// Creates the state, with a new random token and instance id.
    #[must_use]
    pub fn new(
        port: Arc<ClientPort>,
        staged_restore: Arc<StagedRestore>,
        peer_failures: Arc<PeerFailures>,
        restart: RestartSignal,
    ) -> Self {
        Self {
            context: port.context.clone(),
            token: nonce::text(),
            site: Site::new(&port),
            instance_id: nonce::text(),
            migration: MigrationRequests::default(),
            core: port.core.clone(),
            port,
            staged_restore,
            peer_failures,
            restart,
            subtree_scans: Arc::new(Semaphore::new(1)),
            tenant_scans: Arc::new(Semaphore::new(1)),
        }
    }
}
