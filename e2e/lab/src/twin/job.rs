//! The `twin` subcommand: runs the scenarios, or random scripts generated from a seed.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};
use quorate_testkit::peers::clickhouse::KEEPER_EXTENSIONS;
use quorate_testkit::peers::{Kind, Settings};
use quorate_testkit::progress::Progress;
use quorate_testkit::random::Random;

use super::pair::{Difference, Pair};
use super::random::ScriptGenerator;
use super::scenarios::{self, Setup};
use super::script::{Step, print};
use super::shrink::{self, ShrunkScript};

/// Interval between reports of the request rate.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Parameters of a twin test with random scripts.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The two server implementations to compare.
    pub kinds: [Kind; 2],
    /// The ensemble sizes to test.
    pub servers: Vec<usize>,
    /// Total number of requests across all ensemble sizes.
    pub requests: usize,
    /// Maximum duration of the run.
    pub limit: Duration,
    /// Random seed for the scripts.
    pub seed: u64,
    /// Number of differences after which to stop.
    pub differences: usize,
    /// Whether Quorate runs with ClickHouse Keeper's protocol extensions enabled.
    pub keeper_extensions: bool,
}

/// Command-line options of the twin test.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The reference server implementation.
    #[arg(long, value_enum, default_value = "apache")]
    left: Kind,
    /// The server implementation under test.
    #[arg(long, value_enum, default_value = "quorate")]
    right: Kind,
    /// Run the scenarios whose names contain this text, instead of random scripts.
    #[arg(long, num_args = 0..=1, default_missing_value = "")]
    scenarios: Option<String>,
    /// Sizes of ensembles.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    servers: Vec<usize>,
    /// Number of requests.
    #[arg(long, default_value_t = 1_000_000)]
    requests: usize,
    /// Maximum duration in minutes.
    #[arg(long, default_value_t = 120)]
    minutes: u64,
    /// Random seed for the scripts. Defaults to the current time.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of differences after which to stop.
    #[arg(long, default_value_t = 1)]
    differences: usize,
    /// Set quorate.keeperExtensions=true, which must not change any answer to these clients.
    #[arg(long)]
    keeper_extensions: bool,
}

/// Runs the `twin` subcommand.
///
/// # Errors
/// Fails if the responses of the two implementations differ.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    let kinds = [arguments.left, arguments.right];
    if let Some(filter) = &arguments.scenarios {
        let count = scenarios(progress, kinds, filter, arguments.keeper_extensions)?;
        ensure!(
            count > 0,
            "no scenario has `{filter}` in its name; they are in {}",
            scenarios::DIRECTORY
        );
        println!("{count} scenarios, all answers equal");
        return Ok(());
    }
    let seed = match arguments.seed {
        Some(seed) => seed,
        None => {
            let time = SystemTime::now().duration_since(UNIX_EPOCH)?;
            u64::try_from(time.as_nanos() & u128::from(u64::MAX))?
        }
    };
    let plan = Plan {
        kinds,
        servers: arguments.servers.clone(),
        requests: arguments.requests,
        limit: Duration::from_secs(60 * arguments.minutes),
        seed,
        differences: arguments.differences,
        keeper_extensions: arguments.keeper_extensions,
    };
    let count = random(progress, &plan)?;
    println!("{count} requests, all answers equal");
    Ok(())
}

/// Runs random scripts on each ensemble size, and returns the number of requests.
///
/// # Errors
/// Fails if the responses differ. The minimized script is printed to stderr.
pub fn random(progress: &Progress, plan: &Plan) -> Result<usize> {
    let share = plan.requests.div_ceil(plan.servers.len().max(1));
    let limit = plan.limit / u32::try_from(plan.servers.len().max(1))?;
    let mut total = 0;
    for servers in &plan.servers {
        let part = Plan {
            requests: share,
            limit,
            ..plan.clone()
        };
        total += random_on(progress, &part, *servers)?;
    }
    Ok(total)
}

fn random_on(progress: &Progress, plan: &Plan, servers: usize) -> Result<usize> {
    let [left, right] = plan.kinds.map(|kind| kind.name().to_lowercase());
    let mut settings = settings();
    let mut flag = "";
    if plan.keeper_extensions {
        settings.extra.push(KEEPER_EXTENSIONS.to_owned());
        flag = " --keeper-extensions";
    }
    progress.say(format!(
        "twin: quorate-e2e twin --left {left} --right {right} --servers {servers} --requests {} --seed {}{flag}",
        plan.requests, plan.seed
    ));
    // Disable `reconfig` explicitly, because only Quorate enables it by default.
    settings.extra.push("reconfigEnabled=false".to_owned());
    let mut pair = Pair::start(plan.kinds, servers, &settings)?;
    let mut seeds = Random::new(plan.seed);
    let (began, mut reported) = (Instant::now(), Instant::now());
    let (mut done, mut scripts, mut differences) = (0, 0, 0);
    while done < plan.requests && began.elapsed() < plan.limit {
        let seed = seeds.next_u64();
        let steps = ScriptGenerator::new(seed, servers > 1).script();
        let found = shrink::run(&mut pair, &steps)?;
        done += steps.iter().map(requests).sum::<usize>();
        scripts += 1;
        if let Some(difference) = found {
            differences += 1;
            report(&mut pair, steps, difference);
            if differences >= plan.differences {
                break;
            }
            // Start fresh servers, so that the diverged state is not reported as another difference.
            pair = Pair::start(plan.kinds, servers, &settings)?;
        }
        if reported.elapsed() > REPORT_INTERVAL {
            reported = Instant::now();
            progress.say(reported_rate(done, scripts, began));
        }
    }
    progress.say(reported_rate(done, scripts, began));
    if differences > 0 {
        bail!(
            "{differences} differences with --servers {servers} --seed {}",
            plan.seed
        );
    }
    Ok(done)
}

