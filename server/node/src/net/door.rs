//! Limits the number of connections on a port that have not identified themselves yet.
//!
//! A new connection holds one of a fixed number of slots until it identifies itself; on the admin port, for its whole
//! lifetime. When all slots are taken or file descriptors run low, the IP address with the most slots has its
//! longest-idle connection evicted. A host that opens many connections therefore evicts its own, while clients, probes
//! and servers that send their first message promptly still get in.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::net::descriptors::{Descriptors, Whose};
use crate::net::listen::accept;
use crate::observability::metrics::{ByKind, Limit};
use crate::observability::repeated::Repeated;

/// Maximum number of client connections that have not sent a connect request yet, about 64 MiB of memory. Even in a
/// reconnect storm, clients send that request faster than new connections are accepted.
const CLIENTS_MAX: usize = 4096;

/// Limits the unidentified connections on one port, or on all client ports together, by evicting idle ones.
#[derive(Debug)]
pub struct Door {
    /// The port's name in log messages.
    pub name: &'static str,
    /// Rate-limited logger for connections that the port refuses.
    pub refused: Repeated,
    limit: Limit,
    reached: Arc<ByKind<Limit>>,
    whose: Whose,
    places: usize,
    began: Instant,
    guests: Mutex<Guests>,
    failed: Repeated,
    crowded: Repeated,
    short: Repeated,
}

/// The connections that hold a slot, indexed by IP address and then by sequence number.
#[derive(Debug, Default)]
struct Guests {
    last: u64,
    len: usize,
    inside: HashMap<IpAddr, BTreeMap<u64, Arc<Guest>>>,
}

#[derive(Debug)]
struct Guest {
    ip: IpAddr,
    /// Time of the connection's last I/O, in milliseconds since the limiter was created.
    heard_ms: AtomicU64,
    /// Notified when the connection is evicted.
    lost: Notify,
    /// Notified when the connection has closed.
    gone: Notify,
}

/// A connection's slot in a `ConnectionLimiter`, freed on drop. Drop it only after the socket is closed.
#[derive(Debug)]
pub struct Place {
    door: Arc<Door>,
    number: u64,
    guest: Arc<Guest>,
}

impl Guests {
    fn enter(&mut self, ip: IpAddr, now_ms: u64) -> (u64, Arc<Guest>) {
        let guest = Arc::new(Guest {
            ip,
            heard_ms: AtomicU64::new(now_ms),
            lost: Notify::new(),
            gone: Notify::new(),
        });
        self.last += 1;
        self.len += 1;
        let same = self.inside.entry(ip).or_default();
        same.insert(self.last, guest.clone());
        (self.last, guest)
    }

    /// Removes a connection and frees its slot. Returns `None` if it was already evicted or released.
    fn leave(&mut self, ip: IpAddr, number: u64) -> Option<Arc<Guest>> {
        let same = self.inside.get_mut(&ip)?;
        let guest = same.remove(&number)?;
        self.len -= 1;
        if same.is_empty() {
            self.inside.remove(&ip);
        }
        Some(guest)
    }

    /// Evicts the longest-idle connection of the IP address with the most slots, counting the incoming connection from
    /// `new_client`. Returns `None` if no connection holds a slot.
    fn make_room(&mut self, new_client: IpAddr) -> Option<Arc<Guest>> {
        let addresses = self.inside.iter().filter_map(|(ip, same)| {
            let heard = same
                .iter()
                .map(|(number, guest)| (guest.heard_ms.load(Relaxed), *number));
            let places = same.len() + usize::from(*ip == new_client);
            Some((places, Reverse(heard.min()?), *ip))
        });
        let (_, Reverse((_, number)), ip) = addresses.max()?;
        let guest = self.leave(ip, number)?;
        guest.lost.notify_one();
        Some(guest)
    }
}

impl Door {
    /// Creates the limiter for a non-client port. Each time the slots are exhausted, `limit` is counted in `reached`.
    #[must_use]
    pub fn new(name: &'static str, limit: Limit, reached: Arc<ByKind<Limit>>) -> Arc<Self> {
        let places = Descriptors::of_process().places();
        Self::with(name, limit, reached, Whose::Other, places)
    }

    /// Creates the limiter that all client listeners share.
    #[must_use]
    pub fn for_clients(reached: Arc<ByKind<Limit>>) -> Arc<Self> {
        let limit = Limit::Connections;
        Self::with("client port", limit, reached, Whose::Client, CLIENTS_MAX)
    }

