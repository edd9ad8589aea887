//! What is read and written in each namespace (`DataTree.updateReadStat`, `updateWriteStat`).

use std::sync::Arc;

use zk_wire::client::{ReadOp, ReadResult, Request, Response};

use super::Clients;
use crate::db::Change;
use crate::io::{Output, Outputs};
use crate::status::PeerEvent;

/// What a read counts for the Stat, bytes (`DataTree.STAT_OVERHEAD_BYTES`).
const STAT_BYTES: u64 = 68;

fn len(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn len_of_names(names: &[String]) -> u64 {
    names.iter().map(|name| len(name.len())).sum()
}

fn len_of_data(data: Option<&[u8]>) -> u64 {
    len(data.unwrap_or_default().len())
}

fn with_path_and_stat(path: &str, content: u64) -> u64 {
    len(path.len()) + STAT_BYTES + content
}

/// What the successful read of one node counts.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others have no content")]
pub(super) fn read_bytes(path: &str, response: &Response) -> u64 {
    let content = match response {
        Response::Data(data, _) => len_of_data(data.as_deref()),
        Response::Children(names) | Response::ChildrenStat(names, _) => len_of_names(names),
        _ => 0,
    };
    with_path_and_stat(path, content)
}

impl Clients {
    /// Tells what a transaction wrote: of each change, the lengths of path and data.
    pub(crate) fn wrote(&mut self, changes: &[Change], out: &mut Outputs) {
        for change in changes {
            let (path, data) = match change {
                Change::Created { path, data_len, .. } | Change::DataSet { path, data_len, .. } => {
                    (path, *data_len)
                }
                Change::Deleted { path, .. } => (path, 0),
            };
            let Some(namespace) = self.namespaces.of(path) else {
                continue;
            };
            let is_top = path.rfind('/') == Some(0);
            let gone = matches!(change, Change::Deleted { .. }) && is_top;
            out.push(Output::Event(PeerEvent::Wrote {
                namespace: Arc::clone(&namespace),
                bytes: len(path.len()) + data,
            }));
            if gone {
                out.push(Output::Event(PeerEvent::NamespaceGone { namespace }));
            }
        }
    }

    /// Tells what was read: the lengths of path, Stat, and data or the children's names.
    pub(super) fn has_read(&mut self, request: &Request, response: &Response, out: &mut Outputs) {
        match (request, response) {
            (
                Request::Exists { path, .. }
                | Request::GetData { path, .. }
                | Request::GetChildren { path, .. }
                | Request::GetChildren2 { path, .. },
                _,
            ) => self.has_read_one(path, read_bytes(path, response), out),
            (Request::MultiRead(ops), Response::MultiRead(results)) => {
                for (op, result) in ops.iter().zip(results) {
                    let (ReadOp::GetData { path } | ReadOp::GetChildren { path }) = op;
                    let content = match result {
                        ReadResult::Data(data, _) => len_of_data(data.as_deref()),
                        ReadResult::Children(names) => len_of_names(names),
                        ReadResult::Error(_) => continue,
                    };
                    self.has_read_one(path, with_path_and_stat(path, content), out);
                }
            }
            _ => {}
        }
    }

    fn has_read_one(&mut self, path: &str, bytes: u64, out: &mut Outputs) {
        if let Some(namespace) = self.namespaces.of(path) {
            out.push(Output::Event(PeerEvent::Read { namespace, bytes }));
        }
    }
}
