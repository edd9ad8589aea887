//! Shortens the durations in the shipped rules, so that an alert fires in a fraction of its usual time.
//!
//! All rules are scaled, not only the one that a check waits for. Otherwise a short check would end before any other
//! alert could fire, and its assertion that they stay silent would be vacuous. The promtool tests cover the shipped
//! durations.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// Lower bound of a scaled `for` duration. Elections and container restarts do not get faster, and must not fire alerts.
const WAIT_MIN: Duration = Duration::from_secs(30);

/// Thresholds in the rules that are plain numbers of seconds, and must be scaled with the rule's window or `for` duration.
const THRESHOLDS: [(&str, u64); 2] = [
    ("member:zk_member_lag_seconds:placed > ", 240),
    ("(zke_looked_at_seconds) > ", 300),
];

/// The factor by which Prometheus's intervals, range windows and `for` durations are shortened.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeScale(u32);

impl TimeScale {
    /// The durations as shipped.
    pub(crate) const SHIPPED: Self = Self(1);

    /// A tenth of the shipped durations.
    pub(crate) const FAST: Self = Self(10);

    /// Scales an interval or a range window.
    pub(crate) fn interval(self, shipped: Duration) -> Duration {
        shipped / self.0
    }

    /// Scales a `for` duration or a check's wait, but not below [`WAIT_MIN`].
    pub(crate) fn wait(self, shipped: Duration) -> Duration {
        self.interval(shipped).max(shipped.min(WAIT_MIN))
    }

    /// Scales the range windows, subquery steps, offsets and [`THRESHOLDS`] of a PromQL expression.
    pub(super) fn expression(self, shipped: &str) -> String {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        let scale_word = |part: &str| {
            let (word, separator) = part.split_at(part.trim_end_matches(is_separator).len());
            match parse(word) {
                Some(duration) => format(self.interval(duration)) + separator,
                None => part.to_owned(),
            }
        };
        let mut scaled: String = shipped
            .split_inclusive(is_separator)
            .map(scale_word)
            .collect();
        for (comparison, seconds) in THRESHOLDS {
            let shortened = seconds / u64::from(self.0);
            scaled = scaled.replace(
                &format!("{comparison}{seconds}"),
                &format!("{comparison}{shortened}"),
            );
        }
        scaled
    }
}

/// Fails if the rules lack one of the [`THRESHOLDS`], which would then silently stay unscaled.
pub(super) fn check_thresholds(rules: &str) -> Result<()> {
    for (comparison, seconds) in THRESHOLDS {
        let threshold = format!("{comparison}{seconds}\n");
        ensure!(
            rules.contains(&threshold),
            "no rule has {threshold:?}; update THRESHOLDS"
        );
    }
    Ok(())
}

/// Applies `scale` to a duration in Prometheus's notation, such as `5m`.
pub(super) fn rewrite(text: &str, scale: impl Fn(Duration) -> Duration) -> Result<String> {
    let duration = parse(text).with_context(|| format!("{text:?} is not a duration"))?;
    Ok(format(scale(duration)))
}

fn parse(text: &str) -> Option<Duration> {
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    units.into_iter().find_map(|(unit, seconds)| {
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        Some(Duration::from_secs(count * seconds))
    })
}

fn format(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_steps_offsets_and_listed_thresholds_are_scaled() {
        for (shipped, scaled) in [
            ("rate(a:b_5m[5m]) > 300", "rate(a:b_5m[30000ms]) > 300"),
            ("resets(a[5m:30s])", "resets(a[30000ms:3000ms])"),
            ("a == a offset 1h", "a == a offset 360000ms"),
            (
                "max(zke_looked_at_seconds) > 300",
                "max(zke_looked_at_seconds) > 30",
            ),
        ] {
            assert_eq!(TimeScale::FAST.expression(shipped), scaled);
        }
    }

    #[test]
    fn waits_are_scaled_down_to_the_lower_bound_and_never_lengthened() {
        for (shipped, scaled) in [(600, 60), (60, 30), (10, 10), (0, 0)] {
            let shipped = Duration::from_secs(shipped);
            assert_eq!(TimeScale::FAST.wait(shipped).as_secs(), scaled);
            assert_eq!(TimeScale::SHIPPED.wait(shipped), shipped);
        }
    }
}
