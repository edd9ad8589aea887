//! Closes connections that wait for their clients, when waiting longer would cost others.

use std::collections::BTreeMap;

use super::{Account, parked_share, report};
use crate::db::Database;
use crate::io::{ConnId, Outputs};
use crate::request::clients::Clients;
use crate::status::{FlowEvent, Wait};

/// How long a budget may stay full, or a client and the server may wait for each other. A shorter time would close
/// clients of a herd that all finish soon, or whose link loses a few packets.
const PATIENCE_MS: u64 = 2000;

/// Nothing can delay notifications, or the replacement of a value. At this multiple of the reply budget, there is no
/// patience.
const CEILING_FACTOR: u64 = 3;

const REPLIES: &str = "it has the most unread replies and notifications, and those of all clients exceed \
                       quorate.replies.bytesMax";

const REQUESTS: &str = "it has the most requests that are incomplete or wait behind unread replies, and the memory \
                        for requests is full; raise the memory limit, or send less before reading";

fn reply_charge(account: &Account) -> u64 {
    account.usage.reply_bytes
}

/// The memory of requests that only the client can free.
fn request_charge(account: &Account) -> u64 {
    match account.is_uploading() {
        true => account.usage.parked_bytes.max(account.reserved.bytes),
        false => account.usage.parked_bytes,
    }
}

impl Clients {
    fn attended(&self) -> impl Iterator<Item = (ConnId, &Account)> {
        let account = |id: &ConnId| Some((*id, &self.conns.get(id)?.account));
        self.flow.attended.iter().filter_map(account)
    }

    fn has_lasted(&self, since_ms: u64, duration_ms: u64) -> bool {
        self.flow.clock_ms - since_ms > duration_ms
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
            entry.or_insert_with(|| (0, value.is_in(db))).0 += 1;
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

    /// Closes the connections that have read nothing for their session timeout, and the largest holders of a budget that
    /// others wait for.
    pub(super) fn evict(&mut self, out: &mut Outputs) {
        let is_stalled = |id: &ConnId| {
            self.conns.get(id).is_some_and(|conn| {
                let timeout_ms = conn.timeout_ms.unsigned_abs().into();
                conn.account.is_behind() && self.has_lasted(conn.account.progress_at_ms, timeout_ms)
            })
        };
        for id in Vec::from_iter(self.flow.attended.iter().copied().filter(is_stalled)) {
            report(FlowEvent::Stalled, out);
            self.reset(
                id,
                "it has not read its replies for its session timeout",
                out,
            );
        }

        let is_overdue =
            |since: Option<u64>| since.is_some_and(|since| self.has_lasted(since, PATIENCE_MS));
        let waits = |account: &Account, wait| account.ask.is_some_and(|ask| ask.wait == Some(wait));
        let are_requests_stuck = self.attended().any(|(_, account)| {
            waits(account, Wait::Memory) && is_overdue(self.flow.requests_full_since)
                || waits(account, Wait::Parked) && is_overdue(Some(account.progress_at_ms))
        });
        let is_caught_up = |id| {
            self.conns
                .get(&id)
                .is_some_and(|conn| !conn.account.is_behind())
        };
        let are_replies_stuck = is_overdue(self.flow.replies_full_since)
            && self
                .scheduler
                .waiting_for_memory(&self.flow)
                .into_iter()
                .any(is_caught_up);
        if are_requests_stuck {
            self.close_largest(
                request_charge,
                parked_share(self.flow.requests_max),
                REQUESTS,
                out,
            );
        }
        let factor = if are_replies_stuck { 1 } else { CEILING_FACTOR };
        let limit = self.flow.replies_max.saturating_mul(factor);
        if self.flow.total.reply_bytes >= limit {
            self.close_largest(reply_charge, limit, REPLIES, out);
        }
    }

    /// Closes connections in the order of their charges, if the sum is not below `limit`. Stalled clients pay first, until
    /// they hold at most a quarter of it. The rest protects a small holder whose link is down from a large one that reads.
    fn close_largest(
        &mut self,
        charge: fn(&Account) -> u64,
        limit: u64,
        why: &'static str,
        out: &mut Outputs,
    ) {
        let entry = |(id, account): (ConnId, &Account)| {
            let is_stalled = self.has_lasted(account.progress_at_ms, PATIENCE_MS / 2);
            (charge(account), account.unsent.bytes, id, is_stalled)
        };
        let mut holders: Vec<_> = self.attended().map(entry).collect();
        let mut held: u64 = holders.iter().map(|(charge, ..)| charge).sum();
        if held < limit {
            return;
        }
        holders.sort_unstable_by(|one, other| other.cmp(one));
        let stalled = holders.iter().filter(|(.., is_stalled)| *is_stalled);
        let mut stalled_bytes: u64 = stalled.map(|(charge, ..)| charge).sum();
        let mut victims = Vec::new();
        holders.retain(|&(charge, _, id, is_stalled)| {
            let pays = is_stalled && stalled_bytes > limit / 4;
            if pays {
                (held, stalled_bytes) = (held - charge, stalled_bytes - charge);
                victims.push(id);
            }
            !pays
        });
        for (charge, _, id, _) in holders {
            if held >= limit {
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
