//! Generates the requests of ClickHouse Keeper's dialect.
//!
//! They work on small subtrees, most of whose roots the other clients also write and watch. The parts of a multi may
//! depend on each other, and may try to create a child of an ephemeral node.

use bytes::Bytes;
use zk_wire::Stat;
use zk_wire::client::keeper::{
    Batch, Feature, FeatureFlags, KeeperRead, KeeperWrite, ListFilter, ReadKind,
};
use zk_wire::client::{MultiOp, Request};

use super::values::{create_request, random_bit, random_create_op, version};
use crate::dice::Dice;
use crate::oracle::{Node, Oracle};

/// The roots of the subtrees. They are never ephemeral, because the other clients create children below them.
const ROOTS: [&str; 5] = ["/w/t", "/w/t", "/w/k0", "/w/k1", "/w/c0"];

/// The parent of the sequential nodes, and of the many nodes with long names in a heavy workload.
const QUEUE: &str = "/w/q";

/// Draws one request of a Keeper client.
#[derive(Debug)]
pub(crate) struct Generator<'a> {
    pub dice: &'a mut Dice,
    /// The features that the client's server has announced.
    pub flags: FeatureFlags,
    /// The source of the `Stat` values that a real client would have read earlier.
    pub oracle: &'a Oracle,
    /// The data to write, which is unique to this request.
    pub value: String,
}

