//! Parses `spec.updates` and decides whether healthy servers may be restarted at a given time. All times are UTC.

use std::ops::RangeInclusive;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use quorate_crd::Reason;
use quorate_crd::{Updates, Window};

use super::InvalidSpec;
use crate::ensemble::condition::Finding;

const MINUTE_S: i64 = 60;
const DAY_S: i64 = 86_400;

const DAYS_PER_WEEK: i64 = 7;

/// Weekday of the Unix epoch (a Thursday), where Monday is 0.
const EPOCH_WEEKDAY: i64 = 3;

/// Allowed duration of an update window, in seconds.
const DURATION_S: RangeInclusive<i64> = 10 * MINUTE_S..=DAY_S;

/// The times at which healthy servers may be restarted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateSchedule {
    /// If set, no healthy server is restarted, regardless of the windows.
    paused: bool,
    /// The windows in which restarts are allowed. Empty means at any time.
    windows: Vec<WeeklyWindow>,
    /// The reason why an upgrade that has begun may not continue.
    pub upgrade_hold: Option<Finding>,
}

/// A maintenance window that recurs weekly.
#[derive(Clone, Debug, PartialEq, Eq)]
struct WeeklyWindow {
    /// Weekdays on which the window opens, where Monday is 0. Empty means every day.
    days: Vec<i64>,
    /// Opening time in seconds since midnight UTC.
    start_s: i64,
    duration_s: i64,
}

impl UpdateSchedule {
    /// Parses `spec.updates`.
    ///
    /// # Errors
    ///
    /// Fails if a window has an invalid start or duration.
    pub fn read(updates: Option<&Updates>) -> Result<Self, InvalidSpec> {
        let Some(updates) = updates else {
            return Ok(Self::default());
        };
        let window = |window: &Window| {
            let refused =
                || InvalidSpec::UpdateWindow(window.start.clone(), window.duration.clone());
            WeeklyWindow::read(window).ok_or_else(refused)
        };
        Ok(Self {
            paused: updates.paused,
            windows: updates
                .windows
                .iter()
                .map(window)
                .collect::<Result<_, _>>()?,
            upgrade_hold: None,
        })
    }

    /// Says why healthy servers must not be restarted at `now`; `None` if they may be.
    pub fn restart_hold(&self, now: Timestamp) -> Option<Finding> {
        self.spec_hold(now).or_else(|| self.upgrade_hold.clone())
    }

    fn spec_hold(&self, now: Timestamp) -> Option<Finding> {
        if self.paused {
            let why = "waiting until spec.updates.paused is removed";
            return Some(Finding::new(Reason::UpdatesPaused, why));
        }
        let now_s = now.as_second();
        let mut next: Option<i64> = None;
        for window in &self.windows {
            for begin in window.start_times(now_s) {
                if (begin..begin + window.duration_s).contains(&now_s) {
                    return None;
                }
                if begin > now_s && next.is_none_or(|next| begin < next) {
                    next = Some(begin);
                }
            }
        }
        // Every window opens within a week, so `next` is `None` only if there are no windows and restarts are allowed.
        let next = Timestamp::from_second(next?).ok()?;
        let why = format!("waiting for the update window at {next}");
        Some(Finding::new(Reason::WaitingForWindow, why))
    }
}

impl WeeklyWindow {
    fn read(window: &Window) -> Option<Self> {
        let (hours, minutes) = window.start.split_once(':')?;
        let number = |text: &str, below: i64| {
            let plain = text.len() == 2 && text.bytes().all(|b| b.is_ascii_digit());
            let number: i64 = text.parse().ok()?;
            (plain && number < below).then_some(number)
        };
        let start_s = number(hours, 24)? * 60 * MINUTE_S + number(minutes, 60)? * MINUTE_S;
        let duration: SignedDuration = window.duration.parse().ok()?;
        let duration_s = duration.as_secs();
        DURATION_S.contains(&duration_s).then(|| Self {
            days: window
                .days
                .iter()
                .map(|day| i64::from(*day as u8))
                .collect(),
            start_s,
            duration_s,
        })
    }

