//! Keeps a backup up to date: one pass after the other.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tokio::time::Instant;
use tracing::{info, warn};
use zk_storage::inspect::{snapshots, version_dir, zxid_in_name};
use zk_wire::Zxid;

use crate::agent::{Claim, Place};
use crate::catalog::Catalog;
use crate::error::BackupError;
use crate::keys::{Keys, SUFFIX};
use crate::manifest::{Chain, FILES, FORMAT, MARKS, Mark, Piece, Proof};
use crate::prove::prove;
use crate::retention::expired;
use crate::store::Store;
use crate::tail::{self, Dirs, End, Next};
use crate::upload::{self, usable};

/// Storage forgets as well.
const PROOF_EVERY: Duration = Duration::from_secs(24 * 3600);

/// The server whose files are backed up, and who does it.
#[derive(Debug, Clone)]
pub struct Server {
    /// `dataDir`.
    pub data_dir: PathBuf,
    /// `dataLogDir`.
    pub log_dir: PathBuf,
    /// Where the agent runs.
    pub place: Place,
    /// Random text of its process.
    pub process: String,
}

/// How often, and for how long.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Between two passes.
    pub log_every: Duration,
    /// Between two snapshots, if the server writes them that often.
    pub snapshot_every: Duration,
    /// For so long, each moment can be restored.
    pub keep: Duration,
    /// The ensemble was restored from this backup, and may continue it under its own id.
    pub after_restore: bool,
}

/// What the server says before a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pass {
    /// The last transaction that is committed.
    pub committed: Zxid,
    /// When it said so.
    pub asked_at: Timestamp,
    /// `quorate.ensembleId`, where it is known.
    pub ensemble_id: Option<String>,
}

/// A backup that is written to.
#[derive(Debug)]
pub struct Archive {
    store: Store,
    keys: Option<Arc<Keys>>,
    server: Server,
    options: Options,
    catalog: Catalog,
    claim: Claim,
    snapshot_due: Instant,
}

impl Archive {
    /// Takes a folder; waits where another agent may still write to it.
    ///
    /// # Errors
    /// The store, another agent, and a backup that cannot be read.
    pub async fn open(
        store: Store,
        keys: Option<Arc<Keys>>,
        server: Server,
        options: Options,
    ) -> Result<Self, BackupError> {
        let (place, process) = (server.place.clone(), server.process.clone());
        let claim = Claim::take(&store, place, process, options.log_every).await?;
        let catalog = Catalog::read(&store).await?;
        let began = catalog.newest().map(|chain| chain.began);
        let age = began.map(|began| Duration::try_from(Timestamp::now().duration_since(began)));
        // A clock that went back says nothing.
        let wait = age
            .and_then(Result::ok)
            .and_then(|age| options.snapshot_every.checked_sub(age));
        Ok(Self {
            store,
            keys,
            server,
            options,
            catalog,
            claim,
            snapshot_due: Instant::now() + wait.unwrap_or_default(),
        })
    }

    /// What the backup has.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The last transaction in the backup.
    #[must_use]
    pub fn archived(&self) -> Zxid {
        self.end().map_or(Zxid::ZERO, |end| end.zxid)
    }

    fn end(&self) -> Option<End> {
        let chain = self.catalog.newest()?;
        Some(End {
            zxid: chain.end().0,
            time: chain.logs.last().map(|log| log.time),
        })
    }

    /// Uploads what is committed and not in the backup yet; true when nothing is missing then.
    ///
    /// # Errors
    /// Whatever went wrong; the next pass goes on where this one ended.
    pub async fn pass(&mut self, pass: &Pass) -> Result<bool, BackupError> {
        self.check_ensemble(pass)?;
        let mut claimed = false;
        if self.catalog.chains.is_empty() || self.succeeds(pass) {
            self.claim.renew(&self.store, self.archived(), None).await?;
            claimed = true;
            self.begin(pass, true).await?;
        }
        while let Some(end) = self.end() {
            let dirs = self.dirs()?;
            let committed = pass.committed;
            let read = move || tail::next(&dirs, end, committed);
            let next = tokio::task::spawn_blocking(read).await??;
            if !claimed && next != Next::Nothing {
                self.claim.renew(&self.store, end.zxid, None).await?;
                claimed = true;
            }
            match next {
                Next::Nothing => break,
                Next::Part(part) => {
                    let marks = part.marks.clone();
                    let piece = upload::log(&self.store, self.keys.as_ref(), *part).await?;
                    self.add(piece, marks).await?;
                }
                Next::Gap => {
                    warn!(
                        "the server removed transactions after {} before they were uploaded: beginning anew with \
                         a snapshot",
                        end.zxid
                    );
                    self.begin(pass, true).await?;
                }
                Next::Other(time) => {
                    let why = format!("its transaction {} is not from {time}", end.zxid);
                    return Err(self.other_ensemble(why));
                }
            }
        }
        if Instant::now() >= self.snapshot_due && self.begin(pass, false).await? {
            self.remove_expired().await?;
        }
        let archived = self.archived();
        // An epoch begins without a transaction.
        let is_complete = archived == pass.committed || pass.committed.counter() == 0;
        let until = is_complete.then_some(pass.asked_at);
        self.claim.renew(&self.store, archived, until).await?;
        self.catalog.complete_until = until.or(self.catalog.complete_until);
        Ok(is_complete)
    }

