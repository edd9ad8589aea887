//! Records client operations as JSON lines for the linearizability checker.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::{Context, Result};
use serde::Serialize;

/// One operation on one node; the checker in `e2e/histories` reads it.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Operation {
    /// Client id. A client takes a new id after a lost connection, because its last request may still take effect.
    pub(super) client: usize,
    /// Path of the node.
    pub(super) key: String,
    /// The operation: `read`, `create`, `set` or `delete`.
    pub(super) op: &'static str,
    /// The data written, unique to this operation.
    pub(super) value: String,
    /// The expected version, or -1 for any.
    pub(super) expected: i32,
    /// Time of the request, in nanoseconds since the round began.
    pub(super) call: u64,
    /// Time of the response, or `None` if the outcome is unknown.
    #[serde(rename = "return")]
    pub(super) end: Option<u64>,
    /// The result: `ok`, `exists` (`NodeExists`), `none` (`NoNode`) or `version` (`BadVersion`).
    pub(super) result: &'static str,
    /// The data that a read returned.
    pub(super) seen: String,
    /// The znode version that the operation read or produced.
    pub(super) version: i32,
    /// The zxid that last modified the znode, or 0 if the response does not include it.
    pub(super) zxid: i64,
    /// The server's last zxid at the time of the response.
    pub(super) last: i64,
    /// Id of the server that received the request.
    pub(super) server: u8,
}

impl Operation {
    fn epoch(&self) -> i64 {
        self.last >> 32
    }
}

/// Removes the reads that an Apache server answered in an old epoch, after some client had already seen a newer epoch.
/// Apache's `sync` does not confirm the leader, so these reads may be stale. Also returns how many were removed.
pub(super) fn without_deposed(
    mut operations: Vec<Operation>,
    is_apache: impl Fn(u8) -> bool,
) -> (Vec<Operation>, usize) {
    let mut answered: Vec<(u64, i64)> = operations
        .iter()
        .filter_map(|operation| Some((operation.end?, operation.epoch())))
        .collect();
    answered.sort_unstable();
    operations.sort_by_key(|operation| operation.call);
    let before = operations.len();
    let mut newest = 0;
    let mut answers = answered.into_iter().peekable();
    operations.retain(|operation| {
        while let Some((_, epoch)) = answers.next_if(|(end, _)| *end < operation.call) {
            newest = newest.max(epoch);
        }
        operation.op != "read" || !is_apache(operation.server) || operation.epoch() >= newest
    });
    let taken = before - operations.len();
    (operations, taken)
}

/// Writes the operations to `path` as JSON lines.
///
/// # Errors
/// When the file cannot be written.
pub(super) fn write(path: &Path, operations: &[Operation]) -> Result<()> {
    let file = File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
    let mut out = BufWriter::new(file);
    for operation in operations {
        serde_json::to_writer(&mut out, operation)?;
        out.write_all(b"\n")?;
    }
    out.flush()?;
    Ok(())
}
