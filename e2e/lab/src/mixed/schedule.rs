//! The fault schedule of a mixed ensemble. It runs once with a Quorate leader, and once with an Apache leader.

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, four_letter, wait_for};
use quorate_testkit::progress::Progress;

use crate::lab::{Lab, Mix};

/// Number of missed writes after which a server cannot be synchronized from the leader's in-memory log.
const FAR_BEHIND: u64 = 1500;

/// Number of writes by which the intended leader gets ahead of the other servers, so that it wins the election.
const AHEAD: u64 = 20;

/// Maximum attempts to make a given implementation the leader before the test fails.
const ELECTIONS_MAX: u32 = 6;

struct Schedule<'a> {
    progress: &'a Progress,
    lab: &'a mut Lab,
    mix: &'a Mix,
}

pub(super) fn run(progress: &Progress, lab: &mut Lab, mix: &Mix, short: bool) -> Result<()> {
    let mut schedule = Schedule { progress, lab, mix };
    for kind in [Kind::Quorate, Kind::Apache] {
        if !mix.voters.contains(&kind) {
            continue;
        }
        schedule.elect(kind)?;
        schedule.leave_behind()?;
        schedule.isolate_leader()?;
        schedule.elect(kind)?;
        schedule.restart_all(short)?;
        if !short {
            schedule.elect(kind)?;
            schedule.isolate_follower()?;
            schedule.elect(kind)?;
            schedule.kill_quorum()?;
        }
    }
    schedule.lab.start_servers_restarting()
}

impl Schedule<'_> {
    /// Forces elections until a server of the implementation `kind` leads.
    fn elect(&mut self, kind: Kind) -> Result<()> {
        for _ in 0..ELECTIONS_MAX {
            let leader = self.lab.ensemble.leader()?;
            if self.lab.server(leader)?.kind == kind {
                self.progress
                    .say(format!("server {leader} of {} leads", kind.name()));
                return Ok(());
            }
            self.depose(leader, kind)?;
        }
        bail!("no server of {} became the leader", kind.name())
    }

    /// Kills the leader while a follower of the implementation `next` has newer data than the other candidates, so that this
    /// follower wins the election.
    fn depose(&mut self, leader: u8, next: Kind) -> Result<()> {
        let mut others = self.followers(leader);
        let mut candidates = others.clone();
        candidates.retain(|id| self.mix.voters.get(usize::from(*id) - 1) == Some(&next));
        let chosen = self.choose(&candidates)?;
        others.retain(|id| *id != chosen);
        // Make the chosen follower the only up-to-date candidate. Of three voters, one misses writes. Of five, two miss writes,
        // and a third is killed together with the leader.
        let (lagging, dying) = others.split_at(self.mix.voters.len() / 2);
        self.lab.kill(lagging)?;
        self.lab
            .wait_writes(AHEAD)
            .context("writes while some voters are down")?;
        self.lab.kill(&[dying, &[leader]].concat())?;
        for id in lagging {
            self.lab.server(*id)?.start()?;
        }
        self.expect_writes("after the death of the leader")?;
        self.lab.start_servers_restarting()
    }

    /// Makes one follower and one observer miss so many writes that they must sync from a snapshot, or from the log on disk.
    fn leave_behind(&mut self) -> Result<()> {
        let followers = self.followers(self.lab.ensemble.leader()?);
        let mut ids = vec![self.choose(&followers)?];
        if !self.mix.observers.is_empty() {
            ids.push(u8::try_from(self.mix.voters.len() + 1)?);
        }
        self.progress.say(format!("{ids:?} are left behind"));
        self.lab.kill(&ids)?;
        self.lab.wait_writes(FAR_BEHIND)?;
        self.lab.start_servers_restarting()
    }

    /// Partitions the leader into the largest possible minority. Its proposals from then on must be discarded.
    fn isolate_leader(&mut self) -> Result<()> {
        let minority = self.leader_with_followers(self.mix.voters.len() / 2 - 1)?;
        self.partition(&minority)
    }

    fn isolate_follower(&mut self) -> Result<()> {
        let followers = self.followers(self.lab.ensemble.leader()?);
        let follower = self.choose(&followers)?;
        self.partition(&[follower])
    }

    fn partition(&mut self, ids: &[u8]) -> Result<()> {
        self.progress.say(format!("{ids:?} are cut off"));
        self.lab.partition(ids)?;
        self.expect_writes("while the network is partitioned")?;
        wait_for("the detection of the partition", START_LIMIT, || {
            check_detected(&self.lab.ensemble, ids)
        })?;
        self.expect_writes("while the network is partitioned")?;
        self.lab.network()?.heal()?;
        self.lab.start_servers_restarting()?;
        for id in ids {
            // After it has synchronized from a leader's snapshot, an Apache server can overwrite that snapshot in place, and a
            // kill during that write leaves a gap in its history. Wait for enough writes that it takes a later snapshot.
            if self.lab.server(*id)?.kind == Kind::Apache {
                self.lab.wait_writes_restarting(FAR_BEHIND)?;
            }
        }
        self.expect_writes("after the partition")
    }

    /// A rolling restart with SIGTERM, the leader last.
    fn restart_all(&mut self, short: bool) -> Result<()> {
        let mut ids = self.lab.ensemble.restart_order()?;
        if short {
            ids = ids.split_off(ids.len().saturating_sub(2));
        }
        self.progress.say(format!("{ids:?} are restarted"));
        for id in ids {
            self.lab.terminate(id)?;
            self.expect_writes("while a server is down")?;
            self.lab.start_servers_restarting()?;
        }
        Ok(())
    }

    fn kill_quorum(&mut self) -> Result<()> {
        let ids = self.leader_with_followers(self.mix.voters.len() / 2)?;
        self.progress.say(format!("{ids:?} are killed"));
        self.lab.kill(&ids)?;
        self.lab.start_servers_restarting()?;
        self.expect_writes("after the loss of the quorum")
    }

    fn followers(&self, leader: u8) -> Vec<u8> {
        let voters = self.mix.voter_ids().into_iter();
        voters.filter(|id| *id != leader).collect()
    }

    fn leader_with_followers(&self, count: usize) -> Result<Vec<u8>> {
        let leader = self.lab.ensemble.leader()?;
        let followers = self.followers(leader).into_iter().take(count);
        Ok(followers.chain([leader]).collect())
    }

    fn choose(&mut self, ids: &[u8]) -> Result<u8> {
        self.lab.random.choose(ids).copied().context("no candidate")
    }

    fn expect_writes(&mut self, when: &str) -> Result<()> {
        let written = self.lab.wait_writes_restarting(50);
        written.with_context(|| format!("writes {when}"))
    }
}

/// Checks that the isolated servers have stopped serving, and that the majority's leader has dropped them.
fn check_detected(ensemble: &Ensemble, isolated: &[u8]) -> Result<()> {
    let leader = ensemble.current_leader().context("no leader")?;
    for server in &ensemble.servers {
        let address = server.client_address();
        if isolated.contains(&server.id) {
            let is_serving = server.id == leader || four_letter::mode(address).is_ok();
            ensure!(!is_serving, "server {} still serves", server.id);
        } else if server.id == leader {
            let learners: usize = four_letter::monitored(address, "zk_learners")?.parse()?;
            let majority = ensemble.servers.len() - isolated.len();
            ensure!(learners < majority, "the leader has {learners} learners");
        }
    }
    Ok(())
}
