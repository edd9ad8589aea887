//! Quota accounting. Mirrors Apache's `Quotas`, `StatsTrack` and `DataTree.updateQuotaStat`.
//!
//! `/zookeeper/quota/a/b/zookeeper_limits` holds the limits for the subtree at `/a/b`, and its sibling
//! `zookeeper_stats` holds the usage. The usage is updated in place whenever a node of the subtree is created, deleted
//! or resized. That update changes no version and fires no watch.

use std::collections::BTreeMap;

use super::paged::PagedMap;
use super::{Database, Node, parent_of};
use crate::namespaces::namespace_of;

const QUOTAS: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const USAGE: &str = "zookeeper_stats";

const COUNT: &str = "count";
const BYTES: &str = "bytes";

/// Maximum length of the data of a quota node; longer data counts as malformed. Every write under a quota parses it,
/// and real values have at most about 130 bytes.
const TEXT_LEN_MAX: usize = 512;

/// Whether `path` is a `zookeeper_stats` node, in which the servers track a subtree's quota usage.
pub(super) fn is_usage(path: &str) -> bool {
    path.starts_with(QUOTAS) && path.rsplit('/').next() == Some(USAGE)
}

/// The parsed `name=number` pairs of a quota's limits or usage node. A missing value reads as -1.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct QuotaValues(BTreeMap<String, i64>);

impl QuotaValues {
    /// Parses the data of a quota node; `None` if it is null or malformed.
    pub(crate) fn parse(data: Option<&[u8]>) -> Option<Self> {
        let text = String::from_utf8_lossy(data.filter(|data| data.len() <= TEXT_LEN_MAX)?);
        let mut figures = BTreeMap::new();
        // Consecutive separators count as one, and trailing separators are ignored.
        let text = text.trim_end_matches([',', ';']);
        if text.is_empty() {
            return Some(Self(figures));
        }
        let pairs = text.split([',', ';']);
        for (at, pair) in pairs.enumerate() {
            if pair.is_empty() && at > 0 {
                continue;
            }
            let (key, rest) = pair.split_once('=')?;
            if rest.trim_end_matches('=').is_empty() {
                return None;
            }
            let value = rest.split('=').next().filter(|v| !v.is_empty());
            let value = value.map_or(Some(-1), |v| v.parse::<i64>().ok())?;
            figures.insert(key.to_owned(), value);
        }
        Some(Self(figures))
    }

    fn get(&self, key: &str) -> i64 {
        self.0.get(key).copied().unwrap_or(-1)
    }

    /// Number of nodes: the current usage in a usage node, the soft limit in a limits node.
    pub(crate) fn count(&self) -> i64 {
        self.get(COUNT)
    }

    /// Total bytes of data: the current usage in a usage node, the soft limit in a limits node.
    pub(crate) fn bytes(&self) -> i64 {
        self.get(BYTES)
    }

    /// Hard limit on the number of nodes.
    pub(crate) fn count_hard(&self) -> i64 {
        self.get("countHardLimit")
    }

    /// Hard limit on the total bytes of data.
    pub(crate) fn bytes_hard(&self) -> i64 {
        self.get("byteHardLimit")
    }

    fn set_usage(&mut self, count: i64, bytes: i64) {
        self.0.insert(COUNT.to_owned(), count);
        self.0.insert(BYTES.to_owned(), bytes);
    }

    /// Formats the values as the data of a quota node. An extra `=` precedes the keys that ZooKeeper 3.4 does not know,
    /// which makes the 3.4 parser skip them.
    fn to_text(&self) -> String {
        let mut text = format!("{COUNT}={},{BYTES}={}", self.count(), self.bytes());
        let mut others = self
            .0
            .iter()
            .filter(|(key, _)| *key != COUNT && *key != BYTES);
        if let Some((key, value)) = others.next() {
            text.push_str(&format!("=;{key}={value}"));
        }
        for (key, value) in others {
            text.push_str(&format!(";{key}={value}"));
        }
        text
    }
}

