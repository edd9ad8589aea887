//! Settings of the core. The shell (the real server or the simulator) has already validated them.

use std::collections::{BTreeMap, BTreeSet};

pub use zk_wire::Secret;
use zk_wire::membership::{Membership, Role};
use zk_wire::{EnsembleId, Sid};

/// The settings of one server.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// This server's id. In standalone mode it is 1 and is only used in session ids.
    pub sid: Sid,
    /// The members of the ensemble; `None` in standalone mode.
    pub membership: Option<Membership>,
    /// The last proposed config found at startup, if it is newer than `membership`.
    pub proposed: Option<Membership>,
    /// The role in which this server joins, if `membership` does not list it.
    ///
    /// A joining participant follows without a vote until a config includes it. As long as it may have lost
    /// transactions that it acknowledged, it votes for no candidate, even if other servers already count it as a voter.
    /// A joining observer simply observes.
    pub joining: Option<Role>,
    /// The id that other servers must have too, if they have one. `None` in a site, because each site has its own.
    pub ensemble_id: Option<EnsembleId>,
    /// `quorate.admitUnlistedServers`: whether a server gets data although it is no member and has not proved that it may join.
    pub admits_unlisted: bool,
    /// The interval in ms at which the shell exchanges statements with the servers of all sites; `None` outside a site.
    pub site_round_ms: Option<u64>,
    /// `tickTime` in ms: the unit of `initLimit`, `syncLimit` and the session expiry buckets.
    pub tick_ms: u64,
    /// `initLimit` in ticks: the timeout for a learner to connect to the leader and synchronize.
    pub init_limit: u64,
    /// `syncLimit` in ticks: the maximum silence between leader and learner.
    pub sync_limit: u64,
    /// `quorate.heartbeat.timeoutMs`: the silence after which a Quorate leader or learner is suspected to have failed.
    /// 0 disables heartbeats, so that only `sync_limit` applies.
    pub heartbeat_timeout_ms: u64,
    /// `minSessionTimeout`, ms.
    pub session_timeout_min_ms: i32,
    /// `maxSessionTimeout`, ms.
    pub session_timeout_max_ms: i32,
    /// `snapCount`: the approximate number of transactions between two snapshots.
    pub snap_count: u64,
    /// The approximate maximum of bytes logged between two snapshots.
    pub snap_bytes: u64,
    /// Limits on the recent transactions that are kept in memory to synchronize learners.
    pub history: HistoryLimits,
    /// A value that differs at each start. It staggers the members' snapshots and identifies this process to its
    /// leader.
    pub seed: u64,
    /// The secret of the session key, in case this server is the first leader of a new ensemble. Without it, no key is
    /// created, as on Apache.
    pub session_secret: Option<SessionSecret>,
    /// Authentication and authorization settings.
    pub auth: AuthSettings,
    /// Settings for local sessions and read-only mode.
    pub session_modes: SessionModes,
    /// Settings for container nodes, TTL nodes and quotas.
    pub node_settings: NodeSettings,
    /// The zxid counter at which the leader starts a new epoch, before the counter overflows.
    pub roll_over_at: u32,
    /// Whether `observerMasterPort` is set, so that observers connect to followers instead of the leader.
    pub observer_masters: bool,
    /// Whether this server takes part in leadership transfers that skip the election.
    pub transfer: bool,
    /// Whether this server takes part in early commits (`zab/leader/early_commit.rs`).
    pub early_commit: bool,
    /// Makes this server behave towards its peers like Apache ZooKeeper: it exchanges none of Quorate's extra packets
    /// about session renewals and reconnects, and as leader it answers a learner's `sync` without first confirming its
    /// leadership with a quorum. Only tests set this.
    pub like_apache: bool,
    /// Limits on client connections that are suspended while there is no leader.
    pub hold: HoldSettings,
    /// Limits on the resources that clients can consume on this server.
    pub limits: ClientLimits,
    /// Settings for dynamic reconfiguration.
    pub reconfig: ReconfigSettings,
    /// Whether the core emits [`crate::audit::AuditEntry`] events.
    pub audit: bool,
    /// Settings for ClickHouse Keeper's protocol extensions; `None` if they are disabled.
    pub keeper: Option<KeeperSettings>,
}

