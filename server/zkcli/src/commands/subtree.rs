//! The parts that `export` and `import` share: retries, a znode's counter, and reports.

use std::time::{Duration, Instant};

use zk_client::{Client, ClientError, code};
use zk_wire::client::ErrorCode;
use zk_wire::data::perms::ALL;
use zk_wire::{Acl, Id, Stat};

use crate::output::Output;

/// The number of znodes whose requests are in flight together.
pub(super) const BATCH_LEN: usize = 1000;

/// The size of values at which a batch is complete.
pub(super) const BATCH_BYTES: usize = 16 << 20;

/// What neither command can carry. The protocol does not reveal which znodes are containers or have a TTL.
pub(super) const NOT_CARRIED: &str = "A copy has no ephemeral znodes and no quotas. Containers and TTL znodes become persistent, and versions start at 0";

const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of connections on which one request is tried. A server closes each one for a request that is too large.
const ATTEMPTS_MAX: usize = 10;

const RECONNECT_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `attempt`, and repeats it on the session's next connection if the connection is lost. Its argument is true for a
/// repetition, whose predecessor may have taken effect.
pub(super) async fn resume<T>(
    client: &Client,
    attempt: impl AsyncFn(bool) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut outcome = attempt(false).await;
    for _ in 1..ATTEMPTS_MAX {
        let is_lost = outcome.as_ref().is_err_and(|error| {
            error.code() == Some(code::CONNECTION_LOSS) || error.is(ErrorCode::SessionMoved)
        });
        if !is_lost || !client.wait_connected(RECONNECT_TIMEOUT).await {
            break;
        }
        outcome = attempt(true).await;
    }
    outcome
}

/// Returns the ACL and the `Stat` of a znode. ClickHouse Keeper has an empty ACL for a znode that is open to all.
pub(super) async fn read_acl(client: &Client, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
    let (acl, stat) = resume(client, async |_| client.acl(path).await).await?;
    Ok((
        if acl.is_empty() {
            vec![Acl::world(ALL)]
        } else {
            acl
        },
        stat,
    ))
}

/// Returns the user of a digest entry whose password hash the server hides from a session without the permission `a`.
pub(super) fn masked_user(Acl { id, .. }: &Acl) -> Option<&str> {
    let Id { scheme, id } = id;
    id.as_deref()
        .filter(|_| scheme.as_deref() == Some("digest"))?
        .strip_suffix(":x")
}

/// Returns the number that the znode's next sequential child gets, which is the number of children ever created.
/// `cversion` counts creations and deletions, and wraps around.
pub(super) fn counter(stat: &Stat) -> u32 {
    stat.cversion
        .wrapping_add(stat.num_children)
        .cast_unsigned()
        / 2
}

/// Returns the number at the end of a name or path that looks like that of a sequential znode.
pub(super) fn sequence_number(name: &str) -> Option<u32> {
    let digits = name.get(name.len().checked_sub(10)?..)?;
    digits
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| digits.parse().ok())?
}

/// Counts znodes, and prints the count on standard error while a command takes long.
pub(super) struct Progress {
    /// What has been done to the znodes, such as `exported`.
    action: &'static str,
    pub(super) count: u64,
    reported_at: Instant,
}

impl Progress {
    pub(super) fn new(action: &'static str) -> Self {
        Self {
            action,
            count: 0,
            reported_at: Instant::now(),
        }
    }

    pub(super) fn advance(&mut self, out: &mut Output) {
        self.count += 1;
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            out.warn(format_args!("{} znodes {}", self.count, self.action));
        }
    }
}
