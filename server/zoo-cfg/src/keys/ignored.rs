//! The keys of Apache ZooKeeper that have no effect in Quorate.

use super::declaration::Scope::{Bare, Both, Field, Prefixed};
use super::declaration::{Key, not_applicable, not_configurable, rejected};

const JAVA: &str = "specific to the JVM";
const WATCHES: &str = "watches are stored differently";
const THREADS: &str = "threads and queues of the Java server";
const TESTS: &str = "for Apache's own tests";
const UNREAD: &str = "Apache ZooKeeper does not read it either";
const ELECTION: &str = "elections have their own timing";
const FLUSHES: &str = "writes that arrive during a flush share the next one";
const ALWAYS: &str = "always on";
const KERBEROS: &str = "specific to Java's Kerberos library";
const LOG: &str = "the log goes to standard error";
const CACHES: &str = "there is no such cache";
const MESSAGES: &str = "use log level `debug`";
const PATH_STATS: &str = "see the metrics per namespace";
const RECONNECT: &str = "observers reconnect as quickly as followers";
const SYNC_ENABLED: &str = "observers always write log and snapshots";
const SUPPLIER: &str =
    "no Java class can supply keys or check certificates; use the key store and the trust store";
const REVOCATION: &str = "OCSP responders are not asked, but ssl.crl checks revocation lists";

