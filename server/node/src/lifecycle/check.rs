//! `quorate serve --check`: reads a server's configuration and data as a start would, and reports the result.
//!
//! It changes no file and opens no port, so the ZooKeeper server that Quorate is to replace may be running. It then also
//! compares that server with what Quorate would be.

mod access;
mod limits;
mod running;
mod unlisted;

use std::fmt::Display;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use quorate_backup::Replay;
use quorate_settings::{
    ConfigError, JvmFlags, PodIdentity, RunningZooKeeper, Settings, supported_settings,
};
use quorate_tls::ReloadableTls;
use zk_storage::inspect::dry_run;
use zk_wire::Zxid;

use self::running::ClientPort;
use crate::disk::storage_config;

/// How long a running server gets to log what it has applied.
const LOG_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Report {
    carried: Vec<String>,
    ignored: Vec<String>,
    notes: Vec<String>,
    unchecked: Vec<String>,
    blockers: Vec<String>,
}

/// Prints the report. The exit code is 1 if anything blocks.
#[must_use]
pub fn run(config: &Path, pod: Option<&PodIdentity>) -> ExitCode {
    let mut report = Report::default();
    if let Err(error) = report.check(config, pod) {
        report.block(format_args!(
            "{error}. The remaining checks need this to be corrected first"
        ));
    }
    for (heading, lines) in [
        ("Carries over", &report.carried),
        ("Ignored", &report.ignored),
        ("Notes", &report.notes),
        ("Not checked", &report.unchecked),
        ("Blocks", &report.blockers),
    ] {
        if !lines.is_empty() {
            println!("{heading}:");
        }
        for line in lines {
            println!("  {}", line.replace(char::is_control, " "));
        }
    }
    if !report.blockers.is_empty() {
        return ExitCode::FAILURE;
    }
    match report.unchecked.len() {
        0 => println!("Nothing blocks a start of Quorate."),
        count => println!(
            "Nothing blocks a start of Quorate. That leaves out the {count} points under \"Not checked\"."
        ),
    }
    ExitCode::SUCCESS
}

impl Report {
    fn block(&mut self, why: impl Display) {
        self.blockers.push(why.to_string());
    }

    fn check(&mut self, config: &Path, pod: Option<&PodIdentity>) -> Result<(), ConfigError> {
        let flags = JvmFlags::load(config)?;
        self.carried = supported_settings(config, &flags)?;
        let zookeeper = RunningZooKeeper::find(config);
        match &zookeeper {
            Some(zookeeper) => self.compare_options(zookeeper, config, &flags)?,
            None => self.unchecked.push(
                "the options, directories, ports and logins of ZooKeeper, because no such process of this user runs with this file".to_owned(),
            ),
        }
        let settings = Settings::load(config, pod, &flags)?;
        self.ignored.clone_from(&settings.warnings);
        if let Err(error) = quorate_drop_in::check_variables(&settings) {
            self.block(error);
        }
        self.note_defaults(&settings);
        self.check_key_stores(&settings);
        self.check_unlisted_servers(&settings);
        let port = ClientPort::of(&settings);
        // The server is asked first, so that its files must have everything that it reports.
        let served = port.as_ref().and_then(ClientPort::last_zxid);
        if let Some(data) = self.check_data(&settings, served) {
            self.check_limits(&settings, data.database(), port.as_ref());
            self.note_access(&settings, data.database());
        }
        if served.is_none() {
            self.unchecked.push(
                "whether the files have the data that is served, because no server answers srvr at a client port without TLS".to_owned(),
            );
        }
        if let Some(zookeeper) = &zookeeper {
            self.compare_files(zookeeper, &settings)?;
            self.compare_ports(zookeeper, &settings);
            self.compare_logins(&settings, port.as_ref(), zookeeper.has_fips_mode(config)?);
        }
        Ok(())
    }

    /// Names the defaults that older releases do not share.
    fn note_defaults(&mut self, settings: &Settings) {
        let is_unset = |key: &str| {
            !settings
                .properties
                .contains_key(&format!("zookeeper.{key}"))
        };
        if settings.admin.is_some() && is_unset("admin.serverPort") {
            self.notes.push(
                "Quorate opens the admin port 8080; if another program has it, set admin.serverPort".to_owned(),
            );
        }
        if is_unset("4lw.commands.whitelist") {
            self.notes.push(
                "srvr is the only four-letter word that is answered; if probes send others, as ZooKeeper 3.4 allows, list them in 4lw.commands.whitelist".to_owned(),
            );
        }
    }

    fn check_key_stores(&mut self, settings: &Settings) {
        let peers = settings.peer_tls.as_ref().map(|peers| &peers.tls);
        let admin = settings.admin.as_ref().and_then(|admin| admin.tls.as_ref());
        for stores in [settings.tls.as_ref(), peers, admin].into_iter().flatten() {
            match ReloadableTls::open(stores.clone()) {
                Ok(opened) => {
                    let (subject, end) = opened.own_certificate();
                    self.carried
                        .push(format!("the certificate {subject}, valid until {end}"));
                }
                Err(error) => self.block(error),
            }
        }
    }

    /// Loads the data, which must reach the transaction `served`.
    fn check_data(&mut self, settings: &Settings, served: Option<Zxid>) -> Option<Replay> {
        let directory = settings.data_dir.display();
        let owner = settings
            .data_dir
            .join("version-2")
            .metadata()
            .map(|found| found.uid());
        if let Some(owner) = owner
            .ok()
            .filter(|owner| *owner != rustix::process::geteuid().as_raw())
        {
            self.notes.push(format!(
                "the data belongs to the user with the id {owner}; run this check and the server as that user"
            ));
        }
        let load = || {
            let mut replay = Replay::default();
            dry_run(&storage_config(settings), &mut replay)
                .map(|found| found.map(|found| (found.last, replay)))
        };
        let lacks = |last: Zxid| served.filter(|served| *served > last);
        let mut loaded = load();
        // A follower applies a transaction when a quorum has it, which may be before its own log has.
        if matches!(&loaded, Ok(Some((last, _))) if lacks(*last).is_some()) {
            drop(loaded);
            std::thread::sleep(LOG_DELAY_MAX);
            loaded = load();
        }
        match loaded {
            Err(error) => self.block(error),
            Ok(None) if lacks(Zxid::ZERO).is_some() => self.block(format_args!(
                "{directory} has no data, but the running server has; set dataDir to the absolute path of its directory"
            )),
            Ok(None) => self.notes.push(format!("{directory} has no data, so the server would start empty")),
            Ok(Some((_, replay))) if !replay.mismatches.is_empty() => self.block(format_args!(
                "the data does not match the digests in its log; see quorate inspect data-dir {directory}"
            )),
            Ok(Some((last, replay))) => {
                match lacks(last) {
                    Some(served) => self.block(format_args!(
                        "the data in {directory} ends at transaction {last}, but the running server is at {served}; \
                         check that dataDir and dataLogDir name its directories"
                    )),
                    None => self.carried.push(format!(
                        "the data in {directory}: {} znodes, up to transaction {last}",
                        replay.node_count()
                    )),
                }
                return Some(replay);
            }
        }
        None
    }
}
