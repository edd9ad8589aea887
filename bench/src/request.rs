//! Encodes the generator's requests into a reusable buffer, without allocating.
//!
//! `zk_wire::client::Request` owns its path and data, and those allocations would dominate the generator's cost per
//! request. A test checks that both encoders produce the same bytes.

use zk_wire::client::OpCode;
use zk_wire::data::perms;

/// The xid of a ping, and of its reply.
pub const PING_XID: i32 = -2;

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
    /// A `create` request for a persistent node with the open ACL (`world:anyone`).
    Create {
        /// Path of the node.
        path: &'a [u8],
        /// The node's initial data.
        data: &'a [u8],
    },
    /// A `delete` request that matches any version.
    Delete {
        /// Path of the node.
        path: &'a [u8],
    },
    /// A ping, which keeps the session alive.
    Ping,
}

impl Request<'_> {
    /// The request's opcode.
    #[must_use]
    pub fn op(&self) -> OpCode {
        match self {
            Self::Get { .. } => OpCode::GetData,
            Self::Exists { .. } => OpCode::Exists,
            Self::Set { .. } => OpCode::SetData,
            Self::Create { .. } => OpCode::Create,
            Self::Delete { .. } => OpCode::Delete,
            Self::Ping => OpCode::Ping,
        }
    }

    /// Appends the request to `out` as a length-prefixed frame.
    pub fn encode(&self, xid: i32, out: &mut Vec<u8>) {
        let begin = out.len();
        int(out, 0);
        int(out, xid);
        int(out, self.op().to_wire());
        match *self {
            Self::Get { path, watch } => {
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
            Self::Create { path, data } => {
                buffer(out, path);
                buffer(out, data);
                int(out, 1);
                int(out, perms::ALL);
                buffer(out, b"world");
                buffer(out, b"anyone");
                int(out, PERSISTENT);
            }
            Self::Delete { path } => {
                buffer(out, path);
                int(out, ANY_VERSION);
            }
            Self::Ping => {}
        }
        let len = u32::try_from(out.len() - begin - LENGTH_LEN).unwrap_or(u32::MAX);
        if let Some(head) = out.get_mut(begin..begin + LENGTH_LEN) {
            head.copy_from_slice(&len.to_be_bytes());
        }
    }
}

/// Size of a frame's length prefix, in bytes.
const LENGTH_LEN: usize = 4;

/// The wildcard version, which matches any version of a node.
const ANY_VERSION: i32 = -1;

/// The `flags` value of a create request for a persistent node.
const PERSISTENT: i32 = 0;

fn int(out: &mut Vec<u8>, value: i32) {
    out.extend_from_slice(&value.to_be_bytes());
}

fn buffer(out: &mut Vec<u8>, bytes: &[u8]) {
    int(out, i32::try_from(bytes.len()).unwrap_or(i32::MAX));
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
    use zk_wire::{Acl, Xid, client, frame};

    use super::*;

    const PATH: &[u8] = b"/bench/7/123";
    const DATA: &[u8] = &[3; 100];

    fn expected() -> Vec<client::Request> {
        let path = || "/bench/7/123".to_owned();
        let data = || Some(Bytes::from_static(DATA));
        let create = CreateRequest {
            path: path(),
            data: data(),
            acl: Some(vec![Acl::world(31)]),
            flags: 0,
            ttl_ms: NO_TTL,
        };
        vec![
            client::Request::GetData {
                path: path(),
                watch: true,
            },
            client::Request::Exists {
                path: path(),
                watch: false,
            },
            client::Request::SetData {
                path: path(),
                data: data(),
                version: -1,
            },
            client::Request::Create {
                create,
                op: CreateOp::Create,
            },
            client::Request::Delete {
                path: path(),
                version: -1,
            },
            client::Request::Ping,
        ]
    }

    #[test]
    fn frames_are_those_of_the_protocol() {
        let requests = [
            Request::Get {
                path: PATH,
                watch: true,
            },
            Request::Exists { path: PATH },
            Request::Set {
                path: PATH,
                data: DATA,
            },
            Request::Create {
                path: PATH,
                data: DATA,
            },
            Request::Delete { path: PATH },
            Request::Ping,
        ];
        let mut out = Vec::new();
        for (xid, request) in (1..).zip(&requests) {
            request.encode(xid, &mut out);
        }
        let mut sent = BytesMut::from(out.as_slice());
        for (xid, expected) in (1..).zip(expected()) {
            let frame = frame::take_frame(&mut sent, 0, 1 << 20).unwrap().unwrap();
            assert_eq!(frame, expected.encode_with_header(Xid(xid)), "{expected:?}");
        }
        assert!(sent.is_empty());
    }
}
