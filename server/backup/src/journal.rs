//! The append-only journal of a backup: loads the metadata into a [`Catalog`], and appends records.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};

use crate::catalog::{Catalog, Inventory};
use crate::error::BackupError;
use crate::format::{
    BLOCK_LEN, DATA_FOLDER, EXTRA, Entry, FORMAT, JOURNAL, MANIFESTS, Record, RetentionHorizon,
    Writer, index_path, manifest_path, number_of, record_path,
};
use crate::legacy;
use crate::store::{CreateOutcome, Store};

/// The maximum number of concurrent reads, applied both to journal blocks and to the objects within a block.
const CONCURRENT_READS: usize = 8;

/// The maximum size in bytes of a record or index object. A larger object counts as damaged.
const LEN_MAX: u64 = 16 << 20;

/// The maximum number of missing journal records to report.
const MISSING_MAX: usize = 100;

/// Journal records by number, each decoded and as raw bytes.
type Records = BTreeMap<u64, (Record, Bytes)>;

/// This process's view of a backup's journal: the records that it has loaded or appended.
#[derive(Debug)]
pub(crate) struct Journal {
    store: Store,
    pub(crate) catalog: Catalog,
    /// The number of the next record to append.
    pub(crate) next: u64,
    /// The raw intact records of the last block of `BLOCK_LEN` journal records, by number. When the next block starts,
    /// they are bundled into one index object, so that readers need fewer requests.
    block: BTreeMap<u64, Bytes>,
}

impl Catalog {
    /// Reads the metadata of a backup, skipping damaged records.
    ///
    /// # Errors
    /// Fails if a request to the store fails, or if the backup has a newer format.
    pub async fn read(store: &Store) -> Result<Self, BackupError> {
        Ok(Journal::load(store).await?.catalog)
    }
}

/// Lists all objects of a backup. The journal is listed first: data is uploaded before its record, so a concurrent pass
/// cannot make the data of a listed record appear to be missing.
pub(crate) async fn inventory(store: &Store) -> Result<Inventory, BackupError> {
    let mut all = Inventory::new();
    for folder in [JOURNAL, MANIFESTS, DATA_FOLDER, EXTRA] {
        all.extend(store.list(folder).await?);
    }
    Ok(all)
}

fn paths_in<'a>(inventory: &'a Inventory, folder: &'a str) -> impl Iterator<Item = &'a String> {
    inventory
        .keys()
        .filter(move |path| path.starts_with(folder))
}

/// Reads the intact journal records in the given objects, skipping missing and damaged objects.
async fn read_records(store: &Store, paths: Vec<String>) -> Result<Records, BackupError> {
    let read = |path: String| async move {
        match store.read(&path, LEN_MAX).await {
            Ok(Some(raw)) => Record::decode_all(&path, &raw),
            Ok(None) | Err(BackupError::Damaged { .. }) => Ok(Vec::new()),
            Err(other) => Err(other),
        }
    };
    let found = stream::iter(paths)
        .map(read)
        .buffer_unordered(CONCURRENT_READS);
    let found = found.try_concat().await?.into_iter();
    Ok(found.map(|(r, raw)| (r.number, (r, raw))).collect())
}

/// Reads the journal block that starts at record `first` from its index object, and falls back to individual record
/// objects for any that the index lacks.
async fn read_block(store: &Store, stored: &Inventory, first: u64) -> Result<Records, BackupError> {
    let index = Some(index_path(first)).filter(|path| stored.contains_key(path));
    let mut records = read_records(store, index.into_iter().collect()).await?;
    let rest = (first..first + BLOCK_LEN).filter(|number| !records.contains_key(number));
    let rest = rest.map(record_path).filter(|p| stored.contains_key(p));
    let rest = rest.collect();
    records.extend(read_records(store, rest).await?);
    Ok(records)
}

impl Journal {
    pub(crate) async fn load(store: &Store) -> Result<Self, BackupError> {
        let stored = inventory(store).await?;
        let mut journal = Self {
            store: store.clone(),
            catalog: Catalog::default(),
            next: 0,
            block: BTreeMap::new(),
        };
        let damaged_legacy = journal.load_legacy(&stored).await?;
        let manifests = paths_in(&stored, MANIFESTS).filter(|path| number_of(path).is_some());
        let manifests = read_records(store, manifests.cloned().collect()).await?;
        let read = journal.load_records(&stored).await?;
        let intact: BTreeSet<u64> = manifests.keys().copied().collect();
        for (number, (record, _)) in manifests {
            if number >= journal.next {
                journal.next = number + 1;
                journal.catalog.apply(record);
            } else if let Some(snapshot) = record.entry.snapshot {
                journal.catalog.add_snapshot(snapshot, Some(number));
            }
        }
        let (catalog, next) = (&mut journal.catalog, journal.next);
        catalog.drop_expired();
        catalog.find_unrecorded(&stored);
        let RetentionHorizon { zxid, record } = catalog.retained;
        let is_retained = |path: &String| legacy::zxid_of_manifest(path) >= Some(zxid);
        let missing = (record..next).filter(|number| !read.contains(number));
        // A snapshot's journal record is copied to a manifest only after it is appended, so it is no error if the last
        // record has no manifest yet.
        let numbers = catalog.snapshots.iter().filter_map(|s| s.record);
        let uncopied = numbers.filter(|number| number + 1 < next && !intact.contains(number));
        catalog.damaged = (damaged_legacy.into_iter().filter(is_retained))
            .chain(missing.take(MISSING_MAX).map(record_path))
            .chain(uncopied.map(manifest_path))
            .collect();
        Ok(journal)
    }

