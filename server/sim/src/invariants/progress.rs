//! Every client makes progress: it gets replies at the pace that the injected conditions allow, and other clients do
//! not starve it.
//!
//! Starvation is measured in rounds, because their length adapts to any speed of the ensemble. A server's round ends
//! when it answers a write that was sent in that round. A FIFO server answers every write by the end of the next round.

use std::collections::BTreeMap;

use super::{CheckResult, ensure};
use crate::queue::Us;

pub(crate) const NAME: &str = "progress";

/// Maximum number of server rounds (see the module docs) for which a write may be the oldest of its connection.
const ROUNDS_MAX: usize = 5;

/// Minimum wait for a write to count as starved, however many writes of other clients the server answers meanwhile.
const STARVATION_MIN_US: Us = 1_000_000;

#[derive(Debug)]
struct Expectation {
    /// The time of the last reply, or the end of an excused outage.
    since: Us,
    gap_max_us: Us,
}

/// Tracks the replies to the clients that must make progress.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    clients: BTreeMap<u8, Expectation>,
    /// The start times of each server's rounds.
    rounds: BTreeMap<u8, Vec<Us>>,
}

impl Progress {
    /// Requires that `client` gets a reply to a request at least every `gap_max_us`.
    pub(crate) fn expect(&mut self, client: u8, gap_max_us: Us, since: Us) {
        self.clients
            .insert(client, Expectation { since, gap_max_us });
    }

    /// Exempts `client` from the reply deadline until the given time, which replaces any earlier exemption.
    pub(crate) fn excuse(&mut self, client: u8, until: Us) {
        if let Some(expected) = self.clients.get_mut(&client) {
            expected.since = until;
        }
    }

    /// Whether each client has had a reply after the time `at`.
    pub(crate) fn all_answered_after(&self, at: Us) -> bool {
        self.clients.values().all(|expected| expected.since > at)
    }

    pub(crate) fn on_reply(&mut self, client: u8, now: Us) {
        if let Some(expected) = self.clients.get_mut(&client) {
            expected.since = expected.since.max(now);
        }
    }

    /// Records the reply to a write, and checks that the write was not starved.
    pub(crate) fn on_write_reply(
        &mut self,
        client: u8,
        server: u8,
        sent_at: Us,
        now: Us,
    ) -> CheckResult {
        let rounds = self.rounds.entry(server).or_default();
        if rounds.last().is_none_or(|start| *start <= sent_at) {
            rounds.push(now);
        }
        let since = self
            .clients
            .get(&client)
            .map_or(now, |expected| expected.since.max(sent_at));
        let waited = rounds
            .iter()
            .rev()
            .take_while(|start| **start > since)
            .count();
        self.on_reply(client, now);
        ensure(
            waited <= ROUNDS_MAX || now < since + STARVATION_MIN_US,
            NAME,
            || {
                let ms = (now - since) / 1_000;
                format!(
                    "a write of client {client} starves for {ms} ms, while server {server} answers {waited} rounds of others"
                )
            },
        )
    }

    /// Checks that no reply is overdue. `describe` supplies the ensemble's state for the report.
    pub(crate) fn check(&self, now: Us, describe: impl Fn() -> String) -> CheckResult {
        self.clients.iter().try_for_each(|(client, expected)| {
            ensure(
                now.saturating_sub(expected.since) <= expected.gap_max_us,
                NAME,
                || {
                    let ms = expected.gap_max_us / 1_000;
                    format!(
                        "client {client} has had no reply for {ms} ms: {}",
                        describe()
                    )
                },
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_an_overdue_reply_unless_its_deadline_was_extended() {
        let mut progress = Progress::default();
        progress.expect(1, 10, 0);
        progress.on_reply(1, 5);
        progress.on_reply(2, 15);
        assert!(progress.check(15, String::new).is_ok());
        assert!(progress.check(16, String::new).is_err());
        progress.excuse(1, 100);
        assert!(progress.check(110, String::new).is_ok());
    }

    #[test]
    fn detects_write_starvation_only_if_later_writes_on_the_same_server_overtake_it() {
        let is_starved = |server, are_later| {
            let mut progress = Progress::default();
            progress.expect(1, Us::MAX, 0);
            for now in 1..=10 {
                let sent_at = if are_later { now - 1 } else { 0 };
                progress.on_write_reply(2, server, sent_at, now).unwrap();
            }
            progress.on_write_reply(1, 1, 0, STARVATION_MIN_US).is_err()
        };
        assert!(is_starved(1, true));
        assert!(!is_starved(1, false) && !is_starved(2, true));
    }
}
