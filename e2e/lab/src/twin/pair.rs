//! Runs a script against two identically configured sets of servers, and compares their responses.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::config::Role;
use quorate_testkit::peers::{Ensemble, Kind, Server, Settings, four_letter, wait_for};

use super::reply::Normalizer;
use super::script::{ConnectTarget, Line, Step};
use super::side::Side;
use super::transcript::{self, Transcript};

/// Timeout for a server to detect that it has lost its quorum.
const CUT_LIMIT: Duration = Duration::from_secs(60);

/// A step at which the two sets of servers responded differently.
#[derive(Debug)]
pub struct Difference {
    /// Index of the step, starting at 0.
    pub at: usize,
    /// The formatted responses of both sides.
    pub text: String,
}

/// The two sets of servers that the twin test compares.
#[derive(Debug)]
pub struct Pair {
    kinds: [Kind; 2],
    ensembles: [Ensemble; 2],
    sides: [Side; 2],
    scripts: usize,
}

impl Pair {
    /// Starts both sets of servers.
    ///
    /// # Errors
    /// Fails if a server does not start.
    pub fn start(kinds: [Kind; 2], servers: usize, settings: &Settings) -> Result<Self> {
        Self::start_with(kinds, servers, settings, 0)
    }

    /// Starts both sets of servers, with the znode `/o` whose sequence counter is `counter`.
    ///
    /// # Errors
    /// Fails if a server does not start.
    pub fn start_with(
        kinds: [Kind; 2],
        servers: usize,
        settings: &Settings,
        counter: i32,
    ) -> Result<Self> {
        let [left, right] = kinds;
        let earliest = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        let earliest = i64::try_from(earliest)?;
        let mut ensembles = [
            Ensemble::configured(&vec![left; servers], settings)?,
            Ensemble::configured(&vec![right; servers], settings)?,
        ];
        for ensemble in &mut ensembles {
            let line = |server: &Server| {
                server
                    .ports
                    .member_line(server.id)
                    .with_role(Role::Participant)
            };
            let lines = ensemble
                .servers
                .iter()
                .map(|server| format!("{}\n", line(server)));
            let config = match servers {
                1 => String::new(),
                _ => lines.chain(["version=0".to_owned()]).collect(),
            };
            let snapshot = super::snapshot::build(counter, &config, earliest);
            for server in &ensemble.servers {
                let directory = server.data_directory().join("version-2");
                fs::create_dir_all(&directory)?;
                fs::write(directory.join("snapshot.2"), &snapshot)?;
            }
            ensemble.start_all()?;
        }
        for ensemble in &mut ensembles {
            ensemble.wait_serving()?;
        }
        let [left, right] = &ensembles;
        let sides = [side_of(left, earliest)?, side_of(right, earliest)?];
        Ok(Self {
            kinds,
            ensembles,
            sides,
            scripts: 0,
        })
    }

    /// Runs a script on both sets of servers, below a fresh path prefix. Stops at the first difference, and returns it.
    ///
    /// # Errors
    /// When a server cannot be reached.
    pub fn run(&mut self, lines: &[Line]) -> Result<Option<Difference>> {
        self.scripts += 1;
        let prefix = format!("/s{:07}", self.scripts);
        for side in &mut self.sides {
            side.start(&prefix)?;
        }
        let mut found = None;
        for (at, line) in lines.iter().enumerate() {
            let received = self
                .step(&line.step)
                .with_context(|| format!("step {at}: {}", line.step))?;
            if let Some(text) = self.judge(line, &received) {
                found = Some(Difference { at, text });
                break;
            }
        }
        for side in &mut self.sides {
            let ended = side.end();
            // Closing the sessions may fail if servers are down. Ignore that after a quorum loss, and after any difference between
            // the implementations, which may be a crash.
            let deadly = |line: &Line| line.step == Step::LoseQuorum || line.differs.is_some();
            if found.is_none() && !lines.iter().any(deadly) {
                ended?;
            }
        }
        Ok(found)
    }

    fn step(&mut self, step: &Step) -> Result<[Transcript; 2]> {
        if *step == Step::LoseQuorum {
            for index in 0..2 {
                self.cut(index)?;
            }
        }
        let [left, right] = &mut self.sides;
        left.begin(step)?;
        right.begin(step)?;
        let mut received = [left.answer(step)?, right.answer(step)?];
        let [left_received, right_received] = &mut received;
        left.finish(step, left_received)?;
        right.finish(step, right_received)?;
        Ok(received)
    }

