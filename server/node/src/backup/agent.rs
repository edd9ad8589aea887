//! `quorate backup run`: one pass after the other, until it is asked to stop.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use quorate_backup::{Archive, BackupError, Keys, Options, Place, Proof, Server, Store};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};
use zk_storage::{Fs, StdFs, StorageError};

use super::page::{self, AgentState, Request};
use super::server::Asked;
use super::{Failure, arguments, keys, open, print};
use crate::lifecycle::shutdown;
use crate::net::nonce;

/// Requests that wait for the same pass.
const REQUESTS_MAX: usize = 16;
/// Until the first pass that succeeds: the server may still be starting.
const START_PAUSE: Duration = Duration::from_secs(1);
/// After a proof that failed.
const PROOF_PAUSE: Duration = Duration::from_secs(600);
/// What a stop may take: less than whoever stops it waits.
const STOP_MAX: Duration = Duration::from_secs(20);
/// With `--once`: until the server has written what it says is committed.
const WRITTEN_MAX: Duration = Duration::from_secs(60);
const WRITTEN_PAUSE: Duration = Duration::from_millis(200);

/// What to back up, and how often.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("asked").required(true).args(["admin", "server"])))]
pub struct RunArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER. Nothing else may write there
    url: String,
    /// The dataDir of the server
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Its dataLogDir, if it has one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// URL of its admin port, such as http://127.0.0.1:8080
    #[arg(long, value_name = "URL")]
    admin: Option<String>,
    /// Its client port, for a server of Apache ZooKeeper; it must answer to srvr
    #[arg(long, value_name = "HOST:PORT")]
    server: Option<String>,
    /// Time between two uploads of the log
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = arguments::duration)]
    log_every: Duration,
    /// Time between two uploads of a snapshot, if the server has written a newer one
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = arguments::duration)]
    snapshot_every: Duration,
    /// For so long, the state of each moment can be restored
    #[arg(long, value_name = "TIME", default_value = "14d", value_parser = arguments::duration)]
    keep: Duration,
    /// Encrypt with the age key in this file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Serve status and metrics over HTTP
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// The ensemble was restored from this backup: continue it, although it has another ensemble id
    #[arg(long)]
    after_restore: bool,
    /// Upload what is committed now, and end
    #[arg(long)]
    once: bool,
}

/// The work of one process.
struct Agent {
    asked: Asked,
    reported: Arc<AgentState>,
    store: Store,
    keys: Option<Arc<Keys>>,
    server: Server,
    options: Options,
    /// Since the folder is taken.
    archive: Option<Archive>,
    proof: Option<JoinHandle<Result<Proof, BackupError>>>,
    proof_after: Instant,
    /// What the last proof said, until the next.
    unproven: Option<String>,
    /// Whether a pass has succeeded.
    has_begun: bool,
}

pub(super) async fn run(arguments: RunArguments) -> Result<(), Failure> {
    let store = open(&arguments.url)?;
    let keys = keys(arguments.key_file.as_ref())?;
    let data_dir =
        std::fs::canonicalize(&arguments.data_dir).map_err(|source| BackupError::File {
            path: arguments.data_dir.clone(),
            source,
        })?;
    let _lock = lock(&data_dir)?;
    let reported = Arc::new(AgentState::new(store.url()));
    let (requests, asked) = mpsc::channel(REQUESTS_MAX);
    if let Some(at) = arguments.listen {
        let listener = TcpListener::bind(at).await?;
        tokio::spawn(page::serve(listener, reported.clone(), requests.clone()));
    }
    let host = rustix::system::uname();
    let agent = Agent {
        asked: match (arguments.admin, arguments.server) {
            (Some(admin), _) => Asked::Admin(admin),
            (None, server) => Asked::Client(server.unwrap_or_default()),
        },
        reported,
        store,
        keys,
        server: Server {
            log_dir: arguments.data_log_dir.unwrap_or_else(|| data_dir.clone()),
            place: Place {
                host: host.nodename().to_string_lossy().into_owned(),
                directory: data_dir.display().to_string(),
                ensemble: None,
            },
            data_dir,
            process: nonce::fresh().iter().map(|b| format!("{b:02x}")).collect(),
        },
        options: Options {
            log_every: arguments.log_every,
            snapshot_every: arguments.snapshot_every,
            keep: arguments.keep,
            after_restore: arguments.after_restore,
        },
        archive: None,
        proof: None,
        proof_after: Instant::now(),
        unproven: None,
        has_begun: false,
    };
    match arguments.once {
        true => agent.once().await,
        // The sender must outlive the loop, which takes a closed channel for an endless stream.
        false => agent.go_on(asked, requests).await,
    }
}

/// One agent for one data directory. The server locks another directory below.
fn lock(data_dir: &Path) -> Result<Option<std::fs::File>, Failure> {
    match StdFs.lock_dir(data_dir) {
        Ok(Some(lock)) => Ok(Some(lock)),
        Ok(None) => Err(StorageError::Locked {
            path: data_dir.to_owned(),
        }
        .into()),
        Err(e) => {
            warn!(
                "{}: cannot be locked ({e}); do not run two agents on it",
                data_dir.display()
            );
            Ok(None)
        }
    }
}

