//! Builds a `View` from an ensemble's Kubernetes objects and its servers' status reports.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_admin::status::BlockerPage;
use quorate_admin::{History, Role as ReportedRole};
use quorate_crd::{BackupStatus, Member as OnRecord, MemberRole, MemberState, Upgrade, ZkEnsemble};

use super::{Backup, Condition, Counts, Lag, Member, OperationSummary, Role, Site, View};
use crate::names::{ParsedPodName, PodNameParser};
use crate::pods;
use crate::report::Report;
use crate::text::sanitize;

/// The result of requesting one server's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatusResponse {
    /// The server responded with this status.
    Received(Box<Report>),
    /// The request failed or timed out, with this error message.
    Failed(String),
    /// The user may not port-forward to the server, so the ensemble's recorded status is used instead.
    Forbidden,
}

/// The raw data collected about one ensemble, from which a [`View`] is built.
#[derive(Clone, Debug)]
pub struct ObservedEnsemble {
    /// The `ZkEnsemble` resource.
    pub object: ZkEnsemble,
    /// The pods that carry the ensemble's label.
    pub pods: Vec<Pod>,
    /// Zone of each Kubernetes node, keyed by node name.
    pub zones: BTreeMap<String, String>,
    /// Result of the status request to each running server, keyed by pod name.
    pub responses: BTreeMap<String, StatusResponse>,
    /// The reason why no operator is active, if known.
    pub no_operator: Option<String>,
    /// Warnings about information that could not be fetched.
    pub remarks: Vec<String>,
}

impl ObservedEnsemble {
    /// Returns the status of each server that responded.
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.responses.values().filter_map(|answer| match answer {
            StatusResponse::Received(report) => Some(report.as_ref()),
            StatusResponse::Failed(_) | StatusResponse::Forbidden => None,
        })
    }
}

/// The facts about the whole ensemble on which the entry of each member depends.
#[derive(Clone, Copy)]
struct Context<'a> {
    /// Ids of the voters in the active configuration.
    votes: &'a [u8],
    /// The leader's report; `None` if the leader is not one of this ensemble's pods.
    leader: Option<&'a Report>,
    leader_id: Option<u8>,
    /// Whether the pods of `spec.voters` are meant to follow without a vote.
    standby: bool,
}

/// Builds the [`View`] of an ensemble from the collected data.
#[must_use]
pub fn assemble(observed: &ObservedEnsemble) -> View {
    let object = &observed.object;
    let status = object.status.clone().unwrap_or_default();
    let site = Site::of(object);
    let follower = site
        .as_ref()
        .and_then(|_| follower_of_foreign_leader(observed));
    let leader = leader(observed).filter(|_| follower.is_none());
    let leader_id = leader.map(|leader| leader.server_id);
    let leader_id = leader_id.or(follower.and_then(|follower| follower.leader));
    let old_servers = status.migration.iter().flat_map(|m| &m.old_servers);
    let mut old_servers = old_servers.filter(|_| leader.is_none());
    let old_leader = old_servers.find(|old| old.mode.as_deref() == Some("leader"));
    let config = leader.or(follower).map(|report| &report.config);
    let protects_sessions = leader.or(follower).and_then(|r| r.protects_sessions);
    let on_record = status.membership.as_ref();
    let votes = config
        .map(|config| config.voters.clone())
        .or_else(|| Some(on_record?.voters.clone()))
        .unwrap_or_default();
    let context = Context {
        votes: &votes,
        leader,
        leader_id,
        standby: site.as_ref().is_some_and(Site::is_standby),
    };
    let members = members(observed, context);
    let serving = |observer: bool| {
        let serves = |m: &&Member| m.observer == observer && m.role.is_serving();
        members.iter().filter(serves).count()
    };
    let wanted = object.spec.observers.as_ref().map(|o| o.replicas);
    let observers = wanted.map(|wanted| counts(serving(true), wanted));
    let voters = counts(serving(false), object.spec.voters.replicas);
    View {
        namespace: object.namespace().unwrap_or_default(),
        name: object.name_any(),
        suspended: object.spec.suspend,
        open: open_ways(object, protects_sessions),
        connect_string: status.connect_string.as_deref().map(sanitize),
        tls_connect_string: status.tls_connect_string.as_deref().map(sanitize),
        up_to_date: status.observed_generation.is_some()
            && status.observed_generation == object.metadata.generation,
        voters,
        observers,
        leader: leader_id
            .or_else(|| recorded_leader(observed))
            .or(old_leader.map(|old| old.server_id)),
        old_leader: old_leader.map(|old| sanitize(&old.pod)),
        epoch: leader.or(follower).map(|report| report.epoch),
        config_version: config
            .map(|config| sanitize(&config.version))
            .or_else(|| Some(on_record?.version.clone())),
        config_proposed: config.is_some_and(|config| config.proposed),
        config_voters: votes,
        site,
        backup: status.backup.as_ref().map(backup),
        version: status.version.as_deref().map(sanitize),
        upgrade: status.upgrade.as_ref().map(upgrade),
        operation: status.operation.map(|operation| OperationSummary {
            kind: sanitize(&operation.kind),
            step: sanitize(&operation.step),
        }),
        no_operator: observed.no_operator.as_deref().map(sanitize),
        conditions: status.conditions.iter().map(condition).collect(),
        members,
        remarks: observed.remarks.iter().map(|text| sanitize(text)).collect(),
    }
}

