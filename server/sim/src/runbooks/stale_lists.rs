//! Grows an ensemble from three voters to five by a reconfiguration. Then restarts servers with files that are generated
//! from the old list, in which an address may differ, while they may be unable to reach the others.
//!
//! The oracle `two leaders` requires that at most one side serves.

use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::election::ServerState;

use super::{Administrator, ELECTION_US, list_of};
use crate::fault_injection::links_between;
use crate::invariants::{CheckResult, ensure};
use crate::writer::Activity;

const OLD_VOTERS: [u8; 3] = [1, 2, 3];

/// Maximum number of attempts to make the reconfiguration active on all servers.
const ATTEMPTS_MAX: usize = 10;

impl Administrator<'_> {
    pub(super) fn restart_with_stale_lists(&mut self) -> CheckResult {
        self.start(OLD_VOTERS);
        self.await_service(&self.members.clone())?;
        self.members.extend([4, 5]);
        for sid in [4, 5] {
            self.start_with(sid, &template_of(sid));
        }
        self.reconfigure()?;
        for _ in 0..3 {
            self.restart_some_with_stale_lists()?;
        }
        Ok(())
    }

    /// Makes all members voters.
    fn reconfigure(&mut self) -> CheckResult {
        let members: Vec<u8> = self.members.iter().copied().collect();
        let lines = list_of(&self.members).lines();
        let lines: Vec<String> = lines.iter().map(|line| format!("{line};2181")).collect();
        let request = Request::Reconfig(ReconfigRequest {
            joining: None,
            leaving: None,
            new_members: Some(lines.join(",")),
            from_config: -1,
        });
        for _ in 0..ATTEMPTS_MAX {
            self.run_with(Activity::Writes, ELECTION_US / 2)?;
            let voters_on = |sid| Some(self.status(sid)?.configs?.committed.voters().count());
            if (members.iter()).all(|sid| voters_on(*sid) == Some(members.len())) {
                return Ok(());
            }
            for writer in self.world.writers.values_mut() {
                writer.activity = Activity::Writes;
            }
            self.world.run_for(ELECTION_US / 4)?;
            for writer in self.world.writers.values() {
                writer.send_untracked(&mut self.world.cx, &members, &request);
            }
        }
        ensure(false, "dead end", || {
            format!("the reconfiguration fails: {}", self.world.describe())
        })
    }

    fn restart_some_with_stale_lists(&mut self) -> CheckResult {
        let members: Vec<u8> = self.members.iter().copied().collect();
        let mut restarted = members.clone();
        restarted.retain(|sid| self.percent(if OLD_VOTERS.contains(sid) { 70 } else { 20 }));
        let moved = self.pick(0..=3);
        self.note(0, &format!("stale lists on {restarted:?}, moved {moved:?}"));
        self.stop(restarted.clone())?;
        // Sometimes restart all servers with one of them emptied, so that it installs a snapshot before any server has
        // activated the reconfiguration.
        if self.percent(40) {
            self.stop(members.clone())?;
            let emptied = self.pick(OLD_VOTERS).unwrap_or(1);
            self.move_data_away(emptied);
            for sid in &members {
                self.start_with(*sid, &template_of(*sid));
            }
            self.await_service(&self.members.clone())?;
            self.stop(restarted.clone())?;
        }
        let duration_us = 3 * ELECTION_US;
        if self.percent(80) {
            let mut others = members.clone();
            others.retain(|sid| !restarted.contains(sid));
            let links = links_between(&restarted, &others);
            self.world.partition(links, duration_us);
        }
        for sid in restarted {
            let mut list = list_of(&template_of(sid));
            if let Some(line) = moved.and_then(|moved| list.servers.get_mut(&Sid(moved.into()))) {
                line.host.push_str("-before");
            }
            self.start_with_list(sid, &list);
        }
        self.run_with(Activity::Writes, duration_us - ELECTION_US / 2)?;
        let leads = |sid: &&u8| {
            let status = self.status(**sid);
            status.is_some_and(|status| status.serving && status.state == ServerState::Leading)
        };
        let leaders: Vec<&u8> = members.iter().filter(leads).collect();
        ensure(leaders.len() <= 1, "two leaders", || {
            format!("servers {leaders:?} lead: {}", self.world.describe())
        })?;
        self.run_with(Activity::Absent, ELECTION_US)?;
        self.await_service(&self.members.clone())?;
        self.check_ensemble()
    }
}

/// Returns the outdated member list in the config file of server `sid`: the original voters and `sid` itself.
fn template_of(sid: u8) -> BTreeSet<u8> {
    OLD_VOTERS.into_iter().chain([sid]).collect()
}
