//! Keeps status updates from triggering a controller's periodic work before it is due.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time of the next reconcile of each object. It holds for one version `V` of the object.
#[derive(Debug, Default)]
pub(super) struct Schedule<V>(Mutex<HashMap<String, (V, Instant)>>);

impl<V: PartialEq> Schedule<V> {
    /// Returns the time until the object is due; `None` if it is due or has changed.
    pub(super) fn remaining(&self, key: &str, version: &V) -> Option<Duration> {
        let all = self.lock();
        let (_, due) = all.get(key).filter(|(known, _)| known == version)?;
        Some(due.saturating_duration_since(Instant::now())).filter(|delay| !delay.is_zero())
    }

    pub(super) fn set(&self, key: String, version: V, delay: Duration) {
        self.lock().insert(key, (version, Instant::now() + delay));
    }

    pub(super) fn forget(&self, key: &str) {
        self.lock().remove(key);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (V, Instant)>> {
        // Ignore poisoning: entries are only ever replaced as a whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheduled_object_waits_unless_it_has_changed_or_is_due() {
        let schedule = Schedule::default();
        schedule.set("waits".to_owned(), 1, Duration::from_secs(3600));
        schedule.set("due".to_owned(), 1, Duration::ZERO);
        assert!(schedule.remaining("waits", &1).is_some());
        assert_eq!(schedule.remaining("waits", &2), None);
        assert_eq!(schedule.remaining("due", &1), None);
        assert_eq!(schedule.remaining("new", &1), None);
    }
}
