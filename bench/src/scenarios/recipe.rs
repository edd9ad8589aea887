//! Drives recipes: closed-loop state machines whose unit of work takes several requests and notifications, such as the
//! acquisition of a lock. Rate, latency and CPU time are reported per unit.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::connection::{Inbox, Received};
use crate::figure::Outcome;
use crate::fleet::Fleet;
use crate::generator::{Generator, REPLY_TIMEOUT, RunLimits};
use crate::measure::{Meter, latency_chart};
use crate::options::{Options, SECONDS};
use crate::record::{LatencyRecorder, nanos};
use crate::request::{CreateMode, Request};
use crate::warm_up;

/// Length of a time slice in the latency chart.
const SLICE: Duration = Duration::from_millis(100);

/// The clients of a workload. A recipe can be run repeatedly, because each run ends with no unit in progress.
pub(super) trait Recipe {
    /// Number of bytes at the start of each message body that `handle` reads.
    const BODY_LEN_MAX: usize = usize::MAX;

    /// Maximum number of units in a run.
    fn units_max(&self) -> u64 {
        u64::MAX
    }

    /// Begins the first units of a run.
    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()>;

    /// Verifies a message, and sends the requests that follow from it.
    fn handle(&mut self, driver: &mut Driver<'_>, received: Received<'_>) -> Result<()>;
}

/// A recipe's access to the sessions and to the accounting of its units.
#[derive(Debug)]
pub(super) struct Driver<'a> {
    pub(super) generator: &'a mut Generator,
    record: LatencyRecorder,
    /// Arrival time of the message that is being handled, in ns on the generator's clock.
    now: u64,
    /// No unit begins after this time.
    end: u64,
    /// The run fails unless a unit completes before this time.
    deadline: u64,
    units_left: u64,
    in_progress: usize,
}

impl Driver<'_> {
    /// Begins a unit and returns its start time, or `None` if the run has reached a limit.
    pub(super) fn begin(&mut self) -> Option<u64> {
        (self.now < self.end && self.units_left > 0).then(|| {
            self.units_left -= 1;
            self.in_progress += 1;
            self.now
        })
    }

    /// Records the completion of the unit that started at `began`.
    pub(super) fn complete(&mut self, began: u64) -> Result<()> {
        self.in_progress -= 1;
        self.deadline = self.now.saturating_add(nanos(REPLY_TIMEOUT));
        self.record.reply(began, self.now)
    }

    /// Sends a request whose reply carries `tag`.
    pub(super) fn send(&mut self, session: usize, request: &Request<'_>, tag: usize) -> Result<()> {
        self.generator
            .enqueue_tagged(session, request, self.now, tag)
    }
}

/// Runs `recipe` until a limit is reached and its last unit has completed. `until.requests` counts units.
pub(super) fn run<R: Recipe>(
    generator: &mut Generator,
    recipe: &mut R,
    until: RunLimits,
) -> Result<LatencyRecorder> {
    let now = generator.now();
    let mut driver = Driver {
        generator,
        record: LatencyRecorder::new(SLICE)?,
        now,
        end: now.saturating_add(nanos(until.time)),
        deadline: now.saturating_add(nanos(REPLY_TIMEOUT)),
        units_left: until.requests.min(recipe.units_max()),
        in_progress: 0,
    };
    driver.record.begin(now);
    recipe.start(&mut driver)?;
    let mut inbox = Inbox::keeping(R::BODY_LEN_MAX);
    while driver.in_progress > 0 || driver.generator.in_flight() > 0 {
        driver.generator.flush()?;
        let now = driver.generator.poll(driver.deadline, &mut inbox)?;
        ensure!(
            now < driver.deadline,
            "{} operations made no progress for {REPLY_TIMEOUT:?}, with {} requests in flight",
            driver.in_progress,
            driver.generator.in_flight()
        );
        for received in inbox.iter() {
            driver.now = received.at;
            recipe.handle(&mut driver, received)?;
        }
    }
    Ok(driver.record)
}

/// Runs a warm-up, then measures `recipe` for `--seconds`.
pub(super) fn measure(
    options: &Options,
    fleet: &mut Fleet,
    generator: &mut Generator,
    recipe: &mut impl Recipe,
    case: String,
) -> Result<Outcome> {
    let time = options.time(SECONDS);
    let warm_up = warm_up::run(fleet, time, |time| {
        Ok(run(generator, recipe, RunLimits::time(time))?.replies())
    })?;
    let meter = Meter::new(fleet)?;
    let record = run(generator, recipe, RunLimits::time(time))?;
    let mut figures = meter.figures(fleet, &record)?;
    figures.extend(warm_up);
    Ok(Outcome {
        case,
        figures,
        charts: vec![latency_chart(&record)],
    })
}

/// Creates empty persistent nodes through the first session, in the given order.
pub(super) fn create_all(
    generator: &mut Generator,
    paths: impl IntoIterator<Item = String>,
) -> Result<()> {
    for path in paths {
        let create = Request::Create {
            path: path.as_bytes(),
            data: b"",
            mode: CreateMode::Persistent,
        };
        generator.enqueue(0, &create, generator.now())?;
    }
    generator.drain()
}
