//! The transport of votes: one connection per pair of servers.
//!
//! Of the two connections that a pair could have, the one dialed by the larger id is kept: the
//! smaller dials only to be dialed back. Only the newest unsent message per peer matters, so the
//! queue is one message; a new connection repeats the last one, because it may have been lost with
//! the old connection. A peer that misbehaves costs its own connection; a stranger gets none.
//!
//! A server that is in no configuration, since it is to join or was removed, is heard as well: it is
//! dialed back where it says that it is. So is a member, before it is dialed where it should be: it may
//! have missed the change that moved it.
//!
//! A server with several addresses listens at each, and is dialed at one after the other until one answers. Over
//! a connection whose network is gone nothing comes back; it ends soon then, so that another address has its turn.
//!
//! What goes over a connection, and which of two is kept, is as between servers of Apache ZooKeeper 3.9, so that
//! both kinds can vote together.

mod accept;
mod dial;
mod link;
mod peer_link;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use zk_wire::Sid;
use zk_wire::election::{InitialMessage, Notification};
use zk_wire::membership::{ADDRESSES_MAX, HostPort};

use crate::net::door::Door;
use crate::net::listen::between_servers;
use crate::net::messages::PeerMessage;
use crate::net::peer_auth::PeerAuth;
use crate::net::tls::PeerSecurity;

pub use accept::{BindFailed, run};
use peer_link::PeerLink;

/// Servers that are in no configuration and may be heard at the same time.
const STRANGERS_MAX: usize = 32;

/// Who is where.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Addresses {
    /// Own addresses, for others to dial back; none when this server is no member.
    pub own: Vec<HostPort>,
    /// The other members.
    pub others: BTreeMap<Sid, Vec<HostPort>>,
}

/// What the transport is given.
#[derive(Debug, Clone)]
pub struct ElectionSettings {
    /// Own id.
    pub sid: Sid,
    /// Everyone.
    pub addresses: Addresses,
    /// Bound of a connection attempt.
    pub connect_timeout: Duration,
    /// Bound of waiting for the initial message.
    pub handshake_timeout: Duration,
    /// How long a network may be silent before another address is tried; `None`: servers have one.
    pub silence_max: Option<Duration>,
    /// Whether and how connections are secured.
    pub security: PeerSecurity,
    /// Whether and how servers prove who they are.
    pub auth: PeerAuth,
    /// Where they come in.
    pub door: Arc<Door>,
}

/// The transport.
#[derive(Debug)]
pub struct ElectionPort {
    runtime: Handle,
    sid: Sid,
    connect_timeout: Duration,
    handshake_timeout: Duration,
    silence_max: Option<Duration>,
    security: PeerSecurity,
    auth: PeerAuth,
    door: Arc<Door>,
    known: Mutex<Known>,
    to_core: mpsc::Sender<PeerMessage>,
}

#[derive(Debug)]
struct Known {
    own: Vec<HostPort>,
    members: BTreeMap<Sid, Arc<PeerLink>>,
    strangers: BTreeMap<Sid, Arc<PeerLink>>,
}

