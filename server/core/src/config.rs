//! Settings of a member, already checked by the shell.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Sid;
use zk_wire::membership::{Membership, Role};

use crate::bugs::Bugs;

/// Settings of one member; units are in the names.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// Own id; 1 in standalone mode, where it only marks session ids.
    pub sid: Sid,
    /// The ensemble; `None` runs standalone.
    pub membership: Option<Membership>,
    /// The config that was proposed last, when it was found to be newer.
    pub proposed: Option<Membership>,
    /// `membership` does not have this server: as what it comes. Who is to get a vote follows without one
    /// until a config has it, and while it may have lost its history it supports nobody, whatever others
    /// know of it; an observer observes.
    pub joining: Option<Role>,
    /// `tickTime`, ms: the unit of the limits and of session buckets.
    pub tick_ms: u64,
    /// `initLimit`, ticks: connecting and synchronizing.
    pub init_limit: u64,
    /// `syncLimit`, ticks: silence between leader and learner.
    pub sync_limit: u64,
    /// `quorate.heartbeat.timeoutMs`: silence between leader and learner where both are ours, as far as that is
    /// less than `sync_limit`. 0: no heartbeats, and `sync_limit` alone counts.
    pub heartbeat_timeout_ms: u64,
    /// `minSessionTimeout`, ms.
    pub session_timeout_min_ms: i32,
    /// `maxSessionTimeout`, ms.
    pub session_timeout_max_ms: i32,
    /// `snapCount`: about this many transactions between snapshots.
    pub snap_count: u64,
    /// Bytes of transactions between snapshots, about.
    pub snap_bytes: u64,
    /// How much of the committed log is kept in memory for learners.
    pub history: HistoryLimits,
    /// Differs at each start. Spreads the snapshots of different members, and identifies this process to its leader.
    pub seed: u64,
    /// Who may do what.
    pub auth: AuthSettings,
    /// Local sessions and read-only mode.
    pub sessions: SessionKinds,
    /// Containers, TTL nodes, quotas.
    pub kinds: NodeKinds,
    /// Counter of the zxid from which on a new epoch is begun.
    pub roll_over_at: u32,
    /// `observerMasterPort` is set: followers serve observers, and observers follow followers.
    pub observer_masters: bool,
    /// Whether to take part in transferring the leadership without an election.
    pub transfer: bool,
    /// Behaves towards other servers like Apache's: no session packets, and no quorum round trip for their syncs.
    /// Only tests set this.
    pub like_apache: bool,
    /// What clients may leave here while there is no leader.
    pub hold: HoldSettings,
    /// What they may leave here at any time.
    pub limits: ClientLimits,
    /// Changes of the membership while it runs.
    pub reconfig: ReconfigSettings,
    /// Whether [`crate::audit::Audited`] is reported.
    pub audit: bool,
    /// Known mistakes to make; none outside of the simulator.
    pub bugs: Bugs,
}

/// A disk that completes no operation for this long is stalled, ms: half of `syncLimit`. A standalone
/// server needs no `syncLimit`, and takes the usual 5 ticks then.
#[must_use]
pub fn disk_stall_ms(tick_ms: u64, sync_limit: u64) -> u64 {
    tick_ms * if sync_limit == 0 { 5 } else { sync_limit } / 2
}

/// The least that can be asked for of applied transactions in memory (`commitLogCount`).
pub const COMMITTED_LOG_LEN: usize = 500;

/// How much of the committed log is kept in memory: who lacks more gets it from the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryLimits {
    /// Transactions (`commitLogCount`).
    pub len: usize,
    /// The memory that they take, bytes.
    pub bytes: usize,
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self {
            len: COMMITTED_LOG_LEN,
            bytes: 32 << 20,
        }
    }
}

/// Sessions beyond the ordinary ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SessionKinds {
    /// `localSessionsEnabled`: new sessions of an ensemble are known to their server only.
    pub local: bool,
    /// `localSessionsUpgradingEnabled`: a local session that creates an ephemeral becomes global.
    pub local_upgrading: bool,
    /// `readonlymode.enabled`: reads are served without a quorum.
    pub read_only_mode: bool,
}

/// Where a new epoch is begun: the last zxids of one are left for an attempt that fails.
pub const ROLL_OVER_AT: u32 = 0xffff_fff0;

/// `heartbeat_timeout_ms` where nobody says otherwise.
pub const HEARTBEAT_TIMEOUT_MS: u64 = 2000;

/// Bounds of what is held for clients while there is no leader; past them a connection closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HoldSettings {
    /// Longest time without a leader, ms; also at most half of the session's time-out. 0: every
    /// connection closes when a role ends, as with Apache.
    pub time_max_ms: u64,
    /// Requests of all connections together.
    pub requests_max: u64,
    /// Bytes of their bodies together.
    pub bytes_max: u64,
}

impl Default for HoldSettings {
    fn default() -> Self {
        Self {
            time_max_ms: 10_000,
            requests_max: 10_000,
            bytes_max: 64 << 20,
        }
    }
}

