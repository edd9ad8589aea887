//! Load generators that each exhaust one kind of server resource from their own thread.

use std::fmt::Write as _;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use quorate_testkit::peers::client::framed;
use quorate_testkit::peers::{Client, Failure, Server};
use zk_wire::client::{ConnectRequest, ReadOp, Request};
use zk_wire::{Xid, Zxid};

/// The setting that makes `super:pw` the super user, who may download snapshots.
pub(super) const SUPER: &str =
    "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

/// A large znode that clients request many times without reading the replies.
pub(crate) const LARGE_PATH: &str = "/large";

/// Size in bytes of the large znode, and of long paths and requests: just under `jute.maxbuffer`.
pub(crate) const LARGE_LEN: usize = 900_000;

/// Session timeout of the load generators' sessions that are abandoned or stalled.
const SESSION: Duration = Duration::from_secs(10);

/// I/O timeout of the load generators' connections.
const IO_MAX: Duration = Duration::from_secs(5);

/// Pause between two rounds of a load generator.
const PAUSE: Duration = Duration::from_millis(100);

/// Number of idle connections to each port.
const SILENT: usize = 400;

/// Number of clients that never complete a large request. In 512 MiB, they reach the limit for slow clients.
const INCOMPLETE: usize = 240;

/// Number of concurrent snapshot downloads.
const DOWNLOADS: usize = 50;

/// Number of clients that never read their replies. In 512 MiB, they reach the limit for slow clients.
const NOT_READING: usize = 32;

/// Number of writes in one pipelined batch of the client that keeps writing while the ensemble has no leader.
const PIPELINED: usize = 50;

/// A kind of server resource to exhaust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum PressureKind {
    /// Idle connections, on every port.
    Silent,
    /// Unread replies of clients that keep pinging.
    Unread,
    /// Watches on long paths that do not exist.
    Watches,
    /// Sessions without a connection.
    Sessions,
    /// Unread snapshot downloads.
    Downloads,
    /// Incomplete long requests.
    Requests,
    /// Writes that continue on suspended connections, while there is no leader.
    Held,
}

impl PressureKind {
    /// All kinds of load.
    pub(super) const ALL: [Self; 7] = [
        Self::Silent,
        Self::Unread,
        Self::Watches,
        Self::Sessions,
        Self::Downloads,
        Self::Requests,
        Self::Held,
    ];

    /// The limit that this load must reach, as named in the metric `zk_limit_reached_*_total`.
    pub(super) fn limit(self) -> Option<&'static str> {
        match self {
            Self::Unread | Self::Requests => Some("replies_bytes"),
            Self::Watches => Some("watches_bytes"),
            Self::Sessions => Some("sessions"),
            Self::Downloads => Some("snapshot_downloads"),
            // No particular limit is expected for these loads, because the one that they reach first depends on the machine.
            Self::Silent | Self::Held => None,
        }
    }

    fn generate(self, target: &Target, stop: &AtomicBool) -> u64 {
        match self {
            Self::Silent => silent(target, stop),
            Self::Unread => unread(target, stop),
            Self::Watches => watches(target, stop),
            Self::Sessions => sessions(target, stop),
            Self::Downloads => downloads(target, stop),
            Self::Requests => requests(target.client, INCOMPLETE, stop),
            Self::Held => writes(target, stop),
        }
    }
}

/// The ports of a server.
#[derive(Debug, Clone)]
pub(super) struct Target {
    client: SocketAddr,
    admin: SocketAddr,
    all: Vec<SocketAddr>,
}

impl Target {
    pub(super) fn of(server: &Server) -> Result<Self> {
        let client = server.client_address();
        let config = std::fs::read_to_string(server.config_path())?;
        let secure = config
            .lines()
            .find_map(|line| line.strip_prefix("secureClientPort="));
        let secure = secure.map(str::parse::<u16>).transpose()?;
        let ports = [server.ports.client, server.ports.admin];
        let ports = ports
            .into_iter()
            .chain([server.ports.quorum, server.ports.election]);
        let all = ports.chain(secure).map(|port| (client.ip(), port).into());
        Ok(Self {
            client,
            admin: server.admin_address(),
            all: all.collect(),
        })
    }
}

