//! Reads an ensemble's membership from `/zookeeper/config`, and changes it with `reconfig`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{Client, Ensemble, Failure, Server, Settings, four_letter, wait_for};
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;

use super::Lab;

/// The `zoo.cfg` settings that allow any client to reconfigure an ensemble of any size.
pub(crate) const RECONFIG_SETTINGS: [&str; 4] = [
    "reconfigEnabled=true",
    "quorate.admitUnlistedServers=true",
    "skipACL=yes",
    "standaloneEnabled=false",
];

/// Timeout for all servers to apply a membership change and assume their roles, on a busy machine.
pub(crate) const SETTLE: Duration = Duration::from_secs(240);

/// Session and reply timeout of the client that sends `reconfig`.
pub(crate) const LIMIT: Duration = Duration::from_secs(6);

/// The NewConfigNoQuorum error: the new membership has no quorum of servers that are in sync.
pub(crate) const NO_QUORUM: i32 = -13;

/// The ReconfigInProgress error: another membership change is in progress.
const IN_PROGRESS: i32 = -14;

/// Error codes after which a `reconfig` is retried.
const TRANSIENT: [i32; 5] = [NO_QUORUM, IN_PROGRESS, -4, -112, -118];

/// Delay before a `reconfig` is retried.
const AGAIN: Duration = Duration::from_millis(100);

/// The znode that lists the members.
const CONFIG_PATH: &str = "/zookeeper/config";

/// Maps each server id N to its full `server.N` line, including role and client address.
pub(crate) type Members = BTreeMap<u8, String>;

/// The parsed content of `/zookeeper/config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) members: Members,
    pub(crate) version: i64,
}

impl Config {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let (mut members, mut version) = (Members::new(), None);
        for line in text.lines() {
            if let Some(hex) = line.strip_prefix("version=") {
                version = Some(i64::from_str_radix(hex.trim(), 16)?);
            } else if let Some(rest) = line.strip_prefix("server.") {
                let (id, _) = rest.split_once('=').context("a line without =")?;
                members.insert(id.parse()?, line.to_owned());
            }
        }
        let version = version.with_context(|| format!("no version in {text:?}"))?;
        Ok(Self { members, version })
    }

    /// Reads the current membership from a server, after a `sync`.
    pub(crate) fn read(client: &mut Client) -> Result<Self> {
        client.sync()?;
        let (data, _) = client.get(CONFIG_PATH, false)?;
        Self::parse(std::str::from_utf8(&data.unwrap_or_default())?)
    }
}

/// The form of a `reconfig` request: incremental or non-incremental.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReconfigMode {
    /// The `reconfig` request lists only the servers that join, change or leave.
    Incremental,
    /// The `reconfig` request lists the complete new membership.
    Whole,
}

/// Builds the `reconfig` request that changes the membership from `before` to `after`.
pub(crate) fn request(
    before: &Members,
    after: &Members,
    mode: ReconfigMode,
    from_config: i64,
) -> ReconfigRequest {
    let joined = |lines: Vec<&str>| (!lines.is_empty()).then(|| lines.join(","));
    if mode == ReconfigMode::Whole {
        return ReconfigRequest {
            joining: None,
            leaving: None,
            new_members: joined(after.values().map(String::as_str).collect()),
            from_config,
        };
    }
    let changed = after
        .iter()
        .filter(|(id, line)| before.get(id) != Some(line));
    let leaving = before.keys().filter(|id| !after.contains_key(id));
    let leaving: Vec<String> = leaving.map(u8::to_string).collect();
    ReconfigRequest {
        joining: joined(changed.map(|(_, line)| line.as_str()).collect()),
        leaving: joined(leaving.iter().map(String::as_str).collect()),
        new_members: None,
        from_config,
    }
}

/// Starts a server with an empty disk and a configuration that lists `members` and itself, and waits until it serves.
pub(crate) fn start_joiner(
    server: &mut Server,
    settings: &Settings,
    members: &Members,
) -> Result<()> {
    let mut lines: Vec<String> = members.values().cloned().collect();
    lines.push(server.whole_line());
    server.empty()?;
    server.configure(settings, &lines)?;
    server.start()?;
    server.wait_serving(SETTLE).map(drop)
}

