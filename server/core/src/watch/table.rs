//! Registrations of watches (`WatchManager`): two registries, data and child.
//!
//! Both share one table, for a connection that watches a path often does so in both. A path is kept
//! once, and most paths have one watcher.

use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::sync::Arc;

use super::modes::{Mode, Modes, Registry, WatcherType};
use crate::io::ConnId;

/// What a watched path costs beside its text, bytes: its place in the table, which is half empty at worst,
/// and what the allocator keeps for itself.
const PATH_BYTES: u64 = 112;

/// What a connection that watches a path costs, bytes.
const WATCHER_BYTES: u64 = 64;

/// Paths of closed connections that are removed at a time.
const PURGED_AT_ONCE: usize = 2048;

fn path_bytes(path: &str) -> u64 {
    PATH_BYTES + path.len() as u64
}

/// The watches of one connection on one path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Watch {
    data: Modes,
    child: Modes,
}

impl Watch {
    fn modes(self, registry: Registry) -> Modes {
        match registry {
            Registry::Data => self.data,
            Registry::Child => self.child,
        }
    }

    fn modes_mut(&mut self, registry: Registry) -> &mut Modes {
        match registry {
            Registry::Data => &mut self.data,
            Registry::Child => &mut self.child,
        }
    }

    fn is_empty(self) -> bool {
        self.data.is_empty() && self.child.is_empty()
    }

    /// A path counts once in each registry, whatever the modes.
    fn count(self) -> u64 {
        u64::from(!self.data.is_empty()) + u64::from(!self.child.is_empty())
    }

    fn is_recursive(self) -> bool {
        self.data.has(Mode::Recursive)
    }

    fn has(self, kind: WatcherType) -> bool {
        match kind {
            WatcherType::Children => self.child.has(Mode::Standard),
            WatcherType::Data => self.data.has(Mode::Standard),
            WatcherType::Any => !self.is_empty(),
            WatcherType::Persistent => self.data.has(Mode::Persistent),
            WatcherType::Recursive => self.data.has(Mode::Recursive),
        }
    }

    fn without(self, kind: WatcherType) -> Self {
        let Self { data, child } = self;
        match kind {
            WatcherType::Children => Self {
                data,
                child: child.without(Mode::Standard),
            },
            WatcherType::Data => Self {
                data: data.without(Mode::Standard),
                child,
            },
            WatcherType::Any => Self::default(),
            WatcherType::Persistent => Self {
                data: data.without(Mode::Persistent),
                child: child.without(Mode::Persistent),
            },
            WatcherType::Recursive => Self {
                data: data.without(Mode::Recursive),
                child,
            },
        }
    }
}

/// The watchers of one path, in the order of their connections.
#[derive(Debug)]
enum Watchers {
    One(ConnId, Watch),
    Many(BTreeMap<ConnId, Watch>),
}

impl Watchers {
    fn get(&self, conn: ConnId) -> Watch {
        match self {
            Self::One(only, watch) if *only == conn => *watch,
            Self::One(..) => Watch::default(),
            Self::Many(all) => all.get(&conn).copied().unwrap_or_default(),
        }
    }

    fn set(&mut self, conn: ConnId, watch: Watch) {
        match self {
            Self::One(only, mine) if *only == conn => *mine = watch,
            Self::One(only, theirs) => {
                *self = Self::Many(BTreeMap::from([(*only, *theirs), (conn, watch)]));
            }
            Self::Many(all) if watch.is_empty() => {
                all.remove(&conn);
            }
            Self::Many(all) => {
                all.insert(conn, watch);
            }
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::One(_, watch) => watch.is_empty(),
            Self::Many(all) => all.is_empty(),
        }
    }

    fn for_each(&self, mut visit: impl FnMut(ConnId, Watch)) {
        match self {
            Self::One(conn, watch) => visit(*conn, *watch),
            Self::Many(all) => all.iter().for_each(|(conn, watch)| visit(*conn, *watch)),
        }
    }
}

/// Both registries, and what each connection has in them.
#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    by_path: BTreeMap<Arc<str>, Watchers>,
    by_conn: BTreeMap<ConnId, BTreeSet<Arc<str>>>,
    /// Closed connections with the paths that are still to be removed for them.
    closed: Vec<(ConnId, btree_set::IntoIter<Arc<str>>)>,
    len: u64,
    bytes: u64,
    /// Recursive watches: without any, nobody has to look at the ancestors of a path.
    recursive: u64,
}

impl WatchTable {
    /// Number of registrations: one per connection, path and registry.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Memory that they take, bytes: each path once, whoever watches it.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether all watches together are within `bytes_max` when the connection watches this path, too.
    pub(crate) fn has_room(&self, conn: ConnId, path: &str, bytes_max: u64) -> bool {
        let free = bytes_max.saturating_sub(self.bytes);
        // What nearly always holds needs no look at the table.
        free >= path_bytes(path) + WATCHER_BYTES
            || !self.get(conn, path).is_empty()
            || (free >= WATCHER_BYTES && self.by_path.contains_key(path))
    }

    /// All watches on data, by connection.
    pub(crate) fn data_watches(&self) -> impl Iterator<Item = (ConnId, &str)> {
        let watches = |conn, path: &Arc<str>| {
            let watch = self.by_path.get(path).map(|w| w.get(conn));
            watch.is_some_and(|watch| !watch.data.is_empty())
        };
        self.by_conn.iter().flat_map(move |(conn, paths)| {
            let data = paths.iter().filter(move |path| watches(*conn, path));
            data.map(|path| (*conn, path.as_ref()))
        })
    }