/// Quota limits and usage summed over one namespace (top-level znode). As in Apache's `QuotaMetricsUtils`, an unset
/// limit counts as -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuotaTotals {
    /// Sum of the node count limits, taking each quota's hard limit if set, else its soft limit.
    pub count_limit: i64,
    /// Number of nodes in use.
    pub count_used: i64,
    /// Sum of the data size limits in bytes, taking each quota's hard limit if set, else its soft limit.
    pub bytes_limit: i64,
    /// Bytes of data in use.
    pub bytes_used: i64,
}

/// The paths that have a quota. Usually empty, which makes lookups free.
#[derive(Debug, Clone, Default)]
pub(super) struct QuotaPaths(PagedMap);

impl QuotaPaths {
    /// The memory of the set, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.0.memory()
    }

    /// Returns the nearest path with a quota among `path` and its ancestors.
    fn deepest<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.0.len() == 0 {
            return None;
        }
        let mut prefix = path;
        while !prefix.is_empty() {
            if self.0.get(prefix.as_bytes()).is_some() {
                return Some(prefix);
            }
            prefix = parent_of(prefix)?.0;
        }
        None
    }
}

/// Maps `/zookeeper/quota/a/b` to the path that it limits, `/a/b`. The result is empty for the root, which cannot have
/// a quota.
fn limited_path(parent_path: &str) -> Option<&str> {
    let rest = parent_path.strip_prefix(QUOTAS)?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// If `path` is a quota usage node, returns the subtree that is recounted when that node is created.
pub(crate) fn recounted_by(path: &str) -> Option<&str> {
    let (parent_path, name) = parent_of(path)?;
    limited_path(parent_path).filter(|_| name == USAGE)
}

impl Database {
    /// Returns the limits node and the usage node of the quota that covers `path`; `None` if there is no such quota or
    /// it has no limits node.
    pub(crate) fn quota(&self, path: &str) -> Option<(Node<'_>, Option<Node<'_>>)> {
        let prefix = self.quotas.deepest(path)?;
        let limits = self.node(&format!("{QUOTAS}{prefix}/{LIMITS}"))?;
        let usage = self.node(&format!("{QUOTAS}{prefix}/{USAGE}"));
        Some((limits, usage))
    }

    /// Returns the root of the tenant whose quota covers `path`.
    pub(crate) fn tenant_root<'a>(&self, path: &'a str) -> Option<&'a str> {
        let limited = self.quotas.deepest(path);
        limited.filter(|root| self.is_tenant_root(root))
    }

    /// Sums quota limits and usage by namespace (top-level znode).
    pub(crate) fn quota_totals(&self) -> BTreeMap<String, QuotaTotals> {
        let mut all: BTreeMap<String, QuotaTotals> = BTreeMap::new();
        for path in self.quotas.0.iter().map(|entry| entry.key_string_from(0)) {
            let Some(namespace) = namespace_of(&path) else {
                continue;
            };
            let figures = |name: &str| {
                let node = self.node(&format!("{QUOTAS}{path}/{name}"))?;
                QuotaValues::parse(node.data())
            };
            let (limits, used) = (figures(LIMITS), figures(USAGE));
            let totals = all.entry(namespace.to_owned()).or_default();
            // Clients can write any number to these nodes, so the sums must not overflow.
            let add = |total: &mut i64, value: i64| *total = total.saturating_add(value);
            let or_soft = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
            if let Some(limits) = limits {
                add(
                    &mut totals.count_limit,
                    or_soft(limits.count_hard(), limits.count()),
                );
                add(
                    &mut totals.bytes_limit,
                    or_soft(limits.bytes_hard(), limits.bytes()),
                );
            }
            if let Some(used) = used {
                add(&mut totals.count_used, used.count());
                add(&mut totals.bytes_used, used.bytes());
            }
        }
        all
    }

    /// Updates the quota paths and usage after the node at `path` was created with `len` bytes of data.
    pub(super) fn count_created(&mut self, path: &str, len: u64) {
        if let Some((parent_path, name)) = parent_of(path)
            && let Some(limited) = limited_path(parent_path)
        {
            if name == LIMITS && !limited.is_empty() {
                self.quotas.0.insert(limited.as_bytes(), &[], None);
            } else if name == USAGE {
                self.recount(limited);
            }
        }
        self.add_usage(path, 1, signed(len));
    }

    /// Updates the quota paths and usage after the node at `path` was deleted with `len` bytes of data.
    pub(super) fn count_deleted(&mut self, path: &str, len: u64) {
        if let Some((parent_path, name)) = parent_of(path)
            && name == LIMITS
            && let Some(limited) = limited_path(parent_path)
        {
            self.quotas.0.remove(limited.as_bytes());
        }
        self.add_usage(path, -1, -signed(len));
    }

    /// How many of the leading `paths`, which are sorted and below `parent`, affect no quota but the one that covers
    /// `parent`.
    pub(super) fn count_sharing_quota(&self, parent: &str, paths: &[String]) -> usize {
        let Some(first) = paths.first().filter(|_| limited_path(parent).is_none()) else {
            return 0;
        };
        let next = self.quotas.0.iter_from(first.as_bytes()).next();
        next.map_or(paths.len(), |limited| {
            let limited = limited.key_string_from(0);
            paths.partition_point(|path| *path < limited)
        })
    }

    /// Updates the usage of the quota that covers `parent`, after `count` children with `len` bytes of data were deleted.
    pub(super) fn count_deleted_children(&mut self, parent: &str, count: u32, len: u64) {
        self.add_usage(parent, -i64::from(count), -signed(len));
    }

    /// Updates the quota usage after the data length of `path` changed from `before` to `after`.
    pub(super) fn count_set(&mut self, path: &str, before: u64, after: u64) {
        self.add_usage(path, 0, signed(after) - signed(before));
    }

    fn add_usage(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(prefix) = self.quotas.deepest(path) else {
            return;
        };
        let usage_path = format!("{QUOTAS}{prefix}/{USAGE}");
        let usage = self.tree.node(&usage_path);
        // A usage node that a client has overwritten with malformed data is left as it is.
        let Some(mut figures) = usage.and_then(|usage| QuotaValues::parse(usage.data())) else {
            return;
        };
        figures.set_usage(
            figures.count().wrapping_add(count),
            figures.bytes().wrapping_add(bytes),
        );
        self.write(&usage_path, Some(figures.to_text().as_bytes()), |_| {});
    }

    /// Recomputes the usage of the subtree at `limited` and writes it to the quota's usage node.
    fn recount(&mut self, limited: &str) {
        let usage_path = format!("{QUOTAS}{limited}/{USAGE}");
        if self.tree.node(&usage_path).is_none() {
            return;
        }
        let (mut count, mut bytes) = (0, 0);
        for (_, node) in self.tree.subtree(limited) {
            count += 1;
            bytes += signed(node.data_len());
        }
        let mut figures = QuotaValues::default();
        figures.set_usage(count, bytes);
        self.write(&usage_path, Some(figures.to_text().as_bytes()), |_| {});
    }

    /// Rebuilds the set of quota paths after a snapshot was loaded, and recomputes their usage.
    pub(super) fn load_quotas(&mut self) {
        self.quotas = QuotaPaths::default();
        let limits = self.tree.subtree(QUOTAS).filter_map(|(path, node)| {
            let (parent_path, name) = parent_of(&path)?;
            let is_limit = name == LIMITS && node.header.children == 0;
            let limited =
                limited_path(parent_path).filter(|limited| is_limit && !limited.is_empty());
            limited.map(str::to_owned)
        });
        let limited: Vec<String> = limits.collect();
        for path in limited {
            self.recount(&path);
            self.quotas.0.insert(path.as_bytes(), &[], None);
        }
    }
}

fn signed(len: u64) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
