//! Measures watch fan-out: the time to notify many clients of a change to one node.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::connection::{Inbox, ServerMessage};
use crate::figure::{Figure, Outcome, median};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::Generator;
use crate::measure::{Meter, latency_chart};
use crate::options::SECONDS;
use crate::record::{LatencyRecorder, nanos};
use crate::request::Request;
use crate::warm_up;

/// Default for `--clients`: the number of watching clients.
const CLIENTS: usize = 1_000;

/// The node that is watched.
const PATH: &[u8] = b"/bench/0";

/// Timeout for all watchers to be notified.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// Measures notification latency for each client count.
///
/// # Errors
/// Fails if a server does not start or a client is not notified.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut outcomes = Vec::new();
    for clients in options.clients(&[CLIENTS]) {
        let mut fleet = Fleet::start(turn, 0, 0, options.snap_line(None))?;
        // One extra session performs the writes.
        let mut generator = Generator::connect(&fleet.endpoints(), clients + 1)?;
        let mut record = LatencyRecorder::new(Duration::from_millis(100))?;
        let warm_up = warm_up::run(&mut fleet, options.time(SECONDS), |time| {
            let (began, mut record) = (Instant::now(), LatencyRecorder::new(NOTIFY_TIMEOUT)?);
            while began.elapsed() < time {
                change(&mut generator, &mut record)?;
            }
            Ok(record.replies())
        })?;
        let meter = Meter::new(&mut fleet)?;
        let began = Instant::now();
        record.begin(generator.now());
        let mut last = Vec::new();
        while began.elapsed() < options.time(SECONDS) {
            last.push(change(&mut generator, &mut record)?);
        }
        let mut figures = meter.figures(&mut fleet, &record)?;
        figures.push((Figure::AllNotified, median(&last)));
        figures.extend(warm_up);
        outcomes.push(Outcome {
            case: format!("{clients} watch"),
            figures,
            charts: vec![latency_chart(&record)],
        });
    }
    Ok(outcomes)
}

/// Sets a watch from all sessions but the last, which then writes the node. Returns the ms until the last notification.
fn change(generator: &mut Generator, record: &mut LatencyRecorder) -> Result<f64> {
    let watching = generator.sessions().saturating_sub(1);
    let now = generator.now();
    let watch = Request::Get {
        path: PATH,
        watch: true,
    };
    for session in 0..watching {
        generator.enqueue(session, &watch, now)?;
    }
    generator.drain()?;
    let due = generator.now();
    let data = b"changed";
    generator.enqueue(watching, &Request::Set { path: PATH, data }, due)?;
    generator.flush()?;
    let mut inbox = Inbox::default();
    let mut left = watching;
    let mut last = due;
    let end = due.saturating_add(nanos(NOTIFY_TIMEOUT));
    while left > 0 || generator.in_flight() > 0 {
        if generator.poll(end, &mut inbox)? >= end {
            bail!("{left} of {watching} clients were not notified of a change");
        }
        for received in inbox
            .iter()
            .filter(|received| received.message == ServerMessage::Event)
        {
            record.reply(due, received.at)?;
            left -= 1;
            last = received.at;
        }
    }
    Ok(Duration::from_nanos(last - due).as_secs_f64() * 1000.0)
}
