//! The baseline: a server that makes only the unavoidable system calls of a replicated write. It shows how much faster any
//! implementation could be on this machine.
//!
//! A write is received, forwarded to the leader, sent to the followers, appended, flushed, acknowledged and answered. There
//! is no tree, session, checksum, snapshot, election or metric, and a reply has the right length but no content. As in a
//! real server, a second thread flushes, so that a slow disk does not stop the network.
//!
//! `quorate-bench serve ZOO_CFG` runs one such server. Server 1 leads, and an ensemble has at most three servers.

mod config;
mod replica;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{process, thread};

use anyhow::{Context, Result};
use quorate_testkit::peers::wait_for;

use self::config::{Config, LEADER};
use self::replica::Replica;
use crate::poller::Poller;

/// Size of the log, which is written once at the first start and then overwritten in a ring. No flush then changes
/// metadata.
const LOG_LEN: usize = 64 << 20;

/// Size of each write that fills the log. Linux caches a larger write in larger units, and writes each of them back whole.
const PAGE_LEN: usize = 4096;

/// The poller's key of the client port. Peers have their server ids as keys, and clients the numbers after those.
const LISTENER: usize = 0;

/// Timeout for a follower to reach the leader.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that the network thread and the disk thread share.
struct Shared {
    replica: Mutex<Replica>,
    has_records: Condvar,
    sockets: Mutex<BTreeMap<usize, Arc<TcpStream>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    /// Writes the replica's output, with one call per socket. The sockets are locked first, which keeps the order.
    fn send(&self, mut replica: MutexGuard<'_, Replica>) {
        let output = replica.take_output();
        if output.is_empty() {
            return;
        }
        let mut sockets = lock(&self.sockets);
        drop(replica);
        for (key, bytes) in output {
            let write = |socket: &Arc<TcpStream>| socket.as_ref().write_all(&bytes);
            if let Some(Err(error)) = sockets.get(&key).map(write) {
                eprintln!("connection {key} is lost: {error}");
                sockets.remove(&key);
            }
        }
    }

    /// Appends and flushes batches of records, until that fails.
    fn flush_records(&self, log: &File) -> io::Result<()> {
        let (mut batch, mut offset) = (Vec::new(), 0);
        loop {
            let waited = self
                .has_records
                .wait_while(lock(&self.replica), |replica| !replica.has_records());
            let through = waited
                .unwrap_or_else(PoisonError::into_inner)
                .take_records(&mut batch);
            if offset + batch.len() > LOG_LEN {
                offset = 0;
            }
            log.write_all_at(&batch, offset as u64)?;
            log.sync_data()?;
            offset += batch.len();
            let mut replica = lock(&self.replica);
            replica.flushed(through);
            self.send(replica);
        }
    }
}

/// Runs a baseline server with the settings of a `zoo.cfg` file, until it is killed.
///
/// # Errors
/// Fails if a setting is missing, or on an I/O error.
pub fn serve(path: &Path) -> Result<()> {
    let config = Config::read(path)?;
    read_snapshots(&config.data)?;
    let log = open_log(&config.log.join("baseline"))?;
    let shared = Arc::new(Shared {
        replica: Mutex::new(Replica::new(config.id, config.members.len().max(1))),
        has_records: Condvar::new(),
        sockets: Mutex::default(),
    });
    let mut network = Network {
        shared: shared.clone(),
        poller: Poller::new()?,
        inputs: BTreeMap::new(),
        next_key: config.members.len().max(1) + 1,
    };
    for (id, socket) in connect_peers(&config)? {
        network.register(id, socket)?;
    }
    thread::spawn(move || {
        if let Err(error) = shared.flush_records(&log) {
            eprintln!("cannot write the log: {error}");
            process::exit(1);
        }
    });
    network.run(&TcpListener::bind(config.client)?)
}

/// Reads the snapshots without parsing them, which is the least that a start must do.
fn read_snapshots(directory: &Path) -> Result<()> {
    let mut chunk = vec![0; 256 << 10];
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("snapshot.") {
            let mut file = File::open(entry.path())?;
            while file.read(&mut chunk)? > 0 {}
        }
    }
    Ok(())
}

