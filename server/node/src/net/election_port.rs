//! The transport for leader election votes, with one connection per pair of processes.
//!
//! Of the two possible connections between a pair, the one dialed by the larger server id is kept. The smaller id dials
//! only to request a dial-back. Only the newest unsent message per peer matters, so the send queue holds one message. A
//! new connection resends the last message, which may have been lost with the old connection, unless this server has begun
//! to serve since. A protocol violation closes only the offending peer's connection.
//!
//! Quorate servers begin with a greeting. It keeps a server of another ensemble from being dialed back, and tells whether the
//! address from which a peer's votes come is also the one at which it listens.
//!
//! Non-members (joining or removed servers) are accepted too, and are dialed back at the address that they advertise. A
//! member is also dialed at its advertised address before its configured one, because it may have missed the
//! reconfiguration that moved it.
//!
//! A server with several addresses listens on all of them, and they are dialed in turn until one answers. A connection
//! over a failed network times out quickly, so that the next address can be tried.
//!
//! The wire format and the choice between two connections match Apache ZooKeeper 3.9, so that Quorate and Apache
//! servers can take part in the same election.

mod accept;
mod dial;
mod link;
mod peer_link;
mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_observability::peer_failures::PeerFailures;
use quorate_tls::{PeerSecurity, PeerStream};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use zk_core::trust::{Distrust, PeerConnection};
use zk_wire::election::{Greeting, InitialMessage, Notification};
use zk_wire::membership::{ADDRESSES_MAX, HostPort, is_wildcard};
use zk_wire::{EnsembleId, Sid};

use crate::net::connection_limiter::ConnectionLimiter;
use crate::net::listen::set_peer_socket_options;
use crate::net::messages::PeerMessage;
use crate::net::peer_auth::PeerAuth;

pub use accept::{BindFailed, run};
use peer_link::PeerLink;
use probe::Probes;

/// Maximum number of non-members that the election port tracks at the same time.
const NON_MEMBERS_MAX: usize = 32;

/// Minimum time for which TCP retransmits a vote, unless reachability checks are enabled.
const UNACKNOWLEDGED_MIN: Duration = Duration::from_secs(5);

/// The election addresses of all members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ElectionAddresses {
    /// This server's addresses, which it advertises for dial-backs. Empty if this server is not a member.
    pub own: Vec<HostPort>,
    /// The addresses of the other members, by server id.
    pub others: BTreeMap<Sid, Vec<HostPort>>,
}

/// Configuration of the election transport.
#[derive(Debug, Clone)]
pub struct ElectionSettings {
    /// This server's id.
    pub sid: Sid,
    /// The id that other servers must have too, if they have one.
    pub ensemble_id: Option<EnsembleId>,
    /// Identifies this process in its greetings, and in its answers to the probes before a leadership transfer.
    pub process: u64,
    /// Receives the refusals of other servers.
    pub failures: Arc<PeerFailures>,
    /// The initial election addresses of all members.
    pub addresses: ElectionAddresses,
    /// Timeout for one attempt to connect to a peer.
    pub connect_timeout: Duration,
    /// Timeout for receiving the initial message on an accepted connection.
    pub handshake_timeout: Duration,
    /// How long an address may be unresponsive before the peer's next address is tried. `None` unless multi-address
    /// reachability checks are enabled.
    pub reachability_timeout: Option<Duration>,
    /// TLS settings for connections between servers.
    pub security: PeerSecurity,
    /// SASL authentication between servers.
    pub auth: PeerAuth,
    /// Limits incoming connections that have not completed their handshake.
    pub limiter: Arc<ConnectionLimiter>,
}

/// Sends and receives leader election votes, over one connection per process of a peer.
#[derive(Debug)]
pub struct ElectionPort {
    runtime: Handle,
    sid: Sid,
    ensemble_id: Option<EnsembleId>,
    process: u64,
    failures: Arc<PeerFailures>,
    connect_timeout: Duration,
    handshake_timeout: Duration,
    reachability_timeout: Option<Duration>,
    security: PeerSecurity,
    auth: PeerAuth,
    limiter: Arc<ConnectionLimiter>,
    peers: Mutex<PeerTable>,
    probes: Probes,
    to_core: mpsc::Sender<PeerMessage>,
}

#[derive(Debug)]
struct PeerTable {
    own: Vec<HostPort>,
    /// The local addresses at which the election port listens.
    bound: BTreeSet<IpAddr>,
    members: BTreeMap<Sid, Arc<PeerLink>>,
    non_members: BTreeMap<Sid, Arc<PeerLink>>,
}

