//! Keeps status updates from triggering the balancer's periodic work before it is due.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time of the next reconcile of each object, with a value `V` from its last reconcile.
#[derive(Debug, Default)]
pub(super) struct Schedule<V>(Mutex<HashMap<String, (V, Instant)>>);

impl<V> Schedule<V> {
    /// Returns the time until the object is due; `None` if it is due.
    pub(super) fn remaining(&self, key: &str) -> Option<Duration> {
        let due = self.lock().get(key).map(|(_, due)| *due)?;
        Some(due.saturating_duration_since(Instant::now())).filter(|delay| !delay.is_zero())
    }

    pub(super) fn set(&self, key: String, value: V, delay: Duration) {
        self.lock().insert(key, (value, Instant::now() + delay));
    }

    /// Removes the object from the schedule, and returns the value that its last reconcile stored.
    pub(super) fn take(&self, key: &str) -> Option<V> {
        self.lock().remove(key).map(|(value, _)| value)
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
    fn scheduled_object_waits_until_it_is_due() {
        let schedule = Schedule::default();
        schedule.set("waits".to_owned(), 1, Duration::from_secs(3600));
        schedule.set("due".to_owned(), 1, Duration::ZERO);
        assert!(schedule.remaining("waits").is_some());
        assert_eq!(schedule.remaining("due"), None);
        assert_eq!(schedule.remaining("new"), None);
    }
}
