//! Quotas: the paths that have one, and the nodes that hold limits and usage (`Quotas`, `StatsTrack`,
//! `DataTree.updateQuotaStat`).
//!
//! `/zookeeper/quota/a/b/zookeeper_limits` limits what is at and below `/a/b`; the usage is kept in
//! `zookeeper_stats` beside it, changed in place whenever a node there comes, goes or changes its
//! length: no version moves and no watch fires.

use std::collections::{BTreeMap, BTreeSet};

use super::{Database, Node, parent_of};
use crate::namespaces::first_part;

const QUOTAS: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const USAGE: &str = "zookeeper_stats";

const COUNT: &str = "count";
const BYTES: &str = "bytes";

/// Longer text is no list of figures. Each write under a quota parses it, and real ones have about 130 bytes at most.
const TEXT_LEN_MAX: usize = 512;

/// Whether this is a node in which the servers count what a subtree uses.
pub(super) fn is_usage(path: &str) -> bool {
    path.starts_with(QUOTAS) && path.rsplit('/').next() == Some(USAGE)
}

/// What limits and usage nodes hold: numbers by name; a missing one is -1.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Figures(BTreeMap<String, i64>);

impl Figures {
    /// Reads the text; `None` when it is not of this form, null data included.
    pub(crate) fn parse(data: Option<&[u8]>) -> Option<Self> {
        let text = String::from_utf8_lossy(data.filter(|data| data.len() <= TEXT_LEN_MAX)?);
        let mut figures = BTreeMap::new();
        // Several separators in a row count as one, those at the end as none.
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

    /// Number of nodes: used, or the soft limit.
    pub(crate) fn count(&self) -> i64 {
        self.get(COUNT)
    }

    /// Sum of the lengths of data: used, or the soft limit.
    pub(crate) fn bytes(&self) -> i64 {
        self.get(BYTES)
    }

    /// Hard limit of the number of nodes.
    pub(crate) fn count_hard(&self) -> i64 {
        self.get("countHardLimit")
    }

    /// Hard limit of the sum of lengths.
    pub(crate) fn bytes_hard(&self) -> i64 {
        self.get("byteHardLimit")
    }

    fn set_usage(&mut self, count: i64, bytes: i64) {
        self.0.insert(COUNT.to_owned(), count);
        self.0.insert(BYTES.to_owned(), bytes);
    }

    /// The text; the odd `=` in front of what 3.4 did not know makes its parser pass over it.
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

/// What the quotas of one namespace come to, as Apache's metrics have it: sums over all of its quotas, in which
/// what is not limited counts -1 (`QuotaMetricsUtils`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuotaTotals {
    /// Nodes that there may be: the hard limit, else the soft one.
    pub count_limit: i64,
    /// Nodes that there are.
    pub count_used: i64,
    /// Bytes of data that there may be: the hard limit, else the soft one.
    pub bytes_limit: i64,
    /// Bytes of data that there are.
    pub bytes_used: i64,
}

/// Paths that have a quota; mostly none at all, and looking for one then costs nothing.
#[derive(Debug, Clone, Default)]
pub(super) struct QuotaPaths(BTreeSet<Box<str>>);

impl QuotaPaths {
    /// The deepest path with a quota that is `path` or above it.
    fn deepest<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.0.is_empty() {
            return None;
        }
        let mut prefix = path;
        while !prefix.is_empty() {
            if self.0.contains(prefix) {
                return Some(prefix);
            }
            prefix = parent_of(prefix)?.0;
        }
        None
    }
}