    fn with(
        name: &'static str,
        limit: Limit,
        reached: Arc<ByKind<Limit>>,
        whose: Whose,
        places: usize,
    ) -> Arc<Self> {
        let lines = |what: &str| Repeated::new(format!("{name}: {what}"));
        Arc::new(Self {
            name,
            refused: lines("connections refused"),
            limit,
            reached,
            whose,
            places,
            began: Instant::now(),
            guests: Mutex::default(),
            failed: lines("accepting"),
            crowded: lines("idle connections closed to make room for others"),
            short: lines("connections closed because file descriptors ran out"),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Guests> {
        self.guests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Counts in the metrics that this port's connection limit was reached.
    pub fn count_limit(&self) {
        self.reached.count(self.limit);
    }

    /// Accepts the next connection without acquiring a slot for it.
    pub async fn accept(&self, listener: &TcpListener) -> (TcpStream, SocketAddr) {
        accept(listener, self.name, &self.failed).await
    }

    /// Accepts connections until one acquires a slot, and returns that connection.
    pub async fn next(self: &Arc<Self>, listener: &TcpListener) -> (TcpStream, SocketAddr, Place) {
        loop {
            let (stream, address) = self.accept(listener).await;
            let ip = address.ip().to_canonical();
            if let Some((stream, place)) = self.enter(stream, ip).await {
                return (stream, address, place);
            }
        }
    }

    /// Acquires a slot for a new connection, evicting another if necessary. Returns `None`, and closes the new
    /// connection, if too few file descriptors are left.
    ///
    /// Waits until the evicted connection has closed. Otherwise, connections that arrive faster than others close would
    /// exhaust the file descriptors.
    pub async fn enter(
        self: &Arc<Self>,
        mut stream: TcpStream,
        ip: IpAddr,
    ) -> Option<(TcpStream, Place)> {
        let is_short = !self.has_room_for(&stream);
        let (lost, entered) = {
            let mut guests = self.lock();
            let is_full = guests.len >= self.places;
            let lost = (is_short || is_full)
                .then(|| guests.make_room(ip))
                .flatten();
            let may_enter = !is_short || lost.is_some();
            (lost, may_enter.then(|| guests.enter(ip, self.now_ms())))
        };
        if let Some(guest) = &lost {
            guest.gone.notified().await;
        }
        self.tell(is_short, lost.map(|guest| guest.ip), ip);
        let (number, guest) = entered?;
        let place = Place {
            door: self.clone(),
            number,
            guest,
        };
        if is_short {
            stream = lowered(stream)
                .ok()
                .filter(|stream| self.has_room_for(stream))?;
        }
        Some((stream, place))
    }

    fn has_room_for(&self, stream: &TcpStream) -> bool {
        Descriptors::of_process().suffice(self.whose, stream)
    }

    /// Counts and logs a shortage of file descriptors (`is_short`), or the eviction of a connection from `evicted` in
    /// favor of `new_client`.
    fn tell(&self, is_short: bool, lost: Option<IpAddr>, new_client: IpAddr) {
        let name = self.name;
        if is_short {
            self.reached.count(Limit::Descriptors);
            let closed = lost.unwrap_or(new_client);
            let line = format_args!(
                "{name}: file descriptors are running out; closed a connection from {closed}; raise the limit \
                 of open files (ulimit -n)"
            );
            self.short.warn(Some(closed), line);
        } else if let Some(lost) = lost {
            self.count_limit();
            let line = format_args!(
                "{name}: too many connections; closed the one from {lost}, which was idle for longest"
            );
            self.crowded.warn(Some(lost), line);
        }
    }
}

/// Moves the socket to the lowest free file descriptor. If it kept a high number, the next connection would get the low
/// one and wrongly appear to leave enough descriptors free.
fn lowered(stream: TcpStream) -> std::io::Result<TcpStream> {
    let high = stream.into_std()?;
    TcpStream::from_std(high.try_clone()?)
}

impl Place {
    /// Records I/O on the connection, which resets its idle time.
    pub fn heard(&self) {
        self.guest.heard_ms.store(self.door.now_ms(), Relaxed);
    }

    /// Releases the slot once the remote side has identified itself. Returns false if the connection was already
    /// evicted.
    #[must_use]
    pub fn give_back(&self) -> bool {
        let left = self.door.lock().leave(self.guest.ip, self.number);
        left.is_some()
    }

    /// Runs `work` to completion, or returns `None` if the connection is evicted first. A connection that has released
    /// its slot cannot be evicted.
    pub async fn while_kept<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            () = self.guest.lost.notified() => None,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.door.lock().leave(self.guest.ip, self.number);
        self.guest.gone.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn who_has_most_places_loses_the_one_that_was_silent_for_longest() {
        let mut guests = Guests::default();
        assert!(guests.make_room(ip(1)).is_none());
        let (probe, _) = guests.enter(ip(2), 0);
        let many: Vec<_> = (1..=6).map(|at_ms| guests.enter(ip(1), at_ms)).collect();
        many[0].1.heard_ms.store(10, Relaxed);
        // New connections arrive from two other addresses and from the busy address itself.
        for new_client in [3, 1, 4] {
            let loses = guests.make_room(ip(new_client)).unwrap();
            assert_eq!(loses.ip, ip(1));
            guests.enter(ip(new_client), 20);
        }
        assert_eq!(guests.len, 7);
        assert!(guests.leave(ip(2), probe).is_some());
        assert!(guests.leave(ip(1), many[1].0).is_none());
        let spoke = guests.leave(ip(1), many[0].0);
        assert!(spoke.is_some(), "it said something");
        assert_eq!(guests.len, 5);
    }

    #[tokio::test]
    async fn a_place_that_is_lost_ends_the_work_and_one_that_is_given_back_does_not() {
        let door = Door::new("tests", Limit::PeerConnections, Arc::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _clients = [(); 2].map(|()| std::net::TcpStream::connect(address).unwrap());
        let (_first, _, known) = door.next(&listener).await;
        let (_second, _, silent) = door.next(&listener).await;
        assert!(known.give_back());
        let lost = door.lock().make_room(ip(1)).unwrap();
        assert!(door.lock().make_room(ip(1)).is_none());
        assert_eq!(silent.while_kept(std::future::pending::<()>()).await, None);
        assert!(!silent.give_back());
        drop(silent);
        lost.gone.notified().await;
        assert_eq!(known.while_kept(async { 7 }).await, Some(7));
    }
}
