//! Finds out whether a connection to the admin port comes from a local process of root or of the server's user.

use std::net::SocketAddr;
use std::sync::LazyLock;

use quorate_admin::token::is_loopback;
use quorate_settings::connection_owner;
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::spawn_blocking;

/// The kernel's list of sockets can omit one while others are opened and closed.
const LOOKUPS_MAX: usize = 3;

/// Admits one lookup at a time, because it reads the list of all sockets.
static LOOKUPS: Semaphore = Semaphore::const_new(1);

/// Whether the user id 0 is the machine's root. In a rootless container, it is also the user of the program that forwards the
/// published ports.
static IS_ROOT_REAL: LazyLock<bool> = LazyLock::new(|| {
    let map = std::fs::read_to_string("/proc/self/uid_map");
    // A kernel without user namespaces has no map.
    map.map_or(true, |map| {
        map.split_whitespace().eq(["0", "0", "4294967295"])
    })
});

/// The two ends of a connection to the admin port.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) remote: SocketAddr,
    pub(super) local: SocketAddr,
    is_privileged: OnceCell<bool>,
}

impl Connection {
    pub(super) fn new(remote: SocketAddr, local: SocketAddr) -> Self {
        Self {
            remote,
            local,
            is_privileged: OnceCell::new(),
        }
    }

    /// Whether a process of root or of the server's user owns the other end. Always false on systems other than Linux.
    pub(super) async fn is_privileged(&self) -> bool {
        let (remote, local) = (self.remote, self.local);
        if !is_loopback(remote) && remote.ip() != local.ip() {
            return false;
        }
        let look_up = async || {
            let permit = LOOKUPS.acquire().await;
            // The task owns the permit, because it outlives a cancelled request.
            let owner = spawn_blocking(move || {
                let _permit = permit;
                (0..LOOKUPS_MAX).find_map(|_| connection_owner(remote, local))
            });
            let own = rustix::process::geteuid().as_raw();
            matches!(owner.await, Ok(Some(owner)) if owner == own || owner == 0 && *IS_ROOT_REAL)
        };
        *self.is_privileged.get_or_init(look_up).await
    }
}
