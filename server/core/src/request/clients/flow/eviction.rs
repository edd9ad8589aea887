//! Closes connections that wait for their clients, when waiting longer would cost others.

use std::collections::BTreeMap;

use super::{report, stalled_share};
use crate::db::Database;
use crate::io::{ConnId, Outputs};
use crate::request::clients::Clients;
use crate::request::clients::account::Account;
use crate::request::clients::conn::Conn;
use crate::status::{FlowEvent, Wait};

/// How long a budget may stay full before a connection is reset. A shorter time would close clients whose link loses a
/// few packets.
const PATIENCE_MS: u64 = 2000;

/// A client whose reads wait is closed after this many session timeouts without progress. One timeout is not enough,
/// because a proxy or a slow application takes about 100 KiB at a time.
const STALLED_TIMEOUTS: u64 = 3;

/// Nothing can delay notifications, or the replacement of a value. At this multiple of the reply budget, connections
/// are reset without a grace period.
const CEILING_FACTOR: u64 = 3;

const REPLIES: &str = "it has unread replies or notifications, and those of all clients exceed quorate.replies.bytesMax";

const REQUESTS: &str = "it has requests that are incomplete or wait behind unread replies, and other clients \
                        need that memory; check its network, or raise the memory limit";

fn reply_charge(account: &Account) -> u64 {
    account.usage.reply_bytes
}

/// The memory of requests that only the client can free.
fn request_charge(account: &Account) -> u64 {
    if account.usage.parked > 0 {
        account.usage.request_bytes
    } else if account.is_uploading() {
        account.reserved.bytes
    } else {
        0
    }
}

impl Clients {
    fn attended(&self) -> impl Iterator<Item = (ConnId, &Account)> {
        let account = |id: &ConnId| Some((*id, &self.conns.get(id)?.account));
        self.flow.attended.iter().filter_map(account)
    }

    /// Divides each value that the tree no longer has among the replies that keep it alive. The caller updates the sums.
    pub(super) fn charge_replaced_values(&mut self, db: &Database) {
        // Keyed by address, and therefore never iterated.
        let mut holders = BTreeMap::new();
        for value in self
            .attended()
            .flat_map(|(_, account)| &account.unsent.values)
        {
            let entry = holders.entry(value.address());
            entry.or_insert_with(|| (0, db.holds(value))).0 += 1;
        }
        for id in &self.flow.attended {
            if let Some(conn) = self.conns.get_mut(id) {
                let shares = conn.account.unsent.values.iter().map(|value| {
                    match holders.get(&value.address()) {
                        Some((count, false)) => value.bytes().len().div_ceil(*count) as u64,
                        Some((_, true)) | None => 0,
                    }
                });
                conn.account.replaced_bytes = shares.sum();
            }
        }
    }

    /// Resets the clients that have stopped reading their replies. If the memory budget for requests or replies stays full
    /// while other clients wait for it, also resets connections that use that memory.
    pub(super) fn evict(&mut self, db: &Database, out: &mut Outputs) {
        let clock_ms = self.flow.clock_ms;
        let has_stopped = |id: &ConnId| {
            self.conns.get(id).is_some_and(
                |Conn {
                     account,
                     timeout_ms,
                     ..
                 }| {
                    let max_ms = STALLED_TIMEOUTS * u64::from(timeout_ms.unsigned_abs());
                    account.is_behind()
                        && account.usage.parked > 0
                        && clock_ms - account.progress_at_ms > max_ms
                },
            )
        };
        for id in Vec::from_iter(self.flow.attended.iter().copied().filter(has_stopped)) {
            report(FlowEvent::Stalled, out);
            self.reset(
                id,
                "it has not read its replies for three session timeouts",
                out,
            );
        }

        let overdue_ms =
            |since: Option<u64>| Some(clock_ms - since?).filter(|ms| *ms > PATIENCE_MS);
        let needs_memory = |(_, account): (_, &Account)| {
            account
                .ask
                .is_some_and(|ask| ask.wait == Some(Wait::Memory))
        };
        if let Some(full_ms) = overdue_ms(self.flow.requests_full_since)
            && self.attended().any(needs_memory)
        {
            let limit = stalled_share(self.flow.requests_max);
            self.make_room(db, request_charge, (limit, full_ms), REQUESTS, out);
        }

        let budget = self.flow.replies_max;
        let ceiling = budget.saturating_mul(CEILING_FACTOR);
        let is_caught_up = |id: &ConnId| {
            self.conns
                .get(id)
                .is_some_and(|conn| !conn.account.is_behind())
        };
        if self.flow.total.reply_bytes >= ceiling {
            self.make_room(db, reply_charge, (ceiling, u64::MAX), REPLIES, out);
        } else if let Some(full_ms) = overdue_ms(self.flow.replies_full_since)
            && (self.scheduler.waiting_for_memory(&self.flow).iter()).any(is_caught_up)
        {
            self.make_room(db, reply_charge, (budget, full_ms), REPLIES, out);
        }
    }

    /// Resets connections to free memory in a budget of `limit` bytes, which has been full for `full_ms`.
    ///
    /// Stalled clients may together keep a quarter of the budget, because a short network outage also looks like a stall.
    /// That quarter is given to sessions with ephemeral znodes first, since a disconnect suspends their locks, and within each
    /// group to the connections that use the least memory. All other stalled clients are reset.
    ///
    /// If the budget is still full, the connections that use the most memory are reset too. Each gets a grace period inversely
    /// proportional to its share, so that many small readers can all finish.
    fn make_room(
        &mut self,
        db: &Database,
        charge: fn(&Account) -> u64,
        (limit, full_ms): (u64, u64),
        why: &'static str,
        out: &mut Outputs,
    ) {
        let entry = |(id, account): (ConnId, &Account)| {
            (
                charge(account),
                account.unsent.bytes,
                id,
                self.flow.is_stalled(account),
            )
        };
        let mut charges: Vec<_> = self.attended().map(entry).collect();
        let mut held: u64 = charges.iter().map(|(charge, ..)| charge).sum();
        if held < limit {
            return;
        }
        let holds_lock = |id| {
            self.conns
                .get(&id)
                .is_some_and(|conn| db.owns_ephemerals(conn.session))
        };
        charges.sort_by_cached_key(|&(charge, unsent, id, _)| (!holds_lock(id), charge, unsent));
        let (mut room, mut victims) = (limit / 4, Vec::new());
        charges.retain(|&(charge, _, id, is_stalled)| {
            let pays = is_stalled && charge > room;
            if pays {
                held -= charge;
                victims.push(id);
            } else if is_stalled {
                room -= charge;
            }
            !pays
        });
        // Reset the heaviest users of memory first, because the rate-limited log names only the first few disconnected clients.
        victims.reverse();
        charges.sort_unstable_by(|one, other| other.cmp(one));
        for (charge, _, id, _) in charges {
            let is_due = charge.saturating_mul(full_ms) >= limit.saturating_mul(PATIENCE_MS / 2);
            if held >= limit && is_due {
                held -= charge;
                victims.push(id);
            }
        }
        for id in victims {
            report(FlowEvent::Evicted, out);
            self.reset(id, why, out);
        }
    }
}
