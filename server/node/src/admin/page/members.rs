//! The member list and the ensemble health for the web UI.
//!
//! The list has all servers of the committed and proposed configs, plus any other learners connected to the leader.
//! Only the leader knows whether other members are in sync.

use std::collections::{BTreeMap, BTreeSet};

use quorate_admin::status::SynchronizationPage;
use quorate_observability::election::synchronization_page;
use quorate_settings::Zones;
use serde::Serialize;
use zk_core::Mono;
use zk_core::status::LearnerStatus;
use zk_wire::Sid;
use zk_wire::membership::{HostPort, Membership, ServerSpec};

use super::names;

/// The state of an ensemble member, as seen by the server that serves the web UI.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum MemberSyncState {
    /// The member is this server, and it serves clients.
    Serving,
    /// The member is this server, and it does not serve clients.
    NotServing,
    /// The member is in sync with the leader.
    Synced,
    /// The leader is synchronizing the member.
    Syncing,
    /// The member is not connected to the leader.
    Away,
    /// This server is not the leader, so it does not know the state of other members.
    Unknown,
}

/// One row of the web UI's member table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    /// The server id.
    id: i64,
    /// The member's zone, if one is configured.
    zone: Option<String>,
    /// The host at which other servers reach the member; `None` if the member is in no config.
    host: Option<String>,
    /// The member's pod name, if its host is a Kubernetes pod DNS name.
    pod: Option<String>,
    /// The address for clients, if the member's `server.N` line has a client port.
    client: Option<String>,
    /// The address of the member's admin port, if it is known.
    admin: Option<String>,
    /// The configured URL of the member's page, for browsers that cannot reach `admin`.
    page: Option<String>,
    /// Whether the member is a voter in the committed config.
    voter: bool,
    /// Whether the member is in the committed config.
    in_config: bool,
    /// Whether the member is the leader, as far as this server knows.
    leads: bool,
    /// Whether the member is the server that produced this response.
    here: bool,
    condition: MemberSyncState,
    /// Number of transactions that the member is not known to have; `None` unless it is a learner of this leader.
    lag: Option<u64>,
    /// Age of the oldest transaction that the member has not confirmed, in ms. It can be nonzero while `lag` is 0, if
    /// the leader is waiting for a reply.
    lag_ms: Option<u64>,
    /// The method and size of the member's synchronization with the leader; `None` if this server does not know them.
    synchronization: Option<SynchronizationPage>,
    /// The effect of the pending reconfiguration on the member: `joins`, `leaves`, `getsVote` or `losesVote`.
    change: Option<&'static str>,
}

/// This server's knowledge of the ensemble, from which the member table is built.
#[derive(Debug, Clone, Copy)]
pub(super) struct EnsembleView<'a> {
    /// The id of this server.
    pub(super) own: Sid,
    /// Whether this server serves clients.
    pub(super) serving: bool,
    /// The current leader, if this server knows of one.
    pub(super) leader: Option<Sid>,
    /// The connected learners; `None` unless this server is the leader.
    pub(super) learners: Option<&'a [LearnerStatus]>,
    /// The current monotonic time, for computing the lag of learners.
    pub(super) now: Mono,
    /// The committed config.
    pub(super) committed: &'a Membership,
    /// The proposed config, while a reconfiguration is in progress.
    pub(super) proposed: Option<&'a Membership>,
    /// The configured zones of the members.
    pub(super) zones: &'a Zones,
    /// The TLS client port, which replaces the port of the `server.N` lines if the plaintext client port is disabled.
    pub(super) secure_port: Option<u16>,
    /// This server's admin port.
    pub(super) admin_port: Option<u16>,
    /// The admin ports that are configured for single members.
    pub(super) admin_ports: &'a BTreeMap<Sid, u16>,
    /// The configured URLs of the members' pages.
    pub(super) page_urls: Option<&'a BTreeMap<i64, String>>,
}

