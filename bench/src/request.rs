//! Encodes the generator's requests into a reusable buffer, without allocating.
//!
//! `zk_wire::client::Request` owns its path and data, and those allocations would dominate the generator's cost per
//! request. A test checks that both encoders produce the same bytes.

use zk_wire::client::OpCode;
use zk_wire::data::perms;

/// The xid of a ping, and of its reply.
pub const PING_XID: i32 = -2;

/// The xid that the Java client gives to `setWatches`.
pub const SET_WATCHES_XID: i32 = -8;

/// The type of node that a create request makes, with the wire value of its `flags`.
#[derive(Debug, Clone, Copy)]
pub enum CreateMode {
    /// The node remains until it is deleted.
    Persistent = 0,
    /// The node is deleted when its session ends.
    Ephemeral = 1,
    /// A persistent node whose name gets a ten-digit sequence number.
    Sequential = 2,
    /// An ephemeral node whose name gets a ten-digit sequence number.
    EphemeralSequential = 3,
}

/// A client request that borrows its path and data.
#[derive(Debug, Clone, Copy)]
pub enum Request<'a> {
    /// A `getData` request.
    Get {
        /// Path of the node.
        path: &'a [u8],
        /// Whether to set a watch.
        watch: bool,
    },
    /// A `getData` request with a watch. If the node does not exist, the reply has an empty body and is not an error.
    WatchIfExists {
        /// Path of the node.
        path: &'a [u8],
    },
    /// A `getChildren` request.
    Children {
        /// Path of the parent.
        path: &'a [u8],
        /// Whether to set a watch.
        watch: bool,
    },
    /// An `exists` request without a watch.
    Exists {
        /// Path of the node.
        path: &'a [u8],
    },
    /// A `setData` request that matches any version.
    Set {
        /// Path of the node.
        path: &'a [u8],
        /// The new data.
        data: &'a [u8],
    },
    /// A `create` request with the open ACL (`world:anyone`).
    Create {
        /// Path of the node.
        path: &'a [u8],
        /// The node's initial data.
        data: &'a [u8],
        /// The type of the node.
        mode: CreateMode,
    },
    /// A `delete` request that matches any version.
    Delete {
        /// Path of the node.
        path: &'a [u8],
    },
    /// A version check, which is valid only in a multi.
    Check {
        /// Path of the node.
        path: &'a [u8],
        /// The expected version.
        version: i32,
    },
    /// A `multi` request of creates, writes, deletes and checks.
    Multi(&'a [Request<'a>]),
    /// A `setWatches` request, which restores data watches on a new connection.
    SetWatches {
        /// The last zxid that the client has seen. Watches on nodes that changed later fire at once.
        zxid: i64,
        /// Paths of the watched nodes.
        paths: &'a [Vec<u8>],
    },
    /// A ping, which keeps the session alive.
    Ping,
}

impl Request<'_> {
    /// The request's opcode.
    #[must_use]
    pub fn op(&self) -> OpCode {
        match self {
            Self::Get { .. } | Self::WatchIfExists { .. } => OpCode::GetData,
            Self::Children { .. } => OpCode::GetChildren,
            Self::Exists { .. } => OpCode::Exists,
            Self::Set { .. } => OpCode::SetData,
            Self::Create { .. } => OpCode::Create,
            Self::Delete { .. } => OpCode::Delete,
            Self::Check { .. } => OpCode::Check,
            Self::Multi(_) => OpCode::Multi,
            Self::SetWatches { .. } => OpCode::SetWatches,
            Self::Ping => OpCode::Ping,
        }
    }

    /// Appends the request to `out` as a length-prefixed frame.
    pub fn encode(&self, xid: i32, out: &mut Vec<u8>) {
        let begin = out.len();
        int(out, 0);
        int(out, xid);
        int(out, self.op().to_wire());
        self.encode_body(out);
        let len = u32::try_from(out.len() - begin - LENGTH_LEN).unwrap_or(u32::MAX);
        if let Some(head) = out.get_mut(begin..begin + LENGTH_LEN) {
            head.copy_from_slice(&len.to_be_bytes());
        }
    }

    fn encode_body(&self, out: &mut Vec<u8>) {
        match *self {
            Self::WatchIfExists { path } => Self::Get { path, watch: true }.encode_body(out),
            Self::Get { path, watch } | Self::Children { path, watch } => {
                buffer(out, path);
                out.push(u8::from(watch));
            }
            Self::Exists { path } => {
                buffer(out, path);
                out.push(0);
            }
            Self::Set { path, data } => {
                buffer(out, path);
                buffer(out, data);
                int(out, ANY_VERSION);
            }
            Self::Create { path, data, mode } => {
                buffer(out, path);
                buffer(out, data);
                int(out, 1);
                int(out, perms::ALL);
                buffer(out, b"world");
                buffer(out, b"anyone");
                int(out, mode as i32);
            }
            Self::Delete { path } => {
                buffer(out, path);
                int(out, ANY_VERSION);
            }
            Self::Check { path, version } => {
                buffer(out, path);
                int(out, version);
            }
            Self::Multi(operations) => {
                for operation in operations {
                    multi_header(out, Some(operation.op()));
                    operation.encode_body(out);
                }
                multi_header(out, None);
            }
            Self::SetWatches { zxid, paths } => {
                out.extend_from_slice(&zxid.to_be_bytes());
                length(out, paths.len());
                paths.iter().for_each(|path| buffer(out, path));
                // The lists of existence watches and child watches are empty.
                length(out, 0);
                length(out, 0);
            }
            Self::Ping => {}
        }
    }
}