    /// Returns the window's opening times in Unix seconds, from the day before `now_s` to a week after it.
    fn start_times(&self, now_s: i64) -> impl Iterator<Item = i64> {
        let today = now_s.div_euclid(DAY_S);
        let days = today - 1..=today + DAYS_PER_WEEK;
        let on = |day: &i64| {
            let of_week = (day + EPOCH_WEEKDAY).rem_euclid(DAYS_PER_WEEK);
            self.days.is_empty() || self.days.contains(&of_week)
        };
        days.filter(on).map(|day| day * DAY_S + self.start_s)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crd::Day;

    fn times(windows: &[(&[Day], &str, &str)]) -> Result<UpdateSchedule, InvalidSpec> {
        let window = |(days, start, duration): &(&[Day], &str, &str)| Window {
            days: days.to_vec(),
            start: (*start).to_owned(),
            duration: (*duration).to_owned(),
        };
        UpdateSchedule::read(Some(&Updates {
            paused: false,
            windows: windows.iter().map(window).collect(),
        }))
    }

    fn hold(times: &UpdateSchedule, now: &str) -> Option<String> {
        times
            .restart_hold(now.parse().unwrap())
            .map(|hold| hold.message)
    }

    #[track_caller]
    fn next(times: &UpdateSchedule, now: &str, expected: &str) {
        let expected = format!("waiting for the update window at {expected}");
        assert_eq!(hold(times, now), Some(expected), "{now}");
    }

    #[test]
    fn updates_without_windows_are_always_allowed_unless_paused() {
        assert_eq!(
            hold(&UpdateSchedule::default(), "2026-11-30T16:00:00Z"),
            None
        );
        assert_eq!(hold(&times(&[]).unwrap(), "2026-11-30T16:00:00Z"), None);
        let paused = UpdateSchedule {
            upgrade_hold: None,
            paused: true,
            windows: Vec::new(),
        };
        assert!(hold(&paused, "2026-11-30T16:00:00Z").is_some());
    }

    #[test]
    fn update_window_opens_on_its_listed_days_and_stays_open_past_midnight() {
        // 30 November 2026 is a Monday.
        let nights = times(&[(&[Day::Sunday, Day::Wednesday], "23:00", "2h")]).unwrap();
        next(&nights, "2026-11-30T16:00:00Z", "2026-12-02T23:00:00Z");
        next(&nights, "2026-12-02T22:59:59Z", "2026-12-02T23:00:00Z");
        for open in [
            "2026-12-02T23:00:00Z",
            "2026-12-03T00:59:59Z",
            "2026-11-30T00:30:00Z",
        ] {
            assert_eq!(hold(&nights, open), None, "{open}");
        }
        next(&nights, "2026-12-03T01:00:00Z", "2026-12-06T23:00:00Z");
        let weekly = times(&[(&[Day::Monday], "10:00", "10m")]).unwrap();
        next(&weekly, "2026-11-30T10:10:00Z", "2026-12-07T10:00:00Z");
    }

    #[test]
    fn earliest_window_opens_next_and_empty_days_mean_every_day() {
        let two = times(&[(&[], "04:00", "1h"), (&[Day::Monday], "03:30", "24h")]).unwrap();
        next(&two, "2026-12-06T05:00:00Z", "2026-12-07T03:30:00Z");
        next(&two, "2026-12-05T05:00:00Z", "2026-12-06T04:00:00Z");
        assert_eq!(hold(&two, "2026-12-08T03:29:59Z"), None);
    }

    #[test]
    fn invalid_window_is_rejected_with_an_example() {
        for (start, duration) in [
            ("24:00", "1h"),
            ("2:00", "1h"),
            ("02:60", "1h"),
            ("02:00", "9m"),
            ("02:00", "25h"),
            ("02:00", "long"),
            ("+2:00", "1h"),
            ("", "1h"),
        ] {
            let refused = times(&[(&[], start, duration)]).unwrap_err().to_string();
            assert!(refused.contains("write for example"), "{refused}");
        }
    }
}
