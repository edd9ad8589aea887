//! The settings, typed and checked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zk_core::{AuthSettings, HoldSettings, NodeKinds, ReconfigSettings};
use zk_wire::Sid;
use zk_wire::membership::{HostPort, Membership, ServerSpec};

use super::audit::{self, AuditSettings};
use super::auth;
use super::dynamic::read_next;
use super::error::ConfigError;
use super::flags::Flags;
use super::identity::PodIdentity;
use super::limits::Limits;
use super::listeners::client_address;
use super::members::{found_in, mode, of_dynamic};
use super::members_file;
use super::migration::Migration;
use super::monitoring::{self, AdminSettings, MetricsProvider};
use super::multi_address::MultiAddress;
use super::reader::{Instead, Reader};
use super::runtime::RuntimeSettings;
use super::sessions::{self, SessionSettings};
use super::tls::{self, PeerTlsSettings, TlsSettings};
use super::traces::{self, TraceSettings};
use super::{paths, role, storage};
use crate::text_file::text_of;

/// Where to listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BindAddress {
    /// All addresses of the machine, of both families where it has them.
    All(u16),
    /// One host, resolved before each attempt.
    Host(HostPort),
}

impl std::fmt::Display for BindAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::All(port) => write!(f, "*:{port}"),
            Self::Host(host) => host.fmt(f),
        }
    }
}

/// Alone or in an ensemble.
#[derive(Debug, Clone)]
pub enum Mode {
    /// One server without election and epochs.
    Standalone,
    /// A member.
    Ensemble {
        /// Own id.
        sid: Sid,
        /// All members.
        membership: Membership,
    },
}

/// Where the members were found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembersFrom {
    /// In the server lines of `zoo.cfg`, or nowhere.
    Lines,
    /// In the file that `dynamicConfigFile` names.
    Dynamic(PathBuf),
    /// In the file that `quorate.members.file` names.
    File(PathBuf),
    /// In the server lines of `zoo.cfg`, which are newer than that file.
    LinesBeside(PathBuf),
}

impl MembersFrom {
    /// The file of `quorate.members.file`, which is written when the members change.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        match self {
            Self::File(file) | Self::LinesBeside(file) => Some(file),
            Self::Lines | Self::Dynamic(_) => None,
        }
    }
}

