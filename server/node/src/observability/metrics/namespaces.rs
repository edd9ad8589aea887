//! What Apache tells apart by the first part of the path: what was read and written, and quotas.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use zk_core::PeerEvent;
use zk_core::db::QuotaTotals;

use super::values::Totals;
use super::{ByKind, Counter, Limit, Summary};

/// Namespaces that are distinguished. There may be more of them; those that come then are not counted, so that
/// nobody who may create nodes fills the memory of the server, and of whoever scrapes it.
const NAMESPACES_MAX: usize = 1000;

/// Longest label, bytes. A node may have a name of a megabyte, which every scrape would bring several times.
const LABEL_LEN_MAX: usize = 128;

/// Bytes of a label that tell long names apart.
const MARK_LEN: usize = 9;

/// What a namespace is called in metrics: its name, or the beginning of a long one and a sum over all of it.
fn label(name: &str) -> Cow<'_, str> {
    if name.len() <= LABEL_LEN_MAX {
        return Cow::Borrowed(name);
    }
    let end = name.floor_char_boundary(LABEL_LEN_MAX - MARK_LEN);
    let begin = name.get(..end).unwrap_or_default();
    Cow::Owned(format!("{begin}~{:08x}", crc32fast::hash(name.as_bytes())))
}

/// The metrics of one kind, by namespace.
#[derive(Debug)]
pub(super) struct Set<T>(Mutex<Members<T>>);

#[derive(Debug)]
struct Members<T> {
    all: BTreeMap<Arc<str>, Arc<T>>,
    /// The one that counted last: mostly the next one, too, under the same name.
    last: Option<(Arc<str>, Arc<T>)>,
}

impl<T> Default for Set<T> {
    fn default() -> Self {
        Self(Mutex::new(Members {
            all: BTreeMap::new(),
            last: None,
        }))
    }
}

impl<T: Default> Set<T> {
    fn lock(&self) -> MutexGuard<'_, Members<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the metric of a namespace count; false: there is no room for one more.
    fn with(&self, namespace: &Arc<str>, count: impl FnOnce(&T)) -> bool {
        let mut members = self.lock();
        if let Some((name, last)) = &members.last
            && Arc::ptr_eq(name, namespace)
        {
            count(last);
            return true;
        }
        let label = label(namespace);
        let one = match members.all.get(label.as_ref()) {
            Some(one) => one.clone(),
            None if members.all.len() >= NAMESPACES_MAX => return false,
            None => {
                let new = Arc::new(T::default());
                members.all.insert(label.as_ref().into(), new.clone());
                new
            }
        };
        count(&one);
        // A long name is not kept for this.
        let is_whole = matches!(label, Cow::Borrowed(_));
        members.last = is_whole.then(|| (namespace.clone(), one));
        true
    }

    fn remove(&self, namespace: &str) {
        let mut members = self.lock();
        members.all.remove(label(namespace).as_ref());
        members.last = None;
    }

    /// All of them.
    pub(super) fn all(&self) -> Vec<(Arc<str>, Arc<T>)> {
        let members = self.lock();
        let all = members.all.iter();
        all.map(|(name, one)| (name.clone(), one.clone())).collect()
    }
}

/// All of it.
#[derive(Debug, Default)]
pub struct Namespaces {
    /// What clients of this server read, bytes.
    pub(super) read: Set<Summary>,
    /// What was written, by whomever, bytes.
    pub(super) written: Set<Summary>,
    /// Writes that a hard quota refused.
    pub(super) over_quota: Set<Counter>,
    quotas: ArcSwap<BTreeMap<String, QuotaTotals>>,
}

impl Namespaces {
    /// Counts what the core tells of one, and in `reached` when there is no room for it; false: it tells of
    /// something else.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others name none")]
    pub(super) fn event(&self, event: &PeerEvent, reached: &ByKind<Limit>) -> bool {
        let counted = match event {
            PeerEvent::Read { namespace, bytes } => {
                self.read.with(namespace, |summary| summary.observe(*bytes))
            }
            PeerEvent::Wrote {
                namespace,
                bytes,
                count,
            } => self.written.with(namespace, |summary| {
                summary.add(&Totals::with_sum(*bytes, *count))
            }),
            PeerEvent::NamespaceGone { namespace } => {
                self.read.remove(namespace);
                self.written.remove(namespace);
                true
            }
            PeerEvent::QuotaExceeded { namespace } => self.over_quota.with(namespace, Counter::inc),
            _ => return false,
        };
        if !counted {
            reached.count(Limit::MetricLabels);
        }
        true
    }