impl PeerConfig {
    /// The time by which a lease may outlast the timeout of its session. A standalone server needs none, because
    /// it renews its own leases at once.
    pub(crate) fn session_grace_ms(&self) -> u32 {
        match self.membership.is_some() && !self.like_apache {
            true => u32::try_from(self.tick_ms / 2).unwrap_or(u32::MAX),
            false => 0,
        }
    }
}

/// Random bytes for a new `zk_wire::tenant::SessionKey`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionSecret(pub [u8; crate::NONCE_LEN]);

/// Omits the secret.
impl std::fmt::Debug for SessionSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionSecret")
    }
}

/// The facts about this server that clients of Keeper's dialect can read below `/keeper`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeeperSettings {
    /// The length in bytes of the longest multiRead that the shell accepts.
    pub request_bytes_max: u64,
    /// This server's zone, if known. [`crate::Input::Zone`] replaces it.
    pub zone: Option<String>,
}

/// Returns the time in ms after which a busy disk that completes no operation counts as stalled: half of `syncLimit`. A
/// standalone server may have no `syncLimit`; the usual 5 ticks are assumed then.
#[must_use]
pub fn disk_stall_ms(tick_ms: u64, sync_limit: u64) -> u64 {
    tick_ms * if sync_limit == 0 { 5 } else { sync_limit } / 2
}

/// The minimum of `commitLogCount`, the number of recent transactions kept in memory.
pub const COMMITTED_LOG_LEN: usize = 500;

/// Limits on the recent transactions kept in memory. A learner that is further behind is synchronized from the log on
/// disk or from a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Maximum number of transactions (`commitLogCount`).
    pub len: usize,
    /// Maximum memory of the transactions, in bytes.
    pub bytes: usize,
    /// While this many learners receive a snapshot, observers wait for theirs (`leader.maxConcurrentSnapSyncs`).
    pub concurrent_snapshots: usize,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self {
            len: COMMITTED_LOG_LEN,
            bytes: 32 << 20,
            concurrent_snapshots: 10,
        }
    }
}

/// Settings for local sessions and read-only mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SessionModes {
    /// `localSessionsEnabled`: in an ensemble, a new session is known only to the server that created it.
    pub local: bool,
    /// `localSessionsUpgradingEnabled`: a local session that creates an ephemeral becomes global.
    pub local_upgrading: bool,
    /// `readonlymode.enabled`: reads are served without a quorum.
    pub read_only_mode: bool,
}

/// The zxid counter at which a leader starts a new epoch. The remaining zxids are a reserve in case the attempt fails.
pub const ROLL_OVER_AT: u32 = 0xffff_fff0;

/// The default of `PeerConfig::heartbeat_timeout_ms`.
pub const HEARTBEAT_TIMEOUT_MS: u64 = 2000;

/// Limits on connections that are suspended while there is no leader (`quorate.hold.*`). A connection that exceeds one
/// is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HoldSettings {
    /// Maximum time that a connection stays suspended, in ms; also capped at half of its session timeout. With 0, all
    /// connections close when the server loses its leader or quorum, as in Apache ZooKeeper.
    pub time_max_ms: u64,
    /// Whether connections wait for that long even on a server that takes part in no leader change. True if the user
    /// has set the time.
    pub waits_if_isolated: bool,
    /// Maximum number of queued requests, over all connections.
    pub requests_max: u64,
    /// Maximum bytes of queued request bodies, over all connections.
    pub bytes_max: u64,
}

impl Default for HoldSettings {
    fn default() -> Self {
        Self {
            time_max_ms: 10_000,
            waits_if_isolated: false,
            requests_max: 10_000,
            bytes_max: 64 << 20,
        }
    }
}

