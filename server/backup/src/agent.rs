//! One agent for one folder: who writes there says so in a small object, and goes on saying so.
//!
//! Clocks decide nothing. Another agent watches whether that object changes: if it does, somebody is alive. Where the
//! store can compare versions, two agents that begin at the same moment are distinguished as well.

use std::time::Duration;

use jiff::Timestamp;
use object_store::UpdateVersion;
use serde::{Deserialize, Serialize};
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::manifest::hex;
use crate::store::Store;

const NAME: &str = "manifest/agent.json";

/// Between two looks whether another agent is alive.
const LOOK: Duration = Duration::from_secs(1);
/// An agent that is alive writes at least this often, counted in its own intervals.
const INTERVALS: u32 = 3;
/// What an interval can be late.
const SLACK: Duration = Duration::from_secs(5);
/// The longest interval that is believed.
const INTERVAL_MAX: u64 = 3600;

/// Where an agent runs: after a restart at the same place it is the same one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The name of the machine or pod.
    pub host: String,
    /// The data directory.
    pub directory: String,
    /// `quorate.ensembleId` of the server. Pods of two ensembles can have the same name and directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<String>,
}

impl Place {
    fn is_same(&self, other: &Self) -> bool {
        let ensembles = self.ensemble.as_ref().zip(other.ensemble.as_ref());
        (&self.host, &self.directory) == (&other.host, &other.directory)
            && ensembles.is_none_or(|(a, b)| a == b)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} on {}", self.directory, self.host)
    }
}

/// What it says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Word {
    place: Place,
    /// Random: another one for each process.
    process: String,
    /// It writes at least this often.
    every_seconds: u64,
    /// Counts its words.
    number: u64,
    /// Until now nothing is missing.
    complete_until: Option<Timestamp>,
    #[serde(with = "hex")]
    archived_zxid: Zxid,
    /// It has ended.
    ended: bool,
}

/// The right to write to a folder.
#[derive(Debug)]
pub(crate) struct Claim {
    word: Word,
    version: Option<UpdateVersion>,
}

async fn read(store: &Store) -> Result<Option<(Word, UpdateVersion)>, BackupError> {
    let found = store.read(NAME).await?;
    let decode =
        |raw: &[u8]| serde_json::from_slice(raw).map_err(|e| BackupError::damaged(NAME, e));
    found
        .map(|(raw, version)| Ok((decode(&raw)?, version)))
        .transpose()
}

/// Until when nothing is missing in the backup; `None`: nobody said.
pub(crate) async fn complete_until(store: &Store) -> Result<Option<Timestamp>, BackupError> {
    Ok(read(store).await?.and_then(|(word, _)| word.complete_until))
}

impl Claim {
    /// Takes the folder; waits where another agent may still be alive.
    ///
    /// # Errors
    /// Another agent that is.
    pub(crate) async fn take(
        store: &Store,
        place: Place,
        process: String,
        every: Duration,
    ) -> Result<Self, BackupError> {
        let found = read(store).await?;
        if let Some((word, _)) = &found
            && !word.place.is_same(&place)
            && !word.ended
        {
            wait_for_its_end(store, word).await?;
        }
        let found = read(store).await?;
        let (before, version) = found.unzip();
        let mut claim = Self {
            word: Word {
                place,
                process,
                every_seconds: every.as_secs().max(1),
                number: 0,
                complete_until: before.as_ref().and_then(|word| word.complete_until),
                archived_zxid: before.map_or(Zxid::ZERO, |word| word.archived_zxid),
                ended: false,
            },
            version,
        };
        claim.write(store).await?;
        Ok(claim)
    }

    /// Says that this agent is alive, and what is archived; to be called before anything is written.
    ///
    /// # Errors
    /// Another agent has taken the folder.
    pub(crate) async fn renew(
        &mut self,
        store: &Store,
        archived: Zxid,
        complete_until: Option<Timestamp>,
    ) -> Result<(), BackupError> {
        self.word.archived_zxid = archived;
        self.word.complete_until = complete_until.or(self.word.complete_until);
        // Not every store compares versions.
        if let Some((found, version)) = read(store).await? {
            self.check(store, &found)?;
            self.version = Some(version);
        }
        self.write(store).await
    }