    /// Gives the folder back.
    ///
    /// # Errors
    /// The store; the next agent waits a little then.
    pub async fn close(self) -> Result<(), BackupError> {
        self.claim.end(&self.store).await
    }

    fn dirs(&self) -> Result<Dirs, BackupError> {
        Ok(Dirs {
            snapshots: version_dir(&self.server.data_dir)?,
            logs: version_dir(&self.server.log_dir)?,
        })
    }

    fn other_ensemble(&self, why: String) -> BackupError {
        let url = self.store.url().to_owned();
        BackupError::OtherEnsemble { url, why }
    }

    /// Whether the server may begin a new history after that of another ensemble. A restore raises the epoch, so the
    /// ensemble that was replaced cannot take the folder back. `begin` checks that the data descends from the backup.
    fn succeeds(&self, pass: &Pass) -> bool {
        let is_other = |chain: &Chain| chain.ensemble_id != pass.ensemble_id;
        self.options.after_restore
            && self.catalog.newest().is_some_and(is_other)
            && pass.committed.epoch() > self.archived().epoch()
    }

    fn check_ensemble(&self, pass: &Pass) -> Result<(), BackupError> {
        let known = self
            .catalog
            .newest()
            .and_then(|chain| chain.ensemble_id.as_ref());
        if let (Some(known), Some(own)) = (known, &pass.ensemble_id)
            && known != own
            && !self.succeeds(pass)
        {
            let why = format!("it is of {known:?}, and this server belongs to {own:?}");
            return Err(self.other_ensemble(why));
        }
        let archived = self.archived();
        if pass.committed < archived {
            return Err(BackupError::Behind {
                url: self.store.url().to_owned(),
                archived,
                committed: pass.committed,
            });
        }
        Ok(())
    }

    /// Adds a log to the newest chain.
    async fn add(&mut self, piece: Piece, marks: Vec<Mark>) -> Result<(), BackupError> {
        let Some(newest) = self.catalog.chains.last_mut() else {
            return Ok(());
        };
        let mut next = newest.clone();
        next.logs.push(piece);
        // The first snapshot of an ensemble has no nodes yet.
        next.marks.extend(marks);
        next.marks.truncate(MARKS);
        write(&self.store, &next).await?;
        *newest = next;
        Ok(())
    }

    /// Begins a chain with the newest snapshot of the server that can be used; false when there is none that is newer.
    /// One `after_gap` must be.
    async fn begin(&mut self, pass: &Pass, after_gap: bool) -> Result<bool, BackupError> {
        let newest = self.catalog.newest();
        let marks = newest.map(|chain| chain.marks.clone()).unwrap_or_default();
        let than = match newest {
            Some(_) if after_gap => self.archived(),
            Some(chain) => chain.snapshot.first_zxid,
            None => Zxid::ZERO,
        };
        let is_first = newest.is_none();
        // Between chains without a gap, the log must lead to all that is in the snapshot.
        let through = if after_gap {
            pass.committed
        } else {
            self.archived()
        };
        let dir = self.dirs()?.snapshots;
        let known = marks.clone();
        let find = move || {
            let found = snapshots(&dir)?.into_iter();
            let newer = found.filter(|s| s.zxid > than || is_first);
            usable(newer, &known, through)
        };
        let Some((file, content)) = tokio::task::spawn_blocking(find).await?? else {
            return match after_gap {
                true => Err(BackupError::NoSnapshot(self.dirs()?.snapshots)),
                false => Ok(false),
            };
        };
        let is_known = newest.is_some_and(|chain| chain.ensemble_id == pass.ensemble_id)
            && pass.ensemble_id.is_some()
            || content.has_known
            || marks.is_empty();
        if !is_known {
            let why = "none of its oldest nodes is in the newest snapshot of this server".into();
            return Err(self.other_ensemble(why));
        }
        let snapshot = upload::snapshot(&self.store, self.keys.as_ref(), &file, &content).await?;
        let from = snapshot.first_zxid;
        let logs = newest.filter(|_| !after_gap).map(|chain| {
            let behind = chain.logs.iter().filter(|log| log.last_zxid > from);
            behind.cloned().collect()
        });
        let chain = Chain {
            format: FORMAT,
            ensemble_id: pass.ensemble_id.clone(),
            began: Timestamp::now(),
            after_gap,
            snapshot,
            logs: logs.unwrap_or_default(),
            proven: None,
            marks: content.marks,
        };
        write(&self.store, &chain).await?;
        info!("uploaded {} to {}", chain.snapshot.name, self.store.url());
        self.catalog.chains.push(chain);
        self.snapshot_due = Instant::now() + self.options.snapshot_every;
        Ok(true)
    }