/// Returns the ZooKeeper error code inside `error`, if a server rejected the request.
pub(crate) fn code(error: &anyhow::Error) -> Option<i32> {
    error.downcast_ref::<Failure>().and_then(Failure::code)
}

/// Sends a `reconfig` request to the server at `address`.
pub(crate) fn reconfigure(address: SocketAddr, change: ReconfigRequest) -> Result<()> {
    let mut client = Client::connect(address, LIMIT)?;
    client.call(&Request::Reconfig(change))?;
    Ok(())
}

/// Returns the members whose address or role changes, to which the `reconfig` should not be sent. Returns an empty list if all
/// members change, so that some member can still receive the request.
pub(crate) fn moving(before: &Members, after: &Members) -> Vec<u8> {
    let moves = |id: &u8| {
        after
            .get(id)
            .is_some_and(|line| before.get(id) != Some(line))
    };
    let moving: Vec<u8> = before.keys().copied().filter(moves).collect();
    if moving.len() < before.len() {
        moving
    } else {
        Vec::new()
    }
}

/// Sends `reconfig` to random members until the membership is `after`, and returns the number of attempts.
///
/// # Errors
/// Fails on a permanent error or a timeout, or if the membership is neither `before` nor `after`.
pub(crate) fn change_members(
    lab: &mut Lab,
    before: &Members,
    after: &Members,
    mode: ReconfigMode,
) -> Result<u32> {
    let moving = moving(before, after);
    let stay = before.keys().copied().filter(|id| !moving.contains(id));
    let stay: Vec<u8> = stay.collect();
    let began = Instant::now();
    let mut asked = 0;
    let mut last = None;
    while began.elapsed() < SETTLE {
        let id = *lab.random.choose(&stay).context("nobody to ask")?;
        let address = lab.server(id)?.client_address();
        match Client::connect(address, LIMIT)
            .map_err(anyhow::Error::from)
            .and_then(|mut client| Config::read(&mut client))
        {
            Ok(config) if config.members == *after => return Ok(asked),
            Ok(config) => {
                ensure!(
                    config.members == *before,
                    "neither the old nor the new members: {config:?}"
                );
                asked += 1;
                let is_conditional = asked % 2 == 1;
                let from = if is_conditional { config.version } else { -1 };
                match reconfigure(address, request(before, after, mode, from)) {
                    Ok(()) => continue,
                    Err(error) => match code(&error) {
                        Some(refused) if !TRANSIENT.contains(&refused) => {
                            return Err(error).context("refused");
                        }
                        _ => last = Some(error),
                    },
                }
            }
            Err(error) => last = Some(error),
        }
        thread::sleep(AGAIN);
    }
    bail!("not in force, asked {asked} times: {last:?}")
}

/// Waits until every member reports the membership `after` and serves in its role. Returns the config version.
///
/// # Errors
/// Fails on a timeout, or if the versions differ.
pub(crate) fn settled(ensemble: &mut Ensemble, after: &Members) -> Result<i64> {
    let mut version = None;
    for (id, line) in after {
        let roles: &[&str] = if line.contains(":observer;") {
            &["observer"]
        } else {
            &["leader", "follower"]
        };
        let address = ensemble.server(*id)?.client_address();
        let config = wait_for("its role and members", SETTLE, || {
            let mode = four_letter::mode(address)?;
            ensure!(roles.contains(&mode.as_str()), "it is {mode}");
            let config = Config::read(&mut Client::connect(address, LIMIT)?)?;
            ensure!(config.members == *after, "it knows {config:?}");
            Ok(config)
        })
        .with_context(|| format!("server {id}"))?;
        let common = *version.get_or_insert(config.version);
        ensure!(
            common == config.version,
            "versions {common:x} and, of server {id}, {:x}",
            config.version
        );
    }
    version.context("no members")
}