impl ElectionPort {
    /// Creates the election transport. A peer is not dialed until there is a message for it.
    #[must_use]
    pub fn new(
        runtime: Handle,
        settings: ElectionSettings,
        to_core: mpsc::Sender<PeerMessage>,
    ) -> Arc<Self> {
        let own = HostPort {
            host: "localhost".into(),
            port: 0,
        };
        let port = Arc::new(Self {
            runtime,
            sid: settings.sid,
            ensemble_id: settings.ensemble_id,
            process: settings.process,
            failures: settings.failures,
            connect_timeout: settings.connect_timeout,
            handshake_timeout: settings.handshake_timeout,
            reachability_timeout: settings.reachability_timeout,
            security: settings.security,
            auth: settings.auth,
            limiter: settings.limiter,
            peers: Mutex::new(PeerTable {
                own: vec![own],
                bound: BTreeSet::new(),
                members: BTreeMap::new(),
                non_members: BTreeMap::new(),
            }),
            probes: Probes::new(settings.process),
            to_core,
        });
        port.set_addresses(settings.addresses);
        port
    }

    fn lock_peers(&self) -> MutexGuard<'_, PeerTable> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the member addresses, and closes the connections to members that were removed or whose addresses
    /// changed.
    pub fn set_addresses(&self, addresses: ElectionAddresses) {
        let mut known = self.lock_peers();
        if !addresses.own.is_empty() {
            known.own = addresses.own;
        }
        let mut before = std::mem::take(&mut known.members);
        for (sid, peer_addresses) in addresses.others {
            let peer_link = before
                .remove(&sid)
                .or_else(|| known.non_members.remove(&sid));
            let same = peer_link
                .clone()
                .filter(|peer_link| peer_link.configured == peer_addresses);
            if let Some(moved) = peer_link.filter(|_| same.is_none()) {
                moved.retire();
            }
            let peer_link = same.unwrap_or_else(|| Arc::new(PeerLink::new(sid, peer_addresses)));
            known.members.insert(sid, peer_link);
        }
        before.values().for_each(|gone| gone.retire());
    }

    fn peer_link(&self, sid: Sid) -> Option<Arc<PeerLink>> {
        let known = self.lock_peers();
        let peer_link = known.members.get(&sid);
        peer_link.or_else(|| known.non_members.get(&sid)).cloned()
    }

    /// Checks that the server `sid` on `connection` is no stranger, and adds its `greeting` to `connection`. An unlisted
    /// server passes, because the core decides what it gets.
    ///
    /// Returns the connection's source, if the server listens at that address and no NAT or proxy has replaced it.
    fn admit(
        &self,
        sid: Sid,
        connection: &mut PeerConnection,
        greeting: Option<Greeting>,
    ) -> Result<Option<IpAddr>, Distrust> {
        connection.ensemble = greeting.and_then(|greeting| greeting.ensemble);
        let listed: Vec<_> = {
            let known = self.lock_peers();
            let own = known.own.iter().map(|address| (self.sid, address));
            let others = (known.members.values())
                .flat_map(|link| link.configured.iter().map(|address| (link.sid, address)));
            own.chain(others)
                .map(|(sid, address)| (sid, address.host.clone()))
                .collect()
        };
        match connection.check(sid, self.ensemble_id, &listed) {
            Ok(()) | Err(Distrust::Unlisted) => {
                let claimed = greeting.and_then(|greeting| greeting.address);
                Ok(claimed.filter(|_| claimed == connection.address))
            }
            Err(reason) => {
                self.failures
                    .record_refusal(sid, connection.address, &reason);
                Err(reason)
            }
        }
    }

    fn greeting(&self, stream: &PeerStream) -> Greeting {
        let known = self.lock_peers();
        let listens_at = |local: &IpAddr| {
            let mut bound = known.bound.iter();
            bound.any(|bound| bound == local || bound.is_unspecified())
        };
        Greeting {
            ensemble: self.ensemble_id,
            process: self.process,
            address: stream.local_ip().filter(listens_at),
        }
    }

    /// Returns the addresses from which the votes of server `sid` come, and at which its ports listen.
    #[must_use]
    pub fn vote_addresses(&self, sid: Sid) -> Vec<IpAddr> {
        self.peer_link(sid)
            .map(|link| link.vote_addresses())
            .unwrap_or_default()
    }

    /// Closes the connection `number` of server `sid`.
    pub fn close(&self, sid: Sid, number: u64) {
        if let Some(peer_link) = self.peer_link(sid) {
            peer_link.disconnect(number, false);
        }
    }

