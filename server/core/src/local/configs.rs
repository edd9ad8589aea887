//! Tracks a server's proposed and committed configs, and decides whether a new config ends its role. Mirrors Apache's
//! `QuorumPeer.setLastSeenQuorumVerifier` and `QuorumPeer.processReconfig`.

use zk_wire::membership::{Membership, Role, ServerSpec};
use zk_wire::{Sid, Zxid};

use super::Local;
use super::disk::OnDurable;
use crate::config::PeerConfig;
use crate::db::{
    CONFIG_PATH, LogEntry, Recovery, config_after, config_from_tree, config_from_txn, is_dialable,
    member_without_address, with_known_addresses,
};
use crate::ensemble::{Configs, Ensemble};
use crate::io::{DiskOp, Output, Outputs};
use crate::status::PeerEvent;
use crate::time::Now;

/// Whether a server that listens at the quorum address of `old` also listens at that of `new`.
fn same_quorum_address(old: &ServerSpec, new: &ServerSpec) -> bool {
    let is_same_port = old.quorum_port == new.quorum_port;
    old.quorum_addresses() == new.quorum_addresses() || old.has_wildcard_host() && is_same_port
}

/// Whether a history that ends at `last` can contain the transaction that proposed `config`. A config's version is that
/// transaction's zxid. The exception is the initial config, to which the first leader assigns a zxid with counter 0 and
/// no transaction; it counts as part of every history.
fn is_in_history(config: &Membership, last: Zxid) -> bool {
    let proposed_at = Zxid::from_wire(config.version);
    proposed_at <= last || proposed_at.counter() == 0
}

/// Builds a starting server's view of the members from its files and its data. Also returns the version of the config in
/// the data, if the files give that config other addresses.
pub(super) fn recover_ensemble(cfg: &PeerConfig, recovery: &Recovery) -> (Ensemble, Option<i64>) {
    let mut ensemble = match &cfg.membership {
        Some(membership) => Ensemble::new(membership.clone(), cfg.sid)
            .with_unlisted_role(cfg.joining.unwrap_or(Role::Participant)),
        None => Ensemble::standalone(cfg.sid),
    };
    if let Some(listed) = cfg.membership.as_ref().filter(|_| cfg.reconfig.enabled) {
        // Recover the last proposed config. It is normally in the recovered tree. If it arrived with a leader's
        // snapshot, whose tree has only the committed config, it is in the config file instead. Ignore a config in
        // the file that is newer than the end of the log: its transaction was truncated or never acknowledged. If both
        // have the same version, the file wins: it has the addresses of the transaction.
        let last = recovery.database.last_applied();
        let in_file = cfg.proposed.clone().filter(|m| is_in_history(m, last));
        let seen = [recovery.config_after(listed), in_file];
        if let Some(seen) = seen.into_iter().flatten().max_by_key(|m| m.version) {
            ensemble.propose(seen);
        }
    }
    let stored = recovery.config().filter(|_| cfg.proposed.is_none());
    let readdressed = stored.filter(|stored| {
        let proposed = ensemble.proposed();
        proposed.is_some_and(|own| own.version == stored.version && own != stored)
    });
    (ensemble, readdressed.map(|config| config.version))
}

impl Local {
    /// Whether this server accepts configs from other servers.
    fn reconfigurable(&self) -> bool {
        self.cfg.reconfig.enabled && self.cfg.membership.is_some()
    }

