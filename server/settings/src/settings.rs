//! Loads and validates the complete server configuration as `Settings`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_zoo_cfg::parser::audit::{self, AuditSettings};
use quorate_zoo_cfg::parser::monitoring::{self, AdminSettings, MetricsProvider};
use quorate_zoo_cfg::parser::tls::{self, PeerTlsSettings, TlsSettings};
use quorate_zoo_cfg::parser::traces::{self, TraceSettings};
use quorate_zoo_cfg::parser::{
    BindAddress, ConfigError, JvmFlags, MultiAddress, Reader, ms, read_properties, timeouts,
    to_usize,
};
use zk_core::{AuthSettings, HoldSettings, NodeSettings, ReconfigSettings};
use zk_wire::Sid;
use zk_wire::membership::{Membership, ServerSpec};

use super::identity::PodIdentity;
use super::limits::Limits;
use super::listeners::client_address;
use super::login_files::LoginFiles;
use super::members::{dynamic_config_error, mode, read_membership};
use super::migration::Migration;
use super::mode::{MembershipSource, Mode};
use super::runtime::RuntimeSettings;
use super::sessions::{self, SessionSettings};
use super::site::SiteSettings;
use super::{auth, dynamic, members_file, paths, role, storage};

/// The complete, validated configuration of a server.
#[derive(Clone)]
pub struct Settings {
    /// The path of `zoo.cfg`.
    pub path: PathBuf,
    /// Whether the server runs standalone or as part of an ensemble.
    pub mode: Mode,
    /// The last proposed membership found on disk, if it is newer than the committed membership.
    pub proposed: Option<Membership>,
    /// `dataDir`: the directory for snapshots and `myid`.
    pub data_dir: PathBuf,
    /// `dataLogDir`: the directory for the transaction log. Defaults to `dataDir`.
    pub data_log_dir: PathBuf,
    /// The bind address of the plaintext client port, if one is configured.
    pub client: Option<BindAddress>,
    /// `clientPortAddress`. It restricts the client listener even if the `server.N` line has the wildcard address.
    pub client_port_address: Option<String>,
    /// `quorate.plainClientPort`: whether the server listens on the plaintext client port.
    pub plain_client_port: bool,
    /// `clientPortListenBacklog`: the TCP listen backlog of the client port.
    pub client_backlog: u32,
    /// Limits on client requests, connections and memory use.
    pub limits: Limits,
    /// TLS settings for clients. `None` if no client port accepts TLS.
    pub tls: Option<TlsSettings>,
    /// TLS settings for connections between servers. `None` if those connections use only plaintext.
    pub peer_tls: Option<PeerTlsSettings>,
    /// `quorate.admitUnlistedServers`: whether a server gets data although it is no member and has not proved that it may join.
    pub admits_unlisted: bool,
    /// Client authentication and ACL settings.
    pub auth: AuthSettings,
    /// Session timeout limits and enabled session types.
    pub sessions: SessionSettings,
    /// Settings for container znodes, TTL znodes and quota enforcement.
    pub node_settings: NodeSettings,
    /// Limits on the client connections and requests that are suspended while there is no leader.
    pub suspension_limits: HoldSettings,
    /// `quorate.leadershipTransfer`: whether a leader transfers leadership before it stops, which avoids an election.
    pub leadership_transfer: bool,
    /// `quorate.earlyCommit`: whether a follower commits a transaction once it and the leader have it on disk.
    pub early_commit: bool,
    /// `quorate.keeperExtensions`: whether the server speaks ClickHouse Keeper's extensions of the client protocol.
    pub keeper_extensions: bool,
    /// `quorate.enforceCapacity`: whether this server limits the data to what its memory and its volumes can hold.
    pub enforce_capacity: bool,
    /// Settings that enable and restrict dynamic reconfiguration.
    pub reconfig: ReconfigSettings,
    /// `tickTime`: the length of a tick in milliseconds.
    pub tick_ms: u64,
    /// `initLimit`: the number of ticks that a learner has to connect to the leader and synchronize.
    pub init_limit: u64,
    /// `syncLimit`: the number of ticks without a response after which a leader or learner drops their connection.
    pub sync_limit: u64,
    /// `quorate.heartbeat.timeoutMs`: the heartbeat timeout between leader and learners. 0 disables heartbeats.
    pub heartbeat_timeout_ms: u64,
    /// `snapCount`: the number of logged transactions that triggers a snapshot.
    pub snap_count: u64,
    /// `snapSizeLimitInKb` in bytes: the log growth that triggers a snapshot. [`u64::MAX`] if disabled.
    pub snap_bytes: u64,
    /// `commitLogCount`: the maximum number of committed transactions kept in memory to synchronize learners.
    pub history_len: usize,
    /// `leader.maxConcurrentSnapSyncs`: the number of snapshots in progress at which observers wait for theirs.
    pub concurrent_snapshots: usize,
    /// `preAllocSize` in bytes: the step by which transaction log files are preallocated.
    pub preallocate_bytes: u64,
    /// `datadir.autocreate`: whether missing data directories are created.
    pub create_data_dir: bool,
    /// `db.autocreate`. If false, a server with an empty data directory does not vote until a leader has synchronized
    /// it or an `initialize` file exists.
    pub create_database: bool,
    /// `quorate.voteAfterDataLoss`. If true, an empty or shortened history votes like a complete one, as in Apache.
    pub vote_after_data_loss: bool,
    /// `snapshot.trust.empty`: whether the server may start from a transaction log without any snapshot.
    pub trust_log_alone: bool,
    /// `snapshotSizeFactor`: the maximum size of a DIFF read from the on-disk log, as a fraction of the snapshot size.
    /// `None` (a negative value) disables such DIFFs.
    pub diff_factor: Option<f64>,
    /// `autopurge.snapRetainCount`: the number of snapshots to keep. `None` if `autopurge.purgeInterval` disables
    /// purging.
    pub retain: Option<usize>,
    /// `quorumListenOnAllIPs`: whether the quorum and election ports bind to all local addresses.
    pub quorum_listen_all: bool,
    /// Settings for servers with multiple addresses (`multiAddress.*`).
    pub multi_address: MultiAddress,
    /// `observerMasterPort`: the port on which a follower serves observers.
    pub observer_master_port: Option<u16>,
    /// `cnxTimeout`: the timeout for connecting to another server's election port.
    pub election_connect_timeout: Duration,
    /// `quorumCnxnTimeoutMs`: the timeout for the initial message on an election connection. Defaults to `syncLimit`
    /// ticks.
    pub election_handshake_timeout: Duration,
    /// `electionPortBindRetry`: the number of attempts to bind the election port. `None` means unlimited.
    pub election_bind_attempts: Option<u32>,
    /// `leaderConnectDelayDuringRetryMs`: the maximum delay between attempts to connect to the leader.
    pub leader_connect_delay: Duration,
    /// The startup values of the settings that can be reloaded at runtime.
    pub runtime: RuntimeSettings,
    /// Request tracing settings. `None` if tracing is disabled.
    pub traces: Option<TraceSettings>,
    /// Audit log settings. `None` if auditing is disabled.
    pub audit: Option<AuditSettings>,
    /// Admin port settings. `None` if `admin.enableServer=false`.
    pub admin: Option<AdminSettings>,
    /// The admin ports of the members that have one configured (`quorate.site.adminPort.N`).
    pub admin_ports: BTreeMap<Sid, u16>,
    /// The metrics provider, which determines how metrics are named and where they are served.
    pub metrics: MetricsProvider,
    /// The source from which the membership was loaded.
    pub membership_source: MembershipSource,
    /// The membership as loaded from the configuration files, kept even if the server then runs standalone.
    pub loaded_membership: Membership,
    /// This server's own line, if it joins without being in the membership. The line is not in any other server's
    /// config.
    pub joining: Option<ServerSpec>,
    /// The live migration from another ensemble, if one was in progress at startup.
    pub migration: Option<Migration>,
    /// The settings of this server's site. `None` unless `quorate.site.secretFile` is set.
    pub site: Option<SiteSettings>,
    /// The system properties that an Apache server would have with this configuration, with secrets redacted.
    pub properties: BTreeMap<String, String>,
    /// The unredacted text of `zoo.cfg`, for the `initial_configuration` admin command.
    pub text: String,
    /// `quorate.ensembleId`. The server rejects a data directory that belongs to a different ensemble.
    pub ensemble_id: Option<String>,
    /// The JVM flags collected at startup from the environment and from scripts such as `java.env`.
    pub flags: JvmFlags,
    /// Whether the settings name a JAAS file or a password file.
    pub has_login_files: bool,
    /// Configuration warnings, to be logged once at startup.
    pub warnings: Vec<String>,
}

