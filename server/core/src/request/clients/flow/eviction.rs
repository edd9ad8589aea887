//! Resets connections whose clients keep memory alive.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::report;
use crate::db::Database;
use crate::io::{ConnId, Outputs};
use crate::request::clients::Clients;
use crate::status::FlowEvent;

/// A client with a full window is reset after this many session timeouts without progress. One timeout is not enough,
/// because a proxy or a slow application takes about 100 KiB at a time.
const STOPPED_TIMEOUTS: u64 = 3;

const AT_LIMIT: &str = "it has unread replies or notifications or an incomplete request, and slow clients have reached \
    their memory limit; check its network, or raise the server's memory or quorate.replies.bytesMax";

/// Selects connections until the remaining charges are within `limit`. Each entry is a connection, its charge, and the
/// milliseconds since it last caught up. The largest product goes first, and among equal ones the largest charge.
fn victims(mut charges: Vec<(ConnId, u64, u64)>, limit: u64) -> Vec<ConnId> {
    let mut total: u64 = charges.iter().map(|(_, charge, _)| charge).sum();
    charges.sort_by_key(|&(_, charge, ms)| Reverse((charge.saturating_mul(ms), charge)));
    let selected = charges.into_iter().map_while(|(id, charge, _)| {
        let is_needed = total > limit;
        total -= charge;
        is_needed.then_some(id)
    });
    selected.collect()
}

impl Clients {
    /// Divides each value that the tree no longer has among the replies that keep it alive. The caller updates the sums.
    pub(super) fn charge_replaced_values(&mut self, db: &Database) {
        // Keyed by address, and therefore never iterated.
        let mut holders = BTreeMap::new();
        let attended = self
            .flow
            .attended
            .iter()
            .filter_map(|id| self.conns.get(id));
        for value in attended.flat_map(|conn| &conn.account.unsent.values) {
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

    pub(super) fn enforce_limit(&mut self, out: &mut Outputs) {
        if self.flow.total.charge <= self.flow.charges_max {
            return;
        }
        let charges = self.flow.attended.iter().filter_map(|id| {
            let account = &self.conns.get(id)?.account;
            let behind_ms = self
                .now
                .as_ms()
                .saturating_sub(account.caught_up_at.as_ms());
            Some((*id, account.usage.charge, behind_ms))
        });
        for id in victims(charges.collect(), self.flow.charges_max) {
            report(FlowEvent::Evicted, out);
            self.reset(id, AT_LIMIT, out);
        }
    }

    pub(super) fn reset_if_stopped(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(conn) = self.conns.get(&id)
            && let max_ms = STOPPED_TIMEOUTS * u64::from(conn.timeout_ms.unsigned_abs())
            && conn.account.is_window_full(self.flow.limits.window_bytes)
            && self.now
                > conn
                    .account
                    .read_at
                    .max(conn.account.caught_up_at)
                    .plus(max_ms)
        {
            report(FlowEvent::Stalled, out);
            self.reset(
                id,
                "it has not read its replies for three session timeouts",
                out,
            );
        }
    }
}

#[cfg(test)]
mod tests;