/// The running load generators.
#[derive(Debug)]
pub(super) struct Pressure {
    stop: Arc<AtomicBool>,
    threads: Vec<(PressureKind, JoinHandle<u64>)>,
}

impl Pressure {
    pub(super) fn start(targets: &[Target], parts: &[PressureKind]) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut threads = Vec::new();
        for target in targets {
            for part in parts.iter().copied() {
                let (target, stop) = (target.clone(), stop.clone());
                let name = format!("{part:?}");
                let work = move || part.generate(&target, &stop);
                threads.push((part, thread::Builder::new().name(name).spawn(work)?));
            }
        }
        Ok(Self { stop, threads })
    }

    /// Stops the load generators, and returns a summary of how many operations each completed.
    pub(super) fn stop(self) -> Result<String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut reported = String::new();
        for (part, thread) in self.threads {
            let count = thread.join().map_err(|_| anyhow!("{part:?} panicked"))?;
            write!(reported, "{part:?} {count}, ")?;
        }
        Ok(reported)
    }
}

/// Calls `round` repeatedly until `stop` is set, and returns the sum of its results.
pub(crate) fn rounds(stop: &AtomicBool, mut round: impl FnMut() -> u64) -> u64 {
    let mut sum = 0;
    while !stop.load(Ordering::Relaxed) {
        sum += round();
        thread::sleep(PAUSE);
    }
    sum
}

fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, IO_MAX)?;
    stream.set_read_timeout(Some(IO_MAX))?;
    stream.set_write_timeout(Some(PAUSE))?;
    Ok(stream)
}

/// Opens a TCP connection, and establishes a new session on it.
pub(crate) fn session(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let mut stream = dial(address)?;
    let request = ConnectRequest {
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        session: None,
        password: Bytes::new(),
        read_only: Some(false),
    };
    stream.write_all(&framed(&request.encode()))?;
    let mut len = [0; 4];
    stream.read_exact(&mut len)?;
    let mut answer = vec![0; usize::try_from(u32::from_be_bytes(len)).unwrap_or(0)];
    stream.read_exact(&mut answer)?;
    Ok(stream)
}

/// Whether the peer has not closed the connection. Consumes no data.
fn is_open(stream: &TcpStream) -> bool {
    let looked = stream
        .set_nonblocking(true)
        .and_then(|()| stream.peek(&mut [0]));
    let open = match looked {
        Ok(len) => len > 0,
        Err(error) => error.kind() == ErrorKind::WouldBlock,
    };
    open && stream.set_nonblocking(false).is_ok()
}

/// Drops the closed connections, and opens new ones until there are `len`. Returns the number of new connections.
pub(crate) fn refill(
    all: &mut Vec<TcpStream>,
    len: usize,
    mut open: impl FnMut() -> io::Result<TcpStream>,
) -> u64 {
    all.retain(is_open);
    let before = all.len();
    while all.len() < len {
        // A refused connection is expected once the server has reached its limit.
        let Ok(stream) = open() else { break };
        all.push(stream);
    }
    (all.len() - before) as u64
}

fn silent(target: &Target, stop: &AtomicBool) -> u64 {
    let mut all: Vec<(SocketAddr, Vec<TcpStream>)> =
        target.all.iter().map(|port| (*port, Vec::new())).collect();
    rounds(stop, || {
        let ports = all.iter_mut();
        ports
            .map(|(port, kept)| refill(kept, SILENT, || dial(*port)))
            .sum()
    })
}

