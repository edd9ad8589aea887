//! Generates test trees of any size as snapshot files that both Quorate and Apache can load, so that a benchmark does
//! not have to create millions of nodes first.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use simd_adler32::Adler32;
use tempfile::TempDir;
use zk_wire::jute::Writer;
use zk_wire::snapshot::ACL_OPEN_UNSAFE;
use zk_wire::{Acl, StatPersisted};

/// The root node of the benchmark tree.
const ROOT: &str = "/bench";

/// Number of parent nodes under `ROOT`. The leaves are spread evenly across them.
const PARENTS: u64 = 1_000;

/// The zxid of the first transaction in epoch 1.
const FIRST_ZXID: u64 = (1 << 32) + 1;

/// Index of the open ACL (`world:anyone`) in the snapshot's ACL table.
const OPEN_ACL_INDEX: i64 = 1;

/// Number of bytes to buffer before writing to the snapshot file.
const CHUNK_LEN: usize = 1 << 20;

/// The snapshot header as Apache's `FileSnap` writes it: magic "ZKSN", version 2, database id -1.
const HEADER: [u8; 16] = [
    b'Z', b'K', b'S', b'N', 0, 0, 0, 2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
];

/// Length in bytes to which every leaf's path is padded.
const PATH_LEN: usize = 60;

/// Writes the path of leaf number `node` to `out`: `/bench/PARENT/NUMBER___`. The padding comes last, so that prefix
/// compression cannot share it between siblings.
pub fn path(node: u64, out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(ROOT.as_bytes());
    out.push(b'/');
    digits(node % PARENTS, out);
    out.push(b'/');
    digits(node / PARENTS, out);
    out.resize(PATH_LEN, b'_');
}

/// Returns the number of the leaf at `path`, or `None` if it is not a leaf's path. The inverse of [`path`].
#[must_use]
pub fn node(path: &[u8]) -> Option<u64> {
    let path = str::from_utf8(path)
        .ok()?
        .strip_prefix(ROOT)?
        .strip_prefix('/')?;
    let (parent, leaf) = path.trim_end_matches('_').split_once('/')?;
    let first = leaf.parse::<u64>().ok()?.checked_mul(PARENTS)?;
    first.checked_add(parent.parse().ok()?)
}

/// Returns the path of the last leaf in a tree of `nodes` leaves.
pub(super) fn last_path(nodes: u64) -> Result<String> {
    path_text(nodes.saturating_sub(1))
}

fn path_text(node: u64) -> Result<String> {
    let mut out = Vec::with_capacity(PATH_LEN);
    path(node, &mut out);
    Ok(String::from_utf8(out)?)
}

/// Appends `number` in decimal. `write!` would take ten times as long.
pub fn digits(mut number: u64, out: &mut Vec<u8>) {
    let begin = out.len();
    loop {
        out.extend(
            (number % 10)
                .to_le_bytes()
                .first()
                .map(|digit| b'0' + digit),
        );
        number /= 10;
        if number == 0 {
            break;
        }
    }
    out.get_mut(begin..).unwrap_or_default().reverse();
}

/// A cache of generated snapshot files, keyed by node count and data size.
#[derive(Debug)]
pub struct TreeCache {
    directory: TempDir,
    written: BTreeMap<(u64, usize), PathBuf>,
}

impl TreeCache {
    /// Creates an empty cache in a temporary directory under `parent`, which is removed on drop.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn new(parent: &Path) -> Result<Self> {
        let made = fs::create_dir_all(parent)
            .and_then(|()| tempfile::Builder::new().prefix("trees-").tempdir_in(parent));
        Ok(Self {
            directory: made.with_context(|| format!("cannot write to {}", parent.display()))?,
            written: BTreeMap::new(),
        })
    }

    /// Installs the snapshot of a tree with `nodes` nodes in an empty data directory, generating it on first use.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be written or linked.
    pub fn install(&mut self, nodes: u64, data_len: usize, data_directory: &Path) -> Result<()> {
        let name = format!("snapshot.{:x}", last_zxid(nodes));
        let file = match self.written.get(&(nodes, data_len)) {
            Some(file) => file.clone(),
            None => {
                let directory = self.directory.path().join(format!("{nodes}-{data_len}"));
                fs::create_dir_all(&directory)?;
                let file = directory.join(&name);
                write(nodes, data_len, &file)
                    .with_context(|| format!("cannot write {}", file.display()))?;
                self.written.insert((nodes, data_len), file.clone());
                file
            }
        };
        let version_2 = data_directory.join("version-2");
        fs::create_dir_all(&version_2)?;
        // Servers never modify an existing snapshot, so they can all share one file.
        let link = version_2.join(name);
        match fs::hard_link(&file, &link) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => symlink(&file, &link)?,
            linked => linked?,
        }
        Ok(())
    }
}

fn last_zxid(nodes: u64) -> u64 {
    FIRST_ZXID + PARENTS + nodes
}

