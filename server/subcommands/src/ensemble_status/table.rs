//! Renders the answers of an ensemble's members as a summary, a table and a list of problems.

use quorate_admin::status::{ConfigPage, LearnerPage, StatusPage};
use quorate_admin::{History, Role};
use quorate_zkcli::columns;

const TITLES: [&str; 8] = [
    "ID", "ROLE", "LAG", "ZXID", "CLIENTS", "ZONE", "VERSION", "PAGE",
];

/// One server, and its answer.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: i64,
    pub(super) zone: Option<String>,
    /// The URL of the server's page; `None` if only the leader knows of the server.
    pub(super) page: Option<String>,
    /// The server's own status, or the reason why it is missing.
    pub(super) status: Result<StatusPage, String>,
}

/// The answers of all members.
#[derive(Debug)]
pub(super) struct Ensemble {
    members: Vec<Member>,
    /// The leader's config if the leader has answered, and otherwise that of the first server asked.
    config: ConfigPage,
}

impl Ensemble {
    /// Adds the servers that only the leader knows to `members`.
    pub(super) fn new(members: Vec<Member>, config: ConfigPage) -> Self {
        let mut ensemble = Self { members, config };
        let Some(leader) = ensemble.leader_status().cloned() else {
            return ensemble;
        };
        let learners = leader.learners.iter().map(|learner| &learner.server_id);
        for &id in learners
            .chain(&leader.config.voters)
            .chain(&leader.config.observers)
        {
            if ensemble.members.iter().all(|member| member.id != id) {
                let config = &leader.config;
                let why = match config.voters.contains(&id) || config.observers.contains(&id) {
                    true => "its address is not in the config of the server that was asked",
                    false => {
                        "it follows without a vote, because it is not a member yet or was removed"
                    }
                };
                ensemble.members.push(Member {
                    id,
                    zone: None,
                    page: None,
                    status: Err(why.to_owned()),
                });
            }
        }
        ensemble.members.sort_by_key(|member| member.id);
        ensemble.config = leader.config;
        ensemble
    }

    /// Returns the status of the serving member with the highest epoch, preferably a leader's.
    fn newest_serving(&self) -> Option<&StatusPage> {
        let answers = self
            .members
            .iter()
            .filter_map(|member| member.status.as_ref().ok());
        let serving = answers.filter(|status| status.serving);
        serving.max_by_key(|status| (status.epoch, status.is_serving_leader()))
    }

    fn leader_status(&self) -> Option<&StatusPage> {
        self.newest_serving()
            .filter(|status| status.is_serving_leader())
    }

    /// Returns the statuses of the members that have answered.
    pub(super) fn into_answers(self) -> Vec<StatusPage> {
        let members = self.members.into_iter();
        members.filter_map(|member| member.status.ok()).collect()
    }

    /// Returns the id and epoch of the serving leader or standalone server, even if only its learners have answered.
    pub(super) fn leader(&self) -> Option<(i64, u32)> {
        let status = self.newest_serving()?;
        let id = status
            .is_serving_leader()
            .then_some(status.server_id)
            .or(status.leader)?;
        Some((id, status.epoch))
    }

    fn learner(&self, id: i64) -> Option<&LearnerPage> {
        self.leader_status()?
            .learners
            .iter()
            .find(|learner| learner.server_id == id)
    }

    /// Whether a member serves clients. For one that has not answered, such as an Apache server, the others decide.
    fn serves(&self, member: &Member) -> bool {
        match &member.status {
            Ok(status) => status.serving,
            Err(_) => {
                self.learner(member.id)
                    .is_some_and(|learner| learner.synced)
                    || self.leads(member)
            }
        }
    }

    fn leads(&self, member: &Member) -> bool {
        self.leader().is_some_and(|(id, _)| id == member.id)
    }

    /// Returns the lines to print.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = self.summary();
        let rows = self.members.iter().map(|member| self.cells(member));
        let rows = std::iter::once(TITLES.map(str::to_owned)).chain(rows);
        lines.extend(columns::align(rows, &[]));
        let problems: Vec<String> = self.members.iter().flat_map(problems).collect();
        lines.extend((!problems.is_empty()).then(String::new));
        lines.extend(problems);
        lines
    }

    fn summary(&self) -> Vec<String> {
        let ConfigPage {
            version,
            voters,
            proposed,
            ..
        } = &self.config;
        if self
            .leader_status()
            .is_some_and(|status| status.role == Role::Standalone)
        {
            return vec!["a standalone server serves clients".to_owned()];
        }
        let is_voter = |member: &&Member| voters.contains(&member.id);
        let serving = self
            .members
            .iter()
            .filter(is_voter)
            .filter(|member| self.serves(member))
            .count();
        let leader = self.leader().map_or_else(
            || "no leader".to_owned(),
            |(id, epoch)| format!("server {id} leads, epoch {epoch}"),
        );
        let change = if *proposed {
            ", a change is in progress"
        } else {
            ""
        };
        let count = voters.len();
        let is_unknown = |member: &&Member| is_voter(member) && self.role(member).is_none();
        // A leader that does not answer, such as an Apache server, cannot report its followers.
        let unknown = match self.members.iter().filter(is_unknown).count() {
            unknown @ 1.. if self.leader().is_some() => format!(", {unknown} unknown"),
            _ => String::new(),
        };
        vec![
            format!("{serving}/{count} voters serve clients{unknown}"),
            format!("{leader}, config {version} with {count} voters{change}"),
        ]
    }

    /// Returns `None` if neither the member nor a leader answers.
    fn role<'a>(&self, member: &'a Member) -> Option<&'a str> {
        Some(match (&member.status, self.learner(member.id)) {
            (Ok(status), _) if status.joining => "joining",
            (Ok(status), _) if status.serving || status.role == Role::Looking => {
                status.role.as_str()
            }
            (Err(_), Some(learner)) if learner.synced && learner.voter => "follower",
            (Err(_), Some(learner)) if learner.synced => "observer",
            (Ok(_), _) | (Err(_), Some(_)) => "synchronizing",
            (Err(_), None) if self.leads(member) => "leader",
            (Err(_), None) if self.leader_status().is_some() => "away",
            (Err(_), None) => return None,
        })
    }

    /// Returns a member's cells, in the order of [`TITLES`].
    fn cells(&self, member: &Member) -> [String; 8] {
        let status = member.status.as_ref().ok();
        let lag = |learner: &LearnerPage| match learner.lag_ms {
            0 => learner.lag_txns.to_string(),
            ms => format!("{} ({ms} ms)", learner.lag_txns),
        };
        [
            Some(member.id.to_string()),
            Some(self.role(member).unwrap_or("unknown").to_owned()),
            self.learner(member.id).map(lag),
            status.map(|status| status.zxid_applied.to_string()),
            status.map(|status| status.connections.to_string()),
            member.zone.clone(),
            status.map(|status| status.version.clone()),
            status.and(member.page.clone()),
        ]
        .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    }
}

