//! Surveys the members outside this site through the site's own servers.
//!
//! The order of the reads matters. A successful compare-and-set on the registry proves that no other site has begun a
//! step since that version. The plan may rely on this only if every report is younger than the version. So a server
//! reads the registry before it queries the others, and the site's own servers are asked again after the survey.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::future::join_all;
use quorate_admin::site::{
    Answer, ExternalStatus, Survey, SurveyRequest, SurveyedServer, VersionedRegistry,
};
use quorate_admin::{History, Role, Zxid};
use quorate_crd::{ExternalRole, SiteRole};

use super::Observed;
use crate::ensemble::membership::{Membership, ServerLine};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::{
    ConfigVersion, Credential, MemberCommandError, MemberReport, Members, ReportedConfig,
    is_outdated, printable,
};

/// Maximum number of problems that are kept from one list in a survey.
const PROBLEMS_MAX: usize = 8;

/// The whole ensemble, as one of the site's own servers saw it.
#[derive(Clone, Debug, Default)]
pub struct SiteSurvey {
    /// Id of the server that made the survey; `None` if no server could.
    pub surveyor: Option<u8>,
    /// Instance id of the surveyor, if it served clients before the survey. Otherwise its registry may belong to a
    /// history that a forced promotion has replaced.
    pub serving_instance: Option<String>,
    /// Whether servers answered and none of them is part of a site. They are not until they restart with `spec.site`.
    pub is_unsupported: bool,
    /// The registry, if the surveyor has one.
    pub registry: Option<VersionedRegistry>,
    /// The servers outside this site, by id.
    pub remote: BTreeMap<u8, SurveyedMember>,
    /// The answers under this site's own ids. They reveal other servers that use the same ids.
    pub own: BTreeMap<u8, SurveyedMember>,
    /// The failed connections for each tested pair of an own and another server. Empty for a pair that passed.
    pub connections: BTreeMap<(u8, u8), Vec<String>>,
    /// The version of each server that is too old for this operator, by its host.
    pub outdated_servers: BTreeMap<String, String>,
    /// The problems of seeds, or the reasons why no server could make a survey.
    pub problems: Vec<String>,
}

/// One server in a survey.
#[derive(Clone, Debug)]
pub struct SurveyedMember {
    /// The host that was queried.
    pub host: String,
    /// The kind of the answer.
    pub state: SurveyedState,
    /// The answer as a status report; `None` if the server is silent. The report of an external server has no instance
    /// id, leader, learners or config.
    pub report: Option<MemberReport>,
}

/// The way in which a surveyed server answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SurveyedState {
    /// The server belongs to a site, and signed its answer.
    Site {
        /// Seconds since the server process started.
        uptime_s: u64,
    },
    /// The server answered four-letter words.
    External {
        /// The version in its answer to `conf`; `None` if it gave none.
        config_version: Option<ConfigVersion>,
    },
    /// The server gave no usable answer, for this reason.
    Silent(String),
}

impl SiteSurvey {
    /// Converts the survey by the own server whose last report is `surveyor`.
    pub(in crate::ensemble) fn new(
        ensemble: &ValidatedEnsemble,
        surveyor: &MemberReport,
        survey: Survey,
    ) -> Self {
        let mut site = Self {
            surveyor: Some(surveyor.server_id),
            serving_instance: surveyor.serving.then(|| surveyor.instance_id.clone()),
            problems: shortened(&survey.problems),
            ..Self::default()
        };
        site.add_connections(surveyor.server_id, &survey);
        for server in survey.servers.values() {
            if let Answer::Site(page) = &server.answer
                && is_outdated(&page.version)
            {
                (site.outdated_servers).insert(printable(&server.host), page.version.clone());
            }
        }
        site.registry = survey.registry;
        let servers = survey.servers.into_iter();
        let servers = servers.map(|(id, server)| (id, SurveyedMember::new(id, server)));
        (site.own, site.remote) = servers.partition(|(id, _)| ensemble.own_ids().contains(id));
        site
    }

    /// Adds the results of the connection tests that the own server `from` has made.
    pub(in crate::ensemble) fn add_connections(&mut self, from: u8, survey: &Survey) {
        for (to, server) in &survey.servers {
            if let Some(failed) = &server.unreachable {
                self.connections.insert((from, *to), shortened(failed));
            }
        }
    }
}

fn shortened(problems: &[String]) -> Vec<String> {
    let problems = problems.iter().take(PROBLEMS_MAX);
    problems.map(|problem| printable(problem)).collect()
}

impl SurveyedMember {
    fn new(id: u8, server: SurveyedServer) -> Self {
        let host = printable(&server.host);
        let silent = |why: String| (SurveyedState::Silent(printable(&why)), None);
        let (state, report) = match server.answer {
            Answer::Site(page) if page.server_id != id => {
                silent(format!("{host} answers as server {}", page.server_id))
            }
            Answer::Site(page) => {
                let uptime_s = page.uptime_ms / 1000;
                match MemberReport::try_from(*page) {
                    Ok(report) => (SurveyedState::Site { uptime_s }, Some(report)),
                    Err(error) => silent(format!("the answer of {host} is not valid: {error}")),
                }
            }
            Answer::External(status) => {
                let version = status.config_version.as_deref();
                let config_version = version.and_then(ConfigVersion::parse);
                let report = external_report(id, &status);
                (SurveyedState::External { config_version }, Some(report))
            }
            Answer::Silent(why) => silent(why),
        };
        Self {
            host,
            state,
            report,
        }
    }
}

