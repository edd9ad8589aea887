//! Compares all copies of the data after the loss of a quorum, and picks the one to recover from. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use quorate_admin::site::{Answer, Survey};
use quorate_admin::{History, Role};
use quorate_crd::SiteServerState;
use quorate_crd::recovery_request::abandoned_at;
use quorate_zkcli::columns;

use crate::failure::Failure;
use crate::report::Report;
use crate::text::sanitize;
use crate::view::{ObservedEnsemble, Site, StatusResponse, View};

/// Column headers of the table.
const TITLES: [&str; 4] = ["SERVER", "DATA", "EPOCH", "LAST ZXID"];

/// The state of each server's data in an ensemble that has lost its quorum.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Copies(Vec<Server>);

#[derive(Debug, PartialEq, Eq)]
struct Server {
    /// The name in a recovery request: the pod, or `server.ID` for a server outside this site.
    name: String,
    place: Place,
    votes: bool,
    data: Data,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// The voters' StatefulSet. Only these servers can be the survivor.
    VoterSet,
    /// An observer or the backup server.
    Observer,
    /// Outside this site, with this id.
    Foreign(u8),
}

/// The state of one server's data.
#[derive(Debug, PartialEq, Eq)]
enum Data {
    /// The server still has every transaction that it acknowledged.
    Intact {
        epoch: u32,
        zxid: u64,
        looking_ms: Option<u64>,
    },
    /// The server has no usable data. Holds the label for the table: "empty" or "damaged".
    Unusable(&'static str),
    /// The server did not report its status.
    Silent,
    /// The server answers, but its last zxid or its history state is not known.
    Unknown,
    /// The server is outside this site and serves clients.
    Serving,
}

/// A server with intact data, and its epoch and last logged zxid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Survivor<'a> {
    pub(super) name: &'a str,
    epoch: u32,
    pub(super) zxid: u64,
    /// Time for which the server has been looking for a leader, if it reports one.
    pub(super) looking_ms: Option<u64>,
}

impl Survivor<'_> {
    /// Returns the key by which a leader election compares histories.
    fn history(&self) -> (u32, u64) {
        (self.epoch, self.zxid)
    }
}

impl Data {
    fn of(report: &Report) -> Self {
        match report.history {
            History::Whole => Self::Intact {
                epoch: report.epoch,
                zxid: report.zxid_logged.as_u64(),
                looking_ms: report.election.as_ref().map(|election| election.looking_ms),
            },
            History::Damaged => Self::Unusable("damaged"),
            History::Lost => Self::Unusable("empty"),
            History::Other(_) => Self::Unknown,
        }
    }

    fn of_answer(answer: &Answer) -> Self {
        match answer {
            Answer::Site(report) if report.serving => Self::Serving,
            Answer::Site(report) => Self::of(report),
            Answer::External(status) if status.mode.as_ref().is_some_and(Role::is_replicating) => {
                Self::Serving
            }
            Answer::External(_) => Self::Unknown,
            Answer::Silent(_) => Self::Silent,
        }
    }
}

/// Returns the data of the servers outside `site`: from the `survey`, or else as the operator last saw them.
fn foreign_data(site: &Site, view: &View, survey: Option<&Survey>) -> BTreeMap<u8, Data> {
    let voters = view.config_voters.iter().map(|id| (*id, Data::Silent));
    let recorded = site.foreign_servers().map(|server| {
        let data = match server.state {
            SiteServerState::InSync | SiteServerState::Lagging => Data::Serving,
            SiteServerState::NotServing => Data::Unknown,
            SiteServerState::Unreachable => Data::Silent,
        };
        (server.server_id, data)
    });
    let surveyed = survey.iter().flat_map(|survey| &survey.servers);
    let surveyed = surveyed.map(|(id, server)| (*id, Data::of_answer(&server.answer)));
    let all = voters.chain(recorded).chain(surveyed);
    all.filter(|(id, _)| !site.owns(*id)).collect()
}

impl Server {
    fn intact(&self) -> Option<Survivor<'_>> {
        let Data::Intact {
            epoch,
            zxid,
            looking_ms,
        } = self.data
        else {
            return None;
        };
        Some(Survivor {
            name: &self.name,
            epoch,
            zxid,
            looking_ms,
        })
    }
}

impl Copies {
    /// Lists the servers outside this site, the pods of the voters' StatefulSet, and the other pods that answer.
    pub(super) fn of(observed: &ObservedEnsemble, view: &View, survey: Option<&Survey>) -> Self {
        let votes = |id: u8| view.config_voters.contains(&id);
        let data_of = |pod: &String| match observed.responses.get(pod) {
            Some(StatusResponse::Received(report)) => Data::of(report),
            _ => Data::Silent,
        };
        let foreign = view
            .site
            .iter()
            .flat_map(|site| foreign_data(site, view, survey));
        let foreign = foreign.map(|(id, data)| Server {
            name: format!("server.{id}"),
            place: Place::Foreign(id),
            votes: votes(id),
            data,
        });
        let members = view.members.iter().filter(|member| !member.observer);
        let mut ids: BTreeSet<u8> = members.filter_map(|member| member.id).collect();
        let is_own = |id: &&u8| view.site.as_ref().is_none_or(|site| site.owns(**id));
        ids.extend(view.config_voters.iter().filter(is_own));
        let own = ids.into_iter().map(|id| {
            let name = format!("{}-voter-{}", view.name, id.saturating_sub(1));
            Server {
                data: data_of(&name),
                name,
                place: Place::VoterSet,
                votes: votes(id),
            }
        });
        let mut servers: Vec<Server> = foreign.chain(own).collect();
        for pod in observed.responses.keys() {
            let data = data_of(pod);
            if data != Data::Silent && servers.iter().all(|server| server.name != *pod) {
                servers.push(Server {
                    name: pod.clone(),
                    place: Place::Observer,
                    votes: false,
                    data,
                });
            }
        }
        Self(servers)
    }

