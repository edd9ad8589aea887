//! Carries the status messages (statements) between the servers of the sites, as the module `site` of `quorate-server` does.

use std::collections::{BTreeMap, BTreeSet};

use zk_core::Input;
use zk_core::site::{Joiner, SeedView, SiteInput, Standing};
use zk_wire::Sid;
use zk_wire::membership::Membership;

use super::{SITES, Sites, all_servers, site_of};
use crate::invariants::CheckResult;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::server::settings::{SITE_ROUND_MS, write_committed};

/// The state of the periodic status exchange of one server process.
#[derive(Debug, Default)]
struct Rounds {
    incarnation: u64,
    next_at: Us,
    /// The sites that have answered a status message since this process started, or `None` once all sites have.
    answered: Option<BTreeSet<usize>>,
}

#[derive(Debug)]
struct Message {
    arrives: Us,
    to: (u8, u64),
    /// The sender's status, and whether its signature is valid. `None` tells the receiver that every site has now answered it.
    statement: Option<(Standing, bool)>,
}

#[derive(Debug, Default)]
pub(super) struct Exchange {
    rounds: BTreeMap<u8, Rounds>,
    in_flight: Vec<Message>,
}

impl Sites<'_> {
    pub(super) fn exchange_statements(&mut self) -> CheckResult {
        let now = self.now();
        for sid in self.world.cx.up.clone() {
            let incarnation = self.incarnation(sid);
            let rounds = self.exchange.rounds.entry(sid).or_default();
            if rounds.incarnation != incarnation {
                *rounds = Rounds {
                    incarnation,
                    next_at: now,
                    answered: Some([site_of(sid)].into()),
                };
                self.await_sites(sid);
            }
            let rounds = self.exchange.rounds.entry(sid).or_default();
            if rounds.next_at <= now {
                rounds.next_at = now + SITE_ROUND_MS * 1_000;
                self.run_round(sid);
            }
        }
        let in_flight = self.exchange.in_flight.extract_if(.., |m| m.arrives <= now);
        for message in in_flight.collect::<Vec<_>>() {
            self.deliver(message)?;
        }
        for (sid, config) in std::mem::take(&mut self.world.cx.newer_configs) {
            self.restart_with(sid, &config);
        }
        Ok(())
    }

    /// Tells the starting server `sid` the registered sites.
    fn await_sites(&mut self, sid: u8) {
        let registered = SITES.iter().filter(|_| self.registry(sid).id.is_some());
        let sites = registered.map(|site| site.iter().map(|id| Sid((*id).into())).collect());
        let (sites, rejoined) = (sites.collect(), self.rejoined.entry(sid).or_default());
        let server = self.world.servers.get_mut(&sid);
        if let Some(process) = server.and_then(|server| server.process.as_mut()) {
            process.peer.await_sites(sites, rejoined, None);
        }
        self.record_start(sid);
    }

    fn incarnation(&self, sid: u8) -> u64 {
        self.world.servers.get(&sid).map_or(0, |s| s.incarnation)
    }

    /// Lets server `sid` exchange status messages with all reachable servers. A server without a config tries to join their
    /// ensemble instead.
    fn run_round(&mut self, sid: u8) {
        let Some(own) = self.standing(sid) else {
            return;
        };
        let reachable = all_servers().filter(|to| *to != sid && self.are_connected(sid, *to));
        let secret = |sid| self.secrets.get(site_of(sid));
        let answers: Vec<_> = reachable
            .filter_map(|to| Some((to, self.standing(to)?, secret(to) == secret(sid))))
            .filter(|(_, other, _)| !other.config.servers.is_empty())
            .collect();
        if own.config.servers.is_empty() {
            let signed = answers.into_iter().filter(|(_, _, is_signed)| *is_signed);
            return self.join(sid, signed.map(|(_, other, _)| other));
        }
        let arrives = self.now() + self.world.operation_dice.below(40_000) as Us;
        let rounds = self.exchange.rounds.entry(sid).or_default();
        let has_all = rounds.answered.take_if(|sites| {
            sites.extend(answers.iter().map(|(to, ..)| site_of(*to)));
            sites.len() == SITES.len()
        });
        let mut messages = Vec::new();
        for (to, other, is_signed) in answers {
            messages.extend(is_signed.then(|| (to, Some((own.clone(), true)))));
            messages.push((sid, Some((other, is_signed))));
        }
        messages.extend(has_all.map(|_| (sid, None)));
        for (to, statement) in messages {
            let to = (to, self.incarnation(to));
            self.exchange.in_flight.push(Message {
                arrives,
                to,
                statement,
            });
        }
    }

    fn deliver(&mut self, Message { to, statement, .. }: Message) -> CheckResult {
        if let (Some((other, true)), Some(own)) = (&statement, self.standing(to.0)) {
            self.rejoined.entry(to.0).or_default().record(&own, other);
        }
        let input = statement.map_or(SiteInput::AllAnswered, |(other, is_signed)| {
            SiteInput::Statement {
                host: format!("s{}", other.sid),
                other: Box::new(other),
                is_signed,
                registry: self.registry(to.0),
            }
        });
        let server = self.world.servers.get_mut(&to.0);
        let Some(server) = server.filter(|server| server.is_running(to.1)) else {
            return Ok(());
        };
        server.run(&mut self.world.cx, |peer, now, out| {
            peer.handle(now, Input::Site(input), out);
        })
    }

    fn join(&mut self, sid: u8, seeds: impl Iterator<Item = Standing>) {
        let view = |seed: Standing| SeedView {
            host: format!("s{}", seed.sid),
            config: seed.config,
            serves: seed.serves,
            identity: seed.identity,
            owner: None,
        };
        let views: Vec<_> = seeds.filter(|seed| !seed.has_yielded).map(view).collect();
        let host = format!("s{sid}");
        let joiner = Joiner {
            sid: Sid(sid.into()),
            hosts: [&host, &host],
            multi_address: false,
        };
        if let Ok((config, source)) = joiner.choose(&views) {
            let source = source.and_then(|index| views.get(index));
            (self.registries).extend(source.map(|view| (sid, view.identity.registry.clone())));
            self.restart_with(sid, &config);
        }
    }

    /// Restarts server `sid` with `config` as its committed one.
    pub(super) fn restart_with(&mut self, sid: u8, config: &Membership) {
        self.world.crash(sid, Crash::Process, Some(20_000));
        if let Some(server) = self.world.servers.get(&sid) {
            write_committed(&server.fs, config);
        }
    }
}
