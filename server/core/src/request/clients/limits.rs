//! How much clients may make this server hold. A watch too many is refused aloud, for whoever waits for an event
//! that nobody will send waits for ever.

use std::collections::BTreeMap;

use zk_wire::client::Request;
use zk_wire::data::perms;

use super::{Clients, FrameKind};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs};
use crate::request::acl;
use crate::status::{ClientLimit, PeerEvent};
use crate::time::Mono;
use crate::watch;

/// Memory of a notification on its way to the shell, beside its bytes.
const NOTIFICATION_BYTES: u64 = 96;

/// The highest cost of the notifications of one transaction, whatever the memory: some million of them.
const NOTIFIED_COST_MAX: u64 = 512 << 20;

impl Clients {
    /// Whether there is room for the watch that a request asks for, if it asks for one.
    ///
    /// Where there is none nothing of the request is done, and the answer is an OPERATIONTIMEOUT: all client
    /// libraries know it and keep their sessions, and the recipes of some try again after a while. QUOTAEXCEEDED
    /// says it better, and ends the connection thread of kazoo.
    pub(super) fn has_room_to_watch(
        &self,
        id: ConnId,
        request: &Request,
        out: &mut Outputs,
    ) -> bool {
        let (Request::Exists { path, watch: true }
        | Request::GetData { path, watch: true }
        | Request::GetChildren { path, watch: true }
        | Request::GetChildren2 { path, watch: true }
        | Request::AddWatch { path, .. }) = request
        else {
            return true;
        };
        let has_room = self.watches.has_room(id, path, self.limits.watches_bytes);
        if !has_room {
            reached(ClientLimit::Watches, out);
        }
        has_room
    }

    /// Takes the watches that a client brings along from another connection, if the request has any, and tells
    /// what they have missed. False when there is no room for them: the connection has to end then, so that
    /// the client looks for room at another server.
    pub(super) fn takes_along(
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
        // A request may name one node, with its long ACL, many thousand times.
        let mut verdicts = BTreeMap::new();
        let missed = watch::catch_up(&mut self.watches, db, id, carried, |node| {
            let permits = || {
                acl::permits(
                    db.acl_in_place(node),
                    perms::READ,
                    &conn.identities,
                    &self.settings,
                )
            };
            *verdicts.entry(node.head.acl_id).or_insert_with(permits)
        });
        if self.watches.bytes() > self.limits.watches_bytes {
            reached(ClientLimit::Watches, out);
            return false;
        }
        for event in missed {
            self.send(db, id, FrameKind::Notification, event.encode(None), out);
        }
        true
    }

    /// Whether the transaction that is being applied may cause one more notification of this cost. Their number is the
    /// product of its changes and the recursive watches above them.
    pub(super) fn may_notify(&mut self, cost: u64, out: &mut Outputs) -> bool {
        let fits = self.notified_cost <= self.limits.replies_bytes.min(NOTIFIED_COST_MAX);
        self.notified_cost += cost + NOTIFICATION_BYTES;
        if !fits {
            reached(ClientLimit::Replies, out);
        }
        fits
    }

    /// Removes some of the watches that closed connections have left.
    pub(crate) fn purge_watches(&mut self) {
        self.watches.purge();
    }

    /// Whether [`Clients::purge_watches`] has work.
    pub(crate) fn has_watches_to_purge(&self) -> bool {
        self.watches.has_to_purge()
    }

    /// One input is handled from here on.
    pub(crate) fn begin_turn(&mut self, now: Mono) {
        self.now = now;
        self.turn_bytes = 0;
    }

    /// Whether one more answer of `len` bytes may wait until the shell gets all that one input gave. A commit may
    /// answer thousands of reads at once, each of them a few bytes that ask for a large node.
    pub(super) fn fits_this_turn(&mut self, len: usize, out: &mut Outputs) -> bool {
        let before = self.turn_bytes;
        self.turn_bytes = before.saturating_add(len as u64);
        let fits = before == 0 || self.turn_bytes <= self.limits.replies_bytes;
        if !fits {
            self.turn_bytes = before;
            reached(ClientLimit::Replies, out);
        }
        fits
    }
}

fn reached(limit: ClientLimit, out: &mut Outputs) {
    out.push(Output::Event(PeerEvent::LimitReached { limit }));
}
