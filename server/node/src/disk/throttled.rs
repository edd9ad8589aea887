//! Snapshots that leave the machine to others.

use std::thread::sleep;
use std::time::{Duration, Instant};

/// The longest pause: a disk that stood still for long is not made to wait as long again.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Gives its items at half the rate at which they could be had and used: a pause follows each, as long as the work
/// on it took. So the log gets the disk, and clients the processor, while a snapshot is written.
pub(super) struct Throttled<I> {
    items: I,
    since: Option<Instant>,
}

impl<I> Throttled<I> {
    pub(super) fn new(items: I) -> Self {
        Self { items, since: None }
    }
}

impl<I: Iterator> Iterator for Throttled<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        if let Some(since) = self.since {
            sleep(since.elapsed().min(PAUSE_MAX));
        }
        self.since = Some(Instant::now());
        self.items.next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_takes_half_the_time_at_most() {
        let work = Duration::from_millis(5);
        let began = Instant::now();
        let done = Throttled::new(0..10).inspect(|_| sleep(work)).count();
        assert_eq!(done, 10);
        assert!(began.elapsed() >= work * 19, "{:?}", began.elapsed());
    }
}