/// Size of a frame's length prefix, in bytes.
pub const LENGTH_LEN: usize = 4;

/// The wildcard version, which matches any version of a node.
const ANY_VERSION: i32 = -1;

/// Appends the header of an operation in a multi, or the terminator for `None`.
fn multi_header(out: &mut Vec<u8>, op: Option<OpCode>) {
    int(out, op.map_or(-1, OpCode::to_wire));
    out.push(u8::from(op.is_none()));
    int(out, -1);
}

fn length(out: &mut Vec<u8>, len: usize) {
    int(out, i32::try_from(len).unwrap_or(i32::MAX));
}

fn int(out: &mut Vec<u8>, value: i32) {
    out.extend_from_slice(&value.to_be_bytes());
}

fn buffer(out: &mut Vec<u8>, bytes: &[u8]) {
    length(out, bytes.len());
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use zk_wire::client::Request as Wire;
    use zk_wire::client::multi::MultiOp;
    use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL, SetWatchesRequest};
    use zk_wire::{Acl, Xid, Zxid, frame};

    use super::*;

    const PATH: &[u8] = b"/bench/7/123";
    const DATA: &[u8] = &[3; 100];

    fn owned() -> String {
        "/bench/7/123".to_owned()
    }

    fn create(flags: i32) -> CreateRequest {
        CreateRequest {
            path: owned(),
            data: Some(Bytes::from_static(DATA)),
            acl: Some(vec![Acl::world(31)]),
            flags,
            ttl_ms: NO_TTL,
        }
    }

    #[track_caller]
    fn check(request: Request<'_>, expected: &Wire) {
        let mut out = vec![0xff];
        request.encode(7, &mut out);
        let mut sent = BytesMut::from(&out[1..]);
        let frame = frame::take_frame(&mut sent, 0, 1 << 20).unwrap().unwrap();
        assert_eq!(frame, expected.encode_with_header(Xid(7)), "{expected:?}");
        assert!(sent.is_empty());
    }

    #[test]
    fn reads_match_the_reference_encoder() {
        let path = PATH;
        for watch in [false, true] {
            check(
                Request::Get { path, watch },
                &Wire::GetData {
                    path: owned(),
                    watch,
                },
            );
            check(
                Request::Children { path, watch },
                &Wire::GetChildren {
                    path: owned(),
                    watch,
                },
            );
        }
        check(
            Request::WatchIfExists { path },
            &Wire::GetData {
                path: owned(),
                watch: true,
            },
        );
        check(
            Request::Exists { path },
            &Wire::Exists {
                path: owned(),
                watch: false,
            },
        );
        check(Request::Ping, &Wire::Ping);
        let watches = SetWatchesRequest {
            relative_zxid: Zxid::from_wire(9),
            data: vec![owned(), owned()],
            ..SetWatchesRequest::default()
        };
        let paths = &[path.to_vec(), path.to_vec()];
        check(
            Request::SetWatches { zxid: 9, paths },
            &Wire::SetWatches(watches),
        );
    }

    #[test]
    fn writes_match_the_reference_encoder() {
        let (path, data, op, version) = (PATH, DATA, CreateOp::Create, -1);
        for (mode, flags) in [
            (CreateMode::Persistent, 0),
            (CreateMode::Ephemeral, 1),
            (CreateMode::Sequential, 2),
            (CreateMode::EphemeralSequential, 3),
        ] {
            let create = create(flags);
            check(
                Request::Create { path, data, mode },
                &Wire::Create { create, op },
            );
        }
        let bytes = Some(Bytes::from_static(DATA));
        check(
            Request::Set { path, data },
            &Wire::SetData {
                path: owned(),
                data: bytes,
                version,
            },
        );
        check(
            Request::Delete { path },
            &Wire::Delete {
                path: owned(),
                version,
            },
        );
        let mode = CreateMode::Sequential;
        let operations = [
            Request::Check { path, version: 4 },
            Request::Create { path, data, mode },
            Request::Delete { path },
        ];
        let expected = vec![
            MultiOp::Check {
                path: owned(),
                version: 4,
            },
            MultiOp::Create {
                create: create(2),
                op,
            },
            MultiOp::Delete {
                path: owned(),
                version,
            },
        ];
        check(Request::Multi(&operations), &Wire::Multi(expected));
    }
}