/// Limits on the memory that clients can consume on this server. Requests beyond a limit are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientLimits {
    /// The most bytes of replies and notifications that the core may produce while it handles one input, such as a
    /// commit that unblocks many reads. Slow clients may together keep three times as much alive.
    pub replies_bytes: u64,
    /// The other limits of flow control.
    pub flow: FlowLimits,
    /// Maximum memory of all watches on this server, in bytes.
    pub watches_bytes: u64,
    /// Maximum number of sessions, global plus local, at which this server refuses new ones.
    pub sessions: u64,
    /// Maximum size of a transaction in bytes. Invariant: a proposal and a log record of this size are accepted by
    /// every member.
    pub txn_bytes: u64,
    /// Maximum bytes of one connection's identities, which are forwarded to the leader with each of its writes.
    pub identities_bytes: u64,
    /// Maximum bytes of transactions that may wait for this server's disk.
    pub disk_backlog_bytes: u64,
    /// The estimated cost, roughly in bytes, up to which getChildren runs under the core's lock, where its result is
    /// cached. A value below the limit for other lists, such as 0, selects that limit.
    pub locked_listing_cost: u64,
    /// Limits of one multiRead.
    pub multi_read: MultiReadLimits,
}

/// The limits on requests that a server has read and not answered yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlowLimits {
    /// The budget for all requests that wait for the server.
    pub requests_bytes: u64,
    /// The send window: a connection's read requests wait while this many bytes of replies are queued for its socket.
    pub window_bytes: u64,
    /// This server's share of `globalOutstandingLimit`, from which the first request of each connection is exempt.
    pub outstanding: u64,
    /// `request_throttle_max_requests`, which has no such exemption.
    pub throttle: Option<u64>,
    /// `largeRequestThreshold` and `largeRequestMaxBytes`.
    pub large: Option<(u64, u64)>,
}

impl FlowLimits {
    /// The `window_bytes` of a server. It keeps a fast link busy while the shell's report travels to the core.
    pub const WINDOW_BYTES: u64 = 1 << 20;
}

impl Default for FlowLimits {
    /// Returns a value that limits only the window.
    fn default() -> Self {
        Self {
            requests_bytes: u64::MAX,
            window_bytes: Self::WINDOW_BYTES,
            outstanding: u64::MAX,
            throttle: None,
            large: None,
        }
    }
}

/// Beyond these limits, a whole multiRead fails with `BADARGUMENTS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MultiReadLimits {
    /// `multiRead.maxOps`: the maximum number of operations in one multiRead.
    pub ops: Option<u64>,
    /// `multiRead.maxResponseBytes`: the maximum size of the results, counting the data, and each child name plus 4
    /// bytes.
    pub bytes: Option<u64>,
}

impl ClientLimits {
    /// The highest `locked_listing_cost` that takes effect: about 13,000 short names, or 4,000 names of 200 bytes.
    pub const LOCKED_LISTING_COST_MAX: u64 = 1 << 20;
}

impl Default for ClientLimits {
    /// Returns a value that limits nothing.
    fn default() -> Self {
        Self {
            replies_bytes: u64::MAX,
            flow: FlowLimits::default(),
            watches_bytes: u64::MAX,
            sessions: u64::MAX,
            txn_bytes: u64::MAX,
            identities_bytes: u64::MAX,
            disk_backlog_bytes: u64::MAX,
            locked_listing_cost: 0,
            multi_read: MultiReadLimits::default(),
        }
    }
}

/// Settings for dynamic reconfiguration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReconfigSettings {
    /// `reconfigEnabled`. If false, every reconfig is refused and configs from other servers are ignored.
    pub enabled: bool,
    /// Whether only a superuser may reconfigure, whatever the ACL of the config node allows.
    pub needs_super: bool,
    /// Whether the first leader assigns a version to the initial config, before any reconfig. Servers without
    /// reconfiguration support cannot lead after that.
    pub versions_initial_config: bool,
    /// `standaloneEnabled`: an ensemble needs at least two voters, because a single server would run standalone.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`: a server may have several addresses. Servers without this setting cannot parse such a
    /// config.
    pub multi_address: bool,
}