fn backup(backup: &BackupStatus) -> Backup {
    Backup {
        url: sanitize(&backup.url),
        archived_until: (backup.archived_until.as_ref()).map(|time| time.0.to_string()),
        proven_at: backup.proven_at.as_ref().map(|time| time.0.to_string()),
    }
}

fn upgrade(upgrade: &Upgrade) -> Upgrade {
    Upgrade {
        image: sanitize(&upgrade.image),
        state: upgrade.state,
        message: sanitize(&upgrade.message),
    }
}

fn counts(serving: usize, wanted: i32) -> Counts {
    Counts {
        serving,
        wanted: usize::try_from(wanted).unwrap_or(0),
    }
}

fn condition(condition: &k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition) -> Condition {
    Condition {
        kind: sanitize(&condition.type_),
        status: sanitize(&condition.status),
        reason: sanitize(&condition.reason),
        message: sanitize(&condition.message),
    }
}

/// Returns the leader's report. If two servers claim to lead, the one with the older epoch is a partitioned former
/// leader and is ignored.
fn leader(observed: &ObservedEnsemble) -> Option<&Report> {
    observed
        .reports()
        .filter(|report| report.is_serving_leader())
        .max_by_key(|report| report.epoch)
}

/// Returns the report of a serving follower or observer, if no pod of this site leads in the same or a later epoch.
fn follower_of_foreign_leader(observed: &ObservedEnsemble) -> Option<&Report> {
    let has_leader = |report: &&Report| report.serving && report.leader.is_some();
    let follower = observed
        .reports()
        .filter(has_leader)
        .max_by_key(|r| r.epoch)?;
    let is_newest = leader(observed).is_none_or(|leader| leader.epoch < follower.epoch);
    is_newest.then_some(follower)
}

/// Returns the leader from the ensemble's status, but only if the user lacks the permission to query any server.
fn recorded_leader(observed: &ObservedEnsemble) -> Option<u8> {
    let answers = &observed.responses;
    let unasked = !answers.is_empty() && answers.values().all(|a| *a == StatusResponse::Forbidden);
    let status = observed.object.status.as_ref().filter(|_| unasked)?;
    let sites = status.site.iter().flat_map(|site| &site.sites);
    let mut servers = sites.flat_map(|site| &site.servers);
    let own = status.leader.as_ref().map(|leader| leader.server_id);
    own.or_else(|| Some(servers.find(|server| server.leader)?.server_id))
}

