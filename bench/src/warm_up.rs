//! The unmeasured load before a measurement.
//!
//! How long a JVM compiles depends on the machine, so Apache's warm-up has no fixed length. It runs in periods until
//! the servers have *settled*: the JIT compilers are idle, and the CPU time per unit of work has stopped falling. Each
//! sign alone misleads. Busy compilers add a constant cost, and idle ones may be waiting for a method to become hot.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::figure::{Figure, Figures, median};
use crate::fleet::Fleet;

const PERIOD: Duration = Duration::from_secs(2);

/// Number of periods in each of the two windows that are compared. Each window counts with its median, so
/// that one period with a snapshot or a garbage collection does not decide.
const WINDOW_LEN: usize = 3;

/// Length in periods of the two measurements that `--double-warm-up` compares.
const COMPARED_LEN: usize = 2 * WINDOW_LEN;

/// The highest share of the compilers in the CPU time of settled servers.
const COMPILING_SHARE_MAX: f64 = 0.03;

/// The largest relative fall of the CPU time per unit from one window to the next, in settled servers.
const FALL_MAX: f64 = 0.05;

/// The time after which a workload that has not settled fails.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(10);

/// The warm-up of a server without a JIT compiler lasts for the measurement's duration divided by this number.
const DIVISOR: u32 = 5;

/// The servers' CPU time in one period.
#[derive(Debug, Clone, Copy)]
struct Period {
    /// Microseconds per unit of work.
    cost: f64,
    compiling_share: f64,
}

fn median_cost(periods: &[Period]) -> f64 {
    median(&Vec::from_iter(periods.iter().map(|period| period.cost)))
}

/// Returns the median cost of the window that ends `skipped` windows before the last period.
fn window_cost(periods: &[Period], skipped: usize) -> Option<f64> {
    periods
        .rchunks_exact(WINDOW_LEN)
        .nth(skipped)
        .map(median_cost)
}

fn is_settled(periods: &[Period]) -> bool {
    let (Some(last), Some(before)) = (window_cost(periods, 0), window_cost(periods, 1)) else {
        return false;
    };
    let last_window = periods.iter().rev().take(WINDOW_LEN);
    let compiling: f64 = last_window.map(|period| period.compiling_share).sum();
    compiling / WINDOW_LEN as f64 <= COMPILING_SHARE_MAX && last >= before * (1.0 - FALL_MAX)
}

/// Returns the percentage by which doubling the warm-up changes the CPU time per unit of work.
///
/// `later` has all periods since the servers settled. Its first `COMPARED_LEN` periods follow the single warm-up, and its
/// last ones follow the doubled warm-up. The periods before the servers settled would be a biased reference, because a
/// window that is slow by chance makes the servers count as settled.
fn doubled_change(later: &[Period]) -> Option<f64> {
    let once = later.first_chunk::<COMPARED_LEN>()?;
    let twice = later.last_chunk::<COMPARED_LEN>()?;
    Some((median_cost(twice) / median_cost(once) - 1.0) * 100.0)
}

/// Warms the servers up for a measurement that lasts for `time`, and returns the figures of the warm-up.
/// `load` runs the workload for the given time, and returns the number of its completed units.
///
/// # Errors
/// Fails if `load` fails, a server has exited, or Apache does not settle.
pub fn run(
    fleet: &mut Fleet,
    time: Duration,
    mut load: impl FnMut(Duration) -> Result<u64>,
) -> Result<Figures> {
    let began = Instant::now();
    let mut figures = match fleet.options().warm_up {
        None if fleet.has_jit() => settle(fleet, &mut load)?,
        fixed => {
            load(fixed.map_or(time / DIVISOR, Duration::from_secs))?;
            Vec::new()
        }
    };
    figures.push((Figure::WarmUp, began.elapsed().as_secs_f64()));
    Ok(figures)
}

/// Runs periods until the servers have settled. With `--double-warm-up`, runs as many again, and returns the change of
/// the cost. Both costs come from the same servers, because the speed of a virtual machine drifts between two runs.
fn settle(fleet: &mut Fleet, mut load: impl FnMut(Duration) -> Result<u64>) -> Result<Figures> {
    let (began, mut periods) = (Instant::now(), Vec::new());
    while !is_settled(&periods) {
        ensure!(
            began.elapsed() < SETTLE_TIMEOUT,
            "Apache has not settled in {SETTLE_TIMEOUT:?}; --warm-up sets a fixed time. The last periods: {:.2?}",
            periods.rchunks(2 * WINDOW_LEN).next().unwrap_or_default()
        );
        periods.push(run_period(fleet, &mut load)?);
    }
    let mut later = Vec::new();
    while fleet.options().double_warm_up && later.len() < periods.len() + COMPARED_LEN {
        later.push(run_period(fleet, &mut load)?);
    }
    let change = doubled_change(&later);
    Ok(Vec::from_iter(
        change.map(|change| (Figure::DoubledWarmUp, change)),
    ))
}

fn run_period(fleet: &mut Fleet, mut load: impl FnMut(Duration) -> Result<u64>) -> Result<Period> {
    let before = fleet.usage()?;
    let units = load(PERIOD)?.max(1);
    fleet.snapshots()?;
    let after = fleet.usage()?;
    let cpu_time = after.cpu_time_since(&before);
    let compiling = after.compiling.saturating_sub(before.compiling);
    Ok(Period {
        cost: cpu_time.as_secs_f64() * 1e6 / units as f64,
        compiling_share: compiling.div_duration_f64(cpu_time),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubled_warm_up_compares_the_medians_of_its_first_and_last_periods() {
        let costs = [80, 80, 200, 80, 80, 80, 70, 70, 60, 60, 60, 200, 60, 60];
        let later = costs.map(|cost| Period {
            cost: f64::from(cost),
            compiling_share: 0.0,
        });
        assert_eq!(doubled_change(&later), Some(-25.0));
        assert_eq!(doubled_change(&[]), None);
    }

    #[test]
    fn servers_are_settled_only_with_a_flat_cost_and_idle_compilers() {
        for (name, costs, compiling_share, expected) in [
            ("flat", &[300, 70, 71, 69, 70, 68, 70][..], 0.01, true),
            ("too short", &[70, 70, 70, 70, 70], 0.01, false),
            ("falling", &[90, 86, 82, 78, 74, 70], 0.01, false),
            ("flat while compiling", &[290; 9], 0.4, false),
            ("a snapshot", &[70, 140, 70, 70, 70, 70], 0.01, true),
            (
                "falling, with a snapshot",
                &[90, 86, 82, 78, 140, 70],
                0.01,
                false,
            ),
            ("a growing tree", &[70, 72, 74, 76, 78, 80], 0.01, true),
        ] {
            let period = |cost: &i32| Period {
                cost: f64::from(*cost),
                compiling_share,
            };
            assert_eq!(
                is_settled(&Vec::from_iter(costs.iter().map(period))),
                expected,
                "{name}"
            );
        }
    }
}
