//! `quorate backup run`: the backup agent, which runs passes (rounds of uploading newly committed transactions) until
//! it is stopped.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use quorate_backup::{
    Archive, BackupError, BackupOptions, BackupSource, Keys, Observation, ReadBack, Store,
};
use quorate_process::listen::listen;
use quorate_process::nonce;
use quorate_process::shutdown;
use quorate_settings::bind;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};
use zk_storage::{Fs, StdFs};
use zk_wire::Zxid;

use super::server::ServerEndpoint;
use super::status_api::{self, AgentState, UploadQueues, UploadRequest};
use super::{BackupCommandError, arguments, describe_gaps, keys, open, print, until_interrupted};

/// The listen backlog of the agent's HTTP port.
const BACKLOG: u32 = 128;
/// The capacity of each queue of `POST /v1/backup` requests that wait for the next upload pass.
const REQUESTS_MAX: usize = 16;
/// The delay before retrying a failed upload pass. It doubles with each failure, up to `--log-every`.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The delay before retrying a failed read-back (a verification that downloads and replays the backup). It does not
/// apply if the cause was a missing or damaged object, which the next upload pass replaces.
const READ_BACK_RETRY_DELAY: Duration = Duration::from_secs(600);
/// The timeout for the final upload at shutdown, which must finish within the kubelet's termination grace period.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum time to wait for the server's log files to catch up with its committed zxid before an upload pass fails.
const LOG_LAG_TIMEOUT: Duration = Duration::from_secs(4);
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which the agent looks for a new log file, which starts a pass early.
const ROLL_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between two listings of the object store, which find missing, damaged and expired backup objects.
const AUDIT_EVERY: Duration = Duration::from_secs(600);
/// The maximum number of attempts with `--once`, which retries after a transient error or after finding a backup object
/// missing or damaged.
const ATTEMPTS_MAX: u32 = 5;

/// The arguments of `quorate backup run`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("asked").required(true).args(["admin", "server"])))]
pub struct RunArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER. Nothing else may write there
    url: String,
    /// The dataDir of the server
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The dataLogDir of the server, if it has one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// URL of the server's admin port, such as http://127.0.0.1:8080
    #[arg(long, value_name = "URL")]
    admin: Option<String>,
    /// Client port of an Apache ZooKeeper server, instead of --admin; the srvr command must be allowed
    #[arg(long, value_name = "HOST:PORT")]
    server: Option<String>,
    /// Time between two uploads of new transactions
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = arguments::duration)]
    log_every: Duration,
    /// Time between two snapshots, if there were writes
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = arguments::duration)]
    snapshot_every: Duration,
    /// Retention period: how far back any point in time can be restored. The backup remembers it; a new one has 14d
    #[arg(long, value_name = "TIME", value_parser = arguments::duration)]
    keep: Option<Duration>,
    /// Encrypt for the age keys in this file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Serve status and metrics over HTTP. 0.0.0.0 includes IPv6
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// The ensemble was restored from this backup and replaces the ensemble that wrote it
    #[arg(long)]
    after_restore: bool,
    /// Upload what is committed now, then exit
    #[arg(long)]
    once: bool,
}

/// The state of a running backup agent.
struct Agent {
    endpoint: ServerEndpoint,
    state: Arc<AgentState>,
    store: Store,
    keys: Option<Arc<Keys>>,
    server: BackupSource,
    options: BackupOptions,
    /// `None` until the backup's metadata has been read.
    archive: Option<Archive>,
    read_back: Option<JoinHandle<Result<ReadBack, BackupError>>>,
    next_read_back: Instant,
    /// The error message of the last read-back (a verification that downloads and replays the backup), if it failed.
    read_back_error: Option<String>,
    /// The backoff delay to use after the next failed upload pass.
    retry_pause: Duration,
    /// The server's newest log file at the start of the last pass, if that pass succeeded.
    log_file: Option<Zxid>,
}