/// Everything that a server is given.
#[derive(Clone)]
pub struct Settings {
    /// The file.
    pub path: PathBuf,
    /// Standalone or member.
    pub mode: Mode,
    /// The members that were proposed last, where they are newer than those of the file.
    pub proposed: Option<Membership>,
    /// `dataDir`.
    pub data_dir: PathBuf,
    /// `dataLogDir`.
    pub data_log_dir: PathBuf,
    /// The client listener; `None`: no clients.
    pub client: Option<BindAddress>,
    /// `clientPortAddress`: no server line opens the port of `client` to more.
    pub client_kept_to: Option<String>,
    /// `quorate.plainClientPort`: the port of `client` is opened.
    pub plain_client_port: bool,
    /// `clientPortListenBacklog`.
    pub client_backlog: u32,
    /// What clients may ask for.
    pub limits: Limits,
    /// TLS of clients; `None`: no port speaks it.
    pub tls: Option<TlsSettings>,
    /// TLS between servers; `None`: they speak plainly.
    pub peer_tls: Option<PeerTlsSettings>,
    /// Who clients can be.
    pub auth: AuthSettings,
    /// Sessions.
    pub sessions: SessionSettings,
    /// Containers, TTL nodes, quotas.
    pub kinds: NodeKinds,
    /// What clients may leave here while there is no leader.
    pub hold: HoldSettings,
    /// Whether the leadership is transferred without an election.
    pub transfer: bool,
    /// What reconfig may do.
    pub reconfig: ReconfigSettings,
    /// `tickTime`, ms.
    pub tick_ms: u64,
    /// `initLimit`, ticks.
    pub init_limit: u64,
    /// `syncLimit`, ticks.
    pub sync_limit: u64,
    /// `quorate.heartbeat.timeoutMs`; 0: no heartbeats.
    pub heartbeat_timeout_ms: u64,
    /// `snapCount`, transactions.
    pub snap_count: u64,
    /// `snapSizeLimitInKb` in bytes; [`u64::MAX`] when off.
    pub snap_bytes: u64,
    /// `commitLogCount`: transactions that are kept in memory for learners.
    pub history_len: usize,
    /// `preAllocSize` in bytes.
    pub preallocate_bytes: u64,
    /// `datadir.autocreate`.
    pub create_data_dir: bool,
    /// `db.autocreate`.
    pub create_database: bool,
    /// `snapshot.trust.empty`.
    pub trust_log_alone: bool,
    /// `snapshotSizeFactor`; `None` when negative: the log on disk is not read for learners.
    pub diff_factor: Option<f64>,
    /// `autopurge.snapRetainCount`, or `None` when `autopurge.purgeInterval` is 0.
    pub retain: Option<usize>,
    /// `quorumListenOnAllIPs`.
    pub quorum_listen_all: bool,
    /// `multiAddress.*`.
    pub multi_address: MultiAddress,
    /// `observerMasterPort`: followers serve observers there.
    pub observer_master_port: Option<u16>,
    /// `cnxTimeout`.
    pub election_connect_timeout: Duration,
    /// `quorumCnxnTimeoutMs`, or syncLimit ticks.
    pub election_handshake_timeout: Duration,
    /// `electionPortBindRetry`; `None`: for ever.
    pub election_bind_attempts: Option<u32>,
    /// `leaderConnectDelayDuringRetryMs`.
    pub leader_connect_delay: Duration,
    /// What may change while the server runs, as it is at the start.
    pub runtime: RuntimeSettings,
    /// Traces of requests; `None`: there are none.
    pub traces: Option<TraceSettings>,
    /// The audit log; `None`: there is none.
    pub audit: Option<AuditSettings>,
    /// `None` when `admin.enableServer=false`.
    pub admin: Option<AdminSettings>,
    /// How metrics are spelled and where they are.
    pub metrics: MetricsProvider,
    /// Where the members were found.
    pub members_from: MembersFrom,
    /// The members that were found there, also where they make this a server alone.
    pub members_found: Membership,
    /// The own line of a server that is in no list and joins; nobody else knows it.
    pub joining: Option<ServerSpec>,
    /// The migration from another ensemble that this server takes part in.
    pub migration: Option<Migration>,
    /// What a Java server would have as system properties, secrets hidden.
    pub properties: BTreeMap<String, String>,
    /// The text of the file, for `initial_configuration`.
    pub text: String,
    /// `quorate.ensembleId`.
    pub ensemble_id: Option<String>,
    /// The definitions beside the file, as they were at the start.
    pub flags: Flags,
    /// To be logged once.
    pub warnings: Vec<String>,
}

