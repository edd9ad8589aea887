//! The fast path for cheap reads of one node, which run concurrently under the shared side of the core's lock.

use zk_wire::Xid;
use zk_wire::client::Request;

use super::Clients;
use super::conn::KeeperUse;
use super::traffic::for_each_read;
use crate::db::Database;
use crate::io::{ConnId, SharedRead};
use crate::namespaces::namespace_of;
use crate::request::auth;
use crate::request::cost::CHEAP_MAX;
use crate::request::read::{encode, read};
use crate::time::Mono;
use crate::watch::Mode;

impl Clients {
    /// Answers a cheap read of one node and sets its watch, if the connection has no pending requests and its session
    /// lease (the guarantee that the session is alive) needs no update. Returns `None`, and sets no watch, if the
    /// request must take the exclusive lock.
    pub(crate) fn read_shared<'a>(
        &self,
        db: &Database,
        id: ConnId,
        xid: Xid,
        request: &'a Request,
        now: Mono,
    ) -> Option<SharedRead<'a>> {
        let (Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. }) = request
        else {
            return None;
        };
        let conn = self.conns.get(&id)?;
        let is_ready = conn.established
            && !conn.closing
            && conn.keeper != KeeperUse::Undecided
            && conn.deferred.frames().is_empty()
            && conn.suspended_until.is_none()
            && conn.behind_read.is_none()
            && conn.queue.is_empty()
            && conn
                .lease
                .as_ref()
                .is_none_or(|lease| lease.is_fresh(conn.timeout_ms, now))
            && auth::satisfies_enforced_schemes(&self.settings, &conn.identities);
        if !is_ready {
            return None;
        }
        let estimator = conn.estimator(db, &self.settings);
        // A reply shares large data and cached lists with the tree, so their size costs nothing here.
        let is_listing = matches!(
            request,
            Request::GetChildren { .. } | Request::GetChildren2 { .. }
        );
        let cost = match is_listing && db.cached_child_list(path).is_none() {
            true => estimator.cost(request),
            false => path.len() as u64 + estimator.acl_cost(path),
        };
        if cost > CHEAP_MAX {
            return None;
        }
        let context = self.read_context(conn.session, &conn.identities);
        let outcome = read(db, context, request);
        if let Some(watch) = outcome.watch {
            let mut watches = self.watches.lock();
            if !watches.has_room(id, watch.path, self.limits.watches_bytes) {
                return None;
            }
            watches.add(id, watch.registry, Mode::Standard, watch.path);
        }
        let mut traffic = None;
        if let Ok(reply) = &outcome.reply {
            for_each_read(request, reply, |path, bytes| {
                traffic = namespace_of(path).map(|namespace| (namespace, bytes));
            });
        }
        let reply = encode(outcome.reply, (xid, request), db);
        Some(SharedRead { reply, traffic })
    }
}
