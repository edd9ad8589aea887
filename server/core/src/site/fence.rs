//! The state machine that keeps a server from serving, based on the statements of the other servers.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use zk_wire::{Sid, Zxid};

use super::standing::{RegistryView, Relation, Standing};
use crate::config::PeerConfig;
use crate::db::Recovery;
use crate::status::Blocker;
use crate::time::Mono;

/// Maximum number of servers whose findings are kept: one for each id of a site.
const FINDINGS_MAX: usize = 256;

/// The result of a shell's exchange with the servers of all sites.
#[derive(Debug)]
pub enum SiteInput {
    /// Another server has described itself.
    Statement {
        /// The other server's statement.
        other: Box<Standing>,
        /// The other server's host.
        host: String,
        /// Whether the statement is signed with this server's secret.
        is_signed: bool,
        /// This server's copy of the registry.
        registry: RegistryView,
    },
    /// A server of another site has refused the call without a statement.
    Unanswered(Sid),
    /// A server of each other site has given a statement since the start.
    AllAnswered,
    /// A person confirms that no site was promoted which has not answered.
    NoPromotion,
}

/// An action that the server must take because of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Restart with the other server's config, which a forced recovery has produced.
    Superseded,
    /// Restart with the other server's config, after a missed reconfiguration.
    Outdated,
}

/// The meaning of another server's last statement for a server that is about to take a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// It serves on this server's side.
    Ally,
    /// It serves without this server's fork.
    Rival,
    /// It may have continued the history without this server.
    Suspect,
    /// It has given no statement.
    Unanswered,
    /// It serves and prevails over this server, but its statement is not signed.
    UnverifiedSuccessor,
}

#[derive(Debug)]
enum State {
    /// The server takes no role until the round has ended and no finding objects.
    Comparing {
        /// `None` once the round has ended.
        round_ends: Option<Mono>,
        findings: BTreeMap<Sid, Finding>,
    },
    Open,
    Yielded,
    /// The server is about to restart with another config.
    Superseded,
}

/// Decides whether a server of a site may take a role. Outside a site, it always may.
#[derive(Debug)]
pub(crate) struct Fence {
    state: State,
    /// The interval between the shell's rounds, in ms.
    round_ms: u64,
    /// Whether this process has served. As a voter, it then does not yield while its side holds an election.
    pub(crate) has_served: bool,
    /// The sites that must answer before this process first takes a role, each as the list of its servers.
    awaited: Vec<Vec<Sid>>,
    /// The own config version with which this server was first found to be behind, and the time.
    behind: Option<(i64, Mono)>,
}

impl Fence {
    /// Creates the fence of a starting server. A yield lasts until the server has the config of a later forced recovery.
    pub(crate) fn at_start(cfg: &PeerConfig, recovery: &Recovery, now: Mono) -> Self {
        let config = cfg.membership.as_ref().filter(|m| !m.servers.is_empty());
        let version = Zxid::from_wire(config.map_or(0, |config| config.version));
        let lasts = |yielded| version <= yielded || version.epoch() <= recovery.current_epoch;
        let has_yielded = recovery.timeline.yielded.is_some_and(lasts);
        Self::new(config.and(cfg.site_round_ms), has_yielded, now)
    }

    /// `round_ms` is `None` if the server has nothing to compare.
    fn new(round_ms: Option<u64>, has_yielded: bool, now: Mono) -> Self {
        let mut fence = Self {
            state: State::Open,
            round_ms: round_ms.unwrap_or(0),
            has_served: false,
            awaited: Vec::new(),
            behind: None,
        };
        match round_ms {
            Some(_) if has_yielded => fence.state = State::Yielded,
            Some(_) => fence.begin_round(now),
            None => {}
        }
        fence
    }

    /// Begins the first round again, because no statement could arrive before the server started.
    pub(crate) fn start(&mut self, now: Mono) {
        if matches!(self.state, State::Comparing { .. }) {
            self.begin_round(now);
        }
    }

