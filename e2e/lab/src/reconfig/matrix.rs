//! Runs one pass through the reconfiguration matrix.

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::{Client, Kind, Server, Settings, ports};
use quorate_testkit::progress::Progress;
use zk_wire::client::request::ReconfigRequest;

use super::Summary;
use crate::lab::members::{
    Config, LIMIT, Members, NO_QUORUM, RECONFIG_SETTINGS, ReconfigMode, SETTLE, change_members,
    code, moving, reconfigure, request, settled, start_joiner,
};
use crate::lab::{Lab, Mix};

/// Upper bounds, in microseconds, for the delay between a `reconfig` request and the kill of the leader. After a short delay the
/// change is only proposed, and after a long one it is committed.
const DEATHS_MAX_US: [usize; 3] = [1_000, 5_000, 30_000];

/// Pause of each writer after a write.
const PAUSE: Duration = Duration::from_millis(4);

/// Number of acknowledged writes to wait for after each change.
const WRITES_AFTER_CHANGE: u64 = 50;

/// The BadVersion error: the request's config version is not the current one.
const BAD_VERSION: i32 = -103;

/// A second loopback address, for address changes.
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The port of a server that a reconfiguration changes.
#[derive(Debug, Clone, Copy)]
enum Port {
    Client,
    Quorum,
    Election,
}

struct Matrix<'a> {
    progress: &'a Progress,
    settings: Settings,
    lab: &'a mut Lab,
    /// Whether the leader is killed in each step.
    loses: bool,
    members: Members,
    version: i64,
    summary: Summary,
}

/// Runs all steps of the reconfiguration matrix once. If `loses` is set, the leader is killed during each change.
///
/// # Errors
/// See [`super::run`].
pub(super) fn run(
    progress: &Progress,
    mix: &Mix,
    loses: bool,
    short: bool,
    seed: u64,
) -> Result<Summary> {
    let how = if loses { ", losing leaders" } else { "" };
    progress.say(format!("matrix of {mix}{how}"));
    let extra = RECONFIG_SETTINGS.into_iter().chain(["snapCount=500"]);
    let settings = Settings {
        extra: extra.map(str::to_owned).collect(),
        in_memory: true,
        ..Settings::default()
    };
    Lab::on_loopback(&mix.voters, &settings, seed)?.run(|lab| {
        let first = lab.server(1)?;
        let line = first.whole_line();
        start_joiner(first, &settings, &Members::new())?;
        lab.start_load(PAUSE)?;
        let mut matrix = Matrix {
            progress,
            settings,
            lab,
            loses,
            members: Members::from([(1, line)]),
            version: 0,
            summary: Summary::default(),
        };
        matrix.play(short)?;
        Ok(matrix.summary)
    })
}