/// A buffered writer for a snapshot file, with a running Adler-32 checksum.
struct Snapshot {
    file: File,
    adler: Adler32,
    chunk: Writer,
}

impl Snapshot {
    fn node(&mut self, path: &str, data: &[u8], acl: i64, stat: &StatPersisted) -> Result<()> {
        self.chunk.string(path);
        self.chunk.buffer(Some(data));
        self.chunk.i64(acl);
        stat.encode(&mut self.chunk);
        if self.chunk.len() >= CHUNK_LEN {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        let chunk = std::mem::take(&mut self.chunk).into_bytes();
        self.adler.write(&chunk);
        self.file.write_all(&chunk)?;
        Ok(())
    }
}

fn write(nodes: u64, data_len: usize, path: &Path) -> Result<()> {
    let mut snapshot = Snapshot {
        file: File::create(path)?,
        adler: Adler32::new(),
        chunk: Writer::new(),
    };
    let chunk = &mut snapshot.chunk;
    chunk.raw(&HEADER);
    chunk.count(0);
    chunk.count(1);
    chunk.i64(OPEN_ACL_INDEX);
    Acl::encode_all(&[Acl::world(zk_wire::data::perms::ALL)], chunk);
    let stat = StatPersisted::default();
    for own in ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"] {
        snapshot.node(own, b"", ACL_OPEN_UNSAFE, &stat)?;
    }
    let mut zxid = FIRST_ZXID.cast_signed() - 1;
    let mut stat = |children: u64| -> Result<StatPersisted> {
        zxid += 1;
        Ok(StatPersisted {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            cversion: i32::try_from(children)?,
            ..StatPersisted::default()
        })
    };
    snapshot.node(ROOT, b"", OPEN_ACL_INDEX, &stat(PARENTS)?)?;
    for parent in 0..PARENTS {
        let children = nodes / PARENTS + u64::from(parent < nodes % PARENTS);
        snapshot.node(
            &format!("{ROOT}/{parent}"),
            b"",
            OPEN_ACL_INDEX,
            &stat(children)?,
        )?;
    }
    let data = vec![b'x'; data_len];
    // Write the nodes in path order, as Quorate does. The order makes no difference to Apache.
    let mut parents: Vec<u64> = (0..PARENTS).collect();
    parents.sort_by_key(u64::to_string);
    for parent in parents {
        let children = (parent..nodes).step_by(usize::try_from(PARENTS)?);
        let mut paths = children.map(path_text).collect::<Result<Vec<_>>>()?;
        paths.sort_unstable();
        for path in paths {
            snapshot.node(&path, &data, OPEN_ACL_INDEX, &stat(0)?)?;
        }
    }
    snapshot.chunk.string("/");
    snapshot.flush()?;
    let seal = u64::from(snapshot.adler.finish());
    snapshot.chunk.i64(seal.cast_signed());
    snapshot.chunk.string("/");
    snapshot.flush()?;
    snapshot.file.sync_all()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use zk_wire::snapshot::{BodyParser, Progress, SnapshotItem};

    use super::*;

    #[test]
    fn generated_snapshot_lists_parents_before_children_and_has_a_valid_checksum() {
        let place = tempfile::tempdir().unwrap();
        let mut trees = TreeCache::new(place.path()).unwrap();
        let data = place.path().join("data");
        trees.install(2_500, 7, &data).unwrap();
        let file = fs::read(data.join("version-2/snapshot.100000dad")).unwrap();
        let mut rest = BytesMut::from(&file[HEADER.len()..]);
        let mut parser = BodyParser::new(1 << 10);
        let mut paths = Vec::new();
        while let Progress::Item(item) = parser.next(&mut rest).unwrap() {
            if let SnapshotItem::Node { path, data, .. } = item {
                let parent = path.rsplit_once('/').map(|(parent, _)| parent.to_owned());
                assert!(
                    parent.is_none_or(|parent| paths.contains(&parent)),
                    "{path}"
                );
                let leaf = path.split('/').count() == 4;
                assert_eq!(data.unwrap().len(), if leaf { 7 } else { 0 }, "{path}");
                paths.push(path);
            }
        }
        assert_eq!(paths.len(), 4 + 1 + 1_000 + 2_500);
        assert!(paths.contains(&format!("{:_<60}", "/bench/499/2")));
        let (before, seal) = file.split_at(file.len() - 13);
        let mut adler = Adler32::new();
        adler.write(before);
        assert_eq!(seal[..8], u64::from(adler.finish()).to_be_bytes());
    }

    #[test]
    fn node_number_round_trips_through_its_znode_path() {
        let mut out = Vec::new();
        for number in [0, 7, 999, 1_000, 1_234_567] {
            path(number, &mut out);
            assert_eq!(node(&out), Some(number));
        }
        assert_eq!(node(b"/bench/7"), None);
    }
}
