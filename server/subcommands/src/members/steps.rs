//! Decides the next step of a change of members from the servers' status. Does no I/O.

use quorate_admin::Role as ServerRole;
use quorate_admin::commands::MembershipChange;
use quorate_admin::status::StatusPage;
use zk_wire::Sid;
use zk_wire::membership::{Membership, Role, ServerSpec};

/// The highest lag with which a server counts as caught up.
const LAG_MAX_MS: u64 = 1_000;

/// The next step of a change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The change is complete, with this result.
    Done(String),
    /// The change cannot be made, for this reason.
    Refuse(String),
    /// This must become true first.
    Wait(String),
    /// A reconfiguration is due.
    Change {
        change: MembershipChange,
        description: String,
        /// Whether the leader may refuse it until a server has reconnected.
        is_retried: bool,
    },
}

/// The ensemble according to the server that the command talks to, and to the members that have answered after it.
#[derive(Debug)]
pub(super) struct View {
    local: StatusPage,
    config: Membership,
    members: Vec<StatusPage>,
}

impl View {
    pub(super) fn new(local: StatusPage, members: Vec<StatusPage>) -> Result<Self, String> {
        let config = Membership::parse(&local.config.members.join("\n"));
        Ok(Self {
            config: config.map_err(|e| e.to_string())?,
            local,
            members,
        })
    }

    /// Returns the step to take instead of any other, unless the local config is current.
    fn obstacle(&self) -> Option<Step> {
        let local = &self.local;
        if local.role == ServerRole::Standalone {
            let why = "this server is standalone; give it a server line and standaloneEnabled=false, and restart it";
            return Some(Step::Refuse(why.to_owned()));
        }
        if !local.is_known_to_serve() {
            return Some(Step::Wait(format!(
                "server {} has a leader",
                local.server_id
            )));
        }
        let what = "the reconfiguration in progress is committed";
        local.config.proposed.then(|| Step::Wait(what.to_owned()))
    }

    fn change(&self, joining: Option<String>, leaving: &[i64]) -> MembershipChange {
        MembershipChange {
            from_version: Some(self.local.config.version.clone()),
            joining: joining.into_iter().collect(),
            leaving: leaving.to_vec(),
            members: Vec::new(),
        }
    }

    /// Whether the member `id` is in sync in `role`. The leader and the member must agree, unless one is an Apache server,
    /// which has no status. Only the member's own answer shows that its line has the right host.
    fn is_in_sync(&self, id: i64, role: Role) -> bool {
        let (local, votes) = (&self.local, role == Role::Participant);
        if local.leader == Some(id) {
            return votes;
        }
        let status_of = |id| self.members.iter().find(|status| status.server_id == id);
        let (leader, own) = (local.leader.and_then(status_of), status_of(id));
        let is_listed = leader.map(|leader| {
            leader.learners.iter().any(|learner| {
                let own_hash = own.and_then(|own| own.instance_hash.as_ref());
                (learner.server_id, learner.voter, learner.synced) == (id, votes, true)
                    && learner.lag_ms <= LAG_MAX_MS
                    && (learner.instance_hash.as_ref()).is_none_or(|hash| Some(hash) == own_hash)
            })
        });
        let follows = own.map(|own| {
            own.is_known_to_serve()
                && (own.leader, &own.config.version) == (local.leader, &local.config.version)
                && (own.role == ServerRole::Follower) == votes
                && (leader.is_some() || own.zxid_applied >= local.zxid_applied)
        });
        is_listed.into_iter().chain(follows).min() == Some(true)
    }
}

/// The server that `quorate members add` names.
#[derive(Debug, Clone)]
pub struct Newcomer {
    id: i64,
    spec: ServerSpec,
}

impl Newcomer {
    /// Parses a `server.N=` line.
    pub(super) fn parse(line: &str) -> Result<Self, String> {
        const FORM: &str = "write one line with a client port, in quotes: 'server.4=zk4.example.com:2888:3888;2181'";
        let parsed = Membership::parse(line).map_err(|e| format!("{e}; {FORM}"))?;
        let mut servers = parsed.servers.into_iter();
        match (servers.next(), servers.next()) {
            (Some((_, spec)), None) if spec.has_wildcard_host() => {
                Err("write the host at which the other servers reach this one".to_owned())
            }
            (Some((Sid(id), spec)), None) if spec.client.is_some() => Ok(Self { id, spec }),
            _ => Err(FORM.to_owned()),
        }
    }

