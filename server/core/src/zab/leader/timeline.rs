//! Chooses the timeline of a leadership, keeps it current, and sends it to the learners.

use zk_wire::Epoch;
use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::timeline::{LeaderHistory, Timeline};

use super::Leading;
use super::link::Link;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::log::Log;
use crate::status::Phase;
use crate::zab::capabilities::Capabilities;

impl Leading {
    /// Records the lineage of a new learner, and describes this leader's history to it if the epoch is chosen. That
    /// precedes any rejection, so that a learner of another ensemble can report the real cause.
    pub(super) fn record_timeline(
        &mut self,
        id: LinkId,
        info: &LearnerInfo,
        local: &Local,
        out: &mut Outputs,
    ) {
        if let Some(link) = self.links.get_mut(&id) {
            // The other capabilities apply only once the learner is admitted.
            link.capabilities.quorate = Capabilities::are_both_quorate(info, &local.cfg);
            link.lineage = info.instance.and_then(|instance| instance.lineage);
        }
        if self.epoch().is_some() {
            self.send_history(id, &local.log, out);
        }
    }

    /// Describes this leader's history to a learner that supports timelines.
    pub(super) fn send_history(&mut self, id: LinkId, log: &Log, out: &mut Outputs) {
        let is_elected = self.phase() != Phase::Discovery;
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.has_outdated_timeline = false;
        if link.capabilities.quorate {
            let packet = Packet::History(Box::new(LeaderHistory {
                timeline: self.timeline.clone(),
                last: log.last(),
                is_elected,
            }));
            out.push(Output::ToLink { link: id, packet });
        }
    }

    /// Records what the synchronized learners have established, and sends a changed timeline to each once it serves:
    ///
    /// - A voter is no longer new.
    /// - A lineage is confirmed once a quorum has stored it, which Apache servers do not.
    /// - A voter has gained or lost Keeper's extensions.
    pub(super) fn update_timeline(&mut self, local: &mut Local, out: &mut Outputs) {
        if self.stage.broadcast().is_none() {
            return;
        }
        let serving = |counts: fn(&Link) -> bool| {
            let links = self
                .links
                .values()
                .filter(move |link| link.is_serving() && counts(link));
            links.filter_map(|link| link.sid).chain([self.me])
        };
        let mut timeline = self.timeline.clone();
        let is_voter = |sid: &_| local.ensemble.is_committed_voter(*sid);
        timeline.voters.extend(serving(|_| true).filter(is_voter));
        timeline.keeper_voters = local.keeper_voters();
        if let Some(lineage) = &mut timeline.lineage
            && local
                .ensemble
                .is_quorum(serving(|link| link.capabilities.quorate))
        {
            lineage.confirmed.get_or_insert(timeline.epoch);
        }
        if timeline != self.timeline && !local.cfg.like_apache {
            local.store_timeline(timeline.clone(), out);
            self.timeline = timeline;
            for link in self.links.values_mut() {
                link.has_outdated_timeline = true;
            }
        }
        for id in self.links_where(|_, link| link.is_serving() && link.has_outdated_timeline) {
            self.send_history(id, &local.log, out);
        }
    }

    /// Builds the timeline for `epoch` from this server's own, and from the lineages of the connected voters.
    pub(super) fn choose_timeline(&self, epoch: Epoch, local: &Local) -> Timeline {
        let voters = || {
            self.links.values().filter(|link| {
                link.capabilities.quorate
                    && link.sid.is_some_and(|sid| local.ensemble.is_voter(sid))
            })
        };
        let inherited = voters()
            .filter_map(|link| link.lineage)
            .find(|claim| claim.is_final);
        let confirms = local
            .ensemble
            .is_quorum(voters().filter_map(|link| link.sid).chain([self.me]));
        local.next_timeline(epoch, inherited.map(|claim| claim.id), confirms)
    }
}