/// Converts the answer to `srvr`. The config is left empty, because an answer that is not signed must not determine the
/// membership that this site's servers start with.
fn external_report(id: u8, status: &ExternalStatus) -> MemberReport {
    // A standalone or read-only server is not part of a quorum.
    let role = status.mode.clone().filter(Role::is_replicating);
    let zxid = status.zxid.unwrap_or(0);
    MemberReport {
        server_id: id,
        instance_id: String::new(),
        instance_hash: None,
        ensemble_id: None,
        lineage: None,
        serving: role.is_some(),
        role: role.unwrap_or(Role::Looking),
        leader: None,
        epoch: u32::try_from(zxid >> 32).unwrap_or(u32::MAX),
        history: History::Whole,
        zxid_logged: Zxid::from_u64(zxid),
        zxid_committed: Zxid::from_u64(zxid),
        disk_lag_txns: 0,
        disk_lag_ms: 0,
        restored: None,
        migration: None,
        config: ReportedConfig::default(),
        settings: None,
        learners: Vec::new(),
        peer_failure: None,
        duplicate_id: None,
        capacity: None,
        leader_changes: Vec::new(),
        protects_sessions: None,
        version: String::new(),
        blocker: None,
    }
}

/// Returns the site's own voters whose line in `members` has another host than the advertised one.
pub(in crate::ensemble) fn misaddressed_voters(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
) -> BTreeSet<u8> {
    let differs =
        |line: &ServerLine<'_>| ensemble.host_of(&ensemble.pod_of(line.id)) != line.host();
    let lines = members.server_lines();
    lines
        .filter(|line| ensemble.own_ids().contains(&line.id) && members.voters.contains(&line.id))
        .filter(differs)
        .map(|line| line.id)
        .collect()
}

/// Returns the ids in `externalServers` that do not have the desired role in `members`.
pub(in crate::ensemble) fn pending_external_servers(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
) -> BTreeSet<u8> {
    let site = ensemble.site.as_ref();
    let Some((ids, role)) = site.and_then(|site| site.external_servers.as_ref()) else {
        return BTreeSet::new();
    };
    let is_pending = |id: &u8| {
        let (votes, is_member) = (members.voters.contains(id), members.line_of(*id).is_some());
        match role {
            ExternalRole::Voter => !votes,
            ExternalRole::Observer => votes || !is_member,
            ExternalRole::Removed => votes || is_member,
        }
    };
    ids.iter().copied().filter(is_pending).collect()
}

/// Whether the peer ports have to be tested: in a standby, and while the recorded membership differs from the spec.
pub(in crate::ensemble) fn needs_reachability(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> bool {
    let (Some(site), Some(members)) = (&ensemble.site, &ensemble.recorded_membership) else {
        return false;
    };
    let own = members.voters.iter().copied();
    let own: BTreeSet<u8> = own.filter(|id| ensemble.own_ids().contains(id)).collect();
    site.role == SiteRole::Standby
        || own != ensemble.desired_voter_ids()
        || observed.voters.keys().any(|id| !own.contains(id))
        || !misaddressed_voters(ensemble, members).is_empty()
        || !pending_external_servers(ensemble, members).is_empty()
}

/// Adds a survey to `observed` if the ensemble is a site, and then refreshes the reports of the site's own servers.
pub(in crate::ensemble) async fn add_survey<M: Members>(
    members: &M,
    credential: &Credential,
    ensemble: &ValidatedEnsemble,
    observed: &mut Observed,
) {
    if ensemble.site.is_none() {
        return;
    }
    observed.site = survey(members, credential, ensemble, observed).await;
    let refreshed = observed.voters.iter_mut().filter_map(|(id, pod)| {
        let ip = pod.ip.filter(|_| pod.report.is_some())?;
        Some(async move {
            let answer = members.fetch_status(ip).await;
            if let Err(silence) = &answer {
                tracing::debug!(pod = %pod.pod, %silence, "the server no longer answers");
            }
            pod.report = answer.ok().filter(|report| report.server_id == *id);
        })
    });
    join_all(refreshed).await;
}

/// Asks the servers that answered, those that serve with known members first, until one of them returns a survey. If the
/// peer ports have to be tested, all of those are asked concurrently.
async fn survey<M: Members>(
    members: &M,
    credential: &Credential,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> SiteSurvey {
    let pods = observed.voters.values();
    let mut servers: Vec<(&MemberReport, IpAddr)> = pods
        .filter_map(|pod| Some((pod.report.as_ref()?, pod.ip?)))
        .collect();
    let is_preferred =
        |report: &MemberReport| report.serving && !ensemble.has_unknown_members(report);
    servers.sort_by_key(|(report, _)| (!is_preferred(report), !report.serving));
    let testers = match needs_reachability(ensemble, observed) {
        true => servers.partition_point(|(report, _)| is_preferred(report)),
        false => 0,
    };
    let ask = |ip, check_reachability| {
        members.survey(ip, credential, SurveyRequest { check_reachability })
    };
    let tests: Vec<_> = (servers.iter().take(testers))
        .map(|(_, ip)| ask(*ip, true))
        .collect();
    let mut tests = join_all(tests).await.into_iter();
    let mut site = SiteSurvey {
        is_unsupported: !servers.is_empty(),
        ..SiteSurvey::default()
    };
    for (report, ip) in servers {
        let answer = match tests.next() {
            Some(answer) => answer,
            None if site.surveyor.is_none() => ask(ip, false).await,
            None => break,
        };
        match answer {
            Ok(survey) if site.surveyor.is_none() => {
                site = SiteSurvey::new(ensemble, report, survey);
            }
            Ok(survey) => site.add_connections(report.server_id, &survey),
            Err(error) => {
                site.is_unsupported &= matches!(error, MemberCommandError::Unsupported(_));
                let pod = ensemble.pod_of(report.server_id);
                site.problems
                    .push(format!("{pod} cannot query the other servers: {error}"));
            }
        }
    }
    site
}
