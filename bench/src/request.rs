//! The few requests that the generator sends, written into a buffer that is used again and again.
//!
//! `zk_wire::client::Request` is for whoever decides what a request means; it owns what it carries, and
//! that costs more than the whole rest of a request here. The tests hold the two against each other.

use zk_wire::client::OpCode;
use zk_wire::data::perms;

/// The xid of a ping, and of its reply.
pub const PING_XID: i32 = -2;

/// A request whose parts belong to somebody else.
#[derive(Debug, Clone, Copy)]
pub enum Request<'a> {
    /// getData.
    Get {
        /// Path of the node.
        path: &'a [u8],
        /// Set a watch.
        watch: bool,
    },
    /// exists.
    Exists {
        /// Path of the node.
        path: &'a [u8],
    },
    /// setData, of any version.
    Set {
        /// Path of the node.
        path: &'a [u8],
        /// The new data.
        data: &'a [u8],
    },
    /// create of a persistent node that anyone may use.
    Create {
        /// Path of the node.
        path: &'a [u8],
        /// Its data.
        data: &'a [u8],
    },
    /// delete, of any version.
    Delete {
        /// Path of the node.
        path: &'a [u8],
    },
    /// Keeps the session.
    Ping,
}

impl Request<'_> {
    /// Its operation.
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

    /// Appends the frame with its length in front.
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

/// Bytes of the length in front of a frame.
const LENGTH_LEN: usize = 4;

/// The version that matches each.
const ANY_VERSION: i32 = -1;

/// `flags` of a create.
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