/// Prints only the path, because the text of `zoo.cfg` may contain passwords.
impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Settings")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Settings {
    /// Reads and validates `zoo.cfg` at `path`, merged with the `-D` properties in `flags`.
    ///
    /// # Errors
    /// Fails on the first unreadable file or invalid setting.
    pub fn load(
        path: &Path,
        pod: Option<&PodIdentity>,
        flags: &JvmFlags,
    ) -> Result<Self, ConfigError> {
        let text = read_properties(path)?;
        let reader = Reader::new(path, &text, flags);
        reader.check_letter_case()?;
        let file_alone = Reader::new(path, &text, &JvmFlags::default());
        let is_in_config = |key: &str| file_alone.raw(key).is_some();
        // This comes first, because settings that are missing for this reason can contradict the others.
        let ignored = flags.check_ignored(is_in_config)?;
        let dynamic = match reader.text("dynamicConfigFile") {
            Some(file) => {
                let misspelt = || paths::path_syntax_error(&reader, "dynamicConfigFile");
                let file = (reader.find_file(file)).map_err(|why| {
                    misspelt().unwrap_or_else(|| reader.invalid("dynamicConfigFile", why))
                })?;
                let text = read_properties(&file)
                    .map_err(|e| misspelt().unwrap_or_else(|| dynamic_config_error(&file, e)))?;
                Some(Reader::new(&file, &text, &JvmFlags::default()))
            }
            None => None,
        };
        let built = Self::build(&reader, dynamic.as_ref(), pod);
        let mut settings = built.map_err(|e| paths::attribute_to_key(&reader, e))?;
        settings.warnings.extend(reader.check_unread_keys()?);
        settings.warnings.extend(ignored);
        (settings.text, settings.flags) = (text, flags.clone());
        let version = match &settings.mode {
            Mode::Standalone => i64::MAX,
            Mode::Ensemble { membership, .. } => membership.version,
        };
        let next = match settings.membership_source.file() {
            Some(file) => members_file::read_next(file),
            None => dynamic::read_next(path),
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
        let tick_ms = r.count("tickTime")?;
        let sessions = sessions::sessions(r, tick_ms)?;
        let site = SiteSettings::read(r, &data_dir, pod)?;
        let (members, membership_source) = read_membership(r, dynamic, site.is_some())?;
        let awaits_members = site.is_some() && members.servers.is_empty();
        let loaded_membership = members.clone();
        let multi_address = MultiAddress::read(r)?.check(r, &members)?;
        let migration = Migration::read(r, &members, &data_dir, pod)?;
        let (mode, joining) = match &migration {
            Some(_) if site.is_some() => {
                let why = "a site cannot take part in a migration; remove quorate.site.secretFile until it is complete";
                return Err(r.contradiction(why));
            }
            Some(migration) => migration.mode(members),
            None => mode(
                r,
                (members, &membership_source),
                &data_dir,
                (pod, site.as_ref()),
                &mut warnings,
            )?,
        };
        role::check(r, &mode, joining.as_ref())?;
        let in_ensemble = matches!(mode, Mode::Ensemble { .. });
        let (init_limit, sync_limit) = (
            timeouts::tick_limit(r, in_ensemble, "initLimit")?,
            timeouts::tick_limit(r, in_ensemble, "syncLimit")?,
        );
        let own_line = migration.as_ref().map(|m| &m.own).or(joining.as_ref());
        let client = client_address(r, &mode, own_line)?;
        let tls = tls::read(r)?;
        let has_secure_port = tls.as_ref().is_some_and(|t| t.secure_client.is_some());
        let logins = LoginFiles::load(r)?;
        let peer_auth = auth::read_peers(r, &logins)?;
        let auth = auth::read(r, &logins, has_secure_port)?;
        let (read_only_mode, credentials) =
            (sessions.kinds.read_only_mode, auth.credentials.clone());
        let keeper_extensions = r.boolean("quorate.keeperExtensions")?;
        Ok(Self {
            path: r.path().to_owned(),
            reconfig: reconfig(
                r,
                &mode,
                &membership_source,
                multi_address,
                migration.is_some(),
                auth.skip_acl,
            )?,
            migration,
            site,
            membership_source,
            loaded_membership,
            joining,
            proposed: None,
            data_log_dir: paths::directory(r, "dataLogDir")?.unwrap_or_else(|| data_dir.clone()),
            data_dir,
            client,
            client_port_address: r.text("clientPortAddress").map(str::to_owned),
            plain_client_port: plain_client_port(r, has_secure_port)?,
            client_backlog: backlog(r)?,
            limits: Limits::read(r, &mode)?,
            tls,
            peer_tls: tls::read_peers(r)?,
            admits_unlisted: r.boolean("quorate.admitUnlistedServers")?,
            sessions,
            node_settings: node_settings(r, &mode)?,
            suspension_limits: sessions::suspension_limits(r)?,
            auth,
            leadership_transfer: r.boolean("quorate.leadershipTransfer")?,
            early_commit: r.boolean("quorate.earlyCommit")?,
            keeper_extensions,
            tick_ms,
            init_limit,
            sync_limit,
            heartbeat_timeout_ms: timeouts::heartbeat_timeout_ms(r)?,
            snap_count: r.count("snapCount")?,
            snap_bytes: storage::snap_bytes(r)?,
            history_len: storage::history_len(r)?,
            concurrent_snapshots: to_usize(r.count("leader.maxConcurrentSnapSyncs")?),
            preallocate_bytes: storage::preallocate_bytes(r)?,
            create_data_dir: r.boolean("datadir.autocreate")?,
            create_database: r.boolean("db.autocreate")? && !awaits_members,
            enforce_capacity: r.boolean("quorate.enforceCapacity")?,
            vote_after_data_loss: r.boolean("quorate.voteAfterDataLoss")?,
            trust_log_alone: r.boolean("snapshot.trust.empty")?,
            diff_factor: storage::diff_factor(r),
            retain: storage::retention(r)?,
            quorum_listen_all: r.boolean("quorumListenOnAllIPs")?,
            multi_address,
            observer_master_port: r.port("observerMasterPort")?,
            election_connect_timeout: ms(r.count("cnxTimeout")?),
            election_handshake_timeout: handshake_timeout(r, tick_ms, sync_limit)?,
            election_bind_attempts: election_bind_attempts(r)?,
            leader_connect_delay: ms(r.count("leaderConnectDelayDuringRetryMs")?),
            runtime: RuntimeSettings::read(
                r,
                &logins,
                read_only_mode,
                keeper_extensions,
                credentials,
                peer_auth,
            )?,
            audit: audit::read(r)?,
            traces: traces::read(r)?,
            admin: monitoring::admin(r)?,
            admin_ports: super::site::admin_ports(r)?,
            metrics: monitoring::metrics(r)?,
            properties: r.properties(),
            text: String::new(),
            ensemble_id: r.text("quorate.ensembleId").map(str::to_owned),
            flags: JvmFlags::default(),
            has_login_files: logins != LoginFiles::default(),
            mode,
            warnings,
        })
    }

    /// Returns the id of the server that owns the data directory (never a migration's temporary id), or `None` in
    /// standalone mode.
    #[must_use]
    pub fn own_id(&self) -> Option<Sid> {
        match (&self.migration, &self.mode) {
            (Some(migration), _) => Some(migration.id),
            (None, Mode::Ensemble { sid, .. }) => Some(*sid),
            (None, Mode::Standalone) => None,
        }
    }

    /// Formats `clientPortListenBacklog` for display. The default backlog is shown as `-1`, Apache's value for "unset".
    #[must_use]
    pub fn client_backlog_text(&self) -> String {
        if self.client_backlog == DEFAULT_BACKLOG {
            "-1".into()
        } else {
            self.client_backlog.to_string()
        }
    }
}