impl EnsembleView<'_> {
    /// Builds the member table, sorted by server id.
    pub(super) fn members(&self) -> Vec<Member> {
        let in_configs = [Some(self.committed), self.proposed].into_iter().flatten();
        let mut ids: BTreeSet<Sid> = in_configs.flat_map(|c| c.servers.keys()).copied().collect();
        ids.insert(self.own);
        ids.extend(self.learners.unwrap_or_default().iter().map(|l| l.sid));
        ids.into_iter().map(|sid| self.member(sid)).collect()
    }

    /// Returns the address of a member's admin port. Without a configured port, that is this server's port, which
    /// another member on the same host cannot have.
    fn admin_address(&self, sid: Sid, spec: &ServerSpec) -> Option<String> {
        let own = self.committed.servers.get(&self.own);
        let is_taken = sid != self.own && own.is_some_and(|own| own.host == spec.host);
        let configured = self.admin_ports.get(&sid).copied();
        let port = configured.or(self.admin_port.filter(|_| !is_taken))?;
        let host = spec.host.clone();
        Some(HostPort { host, port }.to_string())
    }

    fn member(&self, sid: Sid) -> Member {
        let proposed = self.proposed.and_then(|config| config.servers.get(&sid));
        let spec = self.committed.servers.get(&sid).or(proposed);
        let learners = self.learners.unwrap_or_default();
        let learner = learners.iter().find(|l| l.sid == sid);
        let here = sid == self.own;
        Member {
            id: sid.0,
            zone: self.zones.zone_of(sid, self.own).map(str::to_owned),
            host: spec.map(|spec| spec.host.clone()),
            pod: spec
                .and_then(|spec| names::pod(&spec.host))
                .map(str::to_owned),
            client: spec.and_then(|spec| client_address(spec, self.secure_port)),
            admin: spec.and_then(|spec| self.admin_address(sid, spec)),
            page: self.page_urls.and_then(|urls| urls.get(&sid.0).cloned()),
            voter: votes(self.committed, sid),
            in_config: self.committed.servers.contains_key(&sid),
            leads: self.leader == Some(sid),
            here,
            condition: match (here, self.learners, learner) {
                (true, ..) if self.serving => MemberSyncState::Serving,
                (true, ..) => MemberSyncState::NotServing,
                (false, None, _) => MemberSyncState::Unknown,
                (false, Some(_), None) => MemberSyncState::Away,
                (false, Some(_), Some(learner)) if learner.synced => MemberSyncState::Synced,
                (false, Some(_), Some(_)) => MemberSyncState::Syncing,
            },
            lag: learner.map(|l| l.lag_txns),
            lag_ms: learner.map(|l| l.lag_ms(self.now)),
            synchronization: learner.and_then(|l| l.sync).map(synchronization_page),
            change: self
                .proposed
                .and_then(|next| change(self.committed, next, sid)),
        }
    }
}

/// A summary of the ensemble's health for the web UI.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Health {
    /// One of `healthy`, `degraded` (a voter is disconnected or synchronizing), `unavailable` (no leader), or
    /// `available` (another server leads, so this server knows no details).
    state: &'static str,
    /// Number of voters in sync, including the leader; `None` unless this server is the leader.
    synced: Option<usize>,
    /// Number of voters in the committed config.
    voters: usize,
}

impl Health {
    /// Derives the ensemble's health from the member table.
    pub(super) fn from_members(members: &[Member], leader: Option<Sid>) -> Self {
        let voters = members.iter().filter(|m| m.voter);
        let level = |m: &&Member| {
            matches!(
                m.condition,
                MemberSyncState::Serving | MemberSyncState::Synced
            )
        };
        let (count, synced) = (voters.clone().count(), voters.clone().filter(level).count());
        let knows = members.iter().any(|m| m.here && m.leads);
        let state = match leader {
            None => "unavailable",
            Some(_) if !knows => "available",
            Some(_) if synced == count => "healthy",
            Some(_) => "degraded",
        };
        Self {
            state,
            synced: knows.then_some(synced),
            voters: count,
        }
    }
}

/// Returns the address at which clients reach a member. A wildcard bind address is replaced by the member's quorum
/// host.
fn client_address(spec: &ServerSpec, secure_port: Option<u16>) -> Option<String> {
    let client = spec.client.as_ref()?;
    let host = match client.host.as_str() {
        "0.0.0.0" | "::" => &spec.host,
        host => host,
    };
    let reached = HostPort {
        host: host.to_owned(),
        port: secure_port.unwrap_or(client.port),
    };
    Some(reached.to_string())
}

fn votes(config: &Membership, sid: Sid) -> bool {
    config.voters().any(|voter| voter == sid)
}

