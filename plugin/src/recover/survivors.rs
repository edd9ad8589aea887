//! Determines which voters still have data after the loss of a quorum, and picks the one to recover from. Does no I/O.

use std::fmt::Write as _;

use kube::ResourceExt as _;
use quorate_crd::recovery_request::parse_zxid;

use crate::failure::Failure;
use crate::report::Report;
use crate::text::{display_width, pad, sanitize};
use crate::view::{ObservedEnsemble, StatusResponse};

/// Column headers of the voter table.
const TITLES: [&str; 4] = ["VOTER", "DATA", "EPOCH", "LAST ZXID"];

/// The state of each voter's data in an ensemble that has lost its quorum.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct VoterSurvey {
    voters: Vec<Voter>,
}

#[derive(Debug, PartialEq, Eq)]
struct Voter {
    pod: String,
    data: VoterData,
}

/// The state of one voter's data.
#[derive(Debug, PartialEq, Eq)]
enum VoterData {
    /// The voter still has every transaction that it acknowledged.
    Intact { epoch: u32, zxid: u64 },
    /// The voter has no usable data. Holds the label for the table: "empty" or "damaged".
    Unusable(&'static str),
    /// The voter did not report its status.
    Unknown,
}

/// A voter with intact data, and its epoch and last logged zxid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Survivor<'a> {
    pub(super) pod: &'a String,
    pub(super) epoch: u32,
    pub(super) zxid: u64,
}

/// Classifies the data of each voter in the ensemble's `status.membership`.
pub(super) fn survey(observed: &ObservedEnsemble) -> VoterSurvey {
    let name = observed.object.name_any();
    let status = observed.object.status.as_ref();
    let members = status.and_then(|status| status.membership.as_ref());
    let ids = members.map_or(&[][..], |members| &members.voters);
    let voter = |id: &u8| {
        let pod = format!("{name}-voter-{}", id.saturating_sub(1));
        let data = match observed.responses.get(&pod) {
            Some(StatusResponse::Received(report)) => data(report),
            _ => VoterData::Unknown,
        };
        Voter { pod, data }
    };
    VoterSurvey {
        voters: ids.iter().map(voter).collect(),
    }
}

fn data(report: &Report) -> VoterData {
    let zxid = parse_zxid(&report.zxid_logged);
    match (report.history.as_str(), zxid) {
        ("whole", Some(zxid)) => VoterData::Intact {
            epoch: report.epoch,
            zxid,
        },
        ("damaged", _) => VoterData::Unusable("damaged"),
        _ => VoterData::Unusable("empty"),
    }
}

impl VoterSurvey {
    fn survivors(&self) -> impl Iterator<Item = Survivor<'_>> {
        self.voters.iter().filter_map(|voter| match voter.data {
            VoterData::Intact { epoch, zxid } => Some(Survivor {
                pod: &voter.pod,
                epoch,
                zxid,
            }),
            VoterData::Unusable(_) | VoterData::Unknown => None,
        })
    }

    /// Returns the voter with the newest data, comparing epoch and then zxid as a leader election does.
    fn newest(&self) -> Option<Survivor<'_>> {
        self.survivors().max_by_key(|s| (s.epoch, s.zxid))
    }

    /// Returns the voter to recover from: the pod `named` if given, or else the voter with the newest data.
    pub(super) fn choose(&self, named: Option<&str>) -> Result<Survivor<'_>, Failure> {
        let most = self.newest().ok_or_else(|| {
            Failure::CannotRecover(
                "no voter that answers has data: bring back those that do not answer, or restore a backup".to_owned(),
            )
        })?;
        let Some(named) = named else {
            return Ok(most);
        };
        self.survivors().find(|s| s.pod == named).ok_or_else(|| {
            Failure::CannotRecover(format!(
                "{named} is not a voter that has data; {} has most",
                most.pod
            ))
        })
    }

    /// Formats the voters as a table with one row each.
    pub(super) fn table(&self) -> String {
        let most = self.newest();
        let row = |voter: &Voter| {
            let [data, epoch, zxid] = match &voter.data {
                VoterData::Intact { epoch, zxid } => {
                    ["whole".to_owned(), epoch.to_string(), format!("{zxid:#x}")]
                }
                VoterData::Unusable(word) => [(*word).to_owned(), "-".to_owned(), "-".to_owned()],
                VoterData::Unknown => ["no answer".to_owned(), "-".to_owned(), "-".to_owned()],
            };
            let has_most = most.is_some_and(|most| *most.pod == voter.pod);
            let mark = if has_most { "  has most" } else { "" };
            ([sanitize(&voter.pod), data, epoch, zxid], mark)
        };
        let rows: Vec<([String; 4], &str)> = self.voters.iter().map(row).collect();
        let titles = (TITLES.map(str::to_owned), "");
        let all = || std::iter::once(&titles).chain(&rows);
        let mut widths = [0; 4];
        for (cells, _) in all() {
            for (width, cell) in widths.iter_mut().zip(cells) {
                *width = display_width(cell).max(*width);
            }
        }
        let mut text = String::new();
        for (cells, mark) in all() {
            let cells: Vec<String> = cells.iter().zip(widths).map(|(c, w)| pad(c, w)).collect();
            let line = format!("{}{mark}", cells.join("  "));
            let written = writeln!(text, "{}", line.trim_end());
            debug_assert!(written.is_ok());
        }
        text
    }

    /// Returns the warning about which writes may be lost by recovering from the voter `from`.
    pub(super) fn consequences(&self, from: Survivor<'_>, name: &str) -> String {
        let silent = self.voters.iter().filter(|v| v.data == VoterData::Unknown);
        let silent: Vec<String> = silent.map(|voter| sanitize(&voter.pod)).collect();
        let mut text = format!(
            "{name} continues with the data of {} up to {:#x}. Writes that only other voters had are lost for good, \
             even if they were acknowledged.",
            sanitize(from.pod),
            from.zxid
        );
        if !silent.is_empty() {
            text.push_str(&format!(
                "\n{} may still have data, also later writes. If you can bring back their volumes, do that instead.",
                silent.join(", ")
            ));
        }
        text
    }
}
