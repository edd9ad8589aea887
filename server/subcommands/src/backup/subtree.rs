//! The client side of `quorate restore --path`: hands a subtree of an earlier state to a running server.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorate_admin::client::Call;
use quorate_admin::remote;
use quorate_admin::token;
use quorate_backup::BackupError;
use quorate_backup::subtree::Summary;
use quorate_backup::subtree::staged::{StagedRequest, StagingDir};
use zk_core::Database;

use super::server::ServerQueryError;
use super::{BackupCommandError, print};

/// The timeout for the restore request. It only guards against a hung server, because a working server applies its own
/// timeouts to the restore's writes.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Writes the subtree to files in the server's data directory, asks the server to restore or preview it, and prints the
/// server's summary.
pub(super) async fn restore(
    state: Database,
    request: StagedRequest,
    data_dir: &Path,
    admin: &str,
) -> Result<(), BackupCommandError> {
    let (path, zxid) = (&request.path, state.last_applied());
    let failed = |source| BackupError::File {
        path: data_dir.to_owned(),
        source,
    };
    let staged = StagingDir::open(data_dir).map_err(failed)?;
    staged
        .put(&state.only_subtree(path), &request)
        .map_err(failed)?;
    drop(state);
    let token = token::read_if_present(data_dir)?;
    let call = Call::post("/v1/restore");
    let answer = remote::request(admin, call, token.as_deref(), RESTORE_TIMEOUT);
    let answer = answer.await.map_err(ServerQueryError::from)?;
    if let Some(why) = answer.get("error").and_then(|why| why.as_str()) {
        return Err(io::Error::other(why).into());
    }
    let summary: Summary = serde_json::from_value(answer).map_err(io::Error::from)?;
    for line in summary.lines() {
        print(&line);
    }
    let done = if request.preview {
        "preview of"
    } else {
        "restored"
    };
    print(&format!(
        "{done} {path} as of zxid {zxid}: {}",
        summary.counts()
    ));
    if request.preview {
        eprintln!("nothing was changed; add --yes to restore");
    }
    Ok(())
}
