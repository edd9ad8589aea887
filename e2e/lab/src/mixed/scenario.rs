//! The fault scenario that runs on each mixed ensemble.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::peers::{Kind, Settings, tree};
use quorate_testkit::progress::Progress;

use super::{Arguments, Summary};
use crate::certificates::pki::Pki;
use crate::lab::{Lab, Mix, alarms, check, hashes};

/// Number of writer threads.
const WRITERS: usize = 4;

/// Pause after each write. The load is light because the test is about elections and server startup.
const PAUSE: Duration = Duration::from_millis(2);

/// Number of missed writes after which a server cannot be synchronized from the leader's in-memory log.
const FAR_BEHIND: u64 = 1500;

/// Number of writes by which the intended leader gets ahead of the other servers, so that it wins the election.
const AHEAD: u64 = 20;

/// Maximum attempts to read from members that do not respond.
const READS_MAX: u32 = 3;

/// Maximum attempts to make a given implementation the leader before the test fails.
const TURNS_MAX: u32 = 6;

struct Scenario<'a> {
    progress: &'a Progress,
    mix: &'a Mix,
    lab: &'a mut Lab,
    summary: Summary,
}

/// Runs one mix.
///
/// # Errors
/// See [`super::run`].
pub(super) fn run(progress: &Progress, mix: &Mix, arguments: &Arguments) -> Result<Summary> {
    progress.say(format!("mix {mix}"));
    let tls = format!("sslQuorum={}", arguments.tls);
    let settings = Settings {
        extra: ["snapCount=700", "initLimit=40", "syncLimit=6", &tls]
            .map(str::to_owned)
            .to_vec(),
        in_memory: true,
        ..Settings::default()
    };
    Lab::in_network(mix, &settings, arguments.seed)?.run(|lab| {
        if arguments.tls {
            use_tls(lab)?;
        }
        lab.start_servers()?;
        lab.start_load(WRITERS, PAUSE)?;
        let mut scenario = Scenario {
            progress,
            mix,
            lab,
            summary: Summary::default(),
        };
        scenario.play(arguments.short)?;
        scenario.end()
    })
}

/// Gives each server a certificate for its own address.
fn use_tls(lab: &mut Lab) -> Result<()> {
    let pki = Pki::new(&lab.server(1)?.config_path().with_file_name("pki"))?;
    let trusted = pki.usual_authority()?;
    for server in &mut lab.ensemble.servers {
        let own = pki.usual_identity(
            &format!("server-{}", server.id),
            server.client_address().ip(),
        )?;
        server.give_properties(&[
            format!("zookeeper.ssl.quorum.keyStore.location={}", own.display()),
            format!(
                "zookeeper.ssl.quorum.trustStore.location={}",
                trusted.display()
            ),
        ]);
    }
    Ok(())
}

