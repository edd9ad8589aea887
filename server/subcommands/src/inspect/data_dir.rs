//! `inspect data-dir`: loads a data directory read-only, as server startup would, and checks the digests in its log.

use std::path::PathBuf;

use clap::Args;
use quorate_backup::Replay;
use serde_json::{Value, json};
use zk_storage::inspect::{Survey, survey};
use zk_wire::Zxid;

use super::InspectError;
use super::print::LinePrinter;

/// The arguments of `quorate inspect data-dir`.
#[derive(Debug, Args)]
pub struct DataDirArguments {
    /// The dataDir of zoo.cfg
    dir: PathBuf,
    /// The dataLogDir of zoo.cfg, if it is set
    log_dir: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &DataDirArguments) -> Result<(), InspectError> {
    let log_dir = arguments.log_dir.as_ref().unwrap_or(&arguments.dir);
    let mut replay = Replay::default();
    let found = survey(&arguments.dir, log_dir, &mut replay)?;
    let mismatches: Vec<String> = replay
        .mismatches
        .iter()
        .map(|(zxid, expected, found)| {
            format!("after {zxid} the digest of the tree is {found:#x}, the log has {expected:#x}")
        })
        .collect();
    let mut lines = LinePrinter::new();
    if arguments.json {
        lines.put(to_json(&found, &replay, &mismatches));
    } else {
        print(&mut lines, &found, &replay, mismatches.len());
    }
    drop(lines);
    if mismatches.is_empty() {
        return Ok(());
    }
    Err(InspectError::Damage(format!(
        "{}\nThe data of this server differs from that of the server that wrote the log. If there are other \
         voters: start the server, which then takes the data of the leader and sets its own files aside",
        mismatches.join("\n")
    )))
}

fn to_json(found: &Survey, replay: &Replay, mismatches: &[String]) -> Value {
    json!({
        "myid": found.my_id,
        "acceptedEpoch": found.accepted_epoch.map(|e| e.0),
        "currentEpoch": found.current_epoch.map(|e| e.0),
        "snapshots": found.snapshots.iter().map(|s| json!({
            "file": s.path.display().to_string(),
            "zxid": s.zxid.to_string(),
            "bytes": s.len,
            "complete": s.complete,
            "compressed": s.compressed,
        })).collect::<Vec<_>>(),
        "logs": found.logs.iter().map(|l| json!({
            "file": l.path.display().to_string(),
            "zxid": l.zxid.to_string(),
            "bytes": l.len,
        })).collect::<Vec<_>>(),
        "startSnapshot": found.start_snapshot.map(|z| z.to_string()),
        "last": found.last.to_string(),
        "replayed": replay.replayed,
        "digestsCompared": replay.compared,
        "digestMismatches": mismatches,
        "nodes": replay.node_count(),
        "torn": found.torn.as_ref().map(|t| json!({
            "file": t.file.display().to_string(), "offset": t.offset, "why": t.reason,
        })),
    })
}

fn print(lines: &mut LinePrinter, found: &Survey, replay: &Replay, wrong: usize) {
    let shown = |z: Option<Zxid>| z.map_or("none".to_owned(), |z| z.to_string());
    lines.put(format_args!(
        "myid: {}",
        found.my_id.as_deref().unwrap_or("none")
    ));
    let epoch = |e: Option<zk_wire::Epoch>| e.map_or("none".to_owned(), |e| e.to_string());
    lines.put(format_args!(
        "acceptedEpoch: {}",
        epoch(found.accepted_epoch)
    ));
    lines.put(format_args!("currentEpoch: {}", epoch(found.current_epoch)));
    for snapshot in &found.snapshots {
        let state = match (snapshot.compressed, snapshot.complete) {
            (true, _) => "compressed",
            (false, true) => "written to its end",
            (false, false) => "not written to its end",
        };
        let (path, len) = (snapshot.path.display(), snapshot.len);
        let used = found.start_snapshot == Some(snapshot.zxid);
        let mark = if used { ", a start loads it" } else { "" };
        lines.put(format_args!("snapshot: {path}, {len} bytes, {state}{mark}"));
    }
    let start = found.start_snapshot.unwrap_or_default();
    for (i, log) in found.logs.iter().enumerate() {
        let (path, len) = (log.path.display(), log.len);
        let next = found.logs.get(i + 1).map(|next| next.zxid);
        let used = next.is_none_or(|next| next.as_u64() > start.as_u64() + 1);
        let mark = if used { ", a start reads it" } else { "" };
        lines.put(format_args!("log: {path}, {len} bytes{mark}"));
    }
    lines.put(format_args!(
        "start: snapshot {}, then {} transactions, up to {}",
        shown(found.start_snapshot),
        replay.replayed,
        found.last
    ));
    lines.put(format_args!(
        "tree: {} nodes; {} digests compared, {} wrong",
        replay.node_count(),
        replay.compared,
        wrong
    ));
    if let Some(torn) = &found.torn {
        lines.put(format_args!(
            "{}: an incomplete transaction at offset {}: {}; the next start removes it",
            torn.file.display(),
            torn.offset,
            torn.reason
        ));
    }
}
