//! Tests `spec.stopped`: a stopped ensemble has no pods, reports no fault, and starts again with its data and an
//! unbroken backup.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate_testkit::peers::client::flags;
use serde_json::{Value, json};

use super::CheckContext;
use super::backups::{create_volume, on_volume};
use super::context::is_terminating;
use super::faults::check_writes_on_all_pods;
use super::observers::{with_observers, zones};
use super::plugin::plugin;
use super::validation::set;
use crate::connect;
use crate::zke::{condition, text_at, uids};

/// Three voters, an observer and the backup pod.
const PODS: usize = 5;

/// Stops and restarts the ensemble. Its volumes must be kept even with `whenScaled: Delete`.
pub(super) fn stopped_ensemble_keeps_its_data(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("stopped", |context| {
        let zke = &context.zke;
        let mut manifest = with_observers(&zones(context)?, 1)?;
        set(
            &mut manifest,
            "/spec/volumes",
            json!({ "whenScaled": "Delete" }),
        )?;
        set(&mut manifest, "/spec/backup", on_volume("stopped"))?;
        create_volume(context)?;
        context.apply_ready(&manifest)?;
        context.wait_condition("BackupHealthy", "UpToDate")?;
        let mut client = connect::client(context.service()?)?;
        let path = client.create("/kept", b"data", flags::PERSISTENT)?;
        client.close()?;
        let claims = uids(&zke.objects("pvc")?);
        let ensure_claims_kept = || -> Result<()> {
            let now = zke.objects("pvc")?;
            let are_kept = uids(&now) == claims && !now.iter().any(is_terminating);
            ensure!(are_kept, "a claim was deleted");
            Ok(())
        };

        zke.patch(&json!({ "stopped": true }))?;
        context.wait_objects("pods", <[Value]>::is_empty)?;
        for kind in ["QuorumAvailable", "Progressing"] {
            context.wait_condition(kind, "Stopped")?;
        }
        let message = context.wait_condition("Ready", "Stopped")?;
        ensure_reported_as_stopped(&zke.get()?)?;
        ensure_claims_kept()?;

        zke.patch(&json!({ "stopped": false }))?;
        context.wait_healthy(PODS)?;
        ensure_claims_kept()?;
        check_writes_on_all_pods(context, &BTreeMap::from([(path, b"data".to_vec())]))?;
        context.wait_condition("BackupHealthy", "UpToDate")?;
        let history = plugin(context, &["backup", "history", zke.name, "/kept"])?;
        let is_unbroken = history.contains("create") && !history.contains("are missing");
        ensure!(is_unbroken, "the backup has a gap: {history}");
        Ok(message)
    })
}

fn ensure_reported_as_stopped(object: &Value) -> Result<()> {
    for kind in ["Ready", "QuorumAvailable", "Progressing", "Degraded"] {
        let found = condition(object, kind).unwrap_or(&Value::Null);
        ensure!(text_at(found, "/status") == "False", "{kind} is {found}");
    }
    let operation = text_at(object, "/status/operation/type");
    ensure!(operation == "Stopped", "the operation is {operation:?}");
    Ok(())
}