    /// Loads the format 1 manifests and `agent.json`. Returns the paths of the damaged manifests.
    async fn load_legacy(&mut self, stored: &Inventory) -> Result<Vec<String>, BackupError> {
        let named = |path| Some((legacy::zxid_of_manifest(path)?, path));
        let paths: BTreeMap<_, &str> = paths_in(stored, MANIFESTS)
            .filter_map(|path| named(path.as_str()))
            .collect();
        let mut damaged = Vec::new();
        for path in paths.into_values() {
            // The manifest may have expired and been deleted since the listing.
            if let Some(raw) = self.store.read(path, legacy::MANIFEST_LEN_MAX).await? {
                match legacy::parse_manifest(path, &raw) {
                    Some(manifest) => self.catalog.apply_legacy(manifest),
                    None => damaged.push(path.to_owned()),
                }
            }
        }
        if stored.contains_key(legacy::AGENT)
            && let Some(raw) = self.store.read(legacy::AGENT, LEN_MAX).await?
            && let Some((writer, checkpoint)) = legacy::parse_agent(&raw)
        {
            self.catalog.writer = Some(writer);
            self.catalog.checkpoints.extend(checkpoint);
        }
        Ok(damaged)
    }

    /// Applies all intact journal records to the catalog, and returns their numbers.
    async fn load_records(&mut self, stored: &Inventory) -> Result<BTreeSet<u64>, BackupError> {
        let numbers = paths_in(stored, JOURNAL).filter_map(|path| number_of(path));
        let numbers: BTreeSet<u64> = numbers.collect();
        self.next = numbers.last().map_or(0, |last| last + 1);
        let blocks: BTreeSet<u64> = numbers.iter().map(|n| n - n % BLOCK_LEN).collect();
        let store = &self.store.clone();
        let blocks = stream::iter(blocks).map(|first| read_block(store, stored, first));
        let mut blocks = blocks.buffered(CONCURRENT_READS);
        let mut read = BTreeSet::new();
        while let Some(records) = blocks.try_next().await? {
            self.block.clear();
            for (number, (record, raw)) in records {
                self.catalog.apply(record);
                self.block.insert(number, raw);
                self.next = self.next.max(number + 1);
                read.insert(number);
            }
        }
        Ok(read)
    }

    /// Whether the store has metadata that this process has not seen: from another agent, or from an append that
    /// succeeded although it reported an error.
    pub(crate) async fn has_grown(&self) -> Result<bool, BackupError> {
        self.store.exists(&record_path(self.next)).await
    }

    /// Whether the last known journal record is still in the store, unchanged.
    pub(crate) async fn is_intact(&self) -> Result<bool, BackupError> {
        let Some((number, known)) = self.block.last_key_value() else {
            return Ok(true);
        };
        let found = self.store.read(&record_path(*number), LEN_MAX).await?;
        Ok(found.as_ref() == Some(known))
    }

    /// Appends a record to the journal and applies it to the catalog. A snapshot's record is also copied to a manifest.
    ///
    /// # Errors
    /// Fails if a request to the store fails, or with [`BackupError::Conflict`] if another agent has created the
    /// record.
    pub(crate) async fn append(
        &mut self,
        writer: &Writer,
        retained: RetentionHorizon,
        entry: Entry,
    ) -> Result<(), BackupError> {
        let number = self.next;
        if let Some((first, _)) = self.block.first_key_value()
            && first / BLOCK_LEN < number / BLOCK_LEN
        {
            let index: Vec<u8> = self.block.values().flatten().copied().collect();
            let path = index_path(first - first % BLOCK_LEN);
            // It is fine if this block's index object already exists: either it has the same records, or readers fall
            // back to the individual record objects.
            self.store.create(&path, index.into()).await?;
            self.block.clear();
        }
        let has_snapshot = entry.snapshot.is_some();
        let record = Record {
            format: FORMAT,
            number,
            writer: writer.clone(),
            retained,
            entry,
        };
        let (path, raw) = (record_path(number), record.encode()?);
        if let CreateOutcome::Exists(_) = self.store.create(&path, raw.clone()).await? {
            return Err(BackupError::Conflict { name: path });
        }
        self.catalog.apply(record);
        self.block.insert(number, raw.clone());
        self.next = number + 1;
        if has_snapshot {
            self.store.create(&manifest_path(number), raw).await?;
        }
        Ok(())
    }
}
