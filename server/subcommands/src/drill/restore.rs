//! The first half of a drill: runs `quorate restore`, which reports its recovery point.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::Stdio;

use jiff::{SignedDuration, Timestamp};
use quorate_zkcli::terminal::{self, Shape};
use serde_json::Value;
use tokio::task::spawn_blocking;
use zk_storage::inspect::{newest_log, version_dir};

use super::scratch::Subprocess;
use super::{DrillArguments, DrillError, cannot};
use crate::backup::RecoveryPoint;

pub(super) fn describe(point: &RecoveryPoint, drill_began: Timestamp) -> String {
    let zxid = &point.zxid;
    let Some(at) = point.at else {
        return format!("{zxid}, from a snapshot that does not record its time");
    };
    // A running source can log transactions after the start of the drill.
    let age = SignedDuration::from_secs(drill_began.duration_since(at).as_secs().max(0));
    format!("{zxid}, written at {at}, {age:#} before the drill")
}

/// Fails if `dir` has no transaction log. A restore would then use the snapshot alone.
fn require_log(dir: &Path) -> Result<(), DrillError> {
    let newest = version_dir(dir).and_then(|dir| newest_log(&dir));
    match newest.map_err(|e| DrillError::Failed(e.to_string()))? {
        Some(_) => Ok(()),
        None => Err(DrillError::Failed(format!(
            "{} has no transaction log; pass the server's dataLogDir as --data-log-dir",
            dir.display()
        ))),
    }
}

/// Restores the newest state of the source into `to`. A real restore continues past damage if it can, and only warns.
/// A drill exists to find such damage, so it fails.
pub(super) async fn run(
    arguments: &DrillArguments,
    to: &Path,
) -> Result<RecoveryPoint, DrillError> {
    if let Some(dir) = &arguments.data_log_dir {
        require_log(dir)?;
    }
    let mut process = Subprocess::start(|command| {
        command
            .args([
                "restore",
                "--print-recovery-point",
                "--log-format=json",
                "--to",
            ])
            .arg(to);
        for (option, path) in [
            ("--key-file", &arguments.key_file),
            ("--data-log-dir", &arguments.data_log_dir),
        ] {
            if let Some(path) = path {
                command.arg(option).arg(path);
            }
        }
        command.arg("--").arg(&arguments.source);
        command.env("RUST_LOG", "warn");
        command.stdout(Stdio::piped()).stderr(Stdio::piped())
    })?;
    let (output, errors) = (process.0.stdout.take(), process.0.stderr.take());
    let output = spawn_blocking(|| output.map(io::read_to_string).transpose());
    let warnings = spawn_blocking(|| errors.map(forward_errors).transpose());
    let finished = async { io::Result::Ok((warnings.await??, output.await??, process.0.wait()?)) };
    let (warnings, output, status) = finished.await.map_err(cannot("follow the restore"))?;
    let failed = |why: &str| DrillError::Failed(why.to_owned());
    if !status.success() {
        return Err(failed(&format!("the restore ended with {status}")));
    }
    if warnings != Some(0) {
        return Err(failed(
            "the source can be restored, but only with the warnings above",
        ));
    }
    let point = output.and_then(|text| serde_json::from_str(&text).ok());
    point.ok_or_else(|| failed("the restore did not name its last transaction"))
}

/// Copies the restore's progress, warnings and errors to standard error. Returns the number of warnings, which are the
/// lines in the JSON format of the log.
fn forward_errors(errors: impl Read) -> io::Result<usize> {
    let mut warnings = 0;
    for line in BufReader::new(errors).lines() {
        let mut line = line?;
        if let Ok(Value::Object(event)) = serde_json::from_str(&line) {
            warnings += 1;
            let fields = event.get("fields").and_then(Value::as_object);
            let texts = fields.into_iter().flatten();
            let texts: Vec<_> = texts.filter_map(|(_, value)| value.as_str()).collect();
            line = format!("warning: {}", texts.join(": "));
        }
        writeln!(io::stderr(), "{}", terminal::escaped(&line, Shape::Line))?;
    }
    Ok(warnings)
}
