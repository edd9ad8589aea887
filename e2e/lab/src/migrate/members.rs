//! Replaces a server through reconfiguration: a new server joins with an empty data directory, and the old one leaves.

use std::time::Instant;

use anyhow::{Context, Result};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::{Ensemble, Kind, Settings};

use super::{Migration, disconnects};
use crate::lab::downtime::Cause;
use crate::lab::members::{Members, ReconfigMode, change_members, settled, start_joiner};

/// Configures the first `count` servers as the initial members of the ensemble.
pub(super) fn configure_first(ensemble: &Ensemble, count: u8, settings: &Settings) -> Result<()> {
    let first: Vec<_> = ensemble.servers.iter().take(count.into()).collect();
    let lines: Vec<String> = first.iter().map(|server| server.whole_line()).collect();
    for server in first {
        server.configure(settings, &lines)?;
    }
    Ok(())
}

impl Migration<'_> {
    /// Replaces member `number` of `count` by reconfiguration: a spare server of the implementation `kind` joins with an empty
    /// data directory, and the old server leaves.
    pub(super) fn replace_by_members(&mut self, number: u8, count: u8, kind: Kind) -> Result<()> {
        let (first, second) = (number, number + count);
        let is_first = self.lab.server(first)?.is_started();
        let (old, new) = if is_first {
            (first, second)
        } else {
            (second, first)
        };
        let before = self.members();
        // Every second new server joins as an observer, and becomes a voter when the old server leaves.
        let observes = number.is_multiple_of(2);
        let began = Instant::now();

        let (expected, from_ms) = (disconnects::expected(&self.lab.ensemble, None), now_ms());
        let server = self.lab.server(new)?;
        server.become_kind(kind)?;
        server.observer = observes;
        start_joiner(server, &self.settings, &before)?;
        let mut after = before.clone();
        after.insert(new, server.whole_line());
        self.change(&before, &after)
            .with_context(|| format!("server {new} joins"))?;
        self.downtimes.allow(from_ms, expected);

        // An Apache leader is stopped before its removal, so that the reconfiguration does not change the leader.
        let leads = self.lab.ensemble.leader()? == old;
        let stops_first = leads && self.lab.server(old)?.kind == Kind::Apache;
        let (mut expected, from_ms) = (
            disconnects::expected(&self.lab.ensemble, Some(old)),
            now_ms(),
        );
        if stops_first {
            self.lab.terminate(old)?;
            self.lab.ensemble.leader()?;
        }
        let between = after.clone();
        let leader = self.lab.ensemble.leader()?;
        let under_apache = self.lab.server(leader)?.kind == Kind::Apache;
        let server = self.lab.server(new)?;
        if observes && under_apache {
            expected.push((Cause::PromotedUnderApache, server.ports.client));
        }
        server.observer = false;
        after.insert(new, server.whole_line());
        after.remove(&old);
        self.change(&between, &after)
            .with_context(|| format!("server {old} leaves"))?;
        if !stops_first {
            self.lab.terminate(old)?;
        }
        self.downtimes.allow(from_ms, expected);
        self.progress.say(format!(
            "server {new} of {} is there instead of server {old}: {:.1} s",
            kind.name(),
            began.elapsed().as_secs_f32()
        ));
        Ok(())
    }

    fn members(&self) -> Members {
        let started = self.lab.ensemble.servers.iter().filter(|s| s.is_started());
        started.map(|s| (s.id, s.whole_line())).collect()
    }

    fn change(&mut self, before: &Members, after: &Members) -> Result<()> {
        let asked = Instant::now();
        change_members(self.lab, before, after, ReconfigMode::Incremental)?;
        self.lab.wait_writes(1)?;
        self.longest = self.longest.max(asked.elapsed());
        settled(&mut self.lab.ensemble, after)?;
        Ok(())
    }
}