    /// Removes what is older than anybody wants, and files that no chain names: of a process that was killed.
    async fn remove_expired(&mut self) -> Result<(), BackupError> {
        let keep = SignedDuration::try_from(self.options.keep).unwrap_or(SignedDuration::MAX);
        let count = expired(&self.catalog.chains, Timestamp::now(), keep);
        let gone: Vec<_> = self
            .catalog
            .chains
            .iter()
            .take(count)
            .map(Chain::path)
            .collect();
        if !gone.is_empty() {
            // Without its description a chain is gone at once; the files can follow later.
            self.store.delete(gone).await?;
            self.catalog.chains.drain(..count);
        }
        let chains = &self.catalog.chains;
        let Some(oldest) = chains.first().map(|chain| chain.snapshot.first_zxid) else {
            return Ok(());
        };
        let pieces = || {
            chains
                .iter()
                .flat_map(|c| std::iter::once(&c.snapshot).chain(&c.logs))
        };
        let named: std::collections::BTreeSet<&str> = pieces().map(|p| p.name.as_str()).collect();
        let is_old = |name: &str| {
            let plain = name.strip_suffix(SUFFIX).unwrap_or(name);
            zxid_in_name(plain).is_some_and(|zxid| zxid < oldest)
        };
        let files = self
            .store
            .list(FILES)
            .await?
            .into_iter()
            .map(|(name, _)| name);
        let unneeded = files.filter(|name| is_old(name) && !named.contains(name.as_str()));
        let unneeded: Vec<_> = unneeded.map(|name| format!("{FILES}/{name}")).collect();
        if !unneeded.is_empty() {
            info!(
                "removing {} old files from {}",
                unneeded.len(),
                self.store.url()
            );
            self.store.delete(unneeded).await?;
        }
        Ok(())
    }

    /// The next snapshot of the server is uploaded whatever the time.
    pub fn begin_soon(&mut self) {
        self.snapshot_due = Instant::now();
    }

    /// Whether the newest state was not read back yet, or not for a day.
    #[must_use]
    pub fn proof_is_due(&self) -> bool {
        let proven = self.catalog.newest().map(|chain| &chain.proven);
        proven.is_some_and(|proof| {
            let age = proof
                .as_ref()
                .map(|p| Timestamp::now().duration_since(p.at));
            let age = age.and_then(|age| Duration::try_from(age).ok());
            age.is_none_or(|age| age >= PROOF_EVERY)
        })
    }

    /// Reads the newest state back, in the background; `None`: the keys can only encrypt, or nothing is there yet.
    #[must_use]
    pub fn proof(&self) -> Option<impl Future<Output = Result<Proof, BackupError>> + Send + use<>> {
        if self.keys.as_ref().is_some_and(|keys| !keys.can_decrypt()) {
            return None;
        }
        let chain = self.catalog.newest()?.clone();
        Some(prove(self.store.clone(), self.keys.clone(), chain))
    }

    /// Notes that the state was proven.
    ///
    /// # Errors
    /// The store.
    pub async fn proven(&mut self, proof: Proof) -> Result<(), BackupError> {
        let holds = |chain: &&mut Chain| chain.snapshot.first_zxid <= proof.zxid;
        let Some(chain) = self.catalog.chains.iter_mut().rev().find(holds) else {
            return Ok(());
        };
        let mut next = chain.clone();
        next.proven = Some(proof);
        write(&self.store, &next).await?;
        *chain = next;
        Ok(())
    }
}

async fn write(store: &Store, chain: &Chain) -> Result<(), BackupError> {
    store.write(&chain.path(), chain.encode()?.into()).await
}