/// The default listen backlog. With Apache's default of 50, clients that reconnect all at once would have to wait for
/// SYN retransmissions.
const DEFAULT_BACKLOG: u32 = 1024;

fn node_settings(r: &Reader, mode: &Mode) -> Result<NodeSettings, ConfigError> {
    let kinds = sessions::node_settings(r)?;
    if kinds.extended_types
        && matches!(mode, Mode::Ensemble { sid, .. } if sid.session_prefix() == 0xff)
    {
        let why = "Apache's servers would mistake the ephemeral znodes of this server id for TTL znodes; use an id from 1 to 254";
        return Err(r.invalid("extendedTypesEnabled", why));
    }
    Ok(kinds)
}

fn reconfig(
    r: &Reader,
    mode: &Mode,
    membership_source: &MembershipSource,
    multi_address: MultiAddress,
    migrates: bool,
    skips_acls: bool,
) -> Result<ReconfigSettings, ConfigError> {
    let members = matches!(mode, Mode::Ensemble { .. });
    // The initial config keeps version 0 unless `reconfigEnabled=true` is set explicitly and no migration is in
    // progress. Version 0 lets Apache servers without `reconfigEnabled` be members and become leader.
    Ok(ReconfigSettings {
        enabled: r.boolean_or("reconfigEnabled", members)?,
        // The operator's files always have `reconfigEnabled=true`, so it is not the owner's consent there.
        needs_super: skips_acls
            && (!r.boolean("reconfigEnabled")?
                || r.text_unchecked("quorate.operatorDigest").is_some()),
        versions_initial_config: r.boolean("reconfigEnabled")? && !migrates,
        standalone_enabled: r
            .boolean_or("standaloneEnabled", membership_source.file().is_none())?,
        multi_address: multi_address.enabled,
    })
}