    /// Kills all servers of one side except one follower, and waits until that follower serves in read-only mode.
    fn cut(&mut self, index: usize) -> Result<()> {
        let ensemble = self.ensembles.get_mut(index).context("two sides")?;
        let addresses = places(ensemble)?;
        let kept = *addresses
            .get(&ConnectTarget::Follower)
            .context("no follower")?;
        for server in &mut ensemble.servers {
            if server.client_address() != kept {
                server.kill()?;
            }
        }
        wait_for("a server that serves reads alone", CUT_LIMIT, || {
            let answer = four_letter::ask(kept, "isro")?;
            ensure!(answer == "ro", "isro says {answer}");
            Ok(())
        })?;
        let side = self.sides.get_mut(index).context("two sides")?;
        side.relocate(
            [
                ConnectTarget::Leader,
                ConnectTarget::Follower,
                ConnectTarget::OtherFollower,
            ]
            .map(|p| (p, kept))
            .into(),
        );
        Ok(())
    }

    /// Compares the two sides' responses to a step. Returns a description of the mismatch, or `None` if
    /// they are equal or differ as expected.
    fn judge(&self, line: &Line, [left, right]: &[Transcript; 2]) -> Option<String> {
        let [left_kind, right_kind] = self.kinds;
        let Some(differs) = line.differs.as_ref().filter(|_| left_kind != right_kind) else {
            return (left != right).then(|| compared(self.kinds, left, right));
        };
        let wanted = |kind: Kind| match kind {
            Kind::Apache => &differs.apache,
            Kind::Quorate => &differs.quorate,
        };
        let has = |received: &Transcript, kind: Kind| print_all(received).contains(wanted(kind));
        (!has(left, left_kind) || !has(right, right_kind)).then(|| {
            format!(
                "wanted {differs:?}, got\n{}",
                compared(self.kinds, left, right)
            )
        })
    }

    /// Keeps the directories of both ensembles for debugging, and returns their paths.
    #[must_use]
    pub fn keep(self) -> [PathBuf; 2] {
        self.ensembles.map(Ensemble::keep)
    }
}

fn side_of(ensemble: &Ensemble, earliest: i64) -> Result<Side> {
    let mut ports = Vec::new();
    for server in &ensemble.servers {
        for (name, port) in [
            ("client", server.ports.client),
            ("quorum", server.ports.quorum),
            ("election", server.ports.election),
        ] {
            ports.push((format!(":{port}"), format!(":<{name} {}>", server.id)));
        }
    }
    Ok(Side::new(
        places(ensemble)?,
        ensemble.servers.len() > 1,
        Normalizer::new(earliest, ports),
    ))
}

fn places(ensemble: &Ensemble) -> Result<BTreeMap<ConnectTarget, SocketAddr>> {
    let leader = ensemble.leader()?;
    let mut out = BTreeMap::new();
    for server in &ensemble.servers {
        let address = server.client_address();
        if ensemble.servers.len() == 1 {
            out.insert(ConnectTarget::Follower, address);
            out.insert(ConnectTarget::OtherFollower, address);
        }
        if server.id == leader {
            out.insert(ConnectTarget::Leader, address);
        } else {
            out.entry(ConnectTarget::Follower).or_insert(address);
            out.insert(ConnectTarget::OtherFollower, address);
        }
    }
    Ok(out)
}

fn print_all(received: &Transcript) -> String {
    let lines: Vec<String> = received.iter().map(transcript::print).collect();
    lines.join("\n")
}

/// Formats two transcripts as a line-by-line diff.
fn compared(kinds: [Kind; 2], left: &Transcript, right: &Transcript) -> String {
    let [left_name, right_name] = kinds.map(Kind::name);
    let mut out = String::new();
    for index in 0..left.len().max(right.len()) {
        let (a, b) = (left.get(index), right.get(index));
        let print = |item: Option<&(u8, transcript::TranscriptEntry)>| {
            item.map_or("nothing".into(), transcript::print)
        };
        let line = if a == b {
            format!("  {}\n", print(a))
        } else {
            let (a, b) = (print(a), print(b));
            format!("- {left_name}: {a}\n+ {right_name}: {b}\n")
        };
        out.push_str(&line);
    }
    out
}
