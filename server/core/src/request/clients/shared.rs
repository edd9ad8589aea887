//! The connection's side of a shared read: whether it may have one, and the answer.

use zk_wire::Xid;
use zk_wire::client::Request;
use zk_wire::client::response::encode_error;

use super::Clients;
use super::traffic::read_bytes;
use crate::SharedRead;
use crate::db::Database;
use crate::io::ConnId;
use crate::namespaces::first_part;
use crate::request::auth;
use crate::request::read::{Asker, read};
use crate::time::Mono;

impl Clients {
    /// Answers a read of one node without a watch, on a connection that waits for nothing.
    pub(crate) fn read_shared<'a>(
        &self,
        db: &Database,
        id: ConnId,
        xid: Xid,
        request: &'a Request,
        now: Mono,
    ) -> Option<SharedRead<'a>> {
        let (Request::Exists { path, watch: false }
        | Request::GetData { path, watch: false }
        | Request::GetChildren { path, watch: false }
        | Request::GetChildren2 { path, watch: false }) = request
        else {
            return None;
        };
        let conn = self.conns.get(&id)?;
        let is_ready = conn.open
            && !conn.closing
            && conn.suspended.is_none()
            && (conn.queue.is_empty() || self.bugs.shared_read_skips_the_queue())
            && conn
                .lease
                .as_ref()
                .is_none_or(|lease| lease.is_fresh(conn.timeout_ms, now))
            && auth::is_enough(&self.settings, &conn.identities);
        if !is_ready {
            return None;
        }
        let asker = Asker {
            session: conn.session,
            identities: &conn.identities,
            settings: &self.settings,
        };
        let zxid = db.last_applied().to_wire();
        Some(match read(db, asker, request).reply {
            Ok(response) => SharedRead {
                reply: response.encode(xid, zxid),
                traffic: first_part(path).map(|namespace| (namespace, read_bytes(path, &response))),
            },
            Err(code) => SharedRead {
                reply: encode_error(xid, zxid, code.to_wire()),
                traffic: None,
            },
        })
    }
}