    /// Writes the committed config to `/zookeeper/config`, unless that node already has it.
    ///
    /// Files without a version may be generated at each start, so the node may be the only record of a reconfiguration.
    /// It keeps that until this server serves, or a snapshot would lose it.
    pub(crate) fn update_config_node(&mut self, now: Now) {
        let committed = self.ensemble.committed();
        let is_only_record = committed.version == 0 && self.reconfigurable() && !self.serving;
        let stored = is_only_record
            .then(|| config_after(committed, &self.db, self.custody.timeline()))
            .flatten();
        let (text, version) = match stored {
            Some(stored) => (stored.to_text(), stored.version),
            None => (self.ensemble.text().to_owned(), committed.version),
        };
        let shown = self.db.node(CONFIG_PATH).and_then(|node| node.data());
        if shown == Some(text.as_bytes()) {
            return;
        }
        let before = config_from_tree(&self.db).filter(|before| before.version == version);
        self.db.set_config(&text, version, now.wall_ms);
        // A server does not start if its files and its data have different addresses for one version.
        self.snapshots.is_wanted |=
            version != 0 && before.is_some_and(|before| before.to_text() != text);
    }

    /// Replaces the placeholder and wildcard addresses in a config from another server with those that this server knows.
    /// If it has the version of the config proposed here, but another election address for this server, the local
    /// `server.N` line is kept.
    fn with_own_addresses(&self, mut next: Membership) -> Membership {
        if let Some(proposed) = self.ensemble.proposed() {
            let me = self.cfg.sid;
            if let (Some(own), Some(line)) = (proposed.servers.get(&me), next.servers.get_mut(&me))
                && proposed.version == next.version
                && is_dialable(me, own)
                && own.election_addresses() != line.election_addresses()
            {
                line.clone_from(own);
            }
            next = with_known_addresses(next, proposed);
        }
        with_known_addresses(next, self.ensemble.committed())
    }

    /// Takes the addresses that the committed config lacks from `text`, the config in another member's vote.
    pub(crate) fn learn_addresses(&mut self, text: &str, now: Now, out: &mut Outputs) {
        let committed = self.ensemble.committed();
        let known = member_without_address(committed).and_then(|_| Membership::parse(text).ok());
        let completed = known.map(|known| with_known_addresses(committed.clone(), &known));
        if let Some(completed) = completed.filter(|completed| completed != committed) {
            self.ensemble.activate(completed);
            self.publish_configs(out);
            self.update_config_node(now);
        }
    }

    /// Logs a proposal, and records the config that it proposes, if any. The files are written first: after a crash, a list
    /// without a version would otherwise override the addresses in the transaction.
    pub(crate) fn append_proposal(
        &mut self,
        entry: &LogEntry,
        after: Option<OnDurable>,
        out: &mut Outputs,
    ) {
        if let Some(next) = config_from_txn(entry) {
            self.set_proposed_config(next, out);
        }
        self.append(entry, after, out);
    }

    /// Records `next` as the last proposed config. A config that is not newer than the committed one withdraws the
    /// proposal.
    pub(crate) fn set_proposed_config(&mut self, next: Membership, out: &mut Outputs) {
        let next = self.with_own_addresses(next);
        if self.reconfigurable() && self.ensemble.propose(next) {
            self.publish_configs(out);
        }
    }

    /// Forgets a proposed config whose transaction was truncated. Otherwise, if the connection to the leader fails
    /// before NEWLEADER delivers the leader's config, this server could be elected and activate a config that is in no
    /// log.
    pub(super) fn drop_truncated_config(&mut self, last: Zxid, out: &mut Outputs) {
        let proposed = self.ensemble.proposed();
        if proposed.is_some_and(|next| !is_in_history(next, last)) {
            self.set_proposed_config(self.ensemble.committed().clone(), out);
        }
    }

    /// Reports the configs at startup. A proposed config that a crash has left on disk without its transaction is removed
    /// there too, or it would count as part of the history again once the log has passed its zxid.
    pub(crate) fn announce_configs(&mut self, out: &mut Outputs) {
        let on_disk = self.cfg.proposed.as_ref().filter(|_| self.reconfigurable());
        if on_disk.is_some_and(|next| !is_in_history(next, self.log.last())) {
            return self.publish_configs(out);
        }
        out.extend(
            self.configs()
                .map(|configs| Output::Configs(Box::new(configs))),
        );
    }