impl Default for ReconfigSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            needs_super: false,
            versions_initial_config: false,
            standalone_enabled: true,
            multi_address: false,
        }
    }
}

/// Settings for container nodes, TTL nodes and quotas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeSettings {
    /// `extendedTypesEnabled`: allows TTL nodes.
    pub extended_types: bool,
    /// `znode.container.checkIntervalMs`: the interval between scans for container and TTL nodes to delete.
    pub container_check_interval_ms: u64,
    /// `znode.container.maxPerMinute`: the maximum rate at which container and TTL nodes are deleted.
    pub containers_per_minute_max: u64,
    /// `znode.container.maxNeverUsedIntervalMs`. With `None`, a container that never had a child is never deleted.
    pub container_never_used_max_ms: Option<u64>,
    /// `enforceQuota`: writes that exceed a hard quota are refused.
    pub enforce_quota: bool,
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            extended_types: false,
            container_check_interval_ms: 60_000,
            containers_per_minute_max: 10_000,
            container_never_used_max_ms: None,
            enforce_quota: false,
        }
    }
}

/// The hash function for identities of the `digest` scheme (`DigestAuthenticationProvider.digestAlg`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DigestAlgorithm {
    /// SHA-1, the default.
    #[default]
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

/// The credentials against which clients are authenticated. They can be replaced while the server runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// `DigestAuthenticationProvider.superDigest` and `quorate.operatorDigest`: the digest identities with superuser
    /// rights.
    pub super_digests: Vec<Secret>,
    /// DIGEST-MD5 users and their passwords, from the JAAS file; `None` if SASL is not configured.
    pub sasl_users: Option<BTreeMap<String, Secret>>,
}

impl Credentials {
    /// Whether the digest identity (`user:hash`) has superuser rights.
    #[must_use]
    pub fn is_super(&self, identity: &str) -> bool {
        self.super_digests.iter().any(|digest| digest.0 == identity)
    }
}

/// Settings for client authentication and ACL checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthSettings {
    /// The enabled authentication schemes: always `ip`, and optionally `digest`, `sasl`, `x509` and `ensemble`.
    pub schemes: BTreeSet<String>,
    /// The superuser digests and the SASL users.
    pub credentials: Credentials,
    /// The hash function for `digest` identities (`DigestAuthenticationProvider.digestAlg`).
    pub digest_algorithm: DigestAlgorithm,
    /// `enforce.auth.schemes`, or `sasl` for `sessionRequireClientSASLAuth`: a client must authenticate with one of
    /// these schemes before it is served. If empty, authentication is optional.
    pub enforced_schemes: BTreeSet<String>,
    /// `allowSaslFailedClients`: the connection stays open after a failed SASL negotiation.
    pub allow_sasl_failed: bool,
    /// `superUser` and `superUser.<suffix>`: the SASL names with superuser rights.
    pub super_users: BTreeSet<String>,
    /// `letAnySaslUserDoX`: an ACL entry of scheme sasl with this id matches every SASL user.
    pub any_sasl_user: Option<String>,
    /// `X509AuthenticationProvider.superUser`: the certificate subject with superuser rights.
    pub x509_super_user: Option<String>,
    /// `ensembleAuthName`: the comma-separated names that the `ensemble` authentication scheme accepts.
    pub ensemble_name: Option<String>,
    /// `skipACL=yes`: ACLs are not checked.
    pub skip_acl: bool,
    /// `enableEagerACLCheck`: the server that receives a write checks its ACLs before passing it to the leader.
    pub eager_acl_check: bool,
}

impl Default for AuthSettings {
    fn default() -> Self {
        Self {
            schemes: ["digest", "ip"].map(str::to_owned).into(),
            credentials: Credentials::default(),
            digest_algorithm: DigestAlgorithm::default(),
            enforced_schemes: BTreeSet::new(),
            allow_sasl_failed: false,
            super_users: BTreeSet::new(),
            any_sasl_user: None,
            x509_super_user: None,
            ensemble_name: None,
            skip_acl: false,
            eager_acl_check: false,
        }
    }
}