    /// Of the watches on data: how many connections have some, on how many paths, and how many they are.
    pub(crate) fn data_counts(&self) -> [u64; 3] {
        let mut conns = BTreeSet::new();
        let (mut paths, mut total) = (0, 0);
        for watchers in self.by_path.values() {
            let before = total;
            watchers.for_each(|conn, watch| {
                if !watch.data.is_empty() {
                    total += 1;
                    conns.insert(conn);
                }
            });
            paths += u64::from(total > before);
        }
        [conns.len() as u64, paths, total]
    }

    fn get(&self, conn: ConnId, path: &str) -> Watch {
        self.by_path
            .get(path)
            .map(|watchers| watchers.get(conn))
            .unwrap_or_default()
    }

    /// The one place where a watch changes.
    fn set(&mut self, conn: ConnId, path: &str, watch: Watch) {
        let before = self.get(conn, path);
        if before == watch {
            return;
        }
        self.len = self.len - before.count() + watch.count();
        self.recursive =
            self.recursive - u64::from(before.is_recursive()) + u64::from(watch.is_recursive());
        if let Some(watchers) = self.by_path.get_mut(path) {
            watchers.set(conn, watch);
            if watchers.is_empty() {
                self.by_path.remove(path);
                self.bytes -= path_bytes(path);
            }
        } else if !watch.is_empty() {
            self.by_path
                .insert(Arc::from(path), Watchers::One(conn, watch));
            self.bytes += path_bytes(path);
        }
        if before.is_empty() == watch.is_empty() {
            return;
        }
        if watch.is_empty() {
            self.bytes -= WATCHER_BYTES;
            if let Some(mine) = self.by_conn.get_mut(&conn) {
                mine.remove(path);
                if mine.is_empty() {
                    self.by_conn.remove(&conn);
                }
            }
        } else if let Some((shared, _)) = self.by_path.get_key_value(path) {
            self.bytes += WATCHER_BYTES;
            let shared = Arc::clone(shared);
            self.by_conn.entry(conn).or_default().insert(shared);
        }
    }

    /// Registers; the same watch twice is one.
    pub(crate) fn add(&mut self, conn: ConnId, registry: Registry, mode: Mode, path: &str) {
        let mut watch = self.get(conn, path);
        let modes = watch.modes_mut(registry);
        *modes = modes.with(mode);
        self.set(conn, path, watch);
    }

    /// Registers as addWatch does: a recursive watch needs no other registry than that of data.
    pub(crate) fn add_lasting(&mut self, conn: ConnId, mode: Mode, path: &str) {
        self.add(conn, Registry::Data, mode, path);
        if mode != Mode::Recursive {
            self.add(conn, Registry::Child, mode, path);
        }
    }

    /// Whether the connection has such a watch on exactly this path.
    pub(crate) fn has(&self, conn: ConnId, kind: WatcherType, path: &str) -> bool {
        self.get(conn, path).has(kind)
    }

    /// Removes such watches of the connection on exactly this path; false when there was none.
    pub(crate) fn remove(&mut self, conn: ConnId, kind: WatcherType, path: &str) -> bool {
        let before = self.get(conn, path);
        let after = before.without(kind);
        self.set(conn, path, after);
        before != after
    }

    /// Who is to be notified of something at `path`, each once, in the order of their connections; uses
    /// up the standard watches among them.
    pub(crate) fn trigger(&mut self, registry: Registry, path: &str) -> Vec<ConnId> {
        let mut reported = Vec::new();
        let mut used = Vec::new();
        if let Some(watchers) = self.by_path.get(path) {
            watchers.for_each(|conn, watch| {
                let modes = watch.modes(registry);
                if !modes.is_empty() {
                    reported.push(conn);
                }
                if modes.has(Mode::Standard) {
                    used.push((conn, watch));
                }
            });
        }
        for (conn, mut watch) in used {
            let modes = watch.modes_mut(registry);
            *modes = modes.without(Mode::Standard);
            self.set(conn, path, watch);
        }
        if registry == Registry::Data && self.recursive > 0 {
            let at_path = reported.len();
            for ancestor in ancestors(path) {
                if let Some(watchers) = self.by_path.get(ancestor) {
                    watchers.for_each(|conn, watch| {
                        if watch.is_recursive() {
                            reported.push(conn);
                        }
                    });
                }
            }
            if reported.len() > at_path {
                reported.sort_unstable();
                reported.dedup();
            }
        }
        reported
    }

    /// Forgets a connection. If it watches very many paths, [`WatchTable::purge`] has to finish that.
    pub(crate) fn remove_conn(&mut self, conn: ConnId) {
        if let Some(paths) = self.by_conn.remove(&conn) {
            self.closed.push((conn, paths.into_iter()));
            self.purge();
        }
    }

    /// Removes some watches of the connection that closed last.
    pub(crate) fn purge(&mut self) {
        let Some((conn, mut paths)) = self.closed.pop() else {
            return;
        };
        for path in paths.by_ref().take(PURGED_AT_ONCE) {
            self.set(conn, &path, Watch::default());
        }
        if paths.len() > 0 {
            self.closed.push((conn, paths));
        }
    }

    /// Whether closed connections still have watches.
    pub(crate) fn has_to_purge(&self) -> bool {
        !self.closed.is_empty()
    }
}

/// The paths above `path`, nearest first, the root last; itself is not among them.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let mut rest = path;
    std::iter::from_fn(move || {
        let (parent, name) = rest.rsplit_once('/')?;
        if parent.is_empty() {
            rest = "";
            return (!name.is_empty()).then_some("/");
        }
        rest = parent;
        Some(parent)
    })
}

#[cfg(test)]
mod tests;