fn members(observed: &ObservedEnsemble, context: Context<'_>) -> Vec<Member> {
    let names = PodNameParser::for_ensemble(&observed.object);
    let on_record = observed.object.status.as_ref();
    let on_record = on_record.map_or(&[][..], |status| &status.members);
    let mut members: Vec<Member> = Vec::new();
    for pod in &observed.pods {
        let name = pod.name_any();
        if let Some(named) = names.parse(&name) {
            let noted = on_record.iter().find(|member| member.pod == name);
            members.push(member(observed, pod, named, noted, context));
        }
    }
    for noted in on_record {
        if observed.pods.iter().all(|pod| pod.name_any() != noted.pod) {
            members.push(member_without_pod(noted, context.votes));
        }
    }
    members.sort_by_key(|member| (member.observer, member.id, member.pod.clone()));
    members
}

/// Builds the entry for a member that is in the ensemble's status but has no pod.
fn member_without_pod(noted: &OnRecord, votes: &[u8]) -> Member {
    Member {
        pod: noted.pod.clone(),
        has_pod: false,
        id: Some(noted.server_id),
        observer: false,
        votes: votes.contains(&noted.server_id),
        zone: noted.zone.clone(),
        node: None,
        role: Role::Away,
        zxid: None,
        lag: None,
        ready: false,
        restarts: 0,
        version: None,
        trouble: Some("it has no pod".to_owned()),
        blocker: None,
        capacity: None,
    }
}

fn member(
    observed: &ObservedEnsemble,
    pod: &Pod,
    named: ParsedPodName,
    noted: Option<&OnRecord>,
    context: Context<'_>,
) -> Member {
    let name = pod.name_any();
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let zone = node
        .as_ref()
        .and_then(|node| observed.zones.get(node))
        .cloned();
    let noted_zone = noted.and_then(|noted| noted.zone.clone());
    let observer = named.zone.is_some();
    let answer = observed.responses.get(&name);
    let reported = match answer {
        Some(StatusResponse::Received(report)) => Some(report.as_ref()),
        _ => None,
    };
    let silence = match answer {
        Some(StatusResponse::Failed(why)) => Some(sanitize(why)),
        _ => None,
    };
    let votes = named.id.is_some_and(|id| context.votes.contains(&id));
    let standby = context.standby && !observer && !votes;
    let role = match (reported, answer) {
        (Some(report), _) if standby && report.serving && report.role != ReportedRole::Looking => {
            Role::Standby
        }
        (Some(report), _) => role(report, observer, context.leader_id),
        (None, Some(StatusResponse::Forbidden)) if standby && pods::is_ready(pod) => Role::Standby,
        (None, Some(StatusResponse::Forbidden)) => {
            recorded_role(noted, observer && pods::is_ready(pod))
        }
        (None, _) => Role::Away,
    };
    Member {
        has_pod: true,
        id: named.id.or(reported.map(|report| report.server_id)),
        observer,
        votes,
        zone: zone.or(named.zone).or(noted_zone),
        node,
        role,
        zxid: reported.map(|report| report.zxid_applied.to_string()),
        lag: reported.and_then(|report| lag(report, context.leader?)),
        ready: pods::is_ready(pod),
        restarts: pods::restarts(pod),
        version: reported.map(|report| sanitize(&report.version)),
        trouble: pods::problem(pod)
            .or_else(|| reported.and_then(data_problem))
            .or(silence),
        blocker: reported.and_then(|report| report.blocker.clone()),
        capacity: reported.map(|report| report.capacity.clone()),
        pod: name,
    }
}

/// Derives a server's role from its report. For an observer pod (`is_observer`), the report's `joining` flag ("not in
/// the configuration yet") is ignored: the configuration lists only voters, so the flag is always set.
fn role(report: &Report, is_observer: bool, leader: Option<u8>) -> Role {
    match report.role {
        ReportedRole::Looking => Role::Looking,
        // A partitioned former leader keeps claiming to lead for a while. Show it as looking.
        _ if report.is_serving_leader() && leader.is_some_and(|id| id != report.server_id) => {
            Role::Looking
        }
        _ if !report.serving || (report.joining && !is_observer) => Role::Joining,
        ReportedRole::Leader | ReportedRole::Standalone => Role::Leader,
        ReportedRole::Observer => Role::Observer,
        ReportedRole::Follower | ReportedRole::ReadOnly | ReportedRole::Other(_) => Role::Follower,
    }
}