/// Returns one line for each problem that a member reports, or for its missing answer.
fn problems(member: &Member) -> Vec<String> {
    let found = member
        .status
        .as_ref()
        .map_or_else(|why| vec![why.clone()], reported_problems);
    found
        .iter()
        .map(|problem| format!("server {}: {problem}", member.id))
        .collect()
}

fn reported_problems(status: &StatusPage) -> Vec<String> {
    let history = &status.history;
    let exhausted = status.capacity.exhausted.as_ref();
    let refused = status
        .settings
        .as_ref()
        .and_then(|settings| settings.refused.as_ref());
    let found = [
        status
            .blocker
            .as_ref()
            .map(|blocker| blocker.message.clone()),
        status.election.as_ref().and_then(|e| e.problem.clone()),
        (*history != History::Whole).then(|| {
            format!("its history is {history}, so it does not vote while a voter is absent")
        }),
        exhausted.map(|resource| {
            format!("its {resource} is full, so writes that grow the data are refused")
        }),
        refused.map(|refusal| format!("it has refused its new settings: {}", refusal.error)),
    ];
    let listed = status.problems.iter().chain(&status.peer_failures);
    let listed = listed.flatten().cloned();
    found.into_iter().flatten().chain(listed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> ConfigPage {
        ConfigPage {
            version: "100000000".into(),
            voters: vec![1, 2, 3],
            ..ConfigPage::default()
        }
    }

    fn answering(id: i64, role: &str, epoch: u32, learners: Vec<LearnerPage>) -> Member {
        let status = StatusPage {
            version: "0.1.0".into(),
            server_id: id,
            role: role.into(),
            serving: role != "looking",
            history: History::Whole,
            leader: (role != "looking").then_some(3),
            epoch,
            zxid_applied: zk_wire::Zxid::from_u64(5),
            config: config(),
            learners,
            ..StatusPage::default()
        };
        Member {
            id,
            zone: Some("a".into()),
            page: Some(format!("http://zk{id}:8080/ui")),
            status: Ok(status),
        }
    }

    fn silent(id: i64) -> Member {
        Member {
            status: Err("cannot connect".into()),
            ..answering(id, "", 0, Vec::new())
        }
    }

    #[test]
    fn unreachable_member_is_shown_as_follower_or_away_from_leader_report() {
        let learner = |server_id, voter| LearnerPage {
            server_id,
            voter,
            synced: true,
            lag_txns: 7,
            lag_ms: 20,
            ..LearnerPage::default()
        };
        let leader = answering(3, "leader", 2, vec![learner(1, true), learner(9, false)]);
        let expected = "\
2/3 voters serve clients
server 3 leads, epoch 2, config 100000000 with 3 voters
ID  ROLE      LAG        ZXID  CLIENTS  ZONE  VERSION  PAGE
1   follower  7 (20 ms)  -     -        a     -        -
2   away      -          -     -        a     -        -
3   leader    -          0x5   0        a     0.1.0    http://zk3:8080/ui
9   observer  7 (20 ms)  -     -        -     -        -

server 1: cannot connect
server 2: cannot connect
server 9: it follows without a vote, because it is not a member yet or was removed";
        let ensemble = Ensemble::new(vec![silent(1), silent(2), leader], config());
        assert_eq!(ensemble.lines().join("\n"), expected);
    }

    #[test]
    fn leader_is_taken_from_follower_with_later_epoch_instead_of_from_deposed_leader() {
        let members = vec![
            answering(1, "leader", 1, Vec::new()),
            answering(2, "follower", 2, Vec::new()),
            silent(3),
        ];
        assert_eq!(Ensemble::new(members, config()).leader(), Some((3, 2)));
    }

    #[test]
    fn without_a_serving_member_there_is_no_leader() {
        let ensemble = Ensemble::new(
            vec![answering(1, "looking", 1, Vec::new()), silent(2), silent(3)],
            config(),
        );
        assert_eq!(ensemble.leader(), None);
        assert_eq!(
            ensemble.lines()[..2],
            [
                "0/3 voters serve clients",
                "no leader, config 100000000 with 3 voters"
            ]
        );
    }

    #[test]
    fn silent_follower_of_a_silent_leader_is_counted_as_unknown() {
        let members = vec![
            answering(1, "follower", 1, Vec::new()),
            silent(2),
            silent(3),
        ];
        let lines = Ensemble::new(members, config()).lines();
        assert_eq!(lines[0], "2/3 voters serve clients, 1 unknown");
    }
}
