//! Generates the web UI screenshots in `docs/images`, from a three-zone ensemble under the load of several applications.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, admin};
use quorate_testkit::progress::Progress;

use crate::browser::Browser;

/// Width and height of one screen, in CSS pixels.
const SCREEN: (u32, u32) = (1280, 820);

/// For each application: its znode, the bytes of a value, its reads per write, and its pause after a write in ms.
const APPLICATIONS: [(&str, usize, usize, u64); 4] = [
    ("/clickhouse", 600, 3, 20),
    ("/solr", 4000, 40, 200),
    ("/locks", 20, 2, 50),
    ("/hbase", 100, 10, 500),
];

/// Number of sessions of each application on each server.
const SESSIONS: usize = 3;

/// Timeout for the load to fill the page's window of 30 seconds.
const WINDOW_LIMIT: Duration = Duration::from_secs(60);

const LIMIT: Duration = Duration::from_secs(20);

/// Command-line options of the screenshot generator.
#[derive(Debug, Clone, clap::Args)]
pub struct Arguments {
    /// Directory for the screenshots.
    #[arg(long, default_value = "docs/images")]
    out: PathBuf,
}

/// Takes the desktop, phone and dark mode screenshots of the web UI.
///
/// # Errors
/// Fails if the servers or the browser do not start, or the page lacks the expected content.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    let mut ensemble = start()?;
    let addresses = ensemble.addresses();
    let mut client = Client::connect(ensemble.server(1)?.client_address(), LIMIT)?;
    for (path, ..) in APPLICATIONS {
        client.create(path, br#"{"owner": "search-team"}"#, PERSISTENT)?;
        for n in 0..SESSIONS {
            client.create(&format!("{path}/shard-{n}"), b"", PERSISTENT)?;
        }
    }
    client.close()?;
    let first_leader = ensemble.leader()?;
    let (old, leader) = (
        ensemble.server(first_leader)?.admin_address(),
        first_leader % 3 + 1,
    );
    let page = ensemble.server(leader)?.admin_address();
    admin::transfer_leadership(old, leader, page, LIMIT)?;
    ensemble.wait_serving()?;
    let is_done = &AtomicBool::new(false);
    thread::scope(|scope| {
        let mut loads = Vec::new();
        for (address, application) in addresses
            .iter()
            .flat_map(|a| APPLICATIONS.map(|of| (*a, of)))
        {
            let load = |n| scope.spawn(move || run_application(address, application, n, is_done));
            loads.extend((0..SESSIONS).map(load));
        }
        let taken = take_screenshots(progress, page, &arguments.out);
        is_done.store(true, Ordering::Relaxed);
        let mut ended = loads.into_iter().map(thread::ScopedJoinHandle::join);
        taken.and(ended.try_for_each(|end| end.map_err(|_| anyhow!("a client panicked"))?))
    })
}

fn take_screenshots(progress: &Progress, page: SocketAddr, directory: &Path) -> Result<()> {
    let browser = Browser::start()?;
    browser.resize(SCREEN.0, SCREEN.1, false)?;
    browser.open(&format!("http://{page}/"))?;
    browser.shows("#live", "Live")?;
    browser.shows("#children", "solr")?;
    browser.fill("#path", "/solr")?;
    browser.click("#go button")?;
    browser.shows("#znode-data", "search-team")?;
    browser.wait_text("#load-window", "30 s", WINDOW_LIMIT)?;
    let script = "scrollTo({top: 0, behavior: 'instant'}); document.activeElement.blur();";
    browser.run(script, Vec::new())?;
    fs::create_dir_all(directory)?;
    for (name, height_max) in [("page-desktop.png", SCREEN.1), ("page-full.png", u32::MAX)] {
        let path = directory.join(name);
        fs::write(&path, browser.picture(height_max)?)?;
        progress.say(format!("wrote {}", path.display()));
    }
    Ok(())
}

fn start() -> Result<Ensemble> {
    let zones = (1..=3).zip(["eu-west-1a", "eu-west-1b", "eu-west-1c"]);
    let zones = zones.map(|(id, zone)| format!("quorate.zone.{id}={zone}"));
    let settings = Settings {
        extra: zones.chain(["quorate.ensembleId=orders".into()]).collect(),
        ..Settings::default()
    };
    Ensemble::start(Kind::Quorate, 3, &settings)
}

/// Reads and writes one shard of an entry of `APPLICATIONS` at a steady pace.
fn run_application(
    address: SocketAddr,
    (root, len, reads, pause_ms): (&str, usize, usize, u64),
    shard: usize,
    is_done: &AtomicBool,
) -> Result<()> {
    let mut client = Client::connect(address, LIMIT)?;
    let (path, value) = (format!("{root}/shard-{shard}"), vec![b'x'; len]);
    while !is_done.load(Ordering::Relaxed) {
        for _ in 0..reads {
            client.get(&path, false)?;
        }
        client.set(&path, &value)?;
        thread::sleep(Duration::from_millis(pause_ms));
    }
    Ok(client.close()?)
}
