//! Limits on the memory that clients can occupy with watches, notifications and replies.
//!
//! A watch over the limit is refused with an error, never dropped silently: its client would wait forever for the
//! event.

use std::cell::RefCell;
use std::collections::BTreeMap;

use zk_wire::client::Request;
use zk_wire::data::perms;

use super::{Clients, FrameKind};
use crate::db::{Database, Node};
use crate::io::{ConnId, Output, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::request::{acl, guard};
use crate::status::{ClientLimit, PeerEvent};
use crate::time::Mono;
use crate::watch;

/// Memory overhead of a queued watch notification, in addition to its encoded size.
const NOTIFICATION_BYTES: u64 = 96;

/// Maximum total cost of the watch notifications of one transaction, regardless of available memory. Allows a few
/// million notifications.
const NOTIFIED_COST_MAX: u64 = 512 << 20;

/// Maximum number of watches in one multiRead. They are set under the core's lock, however long the request is.
const WATCHES_PER_REQUEST_MAX: usize = 100_000;

impl Clients {
    /// Whether the watch that a request would set fits within the memory limit. True if the request sets no watch.
    ///
    /// If it does not fit, the request is not executed and fails with OPERATIONTIMEOUT. All client libraries know that
    /// code and keep their session, and some recipes retry. QUOTAEXCEEDED would be more accurate, but kills kazoo's
    /// connection thread.
    pub(super) fn has_room_to_watch(
        &self,
        id: ConnId,
        request: &Request,
        out: &mut Outputs,
    ) -> bool {
        let bytes_max = self.limits.watches_bytes;
        let has_room = if let Request::KeeperRead(batch) = request {
            let watching = batch.parts().iter().filter(|read| read.watch);
            let paths = watching.map(|read| read.path.as_str());
            paths.clone().nth(WATCHES_PER_REQUEST_MAX).is_none()
                && self.watches.lock().has_room_for_all(id, paths, bytes_max)
        } else if let Request::Exists { path, watch: true }
        | Request::GetData { path, watch: true }
        | Request::GetChildren { path, watch: true }
        | Request::GetChildren2 { path, watch: true }
        | Request::AddWatch { path, .. } = request
        {
            self.watches.lock().has_room(id, path, bytes_max)
        } else {
            true
        };
        if !has_room {
            report_limit(ClientLimit::Watches, out);
        }
        has_room
    }

    /// Registers the watches of a setWatches request and sends the events that they have missed. Does nothing for other
    /// requests.
    ///
    /// Returns false if the watches exceed the memory limit. The caller must then close the connection, so that the
    /// client tries another server.
    pub(super) fn restore_watches(
        &mut self,
        db: &Database,
        id: ConnId,
        request: &Request,
        out: &mut Outputs,
    ) -> bool {
        let Request::SetWatches(carried) = request else {
            return true;
        };
        let Some(conn) = self.conns.get(&id) else {
            return true;
        };
        // Cache the READ check per ACL: one request may name a node with a long ACL thousands of times.
        let readable_by_acl = RefCell::new(BTreeMap::new());
        let may_read = |node: &Node<'_>| {
            let permits = || {
                acl::permits(
                    db.acl_ref(node),
                    perms::READ,
                    &conn.identities,
                    &self.settings,
                )
            };
            let mut checked = readable_by_acl.borrow_mut();
            *checked.entry(node.header.acl_id).or_insert_with(permits)
        };
        let is_hidden =
            |path: &str| guard::is_hidden(db, path, &conn.identities, |root| may_read(root));
        let watches = self.watches.get_mut();
        let missed = watch::catch_up(watches, db, id, carried, may_read, is_hidden);
        if watches.bytes() > self.limits.watches_bytes {
            report_limit(ClientLimit::Watches, out);
            return false;
        }
        for event in missed {
            self.send(
                db,
                id,
                FrameKind::Notification,
                ReplyFrame::event(event.encode(None)),
                out,
            );
        }
        true
    }

    /// Adds the cost of one watch notification to the total for the transaction that is being applied; false if that
    /// total is already over the limit. The limit is needed because each of a transaction's changes can fire every
    /// recursive watch on its ancestors.
    pub(super) fn may_notify(&mut self, cost: u64, out: &mut Outputs) -> bool {
        let fits = self.notified_cost <= self.limits.replies_bytes.min(NOTIFIED_COST_MAX);
        self.notified_cost += cost + NOTIFICATION_BYTES;
        if !fits {
            report_limit(ClientLimit::Replies, out);
        }
        fits
    }

    /// Removes one batch of the watches that closed connections have left behind.
    pub(crate) fn purge_watches(&mut self) {
        self.watches.get_mut().purge();
    }

    /// Whether closed connections have left watches that are not removed yet.
    pub(crate) fn has_watches_to_purge(&self) -> bool {
        self.watches.lock().needs_purge()
    }

    /// Sets the current time and resets the count of reply bytes, which is limited per call to `Peer::handle`.
    pub(crate) fn begin_turn(&mut self, now: Mono) {
        self.now = now;
        self.turn_bytes = 0;
    }

    /// Counts a reply of `len` bytes against the limit for the current call to `Peer::handle`; false if it does not
    /// fit. The first reply always fits.
    ///
    /// The limit is needed because replies are buffered until that call returns, and one commit can unblock thousands
    /// of reads of large nodes.
    pub(super) fn fits_this_turn(&mut self, len: usize, out: &mut Outputs) -> bool {
        let before = self.turn_bytes;
        self.turn_bytes = before.saturating_add(len as u64);
        let fits = before == 0 || self.turn_bytes <= self.limits.replies_bytes;
        if !fits {
            self.turn_bytes = before;
            report_limit(ClientLimit::Replies, out);
        }
        fits
    }
}

fn report_limit(limit: ClientLimit, out: &mut Outputs) {
    out.push(Output::Event(PeerEvent::LimitReached { limit }));
}
