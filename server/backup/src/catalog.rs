//! Everything that a backup has, and which of its files lead to a state.

use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use zk_wire::Zxid;

use crate::agent;
use crate::error::BackupError;
use crate::manifest::{Chain, FOLDER, Piece};
use crate::store::Store;

/// Manifests that are read at once.
const READS: usize = 8;

/// Which state is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The newest.
    Newest,
    /// After this transaction.
    Zxid(Zxid),
    /// After the last transaction that is not later.
    Time(Timestamp),
}

/// The chains of a backup.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// Oldest first.
    pub chains: Vec<Chain>,
    /// Until when nothing is missing, as the agent said last.
    pub complete_until: Option<Timestamp>,
}

/// The files that lead to a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) snapshot: Piece,
    /// Oldest first.
    pub(crate) logs: Vec<Piece>,
    /// The last transaction; `None`: all that there are.
    pub(crate) limit: Option<Zxid>,
}

/// Where a time leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Moment {
    /// To a transaction in this file: the last one that is not later.
    Within(Box<Piece>),
    /// To a snapshot.
    At(Zxid),
}

/// Chains without a gap between them.
struct Run<'a> {
    chains: &'a [Chain],
}

impl<'a> Run<'a> {
    fn first(&self) -> Option<&'a Chain> {
        self.chains.first()
    }

    fn end(&self) -> Option<(Zxid, Timestamp)> {
        self.chains.last().map(Chain::end)
    }

    /// The logs of all chains, each once.
    fn logs(&self) -> Vec<&'a Piece> {
        let mut logs: Vec<&Piece> = Vec::new();
        for log in self.chains.iter().flat_map(|chain| &chain.logs) {
            if logs
                .last()
                .is_none_or(|last| last.last_zxid < log.first_zxid)
            {
                logs.push(log);
            }
        }
        logs
    }
}

impl Catalog {
    /// Reads the manifests.
    ///
    /// # Errors
    /// The store, and manifests that cannot be read.
    pub async fn read(store: &Store) -> Result<Self, BackupError> {
        let names = store.list(FOLDER).await?;
        let names = names.into_iter().filter_map(|(name, _)| {
            let zxid = name.strip_suffix(".json")?;
            u64::from_str_radix(zxid, 16).ok()?;
            Some(format!("{FOLDER}/{name}"))
        });
        let read = async |name: String| {
            let found = store.read(&name).await?;
            // Retention may have been faster.
            let chain = found.map(|(raw, _)| Chain::decode(&name, &raw));
            chain.transpose()
        };
        let chains = futures::stream::iter(names)
            .map(read)
            .buffer_unordered(READS);
        let chains: Vec<Option<Chain>> = chains.try_collect().await?;
        let mut chains: Vec<Chain> = chains.into_iter().flatten().collect();
        chains.sort_by_key(|chain| chain.snapshot.first_zxid);
        Ok(Self {
            chains,
            complete_until: agent::complete_until(store).await?,
        })
    }

    /// The newest chain.
    #[must_use]
    pub fn newest(&self) -> Option<&Chain> {
        self.chains.last()
    }