/// The text of the file has passwords in it.
impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Settings {
    /// Reads and checks the file; `flags` are the definitions beside it.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn load(
        path: &Path,
        pod: Option<&PodIdentity>,
        flags: &Flags,
    ) -> Result<Self, ConfigError> {
        let text = read_text(path)?;
        let reader = Reader::new(path, &text, flags);
        reader.check_letter_case()?;
        let dynamic = match reader.text("dynamicConfigFile") {
            Some(file) => {
                let file = path.parent().unwrap_or(Path::new("")).join(file);
                let text = read_text(&file).map_err(|e| {
                    let misspelt = paths::misspelt(&reader, "dynamicConfigFile");
                    misspelt.unwrap_or_else(|| of_dynamic(&file, e))
                })?;
                Some(Reader::new(&file, &text, &Flags::default()))
            }
            None => None,
        };
        let built = Self::build(&reader, dynamic.as_ref(), pod);
        let mut settings = built.map_err(|e| paths::explained(&reader, e))?;
        settings.warnings.extend(reader.judge_rest()?);
        settings.warnings.extend(flags.judge(&reader)?);
        (settings.text, settings.flags) = (text, flags.clone());
        let version = match &settings.mode {
            Mode::Standalone => i64::MAX,
            Mode::Ensemble { membership, .. } => membership.version,
        };
        let next = match settings.members_from.file() {
            Some(file) => members_file::read_next(file),
            None => read_next(path),
        };
        settings.proposed = next.filter(|next| next.version > version);
        Ok(settings)
    }

    #[expect(clippy::too_many_lines, reason = "one line per setting")]
    fn build(
        r: &Reader,
        dynamic: Option<&Reader>,
        pod: Option<&PodIdentity>,
    ) -> Result<Self, ConfigError> {
        let mut warnings = Vec::new();
        let remedy = "write for example dataDir=/data";
        let data_dir = paths::directory(r, "dataDir")?;
        let data_dir = data_dir.ok_or_else(|| r.missing("dataDir", remedy))?;
        let tick_ms = r.count("tickTime", 3000, 1, "2000")?;
        let sessions = sessions::sessions(r, tick_ms)?;
        let (members, members_from) = found_in(r, dynamic)?;
        let members_found = members.clone();
        let multi_address = MultiAddress::read(r)?.check(r, &members)?;
        let migration = Migration::read(r, &members, &data_dir, pod)?;
        let (mode, joining) = match &migration {
            Some(migration) => migration.mode(members),
            None => mode(r, (members, &members_from), &data_dir, pod, &mut warnings)?,
        };
        role::check(r, &mode, joining.as_ref())?;
        let (init_limit, sync_limit) =
            (limit(r, &mode, "initLimit")?, limit(r, &mode, "syncLimit")?);
        let own_line = migration.as_ref().map(|m| &m.own).or(joining.as_ref());
        let client = client_address(r, &mode, own_line)?;
        let tls = tls::read(r)?;
        let has_secure_port = tls.as_ref().is_some_and(|t| t.secure_client.is_some());
        let peer_auth = auth::read_peers(r)?;
        let auth = auth::read(r, has_secure_port)?;
        let (read_only_mode, credentials) =
            (sessions.kinds.read_only_mode, auth.credentials.clone());
        Ok(Self {
            path: r.path().to_owned(),
            reconfig: reconfig(r, &mode, &members_from, multi_address, migration.is_some())?,
            migration,
            members_from,
            members_found,
            joining,
            proposed: None,
            data_log_dir: paths::directory(r, "dataLogDir")?.unwrap_or_else(|| data_dir.clone()),
            data_dir,
            client,
            client_kept_to: r.text("clientPortAddress").map(str::to_owned),
            plain_client_port: plain_client_port(r, has_secure_port)?,
            client_backlog: backlog(r)?,
            limits: Limits::read(r, &mode)?,
            tls,
            peer_tls: tls::read_peers(r)?,
            sessions,
            kinds: node_kinds(r, &mode)?,
            hold: sessions::hold(r)?,
            auth,
            transfer: r.flag("quorate.handOver", true)?,
            tick_ms,
            init_limit,
            sync_limit,
            heartbeat_timeout_ms: sessions::heartbeat_timeout_ms(r)?,
            snap_count: r.at_least("snapCount", 100_000, 2, Instead::Lowest)?,
            snap_bytes: storage::snap_bytes(r)?,
            history_len: storage::history_len(r)?,
            preallocate_bytes: storage::preallocate_bytes(r)?,
            create_data_dir: r.flag("datadir.autocreate", true)?,
            create_database: r.flag("db.autocreate", true)?,
            trust_log_alone: r.flag("snapshot.trust.empty", false)?,
            diff_factor: storage::diff_factor(r),
            retain: storage::retention(r)?,
            quorum_listen_all: r.flag("quorumListenOnAllIPs", false)?,
            multi_address,
            observer_master_port: observer_master_port(r)?,
            election_connect_timeout: ms(r.at_least("cnxTimeout", 5000, 1, Instead::Default)?),
            election_handshake_timeout: handshake_timeout(r, tick_ms, sync_limit)?,
            election_bind_attempts: election_bind_attempts(r)?,
            leader_connect_delay: leader_connect_delay(r)?,
            runtime: RuntimeSettings::read(r, read_only_mode, credentials, peer_auth)?,
            audit: audit::read(r)?,
            traces: traces::read(r)?,
            admin: monitoring::admin(r)?,
            metrics: monitoring::metrics(r)?,
            properties: r.properties(),
            text: String::new(),
            ensemble_id: r.text("quorate.ensembleId").map(str::to_owned),
            flags: Flags::default(),
            mode,
            warnings,
        })
    }
}

/// Reads a file of the configuration.
///
/// # Errors
/// It cannot be read.
pub fn read_text(path: &Path) -> Result<String, ConfigError> {
    let failed = |source| ConfigError::Io {
        path: path.to_owned(),
        op: "read",
        source,
    };
    std::fs::read(path).map(|raw| text_of(&raw)).map_err(failed)
}

/// Apache's 50 makes clients that reconnect all at once wait for SYN retries.
const DEFAULT_BACKLOG: u32 = 1024;

pub(super) fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