impl ElectionPort {
    /// Makes the transport; nothing is dialed before there is something to say.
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
            connect_timeout: settings.connect_timeout,
            handshake_timeout: settings.handshake_timeout,
            silence_max: settings.silence_max,
            security: settings.security,
            auth: settings.auth,
            door: settings.door,
            known: Mutex::new(Known {
                own: vec![own],
                members: BTreeMap::new(),
                strangers: BTreeMap::new(),
            }),
            to_core,
        });
        port.set_addresses(settings.addresses);
        port
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The members are these from here on: connections to those who left, or moved, end.
    pub fn set_addresses(&self, addresses: Addresses) {
        let mut known = self.known();
        if !addresses.own.is_empty() {
            known.own = addresses.own;
        }
        let mut before = std::mem::take(&mut known.members);
        for (sid, places) in addresses.others {
            let peer_link = before.remove(&sid).or_else(|| known.strangers.remove(&sid));
            let same = peer_link
                .clone()
                .filter(|peer_link| peer_link.configured == places);
            if let Some(moved) = peer_link.filter(|_| same.is_none()) {
                moved.retire();
            }
            let peer_link = same.unwrap_or_else(|| Arc::new(PeerLink::new(sid, places)));
            known.members.insert(sid, peer_link);
        }
        before.values().for_each(|gone| gone.retire());
    }

    fn peer_link(&self, sid: Sid) -> Option<Arc<PeerLink>> {
        let known = self.known();
        let peer_link = known.members.get(&sid);
        peer_link.or_else(|| known.strangers.get(&sid)).cloned()
    }

    /// The place of a server that introduced itself; `None`: a stranger that cannot be dialed back, or
    /// one too many.
    fn greeted(&self, hello: &InitialMessage) -> Option<Arc<PeerLink>> {
        let mut known = self.known();
        let said = said_addresses(hello);
        if let Some(peer_link) = known.members.get(&hello.sid) {
            peer_link.said(said);
            return Some(peer_link.clone());
        }
        if said.is_empty() {
            return None;
        }
        if let Some(peer_link) = known.strangers.get(&hello.sid) {
            if peer_link.configured == said {
                return Some(peer_link.clone());
            }
            peer_link.retire();
            known.strangers.remove(&hello.sid);
        }
        if known.strangers.len() >= STRANGERS_MAX {
            known
                .strangers
                .retain(|_, peer_link| peer_link.is_connected());
        }
        if known.strangers.len() >= STRANGERS_MAX {
            return None;
        }
        let peer_link = Arc::new(PeerLink::new(hello.sid, said));
        known.strangers.insert(hello.sid, peer_link.clone());
        Some(peer_link)
    }

    /// Sends a message to `to`, now or when there is a connection; replaces an unsent one.
    pub fn notify(self: &Arc<Self>, to: Sid, notification: &Notification) {
        if let Some(peer_link) = self.peer_link(to)
            && peer_link.put(notification.encode())
        {
            self.dial(&peer_link);
        }
    }

    /// Begins to dial unless a dial is under way or there is a connection.
    fn dial(self: &Arc<Self>, peer_link: &Arc<PeerLink>) {
        // A stranger is only answered, and one with a larger id connects again when it asks again. By then another
        // server may be at its address, whose connection each attempt would end.
        let comes_by_itself =
            peer_link.sid > self.sid && self.known().strangers.contains_key(&peer_link.sid);
        if !comes_by_itself && peer_link.begin_dial() {
            self.runtime
                .spawn(dial::run(self.clone(), peer_link.clone()));
        }
    }

    /// Options of a connection with another server.
    fn between_servers(&self, stream: &TcpStream) -> io::Result<()> {
        between_servers(stream)?;
        self.silence_max
            .map_or(Ok(()), |limit| limit_unacknowledged(stream, limit))
    }

    fn initial_message(&self) -> InitialMessage {
        InitialMessage {
            sid: self.sid,
            addresses: self.known().own.iter().map(ToString::to_string).collect(),
        }
    }
}

/// Where a server says that it is, without what is everywhere.
fn said_addresses(hello: &InitialMessage) -> Vec<HostPort> {
    let address = |text: &String| {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']);
        let is_everywhere = host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_unspecified());
        let port = port.parse().ok().filter(|port| *port != 0)?;
        (!is_everywhere).then(|| HostPort {
            host: host.to_owned(),
            port,
        })
    };
    let said = hello.addresses.iter().filter_map(address);
    said.take(ADDRESSES_MAX).collect()
}

/// Closes the connection when sent data stays unacknowledged for `limit` (`TCP_USER_TIMEOUT`).
#[cfg(target_os = "linux")]
fn limit_unacknowledged(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    let ms = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, ms)?)
}

/// Other systems lack `TCP_USER_TIMEOUT`, and close such a connection after their own retransmission timeout.
#[cfg(not(target_os = "linux"))]
fn limit_unacknowledged(_: &TcpStream, _: Duration) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests;
