//! Injects faults while the clients run: kills, pauses, partitions, slow and one-way links, graceful restarts and
//! leadership transfers.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use quorate_testkit::linux;
use quorate_testkit::peers::{Kind, admin};
use quorate_testkit::random::Random;

use crate::lab::Lab;
use crate::lab::links::Links;

/// Minimum time between two faults.
const CALM: Duration = Duration::from_millis(300);

/// Maximum random delay added to the minimum time between faults, in milliseconds.
const CALM_MORE_MS: usize = 1500;

/// Number of injected faults of each kind.
pub(super) type Counts = BTreeMap<&'static str, u32>;

/// Injects random faults into one ensemble.
pub(super) struct Nemesis<'a> {
    pub(super) lab: &'a mut Lab,
    pub(super) links: &'a mut Links,
    pub(super) counts: &'a mut Counts,
    /// Timestamped log of the injected faults, for debugging a failed history.
    pub(super) scenario: Vec<String>,
    pub(super) began: Instant,
}

impl Nemesis<'_> {
    /// Injects random faults until `end`, and then heals the network and restarts the stopped servers.
    ///
    /// # Errors
    /// Fails if a server exits by itself or does not recover.
    pub(super) fn run(&mut self, end: Instant) -> Result<()> {
        while Instant::now() < end {
            self.wait_at_most(CALM_MORE_MS);
            match self.lab.random.below(20) {
                0..=3 => self.kill()?,
                4..=7 => self.pause()?,
                8..=11 => self.partition()?,
                12..=13 => self.cut_links()?,
                14..=15 => self.slow()?,
                16 => self.restart()?,
                _ => self.transfer_leadership()?,
            }
        }
        self.say("all is well again".to_owned());
        self.heal_links()?;
        self.lab.start_servers()
    }

    fn say(&mut self, what: String) {
        let at = self.began.elapsed().as_nanos();
        self.scenario.push(format!("{at} {what}"));
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn wait_at_most(&mut self, ms: usize) {
        let more = u64::try_from(self.lab.random.below(ms)).unwrap_or_default();
        thread::sleep(CALM + Duration::from_millis(more));
    }

    /// Chooses the leader half of the time, and otherwise a random server.
    fn victim(&mut self) -> Result<u8> {
        let ids = self.lab.ids();
        if self.lab.random.below(2) == 0
            && let Some(leader) = self.lab.ensemble.current_leader()
        {
            return Ok(leader);
        }
        self.lab.random.choose(&ids).copied().context("no server")
    }

    fn victims(&mut self) -> Result<Vec<u8>> {
        let first = self.victim()?;
        let mut victims = vec![first];
        // Sometimes choose more servers, even enough to lose the quorum.
        while self.lab.random.below(3) == 0 {
            let next = self.victim()?;
            if !victims.contains(&next) {
                victims.push(next);
            }
        }
        Ok(victims)
    }

    fn kill(&mut self) -> Result<()> {
        let victims = self.victims()?;
        self.say(format!("kill {victims:?}"));
        self.count("kills");
        self.lab.kill(&victims)?;
        self.wait_at_most(2500);
        self.say(format!("start {victims:?}"));
        self.lab.ensemble.start_all()
    }

    fn restart(&mut self) -> Result<()> {
        let victim = self.victim()?;
        self.say(format!("terminate {victim}"));
        self.count("restarts");
        self.lab.terminate(victim)?;
        self.wait_at_most(500);
        self.lab.ensemble.start_all()
    }

    fn pause(&mut self) -> Result<()> {
        let victims = self.victims()?;
        self.say(format!("pause {victims:?}"));
        self.count("pauses");
        for id in &victims {
            self.lab.server(*id)?.process()?.pause()?;
        }
        self.wait_at_most(6000);
        self.say(format!("go on {victims:?}"));
        for id in &victims {
            self.lab.server(*id)?.process()?.go_on()?;
        }
        Ok(())
    }

    fn partition(&mut self) -> Result<()> {
        let victims = self.victims()?;
        self.say(format!("partition {victims:?} from the others"));
        self.count("partitions");
        self.lab.partition(&victims)?;
        self.wait_at_most(6000);
        self.say("whole again".to_owned());
        self.lab.network()?.heal()
    }

    /// Drops all packets in one direction on a few random links, for a random time.
    fn cut_links(&mut self) -> Result<()> {
        self.count("one-way cuts");
        for _ in 0..=self.lab.random.below(3) {
            let (from, to) = (self.victim()?, self.victim()?);
            if from != to {
                self.say(format!("from {from} nothing comes to {to}"));
                self.links.cut(self.lab.network()?, from, to)?;
            }
        }
        self.wait_at_most(6000);
        self.heal_links()
    }

    /// Slows the links of some servers. They stay slow during the following faults, until the links are healed.
    fn slow(&mut self) -> Result<()> {
        self.count("slow links");
        for id in self.victims()? {
            let mut random = Random::new(self.lab.random.next_u64());
            let how = self.links.slow(self.lab.network()?, id, &mut random)?;
            self.say(format!("slow {id}: {how}"));
        }
        Ok(())
    }

    fn heal_links(&mut self) -> Result<()> {
        self.say("links are good again".to_owned());
        self.links.heal(self.lab.network()?)?;
        self.lab.network()?.heal()
    }

    /// Asks the leader to transfer the leadership; it may refuse.
    fn transfer_leadership(&mut self) -> Result<()> {
        let Some(leader) = self.lab.ensemble.current_leader() else {
            return Ok(());
        };
        let server = self.lab.server(leader)?;
        if server.kind != Kind::Quorate {
            return Ok(());
        }
        let port = server.ports.admin;
        let answer = transfer(self.lab.network()?.namespace(leader), port);
        let answer = match answer {
            Ok(answer) => answer.lines().next().unwrap_or_default().to_owned(),
            Err(error) => error.to_string(),
        };
        self.count(if answer.contains(" 200 ") {
            "leadership transfers"
        } else {
            "failed leadership transfers"
        });
        self.say(format!("leadership transfer from {leader}: {answer}"));
        Ok(())
    }
}

/// Requests a leadership transfer from a thread in the server's network namespace, because only loopback clients may do so.
fn transfer(namespace: PathBuf, port: u16) -> Result<String> {
    let there = thread::spawn(move || -> Result<String> {
        let file = File::open(&namespace)?;
        linux::enter_network_namespace(&file)?;
        admin::transfer(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), None)
    });
    there.join().map_err(|_| anyhow!("the thread failed"))?
}