pub(super) async fn run(arguments: RunArguments) -> Result<(), BackupCommandError> {
    let store = open(&arguments.url)?;
    let keys = keys(arguments.key_file.as_ref())?;
    let data_dir =
        std::fs::canonicalize(&arguments.data_dir).map_err(|source| BackupError::File {
            path: arguments.data_dir.clone(),
            source,
        })?;
    let _lock = lock(&data_dir)?;
    let reported = Arc::new(AgentState::new(store.url()));
    let (immediate, starting) = mpsc::channel(REQUESTS_MAX);
    let (scheduled, joining) = mpsc::channel(REQUESTS_MAX);
    let requests = UploadQueues {
        immediate,
        scheduled,
    };
    if let Some(at) = arguments.listen {
        let listener = listen(&bind(&at.ip().to_string(), at.port()), BACKLOG).await?;
        tokio::spawn(status_api::serve(
            listener,
            reported.clone(),
            requests.clone(),
            data_dir.clone(),
        ));
    }
    let host = rustix::system::uname();
    let mut agent = Agent {
        endpoint: match (arguments.admin, arguments.server) {
            (Some(admin), _) => ServerEndpoint::Admin(admin),
            (None, server) => ServerEndpoint::Client(server.unwrap_or_default()),
        },
        state: reported,
        store,
        keys,
        server: BackupSource {
            data_dir,
            log_dir: arguments.data_log_dir,
            host: host.nodename().to_string_lossy().into_owned(),
            process: hex::encode(nonce::fresh().split_at(8).0),
        },
        options: BackupOptions {
            log_every: arguments.log_every,
            snapshot_every: arguments.snapshot_every,
            audit_every: AUDIT_EVERY,
            keep: arguments.keep,
            after_restore: arguments.after_restore,
        },
        archive: None,
        read_back: None,
        next_read_back: Instant::now(),
        read_back_error: None,
        retry_pause: RETRY_PAUSE,
        log_file: None,
    };
    if !arguments.once {
        let data_dir = agent.server.data_dir.display();
        info!("backing up {data_dir} to {}", agent.store.url());
        // Pass the sender too, so that the request channel stays open even without an HTTP listener.
        return agent.run(starting, joining, requests).await;
    }
    let outcome = until_interrupted(agent.once()).await;
    agent.release_hold().await;
    agent.stop(None).await;
    outcome
}