    fn runs(&self) -> impl DoubleEndedIterator<Item = Run<'_>> {
        let runs: Vec<_> = self.chains.chunk_by(|_, next| !next.after_gap).collect();
        runs.into_iter().map(|chains| Run { chains })
    }

    /// The files that lead to the state after `zxid`, or to the newest one.
    pub(crate) fn select(&self, url: &str, zxid: Option<Zxid>) -> Result<Selection, BackupError> {
        let Some(zxid) = zxid else {
            let run = self.runs().next_back();
            let end = run.and_then(|run| run.end());
            let (end, _) = end.ok_or_else(|| BackupError::Empty(url.to_owned()))?;
            let mut all = self.select(url, Some(end))?;
            all.limit = None;
            return Ok(all);
        };
        let mut behind: Option<Run> = None;
        for run in self.runs().rev() {
            let holds = |chain: &&Chain| chain.snapshot.last_zxid <= zxid;
            let Some(chain) = run.chains.iter().rev().find(holds) else {
                behind = Some(run);
                continue;
            };
            let (end, ended) = run.end().unwrap_or_else(|| chain.end());
            if zxid > end {
                return Err(self.beyond(end, ended, behind.as_ref()));
            }
            let from = chain.snapshot.first_zxid;
            let needed = |log: &&Piece| log.last_zxid > from && log.first_zxid <= zxid;
            return Ok(Selection {
                snapshot: chain.snapshot.clone(),
                logs: run.logs().into_iter().filter(needed).cloned().collect(),
                limit: Some(zxid),
            });
        }
        Err(self.too_early(url))
    }

    /// Where a time leads: to the last transaction that is not later, as clocks can go back.
    pub(crate) fn moment(&self, url: &str, at: Timestamp) -> Result<Moment, BackupError> {
        let mut behind: Option<Run> = None;
        for run in self.runs().rev() {
            let last = run.logs().into_iter().rev().find(|log| log.earliest <= at);
            let snapshots = run.chains.iter().rev().map(|chain| &chain.snapshot);
            let snapshot = snapshots.into_iter().find(|snapshot| snapshot.time <= at);
            let found = match (last, snapshot) {
                (Some(log), Some(snapshot)) if snapshot.last_zxid > log.last_zxid => {
                    Moment::At(snapshot.last_zxid)
                }
                (Some(log), _) => Moment::Within(Box::new(log.clone())),
                (None, Some(snapshot)) => Moment::At(snapshot.last_zxid),
                (None, None) => {
                    behind = Some(run);
                    continue;
                }
            };
            let Some((end, ended)) = run.end() else {
                continue;
            };
            let complete_until = match behind {
                None => self.complete_until.map_or(ended, |until| until.max(ended)),
                Some(_) => ended,
            };
            if at > complete_until {
                return Err(self.beyond(end, complete_until, behind.as_ref()));
            }
            return Ok(found);
        }
        Err(self.too_early(url))
    }

    fn beyond(&self, last: Zxid, at: Timestamp, behind: Option<&Run>) -> BackupError {
        match behind.and_then(Run::first) {
            Some(next) => BackupError::Gap {
                after: last,
                ended: at,
                until: next.snapshot.last_zxid,
                began: next.snapshot.time,
            },
            None => BackupError::TooLate { last, at },
        }
    }

    fn too_early(&self, url: &str) -> BackupError {
        match self.chains.first() {
            None => BackupError::Empty(url.to_owned()),
            Some(first) => BackupError::TooEarly {
                first: first.snapshot.last_zxid,
                at: first.snapshot.time,
            },
        }
    }

    /// The latest time in the backup.
    pub(crate) fn end_time(&self) -> Option<Timestamp> {
        self.chains.iter().map(|chain| chain.end().1).max()
    }

    /// The highest zxid anywhere in it.
    pub(crate) fn highest(&self) -> Zxid {
        let ends = self.chains.iter().map(|chain| chain.end().0);
        let snapshots = self.chains.iter().map(|chain| chain.snapshot.last_zxid);
        ends.chain(snapshots).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::FORMAT;
    use crate::tests::at;

    fn piece(kind: &str, first: u64, last: u64, from_s: i64, to_s: i64) -> Piece {
        Piece {
            name: format!("{kind}.{first:x}"),
            size: 1,
            plain_size: 1,
            sha256: String::new(),
            first_zxid: Zxid::from_u64(first),
            last_zxid: Zxid::from_u64(last),
            earliest: at(from_s),
            time: at(to_s),
        }
    }

    fn chain(after_gap: bool, snapshot: (u64, i64), logs: &[(u64, u64)]) -> Chain {
        let (zxid, s) = snapshot;
        Chain {
            format: FORMAT,
            ensemble_id: None,
            began: at(s),
            after_gap,
            snapshot: piece("snapshot", zxid, zxid, s, s),
            logs: logs
                .iter()
                .map(|(a, b)| piece("log", *a, *b, a.cast_signed(), b.cast_signed()))
                .collect(),
            proven: None,
            marks: Vec::new(),
        }
    }

    /// Each transaction at the second of its number; 31 to 39 are missing.
    fn catalog() -> Catalog {
        Catalog {
            chains: vec![
                chain(true, (5, 5), &[(6, 10), (11, 20)]),
                chain(false, (15, 15), &[(11, 20), (21, 30)]),
                chain(true, (40, 40), &[(41, 50)]),
            ],
            complete_until: Some(at(70)),
        }
    }

    fn names(selection: &Selection) -> Vec<&str> {
        let logs = selection.logs.iter().map(|log| log.name.as_str());
        std::iter::once(selection.snapshot.name.as_str())
            .chain(logs)
            .collect()
    }

    #[test]
    fn a_zxid_needs_the_snapshot_before_it_and_the_logs_between() {
        let catalog = catalog();
        let select = |zxid| catalog.select("x", Some(Zxid::from_u64(zxid)));
        let of = |zxid| names(&select(zxid).unwrap()).join(" ");
        assert_eq!(of(5), "snapshot.5");
        assert_eq!(of(12), "snapshot.5 log.6 log.b");
        assert_eq!(of(30), "snapshot.f log.b log.15");
        assert_eq!(of(45), "snapshot.28 log.29");
        let newest = catalog.select("x", None).unwrap();
        assert_eq!((names(&newest).len(), newest.limit), (2, None));
        assert!(matches!(select(4), Err(BackupError::TooEarly { .. })));
        assert!(matches!(select(35), Err(BackupError::Gap { .. })));
        assert!(matches!(select(51), Err(BackupError::TooLate { .. })));
        let nothing = Catalog::default().select("x", None);
        assert!(matches!(nothing, Err(BackupError::Empty(_))));
    }

    #[test]
    fn a_time_leads_to_the_last_transaction_that_is_not_later() {
        let catalog = catalog();
        let moment = |s| catalog.moment("x", at(s));
        let within = |s| match moment(s).unwrap() {
            Moment::Within(log) => log.name,
            Moment::At(zxid) => zxid.to_string(),
        };
        assert_eq!(within(5), "0x5");
        assert_eq!(within(12), "log.b");
        assert_eq!(within(30), "log.15");
        assert_eq!(within(40), "0x28");
        assert_eq!(within(69), "log.29", "nobody wrote since");
        assert!(matches!(moment(4), Err(BackupError::TooEarly { .. })));
        assert!(matches!(moment(35), Err(BackupError::Gap { .. })));
        assert!(matches!(moment(71), Err(BackupError::TooLate { .. })));
    }

    #[test]
    fn a_clock_that_went_back_hides_nothing() {
        let mut catalog = catalog();
        let last = &mut catalog.chains[2].logs[0];
        (last.earliest, last.time) = (at(12), at(13));
        // What came last by the zxids counts.
        let found = catalog.moment("x", at(13)).unwrap();
        assert!(matches!(found, Moment::Within(log) if log.name == "log.29"));
    }
}
