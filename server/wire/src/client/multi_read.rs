//! Encoding of multiRead, a batch of reads in one request (a `MultiOperationRecord` of read operations).

use bytes::Bytes;

use crate::client::multi::{TYPE_ERROR, decode_entries, write_entry_header};
use crate::client::opcode::OpCode;
use crate::data::Stat;
use crate::error::DecodeError;
use crate::jute::{Reader, Writer};

/// One operation of a multiRead. The watch flag in its wire record is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadOp {
    /// Reads the data and `Stat` of a znode.
    GetData {
        /// Path of the znode to read.
        path: String,
    },
    /// Lists the children of a znode.
    GetChildren {
        /// Path of the parent znode.
        path: String,
    },
}

/// Outcome of one operation of a multiRead. Each operation succeeds or fails independently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadResult {
    /// Result of getData: the znode's data and `Stat`.
    Data(Option<Bytes>, Stat),
    /// Result of getChildren: the child names.
    Children(Vec<String>),
    /// Error code of a failed read.
    Error(i32),
}

pub(crate) fn decode_request(r: &mut Reader) -> Result<Vec<ReadOp>, DecodeError> {
    decode_entries(r, |kind, r| {
        let op = OpCode::from_wire(kind)
            .filter(|op| matches!(op, OpCode::GetData | OpCode::GetChildren))
            .ok_or(DecodeError::UnknownType {
                what: "multiRead operation",
                number: i64::from(kind),
            })?;
        let path = r.string_required("path")?;
        let _watch = r.bool()?;
        Ok(if op == OpCode::GetData {
            ReadOp::GetData { path }
        } else {
            ReadOp::GetChildren { path }
        })
    })
}

pub(crate) fn encode_request(ops: &[ReadOp], w: &mut Writer) {
    for op in ops {
        let (kind, path) = match op {
            ReadOp::GetData { path } => (OpCode::GetData, path),
            ReadOp::GetChildren { path } => (OpCode::GetChildren, path),
        };
        write_entry_header(w, kind.to_wire(), false, -1);
        w.string(path);
        w.bool(false);
    }
    write_entry_header(w, -1, true, -1);
}

pub(crate) fn encode_results(results: &[ReadResult], w: &mut Writer) {
    for result in results {
        match result {
            ReadResult::Data(data, stat) => {
                write_entry_header(w, OpCode::GetData.to_wire(), false, 0);
                w.buffer(data.as_deref());
                stat.encode(w);
            }
            ReadResult::Children(names) => {
                write_entry_header(w, OpCode::GetChildren.to_wire(), false, 0);
                w.strings(names);
            }
            ReadResult::Error(code) => {
                write_entry_header(w, TYPE_ERROR, false, *code);
                w.i32(*code);
            }
        }
    }
    write_entry_header(w, -1, true, -1);
}

/// Decodes the results in a multiRead reply.
///
/// # Errors
/// Fails if an entry is malformed or has an unknown type.
pub fn decode_results(r: &mut Reader) -> Result<Vec<ReadResult>, DecodeError> {
    decode_entries(r, |kind, r| {
        Ok(match kind {
            4 => ReadResult::Data(r.buffer()?, Stat::decode(r)?),
            8 => {
                let names = r.vector(|r| r.string_required("name"))?;
                ReadResult::Children(names.unwrap_or_default())
            }
            TYPE_ERROR => ReadResult::Error(r.i32()?),
            _ => {
                return Err(DecodeError::UnknownType {
                    what: "multiRead result",
                    number: i64::from(kind),
                });
            }
        })
    })
}