/// What clients may leave in the memory of this server; what is beyond is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientLimits {
    /// Bytes of the answers that one input may give: a connection whose answer is beyond them closes.
    pub replies_bytes: u64,
    /// Bytes that the watches of its connections take together.
    pub watches_bytes: u64,
    /// Sessions that it knows, those of the whole ensemble, before it takes no new one.
    pub sessions: u64,
    /// Bytes of one transaction. Invariant: every member accepts a proposal of this size, and the log a record.
    pub txn_bytes: u64,
    /// Bytes of the identities of one connection, which are forwarded with each of its writes.
    pub identities_bytes: u64,
    /// Bytes of transactions that may wait for this server's disk.
    pub disk_backlog_bytes: u64,
    /// Limits of one multiRead.
    pub multi_read: MultiReadLimits,
}

/// Beyond these limits, a whole multiRead fails with `BADARGUMENTS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MultiReadLimits {
    /// `multiRead.maxOps`.
    pub ops: Option<u64>,
    /// `multiRead.maxResponseBytes`: the data, and each name with 4 bytes more.
    pub bytes: Option<u64>,
}

impl Default for ClientLimits {
    /// None.
    fn default() -> Self {
        Self {
            replies_bytes: u64::MAX,
            watches_bytes: u64::MAX,
            sessions: u64::MAX,
            txn_bytes: u64::MAX,
            identities_bytes: u64::MAX,
            disk_backlog_bytes: u64::MAX,
            multi_read: MultiReadLimits::default(),
        }
    }
}

/// What reconfig may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReconfigSettings {
    /// `reconfigEnabled`: without it every reconfig is refused, and no config is taken from others.
    pub enabled: bool,
    /// Whether the first leader gives the config a version of its own, before any reconfig. Servers
    /// that do not know reconfigurations could not lead from then on.
    pub first_version: bool,
    /// `standaloneEnabled`: an ensemble has two voters at least, since one server is no ensemble.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`: a server may have several addresses, which servers without this cannot read.
    pub several_addresses: bool,
}

impl Default for ReconfigSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            first_version: false,
            standalone_enabled: true,
            several_addresses: false,
        }
    }
}

/// Nodes beyond the ordinary ones, and quotas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeKinds {
    /// `extendedTypesEnabled`: TTL nodes.
    pub extended_types: bool,
    /// `znode.container.checkIntervalMs`.
    pub container_check_interval_ms: u64,
    /// `znode.container.maxPerMinute`: rate of deleting containers and TTL nodes.
    pub containers_per_minute_max: u64,
    /// `znode.container.maxNeverUsedIntervalMs`; `None`: a container without a child ever is kept.
    pub container_never_used_max_ms: Option<u64>,
    /// `enforceQuota`: hard quotas refuse.
    pub enforce_quota: bool,
}

impl Default for NodeKinds {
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

/// Hash of digest identities (`DigestAuthenticationProvider.digestAlg`).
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

/// A password, or the hash of one, that no log shows.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

/// What clients are judged by when they say who they are, as far as it may change while a server runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Credentials {
    /// `DigestAuthenticationProvider.superDigest` and `quorate.operatorDigest`: the digest identities
    /// that are super.
    pub super_digests: Vec<Secret>,
    /// DIGEST-MD5 users and their passwords, from the JAAS file; `None`: SASL is not configured.
    pub sasl_users: Option<BTreeMap<String, Secret>>,
}

impl Credentials {
    /// Whether a digest identity, `user:hash`, is super.
    #[must_use]
    pub fn is_super(&self, identity: &str) -> bool {
        self.super_digests.iter().any(|digest| digest.0 == identity)
    }
}

/// Who clients can be, and which checks they meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthSettings {
    /// Schemes with a provider: `ip`, and those of digest, sasl, x509, ensemble that are enabled.
    pub schemes: BTreeSet<String>,
    /// Digests of super, and the users of SASL.
    pub credentials: Credentials,
    /// `DigestAuthenticationProvider.digestAlg`.
    pub digest_algorithm: DigestAlgorithm,
    /// `enforce.auth.schemes`, or `sasl` for `sessionRequireClientSASLAuth`: a client without an
    /// identity of one of these gets no further; empty: nothing is enforced.
    pub enforced_schemes: BTreeSet<String>,
    /// `allowSaslFailedClients`: a failed negotiation leaves the connection open.
    pub allow_sasl_failed: bool,
    /// `superUser` and `superUser.<suffix>`: SASL names that are super.
    pub super_users: BTreeSet<String>,
    /// `letAnySaslUserDoX`: an ACL entry of scheme sasl with this id matches every SASL user.
    pub any_sasl_user: Option<String>,
    /// `X509AuthenticationProvider.superUser`: the subject that is super.
    pub x509_super_user: Option<String>,
    /// `ensembleAuthName`: comma-separated names that scheme `ensemble` takes.
    pub ensemble_name: Option<String>,
    /// `skipACL=yes`: ACLs are not checked.
    pub skip_acl: bool,
    /// `enableEagerACLCheck`: writes are checked where they come in, before they are proposed.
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