/// Reads whether the plaintext client port is opened. Server lines list that port even when it is closed, so that
/// closing it needs no reconfiguration.
fn plain_client_port(r: &Reader, has_secure_port: bool) -> Result<bool, ConfigError> {
    const KEY: &str = "quorate.plainClientPort";
    let open = r.boolean(KEY)?;
    if !open && !has_secure_port {
        let why = "no client could connect; add secureClientPort=2281, or remove the line";
        return Err(r.invalid(KEY, why));
    }
    Ok(open)
}

fn election_bind_attempts(r: &Reader) -> Result<Option<u32>, ConfigError> {
    let attempts = r.count("electionPortBindRetry")?;
    Ok(u32::try_from(attempts).ok().filter(|n| *n != 0))
}

fn handshake_timeout(r: &Reader, tick_ms: u64, sync_limit: u64) -> Result<Duration, ConfigError> {
    let own = r.count_or_off("quorumCnxnTimeoutMs")?;
    let default = tick_ms.saturating_mul(sync_limit).max(1);
    Ok(ms(own.unwrap_or(default)))
}

fn backlog(r: &Reader) -> Result<u32, ConfigError> {
    // As in Java, a backlog below 1 selects the default.
    let value = r.count_or_off("clientPortListenBacklog")?;
    Ok(value.map_or(DEFAULT_BACKLOG, |n| u32::try_from(n).unwrap_or(u32::MAX)))
}

#[cfg(test)]
mod tests;