fn open_log(path: &Path) -> Result<File> {
    if !path.exists() {
        let mut file = File::create(path)?;
        (0..LOG_LEN / PAGE_LEN).try_for_each(|_| file.write_all(&[0; PAGE_LEN]))?;
        file.sync_all()?;
    }
    Ok(OpenOptions::new().write(true).open(path)?)
}

/// Connects the leader with all followers. A follower sends its id, and the leader echoes it.
fn connect_peers(config: &Config) -> Result<Vec<(usize, TcpStream)>> {
    let Some(leader) = config.members.get(&LEADER) else {
        return Ok(Vec::new());
    };
    if config.id != LEADER {
        let mut id = [u8::try_from(config.id)?];
        let mut dial = || {
            let mut socket = TcpStream::connect(leader)?;
            socket.write_all(&id)?;
            socket.read_exact(&mut id).map(|()| socket)
        };
        let socket = wait_for("the leader", CONNECT_TIMEOUT, || Ok(dial()?))?;
        return Ok(vec![(LEADER, socket)]);
    }
    let listener = TcpListener::bind(leader)?;
    let followers = listener.incoming().take(config.members.len() - 1);
    let greet = |socket: io::Result<TcpStream>| {
        let (mut socket, mut id) = (socket?, [0]);
        socket.read_exact(&mut id)?;
        socket.write_all(&id)?;
        Ok((u8::from_be_bytes(id).into(), socket))
    };
    followers.map(greet).collect()
}

/// The network thread.
struct Network {
    shared: Arc<Shared>,
    poller: Poller,
    /// Each open socket, with the bytes of its incomplete frame.
    inputs: BTreeMap<usize, (Arc<TcpStream>, Vec<u8>)>,
    next_key: usize,
}

impl Network {
    fn register(&mut self, key: usize, socket: TcpStream) -> Result<()> {
        socket.set_nodelay(true)?;
        self.poller.add(&socket, key)?;
        self.poller.set_write_interest(&socket, key, false)?;
        let socket = Arc::new(socket);
        lock(&self.shared.sockets).insert(key, socket.clone());
        self.inputs.insert(key, (socket, Vec::new()));
        Ok(())
    }

    fn run(&mut self, listener: &TcpListener) -> Result<()> {
        self.poller.add(listener, LISTENER)?;
        let (mut ready, mut scratch) = (Vec::new(), vec![0; 256 << 10]);
        loop {
            self.poller.wait(CONNECT_TIMEOUT, &mut ready)?;
            for event in &ready {
                if event.key == LISTENER {
                    self.register(self.next_key, listener.accept()?.0)?;
                    self.next_key += 1;
                } else if !self.receive(event.key, &mut scratch)? {
                    self.inputs.remove(&event.key);
                    lock(&self.shared.sockets).remove(&event.key);
                }
            }
            let replica = lock(&self.shared.replica);
            let has_records = replica.has_records();
            self.shared.send(replica);
            if has_records {
                self.shared.has_records.notify_one();
            }
        }
    }

    /// Reads once from a socket, and handles the complete frames. Returns false if the connection is over.
    fn receive(&mut self, key: usize, scratch: &mut [u8]) -> Result<bool> {
        let (socket, input) = self.inputs.get_mut(&key).context("an unknown socket")?;
        let len = match socket.as_ref().read(scratch) {
            Ok(0) | Err(_) => return Ok(false),
            Ok(len) => len,
        };
        input.extend_from_slice(scratch.get(..len).unwrap_or_default());
        let mut replica = lock(&self.shared.replica);
        // No frame is so long that its length starts with a letter, so this is a four-letter word.
        if input.first().is_some_and(u8::is_ascii_lowercase) {
            writeln!(socket.as_ref(), "Mode: {}", replica.mode())?;
            return Ok(false);
        }
        let used = replica.receive(key, input)?;
        input.drain(..used);
        Ok(true)
    }
}