impl Generator<'_> {
    /// Returns a random request that uses only the features that the server has announced. Returns `None` if every operation of
    /// the drawn request needs a missing feature.
    pub(crate) fn request(&mut self) -> Option<Request> {
        match self.dice.between(0, 99) {
            0..=14 => {
                let (kind, flags) = (self.list_kind(), self.flags);
                let read = Some(self.read(kind)).filter(|read| allows_read(flags, read))?;
                Some(Request::KeeperRead(Batch::One(read)))
            }
            15..=34 => self.multi_read(),
            35..=64 => {
                let write = Some(self.lone_write()).filter(|w| allows_write(self.flags, w))?;
                Some(Request::KeeperWrite(Batch::One(write)))
            }
            _ => self.multi(),
        }
    }

    fn multi_read(&mut self) -> Option<Request> {
        // Rarely draw a long multiRead, to cover reads that run outside the core's lock and replies that exceed the size limit.
        let len = match self.dice.percent(3) {
            true => self.dice.log_uniform(20, 800),
            false => self.dice.between(1, 4),
        };
        let flags = self.flags;
        let parts = (0..len).map(|_| {
            let kind = match self.dice.between(0, 7) {
                0 | 1 => ReadKind::Exists,
                2 => ReadKind::GetData,
                3 => ReadKind::GetChildren,
                4 => ReadKind::GetChildren2,
                _ => self.list_kind(),
            };
            let mut read = self.read(kind);
            read.watch &= flags.has(Feature::MultiWatches);
            read
        });
        let parts: Vec<KeeperRead> = parts.filter(|read| allows_read(flags, read)).collect();
        let is_allowed = flags.has(Feature::MultiRead) && !parts.is_empty();
        is_allowed.then_some(Request::KeeperRead(Batch::Multi(parts)))
    }

    fn list_kind(&mut self) -> ReadKind {
        let filters = [
            ListFilter::All,
            ListFilter::Persistent,
            ListFilter::Ephemeral,
        ];
        let filter = self.dice.pick(&filters).unwrap_or(ListFilter::All);
        match self.dice.between(0, 2) {
            0 => ReadKind::FilteredList(filter),
            1 => ReadKind::DetailedList {
                filter,
                with_stat: self.dice.percent(70),
                with_data: self.dice.percent(70),
            },
            _ => ReadKind::ListRecursive {
                limit: self.limit(),
            },
        }
    }

    fn read(&mut self, kind: ReadKind) -> KeeperRead {
        let path = match self.dice.between(0, 9) {
            0 => "/w".to_owned(),
            1 => QUEUE.to_owned(),
            _ => self.path(),
        };
        let watch = !matches!(kind, ReadKind::ListRecursive { .. }) && self.dice.percent(30);
        KeeperRead { path, watch, kind }
    }

    fn multi(&mut self) -> Option<Request> {
        let mut parts = Vec::new();
        for _ in 0..self.dice.between(1, 3) {
            match self.dice.between(0, 99) {
                0..=29 => parts.extend(self.create_with_ancestors()),
                30..=54 => parts.push(KeeperWrite::Standard(self.standard_write())),
                55 => parts.extend(self.empty_the_queue()),
                _ => parts.push(self.lone_write()),
            }
        }
        parts.retain(|part| allows_write(self.flags, part));
        (!parts.is_empty()).then_some(Request::KeeperWrite(Batch::Multi(parts)))
    }

    /// Returns the multi operations with which ClickHouse creates a path and its ancestors.
    fn create_with_ancestors(&mut self) -> Vec<KeeperWrite> {
        let path = self.path();
        let ends = path.match_indices('/').skip(2).map(|(end, _)| end);
        let paths = ends.chain([path.len()]).filter_map(|end| path.get(..end));
        paths.map(|path| self.create_if_not_exists(path)).collect()
    }

    fn empty_the_queue(&mut self) -> [KeeperWrite; 2] {
        let (path, limit) = (QUEUE.to_owned(), u32::MAX);
        [
            KeeperWrite::RemoveRecursive { path, limit },
            self.create_if_not_exists(QUEUE),
        ]
    }

    /// Returns a write to send on its own, outside a multi. Only ClickHouse Keeper's dialect allows that for these operations.
    fn lone_write(&mut self) -> KeeperWrite {
        let (path, version) = (self.path(), version(self.dice));
        match self.dice.between(0, 9) {
            0 => KeeperWrite::Standard(MultiOp::Check { path, version }),
            1 => KeeperWrite::CheckNotExists { path, version },
            2..=4 => self.create_if_not_exists(&path),
            5 | 6 => KeeperWrite::RemoveRecursive {
                path,
                limit: self.limit(),
            },
            7 => KeeperWrite::TryRemove { path, version },
            _ => KeeperWrite::CheckStat {
                expected: self.expected_stat(&path),
                path,
                version,
            },
        }
    }

    fn standard_write(&mut self) -> MultiOp {
        let (path, version) = (self.path(), version(self.dice));
        let (path, flags) = match self.dice.between(0, 4) {
            0 => return MultiOp::Delete { path, version },
            1 | 2 => {
                return MultiOp::SetData {
                    path,
                    data: Some(Bytes::from(self.value.clone())),
                    version,
                };
            }
            3 => (format!("{QUEUE}/s-"), 2 + random_bit(self.dice)),
            _ => (path, 0),
        };
        MultiOp::Create {
            create: create_request(&path, flags, &self.value),
            op: random_create_op(self.dice),
        }
    }

    fn create_if_not_exists(&mut self, path: &str) -> KeeperWrite {
        let is_ephemeral = !ROOTS.contains(&path) && path != QUEUE && self.dice.percent(20);
        KeeperWrite::CreateIfNotExists(create_request(path, is_ephemeral.into(), &self.value))
    }

    /// Returns the node's last committed `Stat` for a `CheckStat` request. Random fields are set to the wildcard -1, and a few to
    /// a wrong value.
    fn expected_stat(&mut self, path: &str) -> Stat {
        let mut stat = self.oracle.latest(path).map(Node::stat).unwrap_or_default();
        for field in [
            &mut stat.czxid,
            &mut stat.mzxid,
            &mut stat.pzxid,
            &mut stat.ctime,
            &mut stat.mtime,
            &mut stat.ephemeral_owner,
        ] {
            self.distort(field);
        }
        for field in [
            &mut stat.version,
            &mut stat.cversion,
            &mut stat.aversion,
            &mut stat.data_length,
            &mut stat.num_children,
        ] {
            self.distort(field);
        }
        stat
    }

    fn distort<T: From<i8>>(&mut self, field: &mut T) {
        match self.dice.between(0, 99) {
            0..=39 => *field = T::from(-1),
            40..=42 => *field = T::from(100),
            _ => {}
        }
    }

    /// Returns a path in one of the subtrees, which have up to seven nodes.
    fn path(&mut self) -> String {
        let mut path = self.dice.pick(&ROOTS).unwrap_or_default().to_owned();
        for _ in 0..self.dice.between(0, 2) {
            path.push_str(if self.dice.percent(50) { "/x" } else { "/y" });
        }
        path
    }

    /// Returns a node limit for a recursive list or remove. It is often near the size of a subtree, so that some requests exceed
    /// it.
    fn limit(&mut self) -> u32 {
        let limits = [0, 1, 2, 3, 4, 1_000, 1_000, u32::MAX];
        self.dice.pick(&limits).unwrap_or(0)
    }
}

fn allows_read(flags: FeatureFlags, read: &KeeperRead) -> bool {
    match read.kind {
        ReadKind::Exists | ReadKind::GetData | ReadKind::GetChildren | ReadKind::GetChildren2 => {
            true
        }
        ReadKind::FilteredList(_) => flags.has(Feature::FilteredList),
        ReadKind::DetailedList { .. } => flags.has(Feature::ListWithStatAndData),
        ReadKind::ListRecursive { .. } => flags.has(Feature::GetChildrenRecursive),
    }
}

fn allows_write(flags: FeatureFlags, write: &KeeperWrite) -> bool {
    match write {
        KeeperWrite::Standard(MultiOp::Create { op, .. }) if op.replies_with_stat() => {
            flags.has(Feature::CreateWithStats)
        }
        KeeperWrite::Standard(_) => true,
        KeeperWrite::CheckNotExists { .. } => flags.has(Feature::CheckNotExists),
        KeeperWrite::CreateIfNotExists(_) => flags.has(Feature::CreateIfNotExists),
        KeeperWrite::RemoveRecursive { .. } => flags.has(Feature::RemoveRecursive),
        KeeperWrite::CheckStat { .. } => flags.has(Feature::CheckStat),
        KeeperWrite::TryRemove { .. } => flags.has(Feature::TryRemove),
    }
}