fn reported_rate(done: usize, scripts: usize, began: Instant) -> String {
    let seconds = began.elapsed().as_secs_f64();
    #[allow(
        clippy::cast_precision_loss,
        reason = "a rate for people, far below 2^52"
    )]
    let rate = done as f64 / seconds;
    format!("{done} requests in {scripts} scripts, {seconds:.0} s, {rate:.0} a second")
}

fn report(pair: &mut Pair, steps: Vec<Step>, first: Difference) {
    match shrink::shrink(pair, steps) {
        Ok(Some(ShrunkScript { steps, difference })) => {
            eprintln!(
                "difference in step {} of\n{}\n{}",
                difference.at,
                print(&steps),
                difference.text
            );
        }
        Ok(None) => eprintln!(
            "difference in step {}, which did not come a second time\n{}",
            first.at, first.text
        ),
        Err(error) => eprintln!(
            "difference in step {}; cannot cut the script down: {error:#}\n{}",
            first.at, first.text
        ),
    }
}

fn requests(step: &Step) -> usize {
    if let Step::Send(_, requests) = step {
        requests.len()
    } else {
        1
    }
}

fn settings() -> Settings {
    Settings {
        tick: Duration::from_secs(2),
        extra: vec!["extendedTypesEnabled=true".to_owned()],
        // Disable the container cleanup and fsync, so that their timing cannot affect the responses.
        properties: vec![
            "znode.container.checkIntervalMs=2000000000".to_owned(),
            "zookeeper.forceSync=no".to_owned(),
        ],
        in_memory: true,
        place: None,
    }
}

/// Runs the scenarios whose setup or own name contains `filter`.
///
/// # Errors
/// Fails if the responses of the two implementations differ.
pub fn scenarios(
    progress: &Progress,
    kinds: [Kind; 2],
    filter: &str,
    keeper_extensions: bool,
) -> Result<usize> {
    let (mut count, mut failed) = (0, Vec::new());
    for mut setup in scenarios::all()? {
        if keeper_extensions {
            setup.settings.extra.push(KEEPER_EXTENSIONS.to_owned());
        }
        let (ran, wrong) = run_setup(progress, kinds, &setup, filter)?;
        count += ran;
        failed.extend(wrong);
    }
    if !failed.is_empty() {
        bail!(
            "{} of {count} scenarios differ: {}",
            failed.len(),
            failed.join(", ")
        );
    }
    Ok(count)
}

/// Runs the scenarios of one server setup. Returns how many ran, and the names of those whose responses differ.
///
/// # Errors
/// Fails if the servers do not start.
pub fn run_setup(
    progress: &Progress,
    kinds: [Kind; 2],
    setup: &Setup,
    filter: &str,
) -> Result<(usize, Vec<String>)> {
    let mut failed = Vec::new();
    let mut count = 0;
    let mut pair = None;
    for scenario in &setup.scenarios {
        let name = format!("{}: {}", setup.name, scenario.name);
        if !name.contains(filter) {
            continue;
        }
        count += 1;
        let running = match pair.take() {
            Some(running) => running,
            None => Pair::start_with(kinds, setup.servers, &setup.settings, setup.counter)?,
        };
        let mut running = running;
        let found = running.run(&scenario.lines);
        match found {
            Ok(None) => pair = Some(running),
            Ok(Some(difference)) => {
                let step = scenario.lines.get(difference.at).map(|line| &line.step);
                let step = step.map(ToString::to_string).unwrap_or_default();
                eprintln!(
                    "{name}: difference in step {}\n{step}\n{}",
                    difference.at, difference.text
                );
                failed.push(name);
            }
            Err(error) => {
                eprintln!("{name}: {error:#}; kept {:?}", running.keep());
                failed.push(name);
            }
        }
    }
    if count > 0 {
        progress.say(format!(
            "{}: {} of {count} scenarios equal",
            setup.name,
            count - failed.len()
        ));
    }
    Ok((count, failed))
}