    /// Gives the folder back.
    pub(crate) async fn end(mut self, store: &Store) -> Result<(), BackupError> {
        self.word.ended = true;
        let (archived, until) = (self.word.archived_zxid, self.word.complete_until);
        self.renew(store, archived, until).await
    }

    fn check(&self, store: &Store, found: &Word) -> Result<(), BackupError> {
        if found.process == self.word.process {
            return Ok(());
        }
        Err(BackupError::OtherAgent {
            url: store.url().to_owned(),
            other: found.place.to_string(),
        })
    }

    async fn write(&mut self, store: &Store) -> Result<(), BackupError> {
        self.word.number += 1;
        let raw = serde_json::to_vec(&self.word).map_err(|e| BackupError::damaged(NAME, e))?;
        let written = store.replace(NAME, raw.into(), self.version.take()).await?;
        if written.is_some() {
            self.version = written;
            return Ok(());
        }
        // Another one was faster, or an answer to this one was lost.
        if let Some((found, version)) = read(store).await? {
            self.check(store, &found)?;
            self.version = Some(version);
        }
        Ok(())
    }
}

/// Waits until an agent has said nothing for so long that it must be gone.
async fn wait_for_its_end(store: &Store, word: &Word) -> Result<(), BackupError> {
    let every = Duration::from_secs(word.every_seconds.min(INTERVAL_MAX));
    let patience = every * INTERVALS + SLACK;
    tracing::info!(
        "another agent, {}, wrote to {}; waiting up to {} s to see whether it still does",
        word.place,
        store.url(),
        patience.as_secs()
    );
    let end = tokio::time::Instant::now() + patience;
    while tokio::time::Instant::now() < end {
        tokio::time::sleep(LOOK).await;
        match read(store).await? {
            Some((now, _)) if now.ended => return Ok(()),
            Some((now, _)) if now != *word => {
                return Err(BackupError::OtherAgent {
                    url: store.url().to_owned(),
                    other: now.place.to_string(),
                });
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::in_memory;

    fn place(host: &str) -> Place {
        Place {
            ensemble: None,
            host: host.into(),
            directory: "/data".into(),
        }
    }

    async fn take(store: &Store, host: &str, process: &str) -> Result<Claim, BackupError> {
        Claim::take(store, place(host), process.into(), Duration::from_secs(1)).await
    }

    #[tokio::test]
    async fn a_second_agent_refuses_while_the_first_is_alive() {
        let store = in_memory();
        let mut first = take(&store, "a", "1").await.unwrap();
        let alive = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                first.renew(&store, Zxid::ZERO, None).await.unwrap();
            }
        };
        tokio::select! {
            () = alive => {}
            second = take(&store, "b", "2") => {
                let why = second.unwrap_err().to_string();
                assert!(why.contains("/data on a"), "{why}");
            }
        }
    }

    #[tokio::test]
    async fn a_folder_is_taken_over_from_the_dead_and_those_notice() {
        let store = in_memory();
        let mut first = take(&store, "a", "1").await.unwrap();
        let began = tokio::time::Instant::now();
        let second = take(&store, "b", "2").await.unwrap();
        assert!(began.elapsed() >= Duration::from_secs(3));
        // It only slept.
        let woken = first.renew(&store, Zxid::ZERO, None).await;
        assert!(matches!(woken, Err(BackupError::OtherAgent { .. })));
        second.end(&store).await.unwrap();
        let began = tokio::time::Instant::now();
        take(&store, "c", "3").await.unwrap();
        take(&store, "c", "4").await.unwrap();
        assert!(
            began.elapsed() < Duration::from_secs(1),
            "nobody to wait for"
        );
    }
}