impl Matrix<'_> {
    fn play(&mut self, short: bool) -> Result<()> {
        self.refuse_absent()?;
        self.join("one becomes three", &[2, 3])?;
        self.refuse_versions()?;
        self.join("a fourth joins", &[4])?;
        self.join_as_observer(5)?;
        self.swap_roles()?;
        self.demote_leader()?;
        if !short {
            self.move_ports("a follower's", false)?;
        }
        self.move_ports("the leader's", true)?;
        self.move_host()?;
        self.remove_leader()?;
        self.restart()?;
        self.shrink()
    }

    fn join(&mut self, what: &str, ids: &[u8]) -> Result<()> {
        let mut after = self.members.clone();
        for id in ids {
            after.insert(*id, self.server(*id)?.whole_line());
        }
        self.change(what, after, ReconfigMode::Incremental)
    }

    /// Checks that a single server refuses to add a voter that is not running, because the new membership would have no quorum.
    fn refuse_absent(&mut self) -> Result<()> {
        let mut after = self.members.clone();
        after.insert(2, self.server(2)?.whole_line());
        let asked = request(&self.members, &after, ReconfigMode::Incremental, -1);
        let answer = self.ask(1, asked);
        let refused = answer.as_ref().err().and_then(code);
        ensure!(refused == Some(NO_QUORUM), "an absent member: {answer:?}");
        Ok(())
    }

    /// Checks that a `reconfig` with a wrong config version fails with `BadVersion`, and changes nothing.
    fn refuse_versions(&mut self) -> Result<()> {
        let mut after = self.members.clone();
        after.remove(&2);
        for version in [self.version + 1, self.version - 1, 0] {
            let asked = request(&self.members, &after, ReconfigMode::Incremental, version);
            let id = self.anyone(&[])?;
            let answer = self.ask(id, asked);
            let refused = answer.as_ref().err().and_then(code);
            ensure!(
                refused == Some(BAD_VERSION),
                "version {version:x}: {answer:?}"
            );
        }
        let now = self.config(&[])?;
        ensure!(now.members == self.members, "refused, and done: {now:?}");
        Ok(())
    }

    fn join_as_observer(&mut self, id: u8) -> Result<()> {
        self.server(id)?.observer = true;
        self.join("a fifth joins without a vote", &[id])?;
        self.server(id)?.observer = false;
        self.join("it gets a vote", &[id])
    }

    /// Demotes a follower to an observer, swaps its role with another follower, and makes all servers voters again.
    fn swap_roles(&mut self) -> Result<()> {
        let followers = self.followers()?;
        let [first, second, ..] = followers.as_slice() else {
            bail!("too few followers: {followers:?}");
        };
        self.server(*first)?.observer = true;
        self.join("a follower becomes an observer", &[*first])?;
        self.server(*first)?.observer = false;
        self.server(*second)?.observer = true;
        self.join("an observer and a follower swap roles", &[*first, *second])?;
        self.server(*second)?.observer = false;
        self.join("all have votes again", &[*second])
    }

    fn demote_leader(&mut self) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        self.server(leader)?.observer = true;
        self.join("the leader becomes an observer", &[leader])?;
        self.server(leader)?.observer = false;
        self.join("it gets its vote back", &[leader])
    }

    fn move_ports(&mut self, whose: &str, leads: bool) -> Result<()> {
        for port in [Port::Client, Port::Quorum, Port::Election] {
            let leader = self.lab.ensemble.leader()?;
            let id = if leads {
                leader
            } else {
                *self.followers()?.first().context("no follower")?
            };
            let free = ports::free()?;
            let before = {
                let Ports {
                    client,
                    quorum,
                    election,
                    ..
                } = &mut self.server(id)?.ports;
                let place = match port {
                    Port::Client => client,
                    Port::Quorum => quorum,
                    Port::Election => election,
                };
                std::mem::replace(place, free)
            };
            self.move_one(&format!("{whose} {port:?} port changes"), id, leader)?;
            // Restore the original client port, because the writers know only that port.
            if let Port::Client = port {
                let leader = self.lab.ensemble.leader()?;
                self.server(id)?.ports.client = before;
                self.move_one(&format!("{whose} {port:?} port changes back"), id, leader)?;
            }
        }
        Ok(())
    }

    /// Moves a follower and then the leader to another IP address, and then moves both back in one change.
    fn move_host(&mut self) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let follower = *self.followers()?.first().context("no follower")?;
        self.server(follower)?.move_to(ELSEWHERE);
        self.move_one("a follower's address changes", follower, leader)?;
        let leader = self.lab.ensemble.leader()?;
        self.server(leader)?.move_to(ELSEWHERE);
        self.move_one("the leader's address changes", leader, leader)?;
        let leads = self.lab.ensemble.leader()?;
        let mut after = self.members.clone();
        for id in [leader, follower] {
            let server = self.server(id)?;
            server.move_to(Ipv4Addr::LOCALHOST);
            after.insert(id, server.whole_line());
        }
        self.change_led("both move back", after, ReconfigMode::Incremental, leads)
    }

    fn move_one(&mut self, what: &str, id: u8, leader: u8) -> Result<()> {
        let mut after = self.members.clone();
        after.insert(id, self.server(id)?.whole_line());
        self.change_led(what, after, ReconfigMode::Incremental, leader)
    }

    fn remove_leader(&mut self) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let mut after = self.members.clone();
        after.remove(&leader);
        self.change("the leader is removed", after, ReconfigMode::Incremental)?;
        self.join("it joins again with an empty disk", &[leader])
    }

    /// Kills and restarts all members, which must form the same ensemble again from their dynamic config files.
    fn restart(&mut self) -> Result<()> {
        let ids: Vec<u8> = self.members.keys().copied().collect();
        self.lab.kill(&ids)?;
        for id in &ids {
            self.server(*id)?.start()?;
        }
        let members = self.members.clone();
        self.settled(&members)
            .context("after a restart of all members")
    }

    fn shrink(&mut self) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        let mut followers = self.followers()?;
        let gone = followers.split_off(followers.len().saturating_sub(2));
        let mut after = self.members.clone();
        after.retain(|id, _| !gone.contains(id));
        self.change("five become three", after, ReconfigMode::Whole)?;

        let acknowledged = self.lab.check().context("three members")?;
        self.summary.nodes = acknowledged.nodes();

        // Shrink the ensemble to one of the followers, so that the reconfiguration also removes the leader.
        let last = followers.first().copied().unwrap_or(leader);
        let mut after = self.members.clone();
        after.retain(|id, _| *id == last);
        self.change("three become one", after, ReconfigMode::Incremental)?;
        self.restart()?;
        acknowledged.check(self.server(last)?.client_address())
    }

    fn change(&mut self, what: &str, after: Members, mode: ReconfigMode) -> Result<()> {
        let leader = self.lab.ensemble.leader()?;
        self.change_led(what, after, mode, leader)
    }

    /// Changes the membership to `after`, and checks that all members apply it and that writes continue.
    /// `leader` is the current leader.
    fn change_led(
        &mut self,
        what: &str,
        after: Members,
        mode: ReconfigMode,
        leader: u8,
    ) -> Result<()> {
        let began = Instant::now();
        let joiners: Vec<u8> = after
            .keys()
            .filter(|id| !self.members.contains_key(id))
            .copied()
            .collect();
        for id in &joiners {
            start_joiner(self.lab.server(*id)?, &self.settings, &self.members)
                .with_context(|| format!("{what}: server {id} comes"))?;
        }
        let kind = self.server(leader)?.kind;
        self.change_members(&after, mode, leader)
            .with_context(|| format!("{what}: {} leads, server {leader}", kind.name()))?;
        self.settled(&after)
            .with_context(|| format!("{what}: {} led, server {leader}", kind.name()))?;
        let gone: Vec<u8> = self.members.keys().copied().collect();
        for id in gone.into_iter().filter(|id| !after.contains_key(id)) {
            self.lab.terminate(id)?;
        }
        self.members = after;
        self.check_writes().with_context(|| what.to_owned())?;
        self.summary.changes += 1;
        let [apache, quorate] = &mut self.summary.led;
        *(if kind == Kind::Apache {
            apache
        } else {
            quorate
        }) += 1;
        self.progress.say(format!(
            "{what} ({} led): {:.1} s",
            kind.name(),
            began.elapsed().as_secs_f32()
        ));
        Ok(())
    }

    /// Retries `reconfig` until the membership is `after`. In rounds with leader kills, the leader is
    /// killed during the first attempt.
    fn change_members(&mut self, after: &Members, mode: ReconfigMode, leader: u8) -> Result<()> {
        if self.loses {
            let asked = request(&self.members, after, mode, -1);
            let address = {
                let id = self.anyone(&moving(&self.members, after))?;
                self.server(id)?.client_address()
            };
            let ask = thread::spawn(move || reconfigure(address, asked));
            let latest = *self.lab.random.choose(&DEATHS_MAX_US).unwrap_or(&0);
            let micros = u64::try_from(self.lab.random.below(latest))?;
            thread::sleep(Duration::from_micros(micros));
            self.lab.kill(&[leader])?;
            self.server(leader)?.start()?;
            self.summary.losses += 1;
            // Ignore the result: the leader may have been killed before or after it committed the change.
            drop(ask.join());
        }
        let asked = change_members(self.lab, &self.members, after, mode)?;
        self.summary.survived += u32::from(self.loses && asked == 0);
        Ok(())
    }

    fn settled(&mut self, after: &Members) -> Result<()> {
        let version = settled(&mut self.lab.ensemble, after)?;
        ensure!(
            version >= self.version,
            "version {version:x} after {:x}",
            self.version
        );
        self.version = version;
        Ok(())
    }

    fn check_writes(&mut self) -> Result<()> {
        if let Some(load) = self.lab.load() {
            return load.wait_progress(WRITES_AFTER_CHANGE, SETTLE);
        }
        let path = format!("/after-{}", self.summary.changes);
        let id = self.anyone(&[])?;
        let mut client = Client::connect(self.server(id)?.client_address(), LIMIT)?;
        client.create(&path, b"", PERSISTENT)?;
        client.close()?;
        Ok(())
    }

    fn config(&mut self, moving: &[u8]) -> Result<Config> {
        let id = self.anyone(moving)?;
        let mut client = Client::connect(self.server(id)?.client_address(), LIMIT)?;
        Config::read(&mut client).with_context(|| format!("server {id}"))
    }

    fn ask(&mut self, id: u8, change: ReconfigRequest) -> Result<()> {
        reconfigure(self.server(id)?.client_address(), change)
    }

    /// Returns a random member that is not in `except`.
    fn anyone(&mut self, except: &[u8]) -> Result<u8> {
        let mut ids: Vec<u8> = self.members.keys().copied().collect();
        ids.retain(|id| !except.contains(id));
        self.lab
            .random
            .choose(&ids)
            .copied()
            .context("nobody to ask")
    }

    fn followers(&mut self) -> Result<Vec<u8>> {
        let leader = self.lab.ensemble.leader()?;
        let ids = self.members.keys().copied();
        Ok(ids.filter(|id| *id != leader).collect())
    }

    fn server(&mut self, id: u8) -> Result<&mut Server> {
        self.lab.server(id)
    }
}