    /// Returns the id of a server outside this site that serves clients.
    pub(super) fn serving(&self) -> Option<u8> {
        self.0.iter().find_map(|server| match server.place {
            Place::Foreign(id) if server.data == Data::Serving => Some(id),
            Place::Foreign(_) | Place::VoterSet | Place::Observer => None,
        })
    }

    /// Returns the newest intact copy among `servers`. Of equal ones, a possible survivor is preferred, and then a voter.
    fn newest<'a>(servers: impl Iterator<Item = &'a Server>) -> Option<Survivor<'a>> {
        let rank = |s: &&Server| {
            (
                s.intact().map(|s| s.history()),
                s.place == Place::VoterSet,
                s.votes,
            )
        };
        servers.max_by_key(rank)?.intact()
    }

    /// Returns the server to recover from: the pod `named` if given, or else the own one with the newest data.
    pub(super) fn choose(&self, named: Option<&str>) -> Result<Survivor<'_>, Failure> {
        let candidates = || self.0.iter().filter(|s| s.place == Place::VoterSet);
        let most = Self::newest(candidates()).ok_or_else(|| {
            Failure::CannotRecover(
                "no voter that answers has data: bring back those that do not answer, or restore a backup".to_owned(),
            )
        })?;
        let Some(named) = named else {
            return Ok(most);
        };
        let found = candidates().find(|server| server.name == named);
        found.and_then(Server::intact).ok_or_else(|| {
            Failure::CannotRecover(format!(
                "{named} is not a voter that has data; {} has the newest data",
                most.name
            ))
        })
    }

    /// Converts the values of `--abandon` to the entries of a request. Fails unless they include every copy that is newer
    /// than `from`.
    pub(super) fn abandoned(
        &self,
        from: Survivor<'_>,
        named: &[String],
    ) -> Result<BTreeSet<String>, Failure> {
        let mut entries: BTreeSet<String> = named.iter().cloned().collect();
        let mut missing = Vec::new();
        let copies = self.0.iter().filter_map(Server::intact);
        for newer in copies.filter(|copy| copy.history() > from.history()) {
            let entry = abandoned_at(newer.name, newer.zxid);
            if !entries.remove(newer.name) && !entries.contains(&entry) {
                missing.push(sanitize(newer.name));
            }
            entries.insert(entry);
        }
        if missing.is_empty() {
            return Ok(entries);
        }
        Err(Failure::CannotRecover(format!(
            "{} lacks writes that exist on {}: recover from the newest data or promote its site, or, to do without \
             those writes, repeat the command with --abandon {}",
            sanitize(from.name),
            missing.join(", "),
            missing.join(" --abandon ")
        )))
    }

    /// Iterates over the voters outside this site that do not answer.
    pub(super) fn unreachable_foreign_voters(&self) -> impl Iterator<Item = String> {
        let voters = self
            .0
            .iter()
            .filter(|s| s.votes && s.place != Place::VoterSet);
        voters
            .filter(|s| s.data == Data::Silent)
            .map(|s| s.name.clone())
    }

    /// Iterates over the servers whose last zxid is not known.
    pub(super) fn unknown(&self) -> impl Iterator<Item = &str> {
        let servers = self.0.iter();
        let unknown = servers.filter(|s| matches!(s.data, Data::Silent | Data::Unknown));
        unknown.map(|server| server.name.as_str())
    }

    /// Formats the servers as a table with one row each.
    pub(super) fn table(&self) -> String {
        let most = Self::newest(self.0.iter());
        let row = |server: &Server| {
            let [data, epoch, zxid] = match &server.data {
                Data::Intact { epoch, zxid, .. } => {
                    ["whole".to_owned(), epoch.to_string(), format!("{zxid:#x}")]
                }
                Data::Unusable(word) => [*word, "-", "-"].map(str::to_owned),
                Data::Silent => ["no answer", "-", "-"].map(str::to_owned),
                Data::Unknown | Data::Serving => ["unknown", "-", "-"].map(str::to_owned),
            };
            let has_most = most.is_some_and(|most| most.name == server.name);
            let mark = if has_most { "newest" } else { "" };
            vec![sanitize(&server.name), data, epoch, zxid, mark.to_owned()]
        };
        let rows =
            std::iter::once(TITLES.map(str::to_owned).to_vec()).chain(self.0.iter().map(row));
        columns::align(rows, &[]).join("\n") + "\n"
    }
}