pub(super) const IGNORED: &[Key] = &[
    not_applicable(
        "admin.httpVersion",
        Prefixed,
        "the admin port speaks HTTP/1.1",
    ),
    not_applicable("audit.impl.class", Prefixed, JAVA),
    not_applicable("bitHashCacheSize", Prefixed, WATCHES),
    not_applicable("commitProcessor.maxCommitBatchSize", Prefixed, THREADS),
    not_applicable("commitProcessor.maxReadBatchSize", Prefixed, THREADS),
    not_applicable("commitProcessor.numWorkerThreads", Prefixed, THREADS),
    not_applicable("commitProcessor.shutdownTimeout", Prefixed, THREADS),
    not_applicable("controllerPort", Prefixed, TESTS),
    not_applicable("electionPort", Prefixed, UNREAD),
    not_applicable("fastleader.maxNotificationInterval", Prefixed, ELECTION),
    not_applicable("fastleader.minNotificationInterval", Prefixed, ELECTION),
    not_applicable("flushDelay", Prefixed, FLUSHES),
    not_applicable("follower.nodelay", Bare, ALWAYS),
    not_applicable(
        "follower.skipLearnerRequestToNextProcessor",
        Prefixed,
        THREADS,
    ),
    not_applicable(
        "forceSync",
        Prefixed,
        "acknowledged writes are always on disk",
    ),
    not_applicable(
        "forward_learner_requests_to_commit_processor_disabled",
        Prefixed,
        THREADS,
    ),
    not_applicable("intBufferStartingSizeBytes", Prefixed, THREADS),
    not_applicable(
        "IPAuthenticationProvider.usexforwardedfor",
        Prefixed,
        "the admin port does not trust this header",
    ),
    not_applicable("jaasLoginRenew", Prefixed, UNREAD),
    not_applicable("jmx.log4j.disable", Prefixed, JAVA),
    not_applicable("jvm.pause.info-threshold.ms", Field, JAVA),
    not_applicable("jvm.pause.monitor", Field, JAVA),
    not_applicable("jvm.pause.sleep.time.ms", Field, JAVA),
    not_applicable("jvm.pause.warn-threshold.ms", Field, JAVA),
    not_applicable("kerberos.canonicalizeHostNames", Prefixed, KERBEROS),
    not_applicable("kerberos.minReLoginTimeMs", Prefixed, KERBEROS),
    not_applicable("kerberos.shutdownTimeoutMs", Prefixed, KERBEROS),
    not_applicable("kinit", Prefixed, KERBEROS),
    not_applicable(
        "leader.ackLoggingFrequency",
        Prefixed,
        "every acknowledgement is measured",
    ),
    not_applicable("leader.closeSocketAsync", Both, THREADS),
    not_applicable(
        "leader.maxConcurrentDiffSyncs",
        Prefixed,
        "servers are synchronized differently",
    ),
    not_applicable("leader.nodelay", Bare, ALWAYS),
    not_applicable("learner.asyncSending", Both, THREADS),
    not_applicable("learner.closeSocketAsync", Both, THREADS),
    not_applicable("log.dir", Prefixed, LOG),
    not_applicable("log.file", Prefixed, LOG),
    not_applicable("maxBatchSize", Prefixed, FLUSHES),
    not_applicable("maxGetChildrenResponseCacheSize", Prefixed, CACHES),
    not_applicable("maxInProcessingDeadWatchers", Prefixed, WATCHES),
    not_applicable("maxResponseCacheSize", Prefixed, CACHES),
    not_applicable("maxWriteQueuePollTime", Prefixed, FLUSHES),
    not_applicable("messageTracker.BufferSize", Prefixed, MESSAGES),
    not_applicable("messageTracker.Enabled", Prefixed, MESSAGES),
    not_applicable("metricsProvider.exportJvmInfo", Field, JAVA),
    not_applicable("metricsProvider.maxQueueSize", Field, THREADS),
    not_applicable("metricsProvider.numWorkerThreads", Field, THREADS),
    not_applicable("metricsProvider.workerShutdownTimeoutMs", Field, THREADS),
    not_applicable("netty.advancedFlowControl.enabled", Prefixed, ALWAYS),
    not_applicable(
        "netty.server.earlyDropSecureConnectionHandshakes",
        Prefixed,
        THREADS,
    ),
    not_applicable("nio.directBufferBytes", Prefixed, THREADS),
    not_applicable("nio.numSelectorThreads", Prefixed, THREADS),
    not_applicable("nio.numWorkerThreads", Prefixed, THREADS),
    not_applicable("nio.shutdownTimeout", Prefixed, THREADS),
    not_applicable(
        "observerMaster.sizeLimit",
        Prefixed,
        "an observer master buffers no proposals for observers that connect later",
    ),
    not_applicable("pathStats.delay", Prefixed, PATH_STATS),
    not_applicable("pathStats.enabled", Prefixed, PATH_STATS),
    not_applicable("pathStats.initialDelay", Prefixed, PATH_STATS),
    not_applicable("pathStats.maxDepth", Prefixed, PATH_STATS),
    not_applicable("pathStats.sampleRate", Prefixed, PATH_STATS),
    not_applicable("pathStats.slotCapacity", Prefixed, PATH_STATS),
    not_applicable("pathStats.slotDuration", Prefixed, PATH_STATS),
    not_applicable("pathStats.topPathMax", Prefixed, PATH_STATS),
    not_applicable("quorum.auth.learner.loginContext", Field, UNREAD),
    not_applicable("quorum.auth.server.loginContext", Field, UNREAD),
    not_applicable("quorum.cnxn.threads.size", Field, THREADS),
    not_applicable(
        "request_throttle_stall_time",
        Prefixed,
        "waiting requests continue as soon as possible",
    ),
    not_applicable("request_throttler.shutdownTimeout", Prefixed, THREADS),
    not_applicable("requireClientAuthScheme", Prefixed, UNREAD),
    not_applicable("requireKerberosConfig", Prefixed, KERBEROS),
    not_applicable("root.logger", Prefixed, "use `quorate.log.level`"),
    not_applicable("server.realm", Prefixed, KERBEROS),
    not_applicable(
        "serverCnxnFactory",
        Prefixed,
        "one implementation handles plaintext and TLS",
    ),
    not_applicable(
        "ssl.handshakeDetectionTimeoutMillis",
        Prefixed,
        "`nio.sessionlessCnxnTimeout` limits the wait for a client's first byte",
    ),
    not_applicable("ssl.quorum.sslProvider", Prefixed, JAVA),
    not_applicable("ssl.sslProvider", Prefixed, JAVA),
    not_applicable("tcpKeepAlive", Prefixed, ALWAYS),
    not_applicable("test.allowDiscontinuousProposals", Prefixed, TESTS),
    not_applicable("testingonly.initialZxid", Prefixed, TESTS),
    not_applicable("watchManagerName", Prefixed, WATCHES),
    not_applicable("watcherCleanIntervalInSeconds", Prefixed, WATCHES),
    not_applicable("watcherCleanThreadsNum", Prefixed, WATCHES),
    not_applicable("watcherCleanThreshold", Prefixed, WATCHES),
    not_configurable(
        "closeSessionTxn.enabled",
        Prefixed,
        "true",
        "the transaction has the paths unless they are too many",
    )
    .doc(
        "the transaction always lists the session's ephemeral znodes, \
         unless there are more than 10,000",
    ),
    not_configurable(
        "connectToLearnerMasterLimit",
        Field,
        "",
        "a learner stops trying to connect after some 3 s and begins a new election",
    ),
    not_configurable(
        "digest.enabled",
        Prefixed,
        "true",
        "digests are always written and compared",
    ),
    not_configurable(
        "emulate353TTLNodes",
        Prefixed,
        "false",
        "the format of one early release; create these znodes again with Apache's server first",
    )
    .doc("not supported. Recreate TTL znodes of ZooKeeper 3.5.3 before you migrate"),
    not_configurable(
        "forceSnapshotSync",
        Prefixed,
        "false",
        "to get the same, empty the data directory of the learner",
    )
    .doc("empty the data directory of the server instead"),
    not_configurable(
        "leader.maxTimeToWaitForEpoch",
        Prefixed,
        "-1",
        "the leader waits 5 s, doubled after each failed attempt, and at most initLimit",
    ),
    not_configurable(
        "leaderServes",
        Prefixed,
        "yes",
        "every leader serves clients; client connections stay open when the leader changes",
    ),
    not_configurable("observer.election.DelayMs", Prefixed, "200", RECONNECT),
    not_configurable("observer.reconnectDelayMs", Prefixed, "0", RECONNECT),
    not_configurable("observer.syncEnabled", Prefixed, "true", SYNC_ENABLED),
    not_configurable("oraclePath", Field, "", "the oracle is not supported"),
    not_configurable(
        "serializeLastProcessedZxid.enabled",
        Prefixed,
        "true",
        "snapshots always end with the zxid",
    ),
    not_configurable(
        "snapshot.compression.method",
        Prefixed,
        "",
        "compressed snapshots can be read, but not written",
    ),
    not_configurable("syncEnabled", Field, "true", SYNC_ENABLED),
    not_configurable(
        "txnLogSizeLimitInKb",
        Prefixed,
        "-1",
        "a new log file begins with each snapshot",
    )
    .doc("a new log file starts with each snapshot. Use `snapSizeLimitInKb`"),
    rejected("ssl.context.supplier.class", Prefixed, SUPPLIER),
    rejected("ssl.ocsp", Prefixed, REVOCATION),
    rejected("ssl.quorum.context.supplier.class", Prefixed, SUPPLIER),
    rejected("ssl.quorum.ocsp", Prefixed, REVOCATION),
];