    fn spec_as(&self, role: Role) -> ServerSpec {
        ServerSpec {
            role,
            ..self.spec.clone()
        }
    }
}

/// The addition of one server.
///
/// An observer acknowledges nothing, so it cannot be promoted by a config whose quorum needs it. That is always so from one
/// voter to two. The observer is then removed once it has caught up, reconnects as a follower without a vote, and is added
/// as a voter.
#[derive(Debug)]
pub(super) struct Addition<'a> {
    newcomer: &'a Newcomer,
    /// Whether the newcomer has caught up as an observer during this command.
    has_caught_up: bool,
}

impl<'a> Addition<'a> {
    pub(super) fn new(newcomer: &'a Newcomer) -> Self {
        Self {
            newcomer,
            has_caught_up: false,
        }
    }

    pub(super) fn next(&mut self, view: &View) -> Step {
        let (newcomer, id) = (self.newcomer, self.newcomer.id);
        if view.local.server_id == id && !view.local.is_serving_leader() {
            return on_another_member(id);
        }
        if let Some(step) = view.obstacle() {
            return step;
        }
        let list_as = |role, description, is_retried| Step::Change {
            change: view.change(Some(format!("server.{id}={}", newcomer.spec_as(role))), &[]),
            description,
            is_retried,
        };
        let promote = |is_retried| {
            list_as(
                Role::Participant,
                format!("Giving server {id} a vote"),
                is_retried,
            )
        };
        let (listed, observer) = (
            view.config.servers.get(&Sid(id)),
            newcomer.spec_as(Role::Observer),
        );
        match listed {
            Some(voter) if voter.role == Role::Participant && *voter != newcomer.spec => {
                Step::Refuse(format!(
                    "server {id} is a voter with the line server.{id}={voter}; choose another id, or run `quorate members \
                 remove {id}` first"
                ))
            }
            None if self.has_caught_up => promote(true),
            Some(listed) if *listed == newcomer.spec || *listed == observer => {
                if !view.is_in_sync(id, listed.role) {
                    return Step::Wait(format!(
                        "server {id} answers on the admin port of {} and has caught up as {}",
                        listed.host,
                        noun(listed.role)
                    ));
                }
                if *listed == newcomer.spec {
                    return Step::Done(format!(
                        "Server {id} is {}, and in sync",
                        noun(listed.role)
                    ));
                }
                self.has_caught_up = true;
                match view.config.voters().count() {
                    1 => Step::Change {
                        change: view.change(None, &[id]),
                        description: format!("Letting server {id} reconnect as a follower"),
                        is_retried: false,
                    },
                    _ => promote(false),
                }
            }
            Some(_) | None => list_as(
                Role::Observer,
                format!("Listing server {id} as an observer"),
                false,
            ),
        }
    }
}

fn noun(role: Role) -> &'static str {
    match role {
        Role::Participant => "a voter",
        Role::Observer => "an observer",
    }
}

/// A server that is no member may get no data, so it can neither send a change nor confirm it.
fn on_another_member(id: i64) -> Step {
    Step::Refuse(format!(
        "this is server {id}; run the command on the machine of another member"
    ))
}

/// Returns the next step in the removal of the servers `ids`.
pub(super) fn removal(ids: &[i64], view: &View) -> Step {
    if let Some(step) = view.obstacle() {
        return step;
    }
    if ids.contains(&view.local.server_id) {
        return on_another_member(view.local.server_id);
    }
    let list = |ids: &[i64]| Vec::from_iter(ids.iter().map(i64::to_string)).join(", ");
    let mut listed = ids.to_vec();
    listed.retain(|id| view.config.servers.contains_key(&Sid(*id)));
    if listed.is_empty() {
        let voters = list(&view.local.config.voters);
        return Step::Done(format!(
            "The members do not include {}; the voters are {voters}",
            list(ids)
        ));
    }
    Step::Change {
        change: view.change(None, &listed),
        description: format!("Removing {}", list(&listed)),
        is_retried: false,
    }
}