impl Scenario<'_> {
    fn play(&mut self, short: bool) -> Result<()> {
        for kind in [Kind::Quorate, Kind::Apache] {
            if !self.mix.voters.contains(&kind) {
                continue;
            }
            self.let_lead(kind)?;
            self.leave_behind(kind)?;
            self.cut_off_leader(kind)?;
            self.let_lead(kind)?;
            self.restart_all(kind, short)?;
            if !short {
                self.let_lead(kind)?;
                self.cut_off_a_follower(kind)?;
                self.let_lead(kind)?;
                self.kill_leader_and_follower(kind)?;
            }
        }
        Ok(())
    }

    /// Stops writing and compares.
    fn end(mut self) -> Result<Summary> {
        self.all_serve()?;
        let acknowledged = self.lab.stop_load()?;
        // A machine with too much to do may change the leader while they are read; what was read is
        // judged once.
        let mut trees = tree::read_all(&self.lab.ensemble.addresses());
        for _ in 0..READS_MAX {
            if trees.is_ok() {
                break;
            }
            thread::sleep(Duration::from_secs(1));
            self.summary.ended_itself += self.lab.ensemble.wait_serving_again()?;
            trees = tree::read_all(&self.lab.ensemble.addresses());
        }
        let ensemble = &self.lab.ensemble;
        check::trees(ensemble, &trees?, &acknowledged)?;
        check::equal_digests(ensemble)?;
        alarms::check_none(ensemble)?;
        Ok(Summary {
            nodes: acknowledged.nodes(),
            faults: self.lab.faults,
            digests: hashes::check_equal(ensemble)?,
            ..self.summary
        })
    }

    /// Makes a server of this kind lead: the leader dies while all that could win but the chosen one
    /// are behind.
    fn let_lead(&mut self, kind: Kind) -> Result<()> {
        for _ in 0..TURNS_MAX {
            let leader = self.lab.ensemble.leader()?;
            if self.lab.server(leader)?.kind == kind {
                let [apache, quorate] = &mut self.summary.led;
                *(if kind == Kind::Quorate {
                    quorate
                } else {
                    apache
                }) += 1;
                self.progress
                    .say(format!("server {leader} of {} leads", kind.name()));
                return Ok(());
            }
            self.depose(leader, kind)?;
        }
        anyhow::bail!("no server of {} came to lead", kind.name())
    }

    fn depose(&mut self, leader: u8, next: Kind) -> Result<()> {
        let mut wanted = Vec::new();
        for id in self.mix.voter_ids() {
            if id != leader && self.lab.server(id)?.kind == next {
                wanted.push(id);
            }
        }
        let chosen = *self
            .lab
            .random
            .choose(&wanted)
            .context("nobody to choose")?;
        let others: Vec<u8> = self
            .mix
            .voter_ids()
            .into_iter()
            .filter(|id| *id != leader && *id != chosen)
            .collect();
        // Of three voters one misses writes; of five two do, and one dies with the leader.
        let (waiting, dying) = others.split_at(self.mix.voters.len() / 2);
        self.lab.kill(waiting)?;
        self.lab
            .wait_writes(AHEAD)
            .context("writes while some voters are down")?;
        self.lab.kill(&[dying, &[leader]].concat())?;
        for id in waiting {
            self.lab.server(*id)?.start()?;
        }
        self.goes_on("after the death of the leader")?;
        self.lab.ensemble.start_all()?;
        self.all_serve()
    }

    /// One voter and one observer miss so much that only a snapshot, or the log on disk, helps.
    fn leave_behind(&mut self, kind: Kind) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let mut away: Vec<u8> = self.mix.voter_ids();
        away.retain(|id| *id != leader);
        let mut away: Vec<u8> = self.lab.random.choose(&away).copied().into_iter().collect();
        let first_observer = u8::try_from(self.mix.voters.len() + 1)?;
        if !self.mix.observers.is_empty() {
            away.push(first_observer);
        }
        self.progress
            .say(format!("{} leads, {away:?} are left behind", kind.name()));
        self.lab.kill(&away)?;
        self.lab.wait_writes(FAR_BEHIND)?;
        self.lab.ensemble.start_all()?;
        self.all_serve()
    }

    /// The leader, with the smaller half, loses the others; what it proposes meanwhile never was.
    fn cut_off_leader(&mut self, kind: Kind) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        self.progress
            .say(format!("{} leads and is cut off", kind.name()));
        let mut minority = self.mix.voter_ids();
        minority.sort_by_key(|id| *id != leader);
        minority.truncate(self.mix.voters.len() / 2);
        self.partition(&minority)
    }

    fn cut_off_a_follower(&mut self, kind: Kind) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let mut others = self.mix.voter_ids();
        others.retain(|id| *id != leader);
        let victim = *self.lab.random.choose(&others).context("one server")?;
        self.progress
            .say(format!("{} leads, {victim} is cut off", kind.name()));
        self.partition(&[victim])
    }

    fn partition(&mut self, ids: &[u8]) -> Result<()> {
        self.lab.partition(ids)?;
        self.goes_on("while the network is partitioned")?;
        // Longer than syncLimit, so that both sides notice.
        thread::sleep(Duration::from_secs(4));
        self.goes_on("while the network is partitioned")?;
        self.lab.network()?.heal()?;
        self.all_serve()?;
        for id in ids {
            // After SNAP, Apache can overwrite the snapshot in place. If it is killed meanwhile, it restarts with a gap.
            if self.lab.server(*id)?.kind == Kind::Apache {
                self.summary.ended_itself += self.lab.wait_writes_restarting(FAR_BEHIND)?;
            }
        }
        self.goes_on("after the network is whole again")
    }

    /// Every server ends in order and comes back, the leader last.
    fn restart_all(&mut self, kind: Kind, short: bool) -> Result<()> {
        let mut ids = self.lab.ensemble.restart_order()?;
        if short {
            ids = ids.split_off(ids.len().saturating_sub(2));
        }
        self.progress
            .say(format!("{} leads, {ids:?} are restarted", kind.name()));
        for id in ids {
            self.lab.terminate(id)?;
            self.goes_on("while a server is down")?;
            self.lab.ensemble.start_all()?;
            self.all_serve()?;
        }
        Ok(())
    }

    /// So many that a quorum is gone for a moment.
    fn kill_leader_and_follower(&mut self, kind: Kind) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let mut ids = self.mix.voter_ids();
        ids.retain(|id| *id != leader);
        ids.truncate(self.mix.voters.len() / 2);
        ids.push(leader);
        self.progress
            .say(format!("{} leads, {ids:?} are killed", kind.name()));
        self.lab.kill(&ids)?;
        self.lab.ensemble.start_all()?;
        self.all_serve()?;
        self.goes_on("after the quorum was gone")
    }

    fn all_serve(&mut self) -> Result<()> {
        self.summary.ended_itself += self.lab.ensemble.wait_serving_again()?;
        Ok(())
    }

    fn goes_on(&mut self, when: &str) -> Result<()> {
        let ended = self.lab.wait_writes_restarting(50);
        self.summary.ended_itself += ended.with_context(|| format!("writes {when}"))?;
        Ok(())
    }
}