    /// The committed and proposed configs; `None` in standalone mode.
    pub(crate) fn configs(&self) -> Option<Configs> {
        self.cfg.membership.as_ref()?;
        Some(Configs {
            committed: self.ensemble.committed().clone(),
            proposed: self.ensemble.proposed().cloned(),
        })
    }

    fn publish_configs(&mut self, out: &mut Outputs) {
        let Some(configs) = self.configs() else {
            return;
        };
        out.push(Output::Configs(Box::new(configs.clone())));
        // Do not rewrite the config files if a member has no known address, or if the addresses were taken from those
        // files at startup. The config is still stored in `/zookeeper/config`.
        let newest = configs.proposed.as_ref().unwrap_or(&configs.committed);
        if member_without_address(newest).is_none()
            && self.readdressed_version != Some(newest.version)
        {
            self.submit_to_disk(DiskOp::Config(Box::new(configs)), None, out);
        }
    }

    /// Makes `next` the committed config, if it is newer. Returns true if this server must end its role, because the
    /// leader changes or because this server switches between voter and observer.
    pub(crate) fn activate_config(
        &mut self,
        next: Membership,
        designated: Option<(Sid, Zxid)>,
        now: Now,
        out: &mut Outputs,
    ) -> bool {
        if !self.reconfigurable() || next.version <= self.ensemble.version() {
            return false;
        }
        let observed = self.ensemble.is_observer();
        let next = self.with_own_addresses(next);
        let before = self.ensemble.activate(next);
        self.publish_configs(out);
        self.update_config_node(now);
        let config = self.ensemble.committed();
        out.push(Output::Event(PeerEvent::ConfigActivated {
            version: config.version,
            members: config.lines().join(","),
        }));
        if before.same_members(config) {
            return false;
        }
        let role_changes = observed != self.ensemble.is_observer();
        let Some((leader, zxid)) = designated else {
            self.election.cancel_designation();
            return role_changes || self.leader_is_gone(&before);
        };
        if self.election.vote().leader == Some(leader) {
            return role_changes;
        }
        self.election.designate_leader(leader, zxid);
        true
    }

    /// Whether the new config removed the leader, left it without a vote, or changed its quorum address.
    fn leader_is_gone(&self, before: &Membership) -> bool {
        let Some(leader) = self.election.vote().leader else {
            return false;
        };
        let now = self.ensemble.committed();
        let voter = |m: &Membership| m.voters().any(|sid| sid == leader);
        match (before.servers.get(&leader), now.servers.get(&leader)) {
            (Some(old), Some(new)) if voter(before) && voter(now) => !same_quorum_address(old, new),
            // A leader that becomes a voter only with the new config was elected to commit that config, so it stays
            // leader.
            (_, Some(_)) => voter(before) || !voter(now),
            _ => true,
        }
    }

    /// Chooses the leader for the config `next`: this server if it remains a voter at the same address, otherwise the
    /// voter of `next` that has acknowledged the highest zxid. Mirrors Apache's `Leader.getDesignatedLeader`.
    pub(crate) fn choose_next_leader(
        &self,
        next: &Membership,
        acked: impl Iterator<Item = (Sid, Zxid)>,
    ) -> Sid {
        let me = self.cfg.sid;
        let votes = |sid: Sid| next.voters().any(|voter| voter == sid);
        let own = self.ensemble.committed().servers.get(&me);
        let stays = match (own, next.servers.get(&me)) {
            (Some(old), Some(new)) => votes(me) && same_quorum_address(old, new),
            _ => false,
        };
        if stays {
            return me;
        }
        let candidates = acked.filter(|(sid, _)| *sid != me && votes(*sid));
        let most = candidates.max_by_key(|(sid, zxid)| (*zxid, std::cmp::Reverse(*sid)));
        most.map_or(me, |(sid, _)| sid)
    }
}