fn unread(target: &Target, stop: &AtomicBool) -> u64 {
    // Use multiRead to consume server memory: its reply copies the value, while a getData reply shares it with the tree. Do not
    // read `LARGE_PATH` itself, because another load generator overwrites it with a smaller value.
    let path = format!("{LARGE_PATH}-0");
    let get = Request::MultiRead(vec![ReadOp::GetData { path }; 8]);
    let mut asked = framed(&get.encode_with_header(Xid(1)));
    asked.extend(framed(&Request::Ping.encode_with_header(Xid(-2))));
    let mut all = Vec::new();
    rounds(stop, || {
        let new = refill(&mut all, NOT_READING, || session(target.client, SESSION));
        all.retain_mut(|stream| stream.write_all(&asked).is_ok());
        new
    })
}

fn watches(target: &Target, stop: &AtomicBool) -> u64 {
    let mut client: Option<Client> = None;
    let mut n = 0_u64;
    rounds(stop, || {
        let before = n;
        if client.is_none() {
            client = Client::connect(target.client, 6 * SESSION).ok();
        }
        while let Some(watcher) = &mut client
            && !stop.load(Ordering::Relaxed)
        {
            let path = format!("/{}{n}", "w".repeat(LARGE_LEN));
            match watcher.call(&Request::Exists { path, watch: true }) {
                // NoNode: the znode does not exist, but the watch is set.
                Err(Failure::Refused(-101)) => n += 1,
                // Any other error means that the server's limit on watches is reached. The session stays open.
                Err(Failure::Refused(_)) => break,
                _ => client = None,
            }
        }
        n - before
    });
    close_session(client);
    n
}

fn sessions(target: &Target, stop: &AtomicBool) -> u64 {
    rounds(stop, || {
        let mut new = 0;
        while !stop.load(Ordering::Relaxed) && session(target.client, SESSION).is_ok() {
            new += 1;
        }
        new
    })
}

fn downloads(target: &Target, stop: &AtomicBool) -> u64 {
    let asked = "GET /commands/snapshot HTTP/1.1\r\nHost: 127.0.0.1\r\n\
                 Authorization: digest super:pw\r\n\r\n";
    let mut all = Vec::new();
    rounds(stop, || {
        let len = all.len() + 1;
        refill(&mut all, len.min(DOWNLOADS), || {
            let mut stream = dial(target.admin)?;
            stream.write_all(asked.as_bytes())?;
            Ok(stream)
        })
    })
}

/// Keeps `count` sessions open that each stall before the last byte of a large request.
pub(crate) fn requests(server: SocketAddr, count: usize, stop: &AtomicBool) -> u64 {
    let whole = Request::SetData {
        path: LARGE_PATH.to_owned(),
        data: Some(vec![b'y'; LARGE_LEN].into()),
        version: -1,
    };
    let mut half = framed(&whole.encode_with_header(Xid(1)));
    half.truncate(half.len() - 1);
    let mut all = Vec::new();
    rounds(stop, || {
        refill(&mut all, count, || {
            let mut stream = session(server, SESSION)?;
            // The write may time out, because the server limits how many large requests it reads at once.
            match stream.write_all(&half) {
                Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
                _ => Ok(stream),
            }
        })
    })
}

fn writes(target: &Target, stop: &AtomicBool) -> u64 {
    let set = Request::SetData {
        path: LARGE_PATH.to_owned(),
        data: Some(vec![b'z'; LARGE_LEN / 10].into()),
        version: -1,
    };
    let all = vec![set; PIPELINED];
    let mut client: Option<Client> = None;
    let answered = rounds(stop, || {
        if client.is_none() {
            client = Client::connect(target.client, 6 * SESSION).ok();
        }
        let answered = client.as_mut().map(|writer| writer.call_all(&all));
        if matches!(answered, Some(Ok(_))) {
            return PIPELINED as u64;
        }
        client = None;
        0
    });
    close_session(client);
    answered
}

/// Closes the client's session, so that the test need not wait for it to expire.
fn close_session(client: Option<Client>) {
    // Ignore the error if the server has already closed the connection.
    drop(client.map(Client::close));
}