    /// Makes the first round last until a server of each of `sites` has answered, or this server's side serves.
    pub(crate) fn await_sites(&mut self, sites: Vec<Vec<Sid>>) {
        self.awaited = sites;
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, State::Open)
    }

    pub(crate) fn has_yielded(&self) -> bool {
        matches!(self.state, State::Yielded)
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        match self.state {
            State::Comparing { round_ends, .. } => round_ends,
            State::Open | State::Yielded | State::Superseded => None,
        }
    }

    pub(crate) fn blocker(&self) -> Option<Blocker> {
        match &self.state {
            State::Comparing {
                round_ends: None,
                findings,
            } => match objection(findings) {
                Some(other) => Some(Blocker::AwaitingSite { other }),
                None => (self.awaited.iter().flatten().next())
                    .map(|&other| Blocker::SilentSite { other }),
            },
            State::Yielded => Some(Blocker::Yielded),
            State::Comparing { .. } | State::Open | State::Superseded => None,
        }
    }

    /// Waits for statements, a little longer than the interval at which each server is asked.
    fn begin_round(&mut self, now: Mono) {
        self.state = State::Comparing {
            round_ends: Some(now.plus(self.round_ms * 3 / 2)),
            findings: BTreeMap::new(),
        };
    }

    fn record(&mut self, sid: Sid, finding: Option<Finding>) {
        if let State::Comparing { findings, .. } = &mut self.state {
            findings.remove(&sid);
            let finding = finding.filter(|_| findings.len() < FINDINGS_MAX);
            findings.extend(finding.map(|finding| (sid, finding)));
        }
    }

    pub(crate) fn unanswered(&mut self, sid: Sid) {
        if let State::Comparing { findings, .. } = &self.state
            && !findings.contains_key(&sid)
        {
            self.record(sid, Some(Finding::Unanswered));
        }
    }

    pub(crate) fn all_answered(&mut self) {
        if let State::Comparing {
            round_ends,
            findings,
        } = &mut self.state
        {
            *round_ends = None;
            findings.retain(|_, finding| *finding != Finding::Unanswered);
        }
    }

    /// Draws the conclusion of a round that has ended. Call this after each input, and at the deadline.
    pub(crate) fn advance(&mut self, now: Mono) {
        let State::Comparing {
            round_ends,
            findings,
        } = &mut self.state
        else {
            return;
        };
        round_ends.take_if(|at| *at <= now);
        if round_ends.is_some() {
            return;
        }
        let has = |wanted| findings.values().any(|finding| *finding == wanted);
        if has(Finding::Rival) && !has(Finding::Ally) {
            self.state = State::Yielded;
        } else if objection(findings).is_none() && (self.awaited.is_empty() || has(Finding::Ally)) {
            self.awaited.clear();
            self.state = State::Open;
        }
    }

    /// Judges the statement `other`. `awaits_config` says whether a leader may still deliver the other's config.
    pub(crate) fn judge(
        &mut self,
        (own, other): (&Standing, &Standing),
        is_signed: bool,
        awaits_config: bool,
        now: Mono,
    ) -> Option<Effect> {
        self.record(other.sid, None);
        let has_configs = !own.config.servers.is_empty() && !other.config.servers.is_empty();
        let is_trusted = own.identity.trusts(&other.identity);
        // A stranger may have the address of the site, and an empty server knows nothing of a promotion.
        if has_configs && (is_signed || is_trusted) {
            self.awaited.retain(|site| !site.contains(&other.sid));
        }
        let is_relevant = has_configs && !other.has_yielded && is_trusted;
        if !is_relevant || matches!(self.state, State::Superseded) {
            return None;
        }
        let relation = own.identity.relation(&other.identity);
        match own.compare_forks(other, relation) {
            _ if other.is_removed_by(own) => None,
            Ordering::Less | Ordering::Equal if own.is_stranded_beside(other) => {
                self.meet_predecessor((own, other), is_signed, now);
                None
            }
            Ordering::Less => self.meet_successor((own, other), relation, is_signed, now),
            Ordering::Greater => {
                self.meet_predecessor((own, other), is_signed, now);
                None
            }
            Ordering::Equal if is_signed => {
                self.meet_own_side(other, now);
                let is_proven = relation != Relation::SameLineage || other.has_joined_config();
                let is_newer = is_proven && other.config.version > own.config.version;
                (is_newer && self.stays_behind(own, awaits_config, now)).then_some(Effect::Outdated)
            }
            Ordering::Equal => None,
        }
    }

    /// Handles a server of this server's side. If that side serves, a yield is reconsidered in a new round.
    fn meet_own_side(&mut self, other: &Standing, now: Mono) {
        if other.serves && self.has_yielded() {
            self.begin_round(now);
        }
        self.record(other.sid, other.serves.then_some(Finding::Ally));
    }

    /// Handles a server with a later fork.
    fn meet_successor(
        &mut self,
        (own, other): (&Standing, &Standing),
        relation: Relation,
        is_signed: bool,
        now: Mono,
    ) -> Option<Effect> {
        let is_newer = other.config.version > own.config.version;
        if !is_newer && own.fork_unknown_to(other, relation).is_none() {
            // This server has the fork's config already, and its leader has the history.
            if is_signed {
                self.meet_own_side(other, now);
            }
            return None;
        }
        match (other.serves, is_signed) {
            (false, _) => self.record(other.sid, other.votes().then_some(Finding::Suspect)),
            (true, false) => self.close(other.sid, Finding::UnverifiedSuccessor, now),
            (true, true) if is_newer => {
                self.state = State::Superseded;
                return Some(Effect::Superseded);
            }
            (true, true) => self.state = State::Yielded,
        }
        None
    }

    /// Handles a server that lacks this server's fork, or the config of that fork.
    fn meet_predecessor(
        &mut self,
        (own, other): (&Standing, &Standing),
        is_signed: bool,
        now: Mono,
    ) {
        match (other.serves, own.is_removed_by(other), is_signed) {
            (false, ..) => {
                let is_contested = other.votes() && other.has_continued_beside(own);
                self.record(other.sid, is_contested.then_some(Finding::Suspect));
            }
            (true, true, true) => self.state = State::Yielded,
            (true, true, false) => self.close(other.sid, Finding::UnverifiedSuccessor, now),
            (true, false, _) if own.serves || self.has_served && own.votes() => {}
            (true, false, true) => self.close(other.sid, Finding::Rival, now),
            (true, false, false) => self.close(other.sid, Finding::Suspect, now),
        }
    }

    /// Records a finding that also ends a role.
    fn close(&mut self, sid: Sid, finding: Finding, now: Mono) {
        if self.is_open() {
            self.begin_round(now);
        }
        self.record(sid, Some(finding));
    }

    /// Whether this server has been behind in two rounds. A newer config is normal for a moment after each
    /// reconfiguration, and the leader delivers it.
    fn stays_behind(&mut self, own: &Standing, awaits_config: bool, now: Mono) -> bool {
        let version = own.config.version;
        self.behind
            .take_if(|(behind, _)| awaits_config || *behind != version);
        if awaits_config {
            return false;
        }
        let (_, since) = *self.behind.get_or_insert((version, now));
        since.plus(self.round_ms * 3 / 4) <= now
    }
}

/// Returns a server whose finding keeps this one from taking a role. An ally that serves is evidence enough against a
/// mere suspicion.
fn objection(findings: &BTreeMap<Sid, Finding>) -> Option<Sid> {
    let has_ally = findings.values().any(|finding| *finding == Finding::Ally);
    let objects = |finding: Finding| match finding {
        Finding::Ally => false,
        Finding::Rival | Finding::Suspect | Finding::Unanswered => !has_ally,
        Finding::UnverifiedSuccessor => true,
    };
    let mut findings = findings.iter();
    findings.find_map(|(sid, finding)| objects(*finding).then_some(*sid))
}

#[cfg(test)]
mod tests;