fn change(now: &Membership, next: &Membership, sid: Sid) -> Option<&'static str> {
    let (is, will_be) = (
        now.servers.contains_key(&sid),
        next.servers.contains_key(&sid),
    );
    match (is, will_be, votes(now, sid), votes(next, sid)) {
        (false, true, ..) => Some("joins"),
        (true, false, ..) => Some("leaves"),
        (true, true, false, true) => Some("getsVote"),
        (true, true, true, false) => Some("losesVote"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: &str =
        "server.1=a:1:2;10.0.0.1:2181\nserver.2=b:1:2;0.0.0.0:2182\nserver.3=c:1:2:observer\n";
    const NEXT: &str = "server.1=a:1:2\nserver.3=c:1:2\nserver.4=d:1:2\n";

    fn membership(text: &str) -> Membership {
        Membership::parse(&format!("{text}version=1")).unwrap()
    }

    fn learner(sid: i64, voter: bool, synced: bool, lag: u64) -> LearnerStatus {
        LearnerStatus {
            sid: Sid(sid),
            instance_hash: None,
            address: None,
            voter,
            observer: !voter,
            synced,
            lag,
            lag_txns: lag,
            late_ms: 0,
            waits_since: (lag > 0).then_some(Mono::from_ms(40)),
            sync: None,
        }
    }

    fn view<'a>(committed: &'a Membership, zones: &'a Zones) -> EnsembleView<'a> {
        EnsembleView {
            own: Sid(1),
            serving: true,
            leader: Some(Sid(1)),
            learners: None,
            now: Mono::from_ms(100),
            committed,
            proposed: None,
            zones,
            secure_port: None,
            admin_port: Some(8080),
            admin_ports: const { &BTreeMap::new() },
            page_urls: None,
        }
    }

    fn conditions(view: EnsembleView) -> Vec<(i64, MemberSyncState, Option<u64>)> {
        let members = view.members();
        members.iter().map(|m| (m.id, m.condition, m.lag)).collect()
    }

    #[test]
    fn leader_view_shows_synced_syncing_and_absent_members() {
        let (now, zones) = (membership(NOW), Zones::default());
        let learners = [learner(3, false, true, 0), learner(9, true, false, 7)];
        let view = EnsembleView {
            learners: Some(&learners),
            ..view(&now, &zones)
        };
        assert_eq!(
            conditions(view),
            [
                (1, MemberSyncState::Serving, None),
                (2, MemberSyncState::Away, None),
                (3, MemberSyncState::Synced, Some(0)),
                (9, MemberSyncState::Syncing, Some(7)),
            ]
        );
        let members = view.members();
        assert!(members[0].leads && members[0].here && members[0].voter);
        assert_eq!(members[0].client.as_deref(), Some("10.0.0.1:2181"));
        assert_eq!(members[1].client.as_deref(), Some("b:2182"));
        assert_eq!((members[2].lag_ms, members[3].lag_ms), (Some(0), Some(60)));
        assert!(!members[3].in_config && members[3].host.is_none());
        let health = |synced| Health {
            state: if synced == 2 { "healthy" } else { "degraded" },
            synced: Some(synced),
            voters: 2,
        };
        assert_eq!(Health::from_members(&members, Some(Sid(1))), health(1));
        let learners = [learner(2, true, true, 0)];
        let view = EnsembleView {
            learners: Some(&learners),
            secure_port: Some(2281),
            ..view
        };
        let members = view.members();
        assert_eq!(Health::from_members(&members, Some(Sid(1))), health(2));
        assert_eq!(members[1].client.as_deref(), Some("b:2281"));
    }

    #[test]
    fn member_admin_address_uses_configured_port_else_local_port_unless_host_is_shared() {
        let config =
            membership("server.1=a:1:2\nserver.2=[::1]:1:2\nserver.3=a:3:4\nserver.4=a:5:6\n");
        let zones = Zones::default();
        let view = EnsembleView {
            admin_ports: &BTreeMap::from([(Sid(4), 81)]),
            ..view(&config, &zones)
        };
        let members = view.members();
        let addresses: Vec<_> = members.iter().map(|m| m.admin.as_deref()).collect();
        assert_eq!(
            addresses,
            [Some("a:8080"), Some("[::1]:8080"), None, Some("a:81")]
        );
    }

    #[test]
    fn follower_view_shows_sync_state_of_other_members_as_unknown() {
        let (now, zones) = (membership(NOW), Zones::default());
        let view = EnsembleView {
            serving: false,
            leader: Some(Sid(2)),
            ..view(&now, &zones)
        };
        assert_eq!(
            conditions(view),
            [
                (1, MemberSyncState::NotServing, None),
                (2, MemberSyncState::Unknown, None),
                (3, MemberSyncState::Unknown, None),
            ]
        );
        let members = view.members();
        assert!(members[1].leads);
        let health = |leader| Health::from_members(&members, leader).state;
        assert_eq!(
            [Some(Sid(2)), None].map(health),
            ["available", "unavailable"]
        );
    }

    #[test]
    fn pending_reconfig_is_shown_per_member() {
        let (now, next, zones) = (membership(NOW), membership(NEXT), Zones::default());
        let view = EnsembleView {
            proposed: Some(&next),
            ..view(&now, &zones)
        };
        let members = view.members();
        let changes: Vec<_> = members.iter().map(|m| (m.id, m.change)).collect();
        let expected = [
            (1, None),
            (2, Some("leaves")),
            (3, Some("getsVote")),
            (4, Some("joins")),
        ];
        assert_eq!(changes, expected);
        assert!(!members[3].in_config && members[3].host.is_some());
    }
}