    /// Finds or creates the link for the server that sent `hello` from `source`. Returns `None` for a non-member that has
    /// no usable address or would exceed `NON_MEMBERS_MAX`.
    fn register_peer(
        &self,
        hello: &InitialMessage,
        source: Option<IpAddr>,
    ) -> Option<Arc<PeerLink>> {
        let mut known = self.lock_peers();
        if let Some(peer_link) = known.members.get(&hello.sid) {
            return Some(peer_link.clone());
        }
        let advertised = advertised_addresses(hello, source);
        if advertised.is_empty() {
            return None;
        }
        if let Some(peer_link) = known.non_members.get(&hello.sid) {
            if peer_link.configured == advertised {
                return Some(peer_link.clone());
            }
            peer_link.retire();
            known.non_members.remove(&hello.sid);
        }
        if known.non_members.len() >= NON_MEMBERS_MAX {
            known
                .non_members
                .retain(|_, peer_link| peer_link.is_connected());
        }
        if known.non_members.len() >= NON_MEMBERS_MAX {
            return None;
        }
        let peer_link = Arc::new(PeerLink::new(hello.sid, advertised));
        known.non_members.insert(hello.sid, peer_link.clone());
        Some(peer_link)
    }

    /// Sends a vote notification to server `to`, dialing it if necessary. Replaces any notification that is still
    /// unsent.
    pub fn notify(self: &Arc<Self>, to: Sid, notification: &Notification) {
        if let Some(peer_link) = self.peer_link(to)
            && peer_link.put(notification.encode())
        {
            self.dial(&peer_link);
        }
    }

    /// Forgets all earlier votes, so that no new connection repeats one. The votes that founded the ensemble show no history,
    /// and would make a server with a wiped disk take itself for a founder. A peer that a vote has not reached is still
    /// dialed. If it is looking, it then asks again, and gets a current answer.
    pub fn forget_votes(&self) {
        let known = self.lock_peers();
        let links = known.members.values().chain(known.non_members.values());
        links.for_each(|link| link.forget());
    }

    /// Starts dialing the peer, unless it is already being dialed.
    fn dial(self: &Arc<Self>, peer_link: &Arc<PeerLink>) {
        // Never dial a non-member with a larger id: it reconnects by itself when it next sends a vote. Meanwhile
        // another server may have taken over its address, and each attempt would close that server's connection.
        let comes_by_itself =
            peer_link.sid > self.sid && self.lock_peers().non_members.contains_key(&peer_link.sid);
        if !comes_by_itself && peer_link.begin_dial() {
            self.runtime
                .spawn(dial::run(self.clone(), peer_link.clone()));
        }
    }

    /// Sets the socket options of an election connection, including `TCP_USER_TIMEOUT`. After an outage, a new
    /// connection delivers a vote sooner than one whose retransmissions have backed off.
    fn configure_socket(&self, stream: &TcpStream) -> io::Result<()> {
        set_peer_socket_options(stream)?;
        let default = self.connect_timeout.max(UNACKNOWLEDGED_MIN);
        limit_unacknowledged(stream, self.reachability_timeout.unwrap_or(default))
    }

    /// Begins an outgoing connection to `host`: TLS, the initial message `hello`, and SASL.
    async fn introduce(
        &self,
        stream: TcpStream,
        host: &str,
        hello: &InitialMessage,
    ) -> Result<PeerStream, String> {
        self.configure_socket(&stream).map_err(|e| e.to_string())?;
        let name = zk_dns::certificate_name(host);
        let mut stream = self.security.secure_outgoing(stream, name).await?;
        // Send the initial message in a single write: Apache rejects an address that arrives in two pieces.
        let sent = async {
            stream.write_all(&hello.encode()).await?;
            stream.flush().await
        };
        sent.await.map_err(|e| e.to_string())?;
        self.auth.authenticate_outgoing(stream, host).await
    }

    fn initial_message(&self) -> InitialMessage {
        InitialMessage {
            sid: self.sid,
            addresses: self
                .lock_peers()
                .own
                .iter()
                .map(ToString::to_string)
                .collect(),
        }
    }
}

/// Parses the addresses that a server advertises in its initial message, skipping port 0. A wildcard address is replaced
/// by `source`, or else skipped.
fn advertised_addresses(hello: &InitialMessage, source: Option<IpAddr>) -> Vec<HostPort> {
    let address = |text: &String| {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']);
        let port = port.parse().ok().filter(|port| *port != 0)?;
        let host = match is_wildcard(host) {
            true => source?.to_canonical().to_string(),
            false => host.to_owned(),
        };
        Some(HostPort { host, port })
    };
    let advertised = hello.addresses.iter().filter_map(address);
    advertised.take(ADDRESSES_MAX).collect()
}

/// Closes the connection when sent data stays unacknowledged for `limit` (`TCP_USER_TIMEOUT`).
#[cfg(target_os = "linux")]
fn limit_unacknowledged(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    let ms = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, ms)?)
}

/// A no-op on systems without `TCP_USER_TIMEOUT`, which close a dead connection after their own retransmission timeout.
#[cfg(not(target_os = "linux"))]
fn limit_unacknowledged(_: &TcpStream, _: Duration) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests;