/// Derives a role from the ensemble's status, for a server that cannot be queried. The status lists only voters
/// individually, so an observer's role follows from its pod's readiness.
fn recorded_role(noted: Option<&OnRecord>, is_ready_observer: bool) -> Role {
    let Some(noted) = noted else {
        return if is_ready_observer {
            Role::Observer
        } else {
            Role::Away
        };
    };
    match (noted.state, noted.role) {
        (MemberState::Joining, MemberRole::Looking) => Role::Looking,
        (MemberState::Joining, _) => Role::Joining,
        (MemberState::Serving, MemberRole::Leader) => Role::Leader,
        (MemberState::Serving, MemberRole::Observer) => Role::Observer,
        (MemberState::Serving, _) => Role::Follower,
        _ => Role::Away,
    }
}

/// Describes the problem if the server reports that its data is lost, damaged or in conflict with another history.
fn data_problem(report: &Report) -> Option<String> {
    let blocked = match report
        .blocker
        .as_ref()
        .map(|blocker| blocker.reason.as_str())
    {
        Some(BlockerPage::CONFLICT) => {
            Some("it refuses the leader, which lacks its committed writes")
        }
        Some(BlockerPage::SPLIT_HISTORY) => {
            Some("it has the data of another ensemble than some of the other voters")
        }
        Some(BlockerPage::YIELDED) => Some("it has yielded to another side, and keeps its data"),
        Some(BlockerPage::AWAITING_SITE) => Some("it waits for another site"),
        _ => None,
    };
    if let Some(problem) = blocked {
        return Some(problem.into());
    }
    match report.history {
        History::Lost => {
            Some("its volume is empty; it does not vote until it is in sync with a leader".into())
        }
        History::Damaged => {
            Some("its data is damaged; it votes only in an election of all voters".into())
        }
        History::Whole | History::Other(_) => None,
    }
}

/// Returns a server's lag as the leader reports it. Falls back to the difference of the applied zxids, which is
/// meaningful only within one epoch.
fn lag(report: &Report, leader: &Report) -> Option<Lag> {
    if report.server_id == leader.server_id {
        return (leader.disk_lag_txns > 0).then_some(Lag {
            txns: Some(leader.disk_lag_txns),
            ms: Some(leader.disk_lag_ms),
        });
    }
    let learner = leader
        .learners
        .iter()
        .find(|learner| learner.server_id == report.server_id);
    if let Some(learner) = learner {
        return Some(Lag {
            txns: Some(learner.lag_txns),
            ms: Some(learner.lag_ms),
        });
    }
    let (here, there) = (report.zxid_applied.as_u64(), leader.zxid_applied.as_u64());
    let txns = (here >> 32 == there >> 32).then(|| there.saturating_sub(here));
    Some(Lag { txns, ms: None })
}

/// Describes what a pod without credentials can do to the ensemble, besides what the ACLs allow.
fn open_ways(object: &quorate_crd::ZkEnsemble, protects_sessions: Option<bool>) -> Option<String> {
    let phase = object.status.as_ref().and_then(|status| status.peer_tls);
    let ways = [
        (
            phase != Some(quorate_crd::PeerTlsPhase::Require),
            "join as a server (tls.peer.mode)",
        ),
        (
            protects_sessions == Some(false),
            "close others' sessions (kubectl quorate protect-sessions)",
        ),
    ];
    let open: Vec<&str> = ways
        .into_iter()
        .filter_map(|(is_open, way)| is_open.then_some(way))
        .collect();
    let pods = match object.spec.network_policy {
        Some(_) => "a pod that the network admits",
        None => "any pod",
    };
    (!open.is_empty()).then(|| format!("{pods} can {}", open.join(", ")))
}
