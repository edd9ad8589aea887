//! `POST /v1/bootstrap`: the operator or an administrator asserts that this server's empty data directory never held
//! data. The server then gets its vote, so that an ensemble can bootstrap although `db.autocreate` is off.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_admin::commands::BootstrapRequest;
use serde::Serialize;
use tokio::time::timeout;
use zk_core::{Input, Peer};
use zk_storage::{StdFs, restored};

use super::failure::failure;
use super::instance::reject_if_stale;
use super::parameters::QueryParameters;
use super::state::AdminContext;

/// Maximum time to wait until the permission to bootstrap is durable on disk.
const DURABLE_MAX: Duration = Duration::from_secs(10);

/// The success response of `POST /v1/bootstrap`: the server may now vote.
#[derive(Debug, Serialize)]
struct BootstrapResponse {
    bootstrapped: bool,
}

fn success() -> Response {
    Json(BootstrapResponse { bootstrapped: true }).into_response()
}

/// Handles `POST /v1/bootstrap`: lets this server vote with its empty data directory, or with a backup that was staged
/// in `dataDir/restored`.
pub(super) async fn post(
    State(admin): State<Arc<AdminContext>>,
    QueryParameters(asked): QueryParameters<BootstrapRequest>,
) -> Response {
    let Some(ensemble_id) = &asked.ensemble_id else {
        let why =
            "the ensemble is missing: add ?ensembleId= with the quorate.ensembleId of zoo.cfg";
        return failure(StatusCode::BAD_REQUEST, why);
    };
    // A caller that manages a different ensemble cannot know whether this data directory ever held data.
    if let Some(why) = ensemble_mismatch(admin.context.settings.ensemble_id.as_deref(), ensemble_id)
    {
        return failure(StatusCode::CONFLICT, why);
    }
    // The caller concluded from a status response that the data directory is new. That conclusion is valid only if this
    // server has not restarted since.
    if let Some(refusal) = reject_if_stale(asked.instance_id.as_deref(), &admin.instance_id) {
        return refusal;
    }
    match (asked.restored, admin.staged_restore.zxid()) {
        (true, Some(_)) => return adopt_restored(&admin).await,
        (true, None) => {
            let why =
                "there is no restored state in the directory restored of this server's dataDir";
            return failure(StatusCode::CONFLICT, why);
        }
        (false, Some(zxid)) => {
            let why = format!(
                "a restored state with zxid {zxid} waits; add restored=true to begin with it, or remove the directory \
                 restored in dataDir and restart this server to begin with nothing"
            );
            return failure(StatusCode::CONFLICT, why);
        }
        (false, None) => {}
    }
    let mut outcomes = admin.core.bootstrap_result.subscribe();
    outcomes.mark_unchanged();
    if !admin.core.queries.send_input(Input::Bootstrap).await {
        return failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "the server is shutting down",
        );
    }
    match timeout(DURABLE_MAX, outcomes.changed()).await {
        Ok(Ok(())) => {}
        Ok(Err(_)) => {
            return failure(
                StatusCode::SERVICE_UNAVAILABLE,
                "the server is shutting down",
            );
        }
        Err(_) => {
            let why = "the disk did not answer in time, so it is unknown whether the server may bootstrap the \
                 ensemble; send the request again";
            return failure(StatusCode::GATEWAY_TIMEOUT, why);
        }
    }
    let outcome = outcomes.borrow().clone();
    match outcome {
        Some(Err(why)) => failure(StatusCode::CONFLICT, why),
        Some(Ok(())) | None => success(),
    }
}

/// Durably adopts the backup staged in `dataDir/restored` as this server's data, and restarts the process to load it.
async fn adopt_restored(admin: &AdminContext) -> Response {
    let stops = || {
        let why = "the server is shutting down";
        failure(StatusCode::SERVICE_UNAVAILABLE, why)
    };
    let Some(why_not) = admin.core.queries.inspect(Peer::restore_refusal).await else {
        return stops();
    };
    if let Some(why) = why_not {
        return failure(StatusCode::CONFLICT, why);
    }
    let dir = admin.context.settings.data_dir.clone();
    match tokio::task::spawn_blocking(move || restored::commit(&StdFs, &dir)).await {
        Err(_) => return stops(),
        Ok(Err(e)) => return failure(StatusCode::INTERNAL_SERVER_ERROR, e.to_string()),
        Ok(Ok(())) => {}
    }
    admin.staged_restore.replace(None);
    admin.restart.request_soon();
    success()
}

/// Returns an error message unless this server's ensemble id is set and equals the requested id.
fn ensemble_mismatch(own: Option<&str>, requested: &str) -> Option<String> {
    match own {
        None => Some(format!(
            "this server has no quorate.ensembleId, and the request is for ensemble {requested:?}; set \
             quorate.ensembleId in zoo.cfg"
        )),
        Some(own) if own != requested => Some(format!(
            "this server belongs to ensemble {own:?}, and the request is for ensemble {requested:?}"
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ensemble_id_mismatch_error_names_both_ids() {
        assert_eq!(ensemble_mismatch(Some("a"), "a"), None);
        let why = ensemble_mismatch(Some("a"), "b").unwrap();
        assert!(why.contains("\"a\"") && why.contains("\"b\""), "{why}");
        assert!(
            ensemble_mismatch(None, "b")
                .unwrap()
                .contains("quorate.ensembleId")
        );
    }
}