#[cfg(test)]
mod tests {
    use quorate_admin::History;
    use quorate_admin::status::{ConfigPage, LearnerPage};
    use zk_wire::Zxid;

    use super::*;

    const LINE: &str = "server.4=d:1:2;3";

    /// The status of a member of an ensemble that server 1 leads, and that lists server 4 as an observer.
    fn status(server_id: i64, role: ServerRole) -> StatusPage {
        let lines = [
            "server.1=a:1:2;3",
            "server.2=b:1:2;3",
            "server.4=d:1:2:observer;3",
        ];
        StatusPage {
            server_id,
            role,
            instance_hash: Some(server_id.to_string()),
            serving: true,
            history: History::Whole,
            leader: Some(1),
            zxid_applied: Zxid::from_u64(5),
            config: ConfigPage {
                members: lines.map(str::to_owned).into(),
                ..ConfigPage::default()
            },
            learners: vec![LearnerPage {
                server_id: 4,
                instance_hash: Some("4".to_owned()),
                synced: true,
                ..LearnerPage::default()
            }],
            ..StatusPage::default()
        }
    }

    fn next(line: &str, members: Vec<StatusPage>) -> Step {
        let view = View::new(status(2, ServerRole::Follower), members).unwrap();
        Addition::new(&Newcomer::parse(line).unwrap()).next(&view)
    }

    #[test]
    fn observer_is_promoted_only_on_evidence_that_it_has_caught_up() {
        type Change = fn(&mut Vec<StatusPage>);
        let cases: [(&str, Change, bool); 10] = [
            ("both agree", |_| (), true),
            (
                "an Apache newcomer",
                |m| {
                    m.truncate(1);
                    m[0].learners[0].instance_hash = None;
                },
                true,
            ),
            ("it is not at its listed host", |m| m.truncate(1), false),
            ("an Apache leader", |m| drop(m.remove(0)), true),
            ("neither answers", Vec::clear, false),
            (
                "it synchronizes",
                |m| m[0].learners[0].synced = false,
                false,
            ),
            ("it lags", |m| m[0].learners[0].lag_ms = 1001, false),
            (
                "a stranger has its id",
                |m| m[1].instance_hash = Some("x".into()),
                false,
            ),
            (
                "it has another config",
                |m| m[1].config.version = "1".into(),
                false,
            ),
            (
                "it is behind an Apache leader",
                |m| {
                    m.remove(0);
                    m[0].zxid_applied = Zxid::from_u64(4);
                },
                false,
            ),
        ];
        for (case, change, is_promoted) in cases {
            let mut members = vec![
                status(1, ServerRole::Leader),
                status(4, ServerRole::Observer),
            ];
            change(&mut members);
            let step = next(LINE, members);
            match is_promoted {
                true => assert!(
                    format!("{step:?}").contains("d:1:2:participant"),
                    "{case}: {step:?}"
                ),
                false => assert!(matches!(step, Step::Wait(_)), "{case}: {step:?}"),
            }
        }
    }

    #[test]
    fn line_of_a_voter_is_never_replaced_and_that_of_an_observer_is_corrected() {
        for line in ["server.1=x:1:2;3", "server.1=a:1:2:observer;3"] {
            assert!(matches!(next(line, Vec::new()), Step::Refuse(_)), "{line}");
        }
        let step = next("server.4=x:1:2;3", Vec::new());
        assert!(format!("{step:?}").contains("x:1:2:observer"), "{step:?}");
    }

    #[test]
    fn argument_must_be_one_line_with_a_host_and_a_client_port() {
        let two = "server.4=d:1:2;3\nserver.5=e:1:2;3";
        for line in ["", "4", "server.4=d:1:2", "server.4=0.0.0.0:1:2;3", two] {
            assert!(Newcomer::parse(line).is_err(), "{line}");
        }
    }
}