/// The path that a node directly in `parent_path` would be limits or usage of; empty for the root, which can
/// have no quota.
fn limited_by(parent_path: &str) -> Option<&str> {
    let rest = parent_path.strip_prefix(QUOTAS)?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// The subtree that the creation of `path` counts anew, if `path` is a usage node.
pub(crate) fn recounted_by(path: &str) -> Option<&str> {
    let (parent_path, name) = parent_of(path)?;
    limited_by(parent_path).filter(|_| name == USAGE)
}

impl Database {
    /// The nodes with limits and usage of the quota that `path` is under; `None` without a quota or without
    /// its limits node.
    pub(crate) fn quota(&self, path: &str) -> Option<(Node<'_>, Option<Node<'_>>)> {
        let prefix = self.quotas.deepest(path)?;
        let limits = self.node(&format!("{QUOTAS}{prefix}/{LIMITS}"))?;
        let usage = self.node(&format!("{QUOTAS}{prefix}/{USAGE}"));
        Some((limits, usage))
    }

    /// What the quotas come to, by namespace.
    pub(crate) fn quota_totals(&self) -> BTreeMap<String, QuotaTotals> {
        let mut all: BTreeMap<String, QuotaTotals> = BTreeMap::new();
        for path in &self.quotas.0 {
            let Some(namespace) = first_part(path) else {
                continue;
            };
            let figures = |name: &str| {
                let node = self.node(&format!("{QUOTAS}{path}/{name}"))?;
                Figures::parse(node.data())
            };
            let (limits, used) = (figures(LIMITS), figures(USAGE));
            let totals = all.entry(namespace.to_owned()).or_default();
            let or_soft = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
            if let Some(limits) = limits {
                totals.count_limit += or_soft(limits.count_hard(), limits.count());
                totals.bytes_limit += or_soft(limits.bytes_hard(), limits.bytes());
            }
            if let Some(used) = used {
                totals.count_used += used.count();
                totals.bytes_used += used.bytes();
            }
        }
        all
    }

    /// A node was created.
    pub(super) fn count_created(&mut self, path: &str, len: u64) {
        if let Some((parent_path, name)) = parent_of(path)
            && let Some(limited) = limited_by(parent_path)
        {
            if name == LIMITS && !limited.is_empty() {
                self.quotas.0.insert(limited.into());
            } else if name == USAGE {
                self.recount(limited);
            }
        }
        self.add_usage(path, 1, signed(len));
    }

    /// A node was deleted.
    pub(super) fn count_deleted(&mut self, path: &str, len: u64) {
        if let Some((parent_path, name)) = parent_of(path)
            && name == LIMITS
            && let Some(limited) = limited_by(parent_path)
        {
            self.quotas.0.remove(limited);
        }
        self.add_usage(path, -1, -signed(len));
    }

    /// The data of a node changed its length.
    pub(super) fn count_set(&mut self, path: &str, before: u64, after: u64) {
        self.add_usage(path, 0, signed(after) - signed(before));
    }

    fn add_usage(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(prefix) = self.quotas.deepest(path) else {
            return;
        };
        let usage_path = format!("{QUOTAS}{prefix}/{USAGE}");
        let usage = self.tree.node(&usage_path);
        // Someone overwrote it with something else: it stays that.
        let Some(mut figures) = usage.and_then(|usage| Figures::parse(usage.data())) else {
            return;
        };
        figures.set_usage(
            figures.count().wrapping_add(count),
            figures.bytes().wrapping_add(bytes),
        );
        self.write(&usage_path, Some(figures.to_text().as_bytes()), |_| {});
    }

    /// Counts what is at and below `limited` and writes it into its usage node.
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
        let mut figures = Figures::default();
        figures.set_usage(count, bytes);
        self.write(&usage_path, Some(figures.to_text().as_bytes()), |_| {});
    }

    /// Finds the quotas of a tree that was just loaded, and counts anew.
    pub(super) fn load_quotas(&mut self) {
        self.quotas = QuotaPaths::default();
        let limits = self.tree.subtree(QUOTAS).filter_map(|(path, node)| {
            let (parent_path, name) = parent_of(&path)?;
            let is_limit = name == LIMITS && node.head.children == 0;
            let limited = limited_by(parent_path).filter(|limited| is_limit && !limited.is_empty());
            limited.map(str::to_owned)
        });
        let limited: Vec<String> = limits.collect();
        for path in limited {
            self.recount(&path);
            self.quotas.0.insert(path.into());
        }
    }
}

fn signed(len: u64) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