impl Agent {
    /// Asks the server, and brings the backup up to date; true when nothing is missing then.
    async fn pass(&mut self) -> Result<bool, Failure> {
        let pass = self.asked.ask().await?;
        let archive = match &mut self.archive {
            Some(archive) => archive,
            none => {
                let (store, keys) = (self.store.clone(), self.keys.clone());
                self.server.place.ensemble.clone_from(&pass.ensemble_id);
                let opened = Archive::open(store, keys, self.server.clone(), self.options).await?;
                none.insert(opened)
            }
        };
        let outcome = archive.pass(&pass).await;
        let is_complete = matches!(outcome, Ok(true));
        self.reported.has(archive.catalog(), is_complete);
        Ok(outcome?)
    }

    /// One pass and what is said about it. An error that cannot pass by itself ends the agent.
    async fn turn(&mut self) -> Result<(), Failure> {
        let error = match self.pass().await {
            Ok(_) => None,
            Err(Failure::Backup(e)) if !e.passes() => return Err(e.into()),
            Err(e) => Some(e.to_string()),
        };
        self.has_begun |= error.is_none();
        let error = error.or_else(|| self.unproven.clone());
        if self.reported.fails(error.clone()) {
            match error {
                Some(error) => warn!("{error}; trying again"),
                None => info!("{} is up to date", self.store.url()),
            }
        }
        if self.proof.is_none() && Instant::now() >= self.proof_after {
            let due = self
                .archive
                .as_ref()
                .filter(|archive| archive.proof_is_due());
            self.proof = due.and_then(Archive::proof).map(tokio::spawn);
        }
        Ok(())
    }

    async fn go_on(
        mut self,
        mut asked: mpsc::Receiver<Request>,
        _open: mpsc::Sender<Request>,
    ) -> Result<(), Failure> {
        let mut next = Instant::now();
        let mut stop = pin!(shutdown::requested());
        loop {
            let mut waiting = Vec::new();
            tokio::select! {
                stopped = &mut stop => {
                    stopped?;
                    break;
                }
                () = sleep_until(next) => {}
                Some(request) = asked.recv() => waiting.push(request),
                proof = ended(&mut self.proof) => {
                    self.proof = None;
                    self.note(proof).await;
                    continue;
                }
            }
            // What was asked for until the pass begins is in it.
            while let Ok(request) = asked.try_recv() {
                waiting.push(request);
            }
            let began = Instant::now();
            // Whatever is under way can be given up at any point: the next process goes on there.
            tokio::select! {
                stopped = &mut stop => {
                    stopped?;
                    break;
                }
                turned = self.turn() => turned?,
            }
            next = match self.has_begun {
                true => began + self.options.log_every,
                false => Instant::now() + START_PAUSE,
            };
            for request in waiting {
                // Whoever asked may have gone.
                request.send(()).ok();
            }
        }
        if timeout(STOP_MAX, self.end()).await.is_err() {
            warn!("the store did not answer in time; the next start uploads the rest");
        }
        Ok(())
    }

    /// The last pass, after which another agent need not wait.
    async fn end(mut self) {
        if self.archive.is_none() {
            return;
        }
        if let Err(e) = self.pass().await {
            warn!("the last transactions are not in the backup: {e}");
        }
        if let Some(archive) = self.archive
            && let Err(e) = archive.close().await
        {
            warn!("{e}");
        }
    }

    async fn note(&mut self, proof: Result<Proof, BackupError>) {
        let outcome = match (proof, &mut self.archive) {
            (Ok(proof), Some(archive)) => {
                info!(
                    "the backup was read back, and is right up to {}",
                    proof.zxid
                );
                archive.proven(proof).await
            }
            (other, _) => other.map(|_| ()),
        };
        self.unproven = outcome
            .err()
            .map(|e| format!("the backup was read back: {e}"));
        if let Some(why) = &self.unproven {
            warn!("{why}");
            self.proof_after = Instant::now() + PROOF_PAUSE;
            if let Some(archive) = &mut self.archive {
                // The next snapshot begins a chain that does not need the damaged files.
                archive.begin_soon();
            }
        }
        if let Some(archive) = &self.archive {
            self.reported.has(archive.catalog(), false);
        }
    }

    async fn once(mut self) -> Result<(), Failure> {
        let end = Instant::now() + WRITTEN_MAX;
        while !self.pass().await? {
            if Instant::now() > end {
                let why = "the server has not written all committed transactions yet; try again";
                return Err(std::io::Error::other(why).into());
            }
            sleep(WRITTEN_PAUSE).await;
        }
        let Some(mut archive) = self.archive else {
            return Ok(());
        };
        let due = archive.proof_is_due().then(|| archive.proof()).flatten();
        if let Some(proof) = due {
            let proof = proof.await?;
            archive.proven(proof).await?;
        }
        print(&format!(
            "{} is complete up to {}",
            self.store.url(),
            archive.archived()
        ));
        archive.close().await?;
        Ok(())
    }
}

/// Waits for the end of a task, for ever when there is none.
async fn ended(
    task: &mut Option<JoinHandle<Result<Proof, BackupError>>>,
) -> Result<Proof, BackupError> {
    match task {
        Some(task) => task.await?,
        None => std::future::pending().await,
    }
}
