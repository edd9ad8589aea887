//! Applies the rules of `trust.rs` with this server's settings, members and history.

use zk_wire::election::Notification;
use zk_wire::membership::Membership;
use zk_wire::quorum::LearnerInfo;
use zk_wire::timeline::LineageClaim;
use zk_wire::{Epoch, Sid, Zxid};

use super::Local;
use crate::io::{Output, Outputs};
use crate::status::PeerEvent;
use crate::trust::{Distrust, PeerConnection, are_unrelated};

/// Maximum number of servers that are known from signed statements: one for each id of a site.
const SITE_HOSTS_MAX: usize = 256;

impl Local {
    /// Judges the server that claims the id `sid` on `connection`.
    pub(crate) fn check_peer(&self, sid: Sid, connection: &PeerConnection) -> Result<(), Distrust> {
        let configs = self.ensemble.proposed().into_iter();
        let lines = (configs.chain([self.ensemble.committed()])).flat_map(|config| &config.servers);
        let members = lines.flat_map(|(sid, line)| {
            let addresses = line.election_addresses().into_iter();
            addresses.map(|address| (*sid, address.host))
        });
        let listed: Vec<_> = members.chain(self.site_hosts.clone()).collect();
        match connection.check(sid, self.cfg.ensemble_id, &listed) {
            Err(Distrust::Unlisted) if self.cfg.admits_unlisted => Ok(()),
            verdict => verdict,
        }
    }

    /// Records that the server `sid` at `host` has proved that it has the secret of the sites.
    pub(crate) fn record_site_server(&mut self, sid: Sid, host: String) {
        if self.site_hosts.len() < SITE_HOSTS_MAX || self.site_hosts.contains_key(&sid) {
            self.site_hosts.insert(sid, host);
        }
    }

    /// Judges the sender of the notification `n`.
    pub(crate) fn check_voter(
        &self,
        sid: Sid,
        n: &Notification,
        connection: &PeerConnection,
    ) -> Result<(), Distrust> {
        let has_data = n.sender.is_none_or(|sender| sender.last > Zxid::ZERO);
        let lineage = n.sender.and_then(|sender| sender.lineage);
        self.check_related(sid, connection, n.config.as_deref(), (has_data, lineage))
    }

    /// Judges the learner that has sent `info`. It may have dialed an address that the leader of its own ensemble has left.
    pub(crate) fn check_learner(
        &self,
        info: &LearnerInfo,
        connection: &PeerConnection,
    ) -> Result<(), Distrust> {
        let has_data = info
            .instance
            .is_none_or(|of| of.current_epoch > Some(Epoch(0)));
        let lineage = info.instance.and_then(|instance| instance.lineage);
        self.check_related(
            info.sid,
            connection,
            info.config.as_deref(),
            (has_data, lineage),
        )
    }

    /// Like `check_peer`, but also refuses a server whose `config` has other host names. Two servers that may share a history
    /// are not judged by names, because all hosts may be renamed in a rolling restart.
    fn check_related(
        &self,
        sid: Sid,
        connection: &PeerConnection,
        config: Option<&str>,
        (has_data, lineage): (bool, Option<LineageClaim>),
    ) -> Result<(), Distrust> {
        let may_share_history = match self.custody.lineage().zip(lineage) {
            Some((ours, theirs)) => ours.id == theirs.id,
            None => has_data && self.has_data(),
        };
        let is_unrelated = || {
            let theirs = config.and_then(|text| Membership::parse(text).ok());
            theirs.is_some_and(|theirs| are_unrelated(self.ensemble.committed(), &theirs))
        };
        match self.check_peer(sid, connection) {
            Ok(()) | Err(Distrust::Unlisted) if !may_share_history && is_unrelated() => {
                Err(Distrust::UnrelatedMembers)
            }
            verdict => verdict,
        }
    }

    /// Whether this server is empty, and a leader with the config `theirs` is of another ensemble. An Apache leader does not
    /// check that itself.
    pub(crate) fn is_unrelated_leader(&self, theirs: &Membership) -> bool {
        !self.has_data() && are_unrelated(self.ensemble.committed(), theirs)
    }

    fn has_data(&self) -> bool {
        self.voter_state().last > Zxid::ZERO
    }
}

/// Reports that the server `sid` on `connection` is refused, and returns the reason as text.
pub(crate) fn report_refusal(
    sid: Sid,
    connection: &PeerConnection,
    reason: Distrust,
    out: &mut Outputs,
) -> String {
    let text = format!("server {sid} {reason}");
    out.push(Output::Event(PeerEvent::PeerRefused {
        sid,
        address: connection.address,
        reason,
    }));
    text
}
