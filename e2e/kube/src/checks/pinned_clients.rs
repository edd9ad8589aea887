//! Connects one client directly to each pod, bypassing the Service. Records each disconnect, and whether the pod was
//! already being deleted at that time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Result;
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, Failure};
use serde_json::Value;

use super::{CLIENT_PORT, CheckContext};
use crate::connect;
use crate::zke::{is_ready, pod_name, uid};

/// Session timeout, also used as the reply timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Pause between two requests of one client.
const PAUSE: Duration = Duration::from_millis(20);

/// The pod, time and cause of a lost connection.
#[derive(Debug, Clone)]
struct Disconnection {
    pod: String,
    at: Instant,
    why: String,
}

#[derive(Debug, Default)]
struct Record {
    /// Lost connections, keyed by pod uid.
    broken: BTreeMap<String, Disconnection>,
    /// Sessions that could not be resumed on another server.
    expired: Vec<String>,
    operations: u64,
}

/// A set of clients, each pinned to one pod.
#[derive(Debug)]
pub(super) struct PinnedClients {
    stop: Arc<AtomicBool>,
    record: Arc<Mutex<Record>>,
    elsewhere: SocketAddr,
    workers: BTreeMap<String, JoinHandle<()>>,
    /// The last time at which each pod was known not to be terminating.
    running_at: BTreeMap<String, Instant>,
}

impl PinnedClients {
    /// Creates an empty set of clients. A client whose server stops resumes its session at the address `elsewhere`.
    pub(super) fn new(elsewhere: SocketAddr) -> Self {
        Self {
            stop: Arc::default(),
            record: Arc::default(),
            elsewhere,
            workers: BTreeMap::new(),
            running_at: BTreeMap::new(),
        }
    }

    /// Lists and returns the pods. Starts a client for each new ready pod, and records which pods are not terminating.
    pub(super) fn look(&mut self, context: &CheckContext<'_>) -> Result<Vec<Value>> {
        // Take the time before listing the pods, so that the list is at least as recent as the timestamp.
        let asked = Instant::now();
        let pods = context.zke.pods()?;
        let there: Vec<String> = pods
            .iter()
            .filter(|pod| pod.pointer("/metadata/deletionTimestamp").is_none())
            .filter_map(uid)
            .map(str::to_owned)
            .collect();
        for uid in &there {
            self.running_at.insert(uid.clone(), asked);
        }
        for pod in pods.iter().filter(|pod| is_ready(pod)) {
            let (Some(uid), Ok(address)) =
                (uid(pod).map(str::to_owned), connect::pod(pod, CLIENT_PORT))
            else {
                continue;
            };
            if there.contains(&uid) && !self.workers.contains_key(&uid) {
                let (stop, record) = (Arc::clone(&self.stop), Arc::clone(&self.record));
                let (name, elsewhere, key) = (pod_name(pod), self.elsewhere, uid.clone());
                let work = move || work(&key, &name, address, elsewhere, &stop, &record);
                self.workers.insert(uid, std::thread::spawn(work));
            }
        }
        Ok(pods)
    }

    /// Returns the unexpected disruptions: connections that broke before their pod was deleted, and sessions that were lost.
    pub(super) fn noticed(&self) -> Vec<String> {
        let record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        let early = record
            .broken
            .iter()
            .filter(|(uid, broken)| self.running_at.get(*uid).is_some_and(|at| broken.at < *at));
        early
            .map(|(_, broken)| format!("{}: {}", broken.pod, broken.why))
            .chain(record.expired.iter().cloned())
            .collect()
    }

    /// Stops the clients, and returns the number of successful operations.
    pub(super) fn finish(self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        for worker in self.workers.into_values() {
            if worker.join().is_err() {
                anyhow::bail!("a client panicked");
            }
        }
        let record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(record.operations)
    }
}

fn work(
    uid: &str,
    pod: &str,
    address: SocketAddr,
    elsewhere: SocketAddr,
    stop: &AtomicBool,
    record: &Mutex<Record>,
) {
    let lock = || record.lock().unwrap_or_else(PoisonError::into_inner);
    let broke = |why: String| {
        let (pod, at) = (pod.to_owned(), Instant::now());
        let broken = Disconnection { pod, at, why };
        lock().broken.insert(uid.to_owned(), broken);
    };
    let mut client = match Client::connect(address, TIMEOUT) {
        Ok(client) => client,
        Err(error) => return broke(format!("cannot connect: {error}")),
    };
    let path = format!("/loyal-{uid}");
    let own = client.create(&path, b"", flags::EPHEMERAL);
    let mut outcome = own.map(|_| ());
    while outcome.is_ok() && !stop.load(Ordering::Relaxed) {
        lock().operations += 1;
        std::thread::sleep(PAUSE);
        outcome = client
            .set(&path, b"again")
            .and_then(|_| client.get(&path, false).map(|_| ()));
    }
    let Err(failure) = outcome else {
        return;
    };
    broke(failure.to_string());
    if let Err(why) = continues_elsewhere(&client, elsewhere, &path) {
        lock().expired.push(format!("session of {pod}: {why}"));
    }
}

/// Resumes the session of `client` at `elsewhere`, and checks that its ephemeral znode `path` still exists.
fn continues_elsewhere(client: &Client, elsewhere: SocketAddr, path: &str) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let resumed = Client::resume(elsewhere, TIMEOUT, client.session()).and_then(|mut again| {
            again.number_from(client.next_xid());
            again.sync()?;
            again.get(path, false)?;
            again.close()
        });
        match resumed {
            Ok(()) => return Ok(()),
            Err(failure @ (Failure::Session | Failure::Refused(_))) => return Err(failure),
            Err(failure) if began.elapsed() > TIMEOUT => return Err(failure),
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}
