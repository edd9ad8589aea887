//! Soak test: sustained writes at 70 % of peak throughput, with one leadership transfer per period (a minute by
//! default). Latency, memory and open files should stay flat.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::admin;

use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, RunLimits, Schedule};
use crate::kind::Kind;
use crate::measure::{Meter, latency_chart, measure};
use crate::record::LatencyRecorder;
use crate::traffic::{Traffic, Workload};

/// Defaults for `--nodes`, `--clients`, `--in-flight` and `--seconds`.
const NODES: u64 = 10_000;
const CLIENTS: usize = 30;
const IN_FLIGHT: usize = 8;
const PERIOD_SECONDS: u64 = 60;

/// The sustained load, as a fraction of peak throughput.
const LOAD: f64 = 0.7;

/// Number of report rows for the sustained load. Each row summarizes `PERIODS` load periods.
const ROWS: u32 = 6;

/// Number of load periods per report row. A period lasts `--seconds` and includes one leadership transfer.
const PERIODS: u32 = 10;

/// Measures peak throughput, then runs the soak periods.
///
/// # Errors
/// Fails if a server does not start, a request fails or a leadership transfer takes longer than a period.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    ensure!(
        turn.kind == Kind::Quorate && turn.servers > 1,
        "only an ensemble of Quorate transfers its leadership: use --kinds quorate --servers 3"
    );
    let options = turn.options;
    let nodes = options.nodes(NODES).first().copied().unwrap_or(NODES);
    let clients = options.clients.first().copied().unwrap_or(CLIENTS);
    let period = options.time(PERIOD_SECONDS);
    let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
    let mut generator =
        Generator::connect(&fleet.endpoints(), clients)?.coalescing(options.coalesce);
    let mut traffic = Traffic::new(Workload::Set, nodes, options.data);
    let in_flight = options.in_flight.unwrap_or(IN_FLIGHT);
    let closed = Schedule::Closed(in_flight);
    let (figures, charts) = measure(&mut fleet, &mut generator, &mut traffic, closed, period)?;
    let highest = figures.iter().find(|(figure, _)| *figure == Figure::Rate);
    let (_, highest) = highest.context("no rate was measured")?;
    #[expect(clippy::cast_possible_truncation, reason = "a rate is far below 2^64")]
    let rate = options.rate.unwrap_or((highest * LOAD) as u64);
    // Peak throughput was measured with pipelining, so send bursts. Single requests cost more, and would overload the
    // servers at 70 % of that rate.
    let size = NonZeroU64::new(u64::try_from(in_flight)?).context("--in-flight is 0")?;
    let bursts = Schedule::Bursts { rate, size };
    let case = "highest rate".to_owned();
    let mut outcomes = vec![Outcome {
        case,
        figures,
        charts,
    }];
    for row in 0..ROWS {
        let meter = Meter::new(&mut fleet)?;
        let mut record = LatencyRecorder::new(period / 20)?;
        for _ in 0..PERIODS {
            let (leader, id, successor) = next_transfer(&mut fleet)?;
            let transfer =
                thread::spawn(move || admin::transfer_leadership(leader, id, successor, period));
            generator.run(&mut traffic, bursts, RunLimits::time(period), &mut record)?;
            transfer
                .join()
                .map_err(|_| anyhow!("the transfer panicked"))??;
        }
        let mut figures = meter.figures(&mut fleet, &record)?;
        figures.push((Figure::OpenFiles, fleet.open_files()? as f64));
        outcomes.push(Outcome {
            case: format!(
                "periods {:02} to {:02}",
                row * PERIODS + 1,
                (row + 1) * PERIODS
            ),
            figures,
            charts: vec![latency_chart(&record)],
        });
    }
    Ok(outcomes)
}

/// Returns the leader's admin address, and the id and admin address of its successor, the server with the next id.
fn next_transfer(fleet: &mut Fleet) -> Result<(SocketAddr, u8, SocketAddr)> {
    let ensemble = &mut fleet.ensemble;
    let leader = ensemble.leader()?;
    let successor = leader % u8::try_from(ensemble.servers.len())? + 1;
    let from = ensemble.server(leader)?.admin_address();
    Ok((from, successor, ensemble.server(successor)?.admin_address()))
}
