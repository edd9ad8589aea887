//! The situations in which a server stays out of service to protect data, each with the remedy.

use std::fmt;

use zk_wire::{Sid, Zxid};

/// The command with which a person accepts a loss of data.
pub const ACCEPT_LOSS: &str = "quorate accept-loss DATA_DIR";

/// The command with which a person confirms that no other site was promoted.
pub const CONFIRM_NO_PROMOTION: &str = "quorate confirm-no-promotion --data-dir DATA_DIR";

/// A reason why a server does not serve, where Apache ZooKeeper would continue at the risk of losing writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// A quorum is running, but only with servers that may have lost data.
    MissingWitness {
        /// The running voters that are empty or damaged, with the longest readable history first.
        incomplete: Vec<Sid>,
        /// The voters that do not take part in the election.
        absent: Vec<Sid>,
    },
    /// A quorum of empty servers is running, and an absent voter may have the ensemble's data.
    FirstStart {
        /// The voters that do not take part in the election.
        absent: Vec<Sid>,
    },
    /// This server refuses a leader that lacks its committed transactions.
    Conflict {
        /// The leader that was refused.
        leader: Sid,
        /// The last transaction that this server knows to be committed.
        committed: Zxid,
        /// The number of znodes that clients have on this server.
        nodes: u64,
        /// The last zxid that both histories share, if a forced recovery separates them.
        forked: Option<Zxid>,
    },
    /// A quorum is running, but its voters have the histories of different ensembles.
    SplitHistory {
        /// The running voters whose history is not this server's.
        others: Vec<Sid>,
        /// The number of znodes that clients have on this server.
        nodes: u64,
    },
    /// This server's side of a fork has given way to another side, which served clients.
    Yielded,
    /// Another site may have continued the history without this server.
    AwaitingSite {
        /// A server of that site.
        other: Sid,
    },
    /// Another site has not answered since this server started, and may have been promoted.
    SilentSite {
        /// A server of that site.
        other: Sid,
    },
    /// The leader has refused this server, because another running process has its id.
    Duplicate {
        /// The leader that has refused this server.
        leader: Sid,
    },
}

pub(super) fn servers(sids: &[Sid]) -> String {
    let names: Vec<String> = sids.iter().map(|sid| format!("server {sid}")).collect();
    names.join(" and ")
}

fn write_missing_witness(
    f: &mut fmt::Formatter<'_>,
    incomplete: &[Sid],
    absent: &[Sid],
) -> fmt::Result {
    let in_order = match incomplete.len() {
        1 => "",
        _ => ", in this order and only until there is a leader",
    };
    let incomplete = servers(incomplete);
    write!(
        f,
        "no leader can be elected safely: the data of {incomplete} is lost or damaged, "
    )?;
    match servers(absent).as_str() {
        "" => write!(
            f,
            "and the other voters may lack acknowledged writes. Bring the files back"
        )?,
        absent => write!(
            f,
            "and acknowledged writes may exist only on {absent}. Start {absent}"
        )?,
    }
    write!(
        f,
        ". To continue without those writes, run `{ACCEPT_LOSS}` on {incomplete}{in_order}"
    )
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingWitness { incomplete, absent } => write_missing_witness(f, incomplete, absent),
            Self::FirstStart { absent } => write!(
                f,
                "no leader can be elected safely: the running servers are empty, and {0} may have the ensemble's data. \
                 A first start needs all voters, so start {0}. Only if no voter has data, you can instead create the \
                 file `initialize` in dataDir of each running voter, and restart it",
                servers(absent)
            ),
            Self::SilentSite { other } => write!(
                f,
                "this server does not serve, because the site of server {other} has not answered since the start, and \
                 may have been promoted. Bring that site or the network back. If you are sure that no other site was \
                 promoted, run `{CONFIRM_NO_PROMOTION}` on each waiting server"
            ),
            Self::Conflict {
                leader,
                forked: Some(forked),
                ..
            } => write!(
                f,
                "this server refuses the leader, server {leader}, because a forced recovery has left out its \
                 transactions after {forked}, which may have been acknowledged. To read them, run `quorate inspect log \
                 --after {forked}` on its log directory. To set them aside and take the leader's data, run \
                 `{ACCEPT_LOSS}` on this server"
            ),
            Self::SplitHistory { others, nodes } => write!(
                f,
                "no leader can be elected: this server has the data of another ensemble than {}, for example \
                 because one of them ran alone. Histories cannot be merged. Choose the one to keep, and accept the \
                 loss on each server that has another. To set this server's {nodes} znodes aside, run `{ACCEPT_LOSS}`. If that \
                 runs on all servers, one of them keeps its data",
                servers(others)
            ),
            Self::Yielded => f.write_str(
                "this server comes from a forced recovery, and has yielded to another side of the ensemble that served \
                 clients without it. It keeps its data. To keep the other side's history, create this site again as a \
                 standby with empty volumes. To keep this one, stop the other side, and force another recovery here",
            ),
            Self::AwaitingSite { other } => write!(
                f,
                "this server does not serve, because the site of server {other} may have continued without it. Check \
                 that both have the same secret. To keep that site's history, bring its quorum back. To keep this one, \
                 stop that site and restart this server"
            ),
            Self::Conflict { leader, nodes, .. } => write!(
                f,
                "this server refuses the leader, server {leader}, whose history lacks transactions that are \
                 committed here. The other servers have lost data, were restored, or are another \
                 ensemble. To keep this server's data, stop them, move their data away, and start them all. To set \
                 its {nodes} znodes aside and take the leader's, run `{ACCEPT_LOSS}` on this server"
            ),
            Self::Duplicate { leader } => write!(
                f,
                "the leader, server {leader}, has refused this server, because another running server has the same \
                 id. Stop one of them, or give one its own id and an empty data directory. If this server is a voter \
                 with data, restart it once the other one is gone for good, and while the ensemble has a leader"
            ),
        }
    }
}