/// Locks the data directory against a second agent. The server's own lock is on a subdirectory, so they do not
/// conflict.
fn lock(data_dir: &Path) -> Result<Option<std::fs::File>, BackupCommandError> {
    match StdFs.lock_dir(data_dir) {
        Ok(Some(lock)) => Ok(Some(lock)),
        Ok(None) => Err(BackupCommandError::DataDirLocked(data_dir.to_owned())),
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
    /// Queries the server for its committed zxid, and brings the backup up to that zxid.
    async fn pass(&mut self) -> Result<&mut Archive, BackupCommandError> {
        let archive = match &mut self.archive {
            Some(archive) => archive,
            none => {
                let (store, keys) = (self.store.clone(), self.keys.clone());
                let opened = Archive::open(store, keys, self.server.clone(), self.options).await?;
                self.state.update(&opened);
                none.insert(opened)
            }
        };
        self.log_file = None;
        let log_file = archive.newest_log_file().await?;
        let seen = self.endpoint.query().await?;
        let end = Instant::now() + LOG_LAG_TIMEOUT;
        loop {
            let outcome = archive.pass(&seen).await;
            self.state.update(archive);
            match outcome {
                Err(BackupError::LogBehind { .. }) if Instant::now() < end => {
                    sleep(LOG_POLL_INTERVAL).await
                }
                Err(error) => return Err(error.into()),
                Ok(()) => {
                    self.log_file = Some(log_file.unwrap_or_default());
                    return Ok(archive);
                }
            }
        }
    }

    /// Runs one upload pass, publishes its outcome, and returns the time of the next pass. Only fatal errors are
    /// returned.
    async fn run_and_report_pass(&mut self) -> Result<Instant, BackupCommandError> {
        let began = Instant::now();
        let may_prove = self.read_back.is_none() && began >= self.next_read_back;
        let (error, next) = match self.pass().await {
            Ok(archive) => {
                let stray = archive.check_strays().err().map(|e| e.to_string());
                let proof = may_prove.then(|| archive.read_back_if_due()).flatten();
                if let Some(proof) = proof {
                    self.read_back = Some(tokio::spawn(proof));
                }
                self.retry_pause = RETRY_PAUSE;
                (
                    self.read_back_error.clone().or(stray),
                    began + self.options.log_every,
                )
            }
            Err(BackupCommandError::Backup(e)) if e.is_fatal() => {
                self.release_hold().await;
                return Err(e.into());
            }
            // Retry without backoff: when the query to the ZooKeeper server fails, no requests go to the object store.
            Err(e @ BackupCommandError::Server(_)) => {
                (Some(e.to_string()), Instant::now() + RETRY_PAUSE)
            }
            Err(e) => {
                let pause = self.retry_pause.min(self.options.log_every);
                self.retry_pause = pause * 2;
                (Some(e.to_string()), Instant::now() + pause)
            }
        };
        if self.state.count_pass(error.clone()) {
            match error {
                Some(error) => warn!("{error}; trying again"),
                None => info!("{} is up to date", self.store.url()),
            }
        }
        Ok(next)
    }

    async fn run(
        mut self,
        mut requests: mpsc::Receiver<UploadRequest>,
        mut scheduled: mpsc::Receiver<UploadRequest>,
        _open: UploadQueues,
    ) -> Result<(), BackupCommandError> {
        let mut next = Instant::now();
        let mut stop = pin!(shutdown::wait_for_signal());
        loop {
            let mut waiting = Vec::new();
            tokio::select! {
                stopped = &mut stop => break stopped?,
                () = sleep_until(next) => {}
                () = wait_for_roll(self.archive.as_ref().zip(self.log_file)) => {}
                Some(request) = requests.recv() => waiting.push(request),
                proof = join_read_back(&mut self.read_back) => {
                    self.read_back = None;
                    self.record_read_back(proof).await;
                    continue;
                }
            }
            // Collect all queued upload requests, because the next upload pass satisfies them all.
            while let Ok(request) = requests.try_recv().or_else(|_| scheduled.try_recv()) {
                waiting.push(request);
            }
            tokio::select! {
                stopped = &mut stop => break stopped?,
                turned = self.run_and_report_pass() => next = turned?,
            }
            for request in waiting {
                // The HTTP client may have disconnected.
                request.send(()).ok();
            }
        }
        let seen = self.endpoint.query().await;
        let seen = seen.inspect_err(|e| warn!("the last transactions are not in the backup: {e}"));
        self.stop(seen.ok().as_ref()).await;
        Ok(())
    }

    /// Aborts unfinished uploads, uploads the remaining transactions, and gives up ownership of the backup folder so
    /// that the next agent can take over without waiting.
    async fn stop(self, seen: Option<&Observation>) {
        let Some(archive) = self.archive else {
            return;
        };
        match timeout(SHUTDOWN_TIMEOUT, archive.close(seen)).await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => warn!("{e}; the next start uploads the rest"),
            Err(_) => warn!("the store did not answer in time; the next start uploads the rest"),
        }
    }

    async fn release_hold(&self) {
        if let Some(archive) = &self.archive {
            archive.release_hold().await;
        }
    }

    async fn record_read_back(&mut self, proof: Result<ReadBack, BackupError>) {
        let Some(archive) = &mut self.archive else {
            return;
        };
        if let Ok(ReadBack { zxid, .. }) = &proof {
            info!("the backup was read back, and is right up to {zxid}");
        }
        let error = archive.record_read_back(proof).await.err();
        self.state.update(archive);
        if error.as_ref().is_some_and(|e| e.lost_object().is_none()) {
            self.next_read_back = Instant::now() + READ_BACK_RETRY_DELAY;
        }
        self.read_back_error = error.map(|e| format!("the backup was read back: {e}"));
        if let Some(why) = &self.read_back_error {
            warn!("{why}");
            self.state.set_error(Some(why.clone()));
        }
    }

    /// Implements `--once`: backs up everything that is committed now, then downloads and replays the backup if that
    /// verification is due.
    async fn once(&mut self) -> Result<(), BackupCommandError> {
        let mut attempts = 1;
        loop {
            match self.attempt().await {
                Err(BackupCommandError::Backup(e))
                    if attempts < ATTEMPTS_MAX
                        && (e.is_transient() || e.lost_object().is_some()) =>
                {
                    warn!("{e}; trying again");
                    attempts += 1;
                }
                outcome => return outcome,
            }
        }
    }

    async fn attempt(&mut self) -> Result<(), BackupCommandError> {
        let url = self.store.url().to_owned();
        let archive = self.pass().await?;
        if let Some(proof) = archive.read_back_if_due() {
            archive.record_read_back(proof.await).await?;
        }
        archive.check_strays()?;
        for line in describe_gaps(archive.catalog()) {
            print(&line);
        }
        if let Some((_, zxid)) = archive.catalog().recovery_point() {
            print(&format!("{url} is complete up to {zxid}"));
        }
        Ok(())
    }
}

/// Waits until the server starts a log file after the given one. An error ends the wait too, so that a pass reports it.
async fn wait_for_roll(after: Option<(&Archive, Zxid)>) {
    let Some((archive, known)) = after else {
        return std::future::pending().await;
    };
    loop {
        sleep(ROLL_POLL_INTERVAL).await;
        if !archive
            .newest_log_file()
            .await
            .is_ok_and(|newest| newest <= Some(known))
        {
            return;
        }
    }
}

/// Waits for the read-back task, which verifies the backup by replaying it. Never completes if there is no task.
async fn join_read_back(
    task: &mut Option<JoinHandle<Result<ReadBack, BackupError>>>,
) -> Result<ReadBack, BackupError> {
    match task {
        Some(task) => task.await?,
        None => std::future::pending().await,
    }
}
