//! The server-to-server ports of an ensemble member: their rebinding when the membership changes, and the choice of the
//! server that a learner dials.

use std::sync::Arc;

use quorate_process::nonce;
use quorate_settings::BindAddress;
use tokio::sync::watch;
use zk_core::Configs;
use zk_wire::Sid;
use zk_wire::membership::{HostPort, ServerSpec};

use crate::net::connect::Target;
use crate::net::election_port::ElectionPort;
use crate::net::members;
use crate::net::quorum_port::{LeaderSide, LearnerSide};

/// The server-to-server ports of an ensemble member, and the bind addresses that follow the membership. A standalone
/// server has none.
#[derive(Debug)]
pub struct PeerPorts {
    /// The id of this server.
    pub sid: Sid,
    /// The committed and proposed configs, from which peer addresses are taken.
    pub configs: Configs,
    /// Whether the peer ports bind to all interfaces (`quorumListenOnAllIPs`).
    pub listen_all: bool,
    /// The addresses of the election listener, which rebinds when they change.
    pub election_bind: watch::Sender<Option<Vec<BindAddress>>>,
    /// The address of the client listener, which rebinds when it changes.
    pub client_bind: watch::Sender<Option<BindAddress>>,
    /// The value of `clientPortAddress`. The client port binds to this host if the `server.N` line has a wildcard
    /// address.
    pub client_port_address: Option<String>,
    /// The election port, which sends and receives votes.
    pub election: Arc<ElectionPort>,
    /// The quorum port, on which this server accepts learners while it leads.
    pub leader: LeaderSide,
    /// The `observerMasterPort` and its listener, on which this server accepts observers while it follows.
    pub master: Option<(u16, LeaderSide)>,
    /// The dialer with which this server connects to a leader or an observer master.
    pub learner: LearnerSide,
}

impl PeerPorts {
    /// Applies a new membership: updates the peers' election addresses and this server's bind addresses.
    pub(super) fn reconfigure(&mut self, configs: Configs) {
        let (sid, committed) = (self.sid, &configs.committed);
        self.election
            .set_addresses(members::election_addresses(sid, &configs, None));
        let own = |places: fn(&ServerSpec) -> Vec<HostPort>| {
            members::own_bind(sid, committed, self.listen_all, places)
        };
        let election = own(ServerSpec::election_addresses);
        let quorum = own(ServerSpec::quorum_addresses);
        rebind(&self.election_bind, election);
        let client = members::client_bind(sid, committed, self.client_port_address.as_deref());
        rebind(&self.client_bind, client);
        if let Some(bind) = quorum {
            self.leader.set_bind(bind);
        }
        if let Some((port, master)) = &mut self.master
            && let Some(bind) = members::own_bind(sid, committed, self.listen_all, |spec| {
                spec.addresses_with_port(*port)
            })
        {
            master.set_bind(bind);
        }
        self.configs = configs;
    }

    /// Returns the addresses that this learner dials, in order: the observer masters if `via_master` is set and there
    /// are any, otherwise the address from which the vote of `leader` came, and its quorum addresses. Empty if the leader is not a member.
    pub(super) fn dial_addresses(&self, leader: Sid, via_master: bool) -> Vec<Target> {
        let master = self.master.as_ref().filter(|_| via_master);
        let masters = master
            .map(|(port, _)| members::observer_master_addresses(&self.configs, self.sid, *port));
        let Some(mut masters) = masters.filter(|masters| !masters.is_empty()) else {
            let named = members::quorum_addresses(&self.configs, leader);
            return Target::all(self.election.vote_addresses(leader), &named);
        };
        // Start at a random observer master, to spread observers over the followers and to try another after a failure.
        let [first, ..] = nonce::fresh();
        let first = usize::from(first) % masters.len();
        masters.rotate_left(first);
        Target::all(None, &masters)
    }
}

/// Sends a listener its new bind address if that has changed. With `None`, the listener keeps its current address.
fn rebind<At: PartialEq>(listener: &watch::Sender<Option<At>>, to: Option<At>) {
    listener.send_if_modified(|at| {
        let moves = to.is_some() && *at != to;
        if moves {
            *at = to;
        }
        moves
    });
}