    /// Counts shared reads.
    pub(super) fn add_reads(&self, namespace: &Arc<str>, bytes: &Totals, reached: &ByKind<Limit>) {
        if !self.read.with(namespace, |summary| summary.add(bytes)) {
            reached.count(Limit::MetricLabels);
        }
    }

    /// What the quotas come to now.
    pub fn put_quotas(&self, mut quotas: BTreeMap<String, QuotaTotals>) {
        if quotas.keys().any(|name| name.len() > LABEL_LEN_MAX) {
            let all = quotas.into_iter();
            quotas = all
                .map(|(name, totals)| (label(&name).into_owned(), totals))
                .collect();
        }
        if **self.quotas.load() != quotas {
            self.quotas.store(Arc::new(quotas));
        }
    }

    /// One figure of the quotas, by namespace.
    pub(super) fn quotas(&self, figure: fn(&QuotaTotals) -> i64) -> Vec<(String, i64)> {
        let quotas = self.quotas.load();
        let named = quotas.iter().take(NAMESPACES_MAX);
        named
            .map(|(name, totals)| (name.clone(), figure(totals)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrote(name: &str, bytes: u64) -> PeerEvent {
        PeerEvent::Wrote {
            namespace: name.into(),
            bytes,
            count: 1,
        }
    }

    fn tell(namespaces: &Namespaces, event: &PeerEvent) -> u64 {
        let reached = ByKind::default();
        assert!(namespaces.event(event, &reached));
        reached.iter().map(|(_, counter)| counter.value()).sum()
    }

    fn names(namespaces: &Namespaces) -> Vec<Arc<str>> {
        let all = namespaces.written.all().into_iter();
        all.map(|(name, _)| name).collect()
    }

    #[test]
    fn long_names_are_cut_and_distinguished() {
        let namespaces = Namespaces::default();
        let long = "é".repeat(450_000);
        let other = format!("{long}x");
        for name in [&long, &other, &long] {
            tell(&namespaces, &wrote(name, 1));
        }
        let shown = names(&namespaces);
        assert_eq!(shown.len(), 2);
        assert!(shown.iter().all(|name| name.len() <= LABEL_LEN_MAX));
        assert!(shown.iter().all(|name| name.starts_with("éé")));
        let exact = "y".repeat(LABEL_LEN_MAX);
        tell(&namespaces, &wrote(&exact, 1));
        assert!(names(&namespaces).iter().any(|name| **name == *exact));
        for namespace in [long.as_str(), &other, &exact].map(Arc::from) {
            tell(&namespaces, &PeerEvent::NamespaceGone { namespace });
        }
        assert_eq!(names(&namespaces), []);
        namespaces.put_quotas([(long, QuotaTotals::default())].into());
        let quotas = namespaces.quotas(|totals| totals.count_used);
        assert!(quotas.iter().all(|(name, _)| name.len() <= LABEL_LEN_MAX));
    }

    #[test]
    fn what_is_written_is_counted_until_the_namespace_goes() {
        let namespaces = Namespaces::default();
        for event in [wrote("a", 3), wrote("b", 4), wrote("a", 5)] {
            assert_eq!(tell(&namespaces, &event), 0);
        }
        let shown = || -> Vec<(String, u64, u64)> {
            let all = namespaces.written.all().into_iter();
            all.map(|(name, s)| (name.to_string(), s.count(), s.sum()))
                .collect()
        };
        assert_eq!(shown(), [("a".to_owned(), 2, 8), ("b".to_owned(), 1, 4)]);
        let namespace = "a".into();
        tell(&namespaces, &PeerEvent::NamespaceGone { namespace });
        assert_eq!(shown(), [("b".to_owned(), 1, 4)]);
    }

    #[test]
    fn there_is_room_for_so_many() {
        let namespaces = Namespaces::default();
        for n in 0..NAMESPACES_MAX + 10 {
            let left_out = tell(&namespaces, &wrote(&format!("n{n}"), 1));
            assert_eq!(left_out, u64::from(n >= NAMESPACES_MAX));
        }
        assert_eq!(tell(&namespaces, &wrote("n0", 1)), 0);
        let all = namespaces.written.all();
        assert_eq!(all.len(), NAMESPACES_MAX);
        let sum: u64 = all.iter().map(|(_, s)| s.count()).sum();
        assert_eq!(sum, NAMESPACES_MAX as u64 + 1);
    }
}