pub(super) fn to_usize(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

fn node_kinds(r: &Reader, mode: &Mode) -> Result<NodeKinds, ConfigError> {
    let kinds = sessions::node_kinds(r)?;
    if kinds.extended_types
        && matches!(mode, Mode::Ensemble { sid, .. } if sid.in_sessions() == 0xff)
    {
        let why = "Apache's servers would mistake the ephemeral nodes of this server id for TTL nodes; use an id from 1 to 254";
        return Err(r.bad("extendedTypesEnabled", why));
    }
    Ok(kinds)
}

fn reconfig(
    r: &Reader,
    mode: &Mode,
    members_from: &MembersFrom,
    multi_address: MultiAddress,
    migrates: bool,
) -> Result<ReconfigSettings, ConfigError> {
    let members = matches!(mode, Mode::Ensemble { .. });
    // Where nothing is said, and in a migration, the first config keeps version 0, so that Apache servers without
    // reconfigEnabled can be members and lead.
    Ok(ReconfigSettings {
        enabled: r.flag("reconfigEnabled", members)?,
        first_version: r.flag("reconfigEnabled", false)? && !migrates,
        standalone_enabled: r.flag("standaloneEnabled", members_from.file().is_none())?,
        several_addresses: multi_address.enabled,
    })
}

/// A listener on `host`; no host, or the wildcard of a family, is all addresses.
#[must_use]
pub fn bind(host: &str, port: u16) -> BindAddress {
    match host {
        "0.0.0.0" | "::" | "" => BindAddress::All(port),
        host => BindAddress::Host(HostPort {
            host: host.to_owned(),
            port,
        }),
    }
}

/// Whether clients may come without TLS. The member lines name the plain port also where nobody is to use
/// it, so that who closes it need not change the members.
fn plain_client_port(r: &Reader, has_secure_port: bool) -> Result<bool, ConfigError> {
    const KEY: &str = "quorate.plainClientPort";
    let open = r.flag(KEY, true)?;
    if !open && !has_secure_port {
        let why = "no client could connect; add secureClientPort=2281, or remove the line";
        return Err(r.bad(KEY, why));
    }
    Ok(open)
}

/// A number of ticks that an ensemble cannot do without.
fn limit(r: &Reader, mode: &Mode, key: &'static str) -> Result<u64, ConfigError> {
    let ticks = r.count(key, 0, 0, "10")?;
    if matches!(mode, Mode::Ensemble { .. }) && ticks == 0 {
        let remedy =
            "an ensemble needs it; write for example initLimit=10 and syncLimit=5, in ticks";
        return Err(r.missing(key, remedy));
    }
    Ok(ticks)
}

fn election_bind_attempts(r: &Reader) -> Result<Option<u32>, ConfigError> {
    let attempts = r.at_least("electionPortBindRetry", 3, 0, Instead::Default)?;
    Ok(u32::try_from(attempts).ok().filter(|n| *n != 0))
}

fn leader_connect_delay(r: &Reader) -> Result<Duration, ConfigError> {
    const KEY: &str = "leaderConnectDelayDuringRetryMs";
    r.at_least(KEY, 100, 1, Instead::Lowest).map(ms)
}

/// Everything below 1 is none.
fn observer_master_port(r: &Reader) -> Result<Option<u16>, ConfigError> {
    const KEY: &str = "observerMasterPort";
    let port = r.int(KEY, 0, i64::from(i32::MIN)..=65_535, "2191")?;
    Ok(u16::try_from(port).ok().filter(|port| *port != 0))
}

fn handshake_timeout(r: &Reader, tick_ms: u64, sync_limit: u64) -> Result<Duration, ConfigError> {
    let own = r.count_or_off("quorumCnxnTimeoutMs", -1, "10000")?;
    let default = tick_ms.saturating_mul(sync_limit).max(1);
    Ok(ms(own.unwrap_or(default)))
}

impl Settings {
    /// The id that the data directory belongs to; `None` without an ensemble.
    #[must_use]
    pub fn own_id(&self) -> Option<Sid> {
        match (&self.migration, &self.mode) {
            (Some(migration), _) => Some(migration.id),
            (None, Mode::Ensemble { sid, .. }) => Some(*sid),
            (None, Mode::Standalone) => None,
        }
    }

    /// `clientPortListenBacklog` as it was given; -1 when it was not.
    #[must_use]
    pub fn client_backlog_text(&self) -> String {
        if self.client_backlog == DEFAULT_BACKLOG {
            "-1".into()
        } else {
            self.client_backlog.to_string()
        }
    }
}

fn backlog(r: &Reader) -> Result<u32, ConfigError> {
    // Java takes everything below 1 for its default.
    let value = r.count_or_off("clientPortListenBacklog", -1, "128")?;
    Ok(value.map_or(DEFAULT_BACKLOG, |n| u32::try_from(n).unwrap_or(u32::MAX)))
}

#[cfg(test)]
mod tests;
