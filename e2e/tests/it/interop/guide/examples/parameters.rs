//! Example configurations with the keys and values of Apache's administrator's guide, chapter by chapter.

use super::Outcome::{Ends, Serves};
use super::ProbeQuery::{Log, Page, Word};
use super::{ConfigExample, FOR_JAVA, example, member};

pub(super) const EXAMPLES: &[ConfigExample] = &[
    ConfigExample {
        answers: &[
            (Word("conf"), "maxClientCnxns=70"),
            (Word("conf"), "minSessionTimeout=5000"),
            (Word("conf"), "maxSessionTimeout=50000"),
            (Word("conf"), "/logs/version-2"),
        ],
        warnings: (
            &[],
            &[
                "snapshot.compression.method=gz: ignored",
                ": no effect in Quorate, ignored",
            ],
        ),
        ..example(
            "zookeeperAdmin, advanced configuration",
            Serves,
            "tickTime=2000\ndataDir=/data\ndataLogDir=/logs\nclientPort=2181\nclientPortAddress=localhost\n\
             4lw.commands.whitelist=*\n\
             globalOutstandingLimit=1000\npreAllocSize=65536\nsnapCount=100000\ncommitLogCount=500\n\
             snapSizeLimitInKb=4194304\nmaxCnxns=0\nmaxClientCnxns=70\nminSessionTimeout=5000\n\
             maxSessionTimeout=50000\nfsync.warningthresholdms=1000\nmaxResponseCacheSize=400\n\
             maxGetChildrenResponseCacheSize=400\nautopurge.snapRetainCount=3\nautopurge.purgeInterval=0\n\
             fastleader.minNotificationInterval=200\nfastleader.maxNotificationInterval=60000\n\
             clientPortListenBacklog=50\nflushDelay=0\nmaxBatchSize=1000\nenforceQuota=true\n\
             snapshot.compression.method=gz\nsnapshot.trust.empty=false\n\
             largeRequestMaxBytes=104857600\nlargeRequestThreshold=-1\nlearner.closeSocketAsync=false\n\
             leader.closeSocketAsync=false\nlearner.asyncSending=false\n\
             forward_learner_requests_to_commit_processor_disabled=false\n\
             serializeLastProcessedZxid.enabled=true\n",
        )
    },
    ConfigExample {
        flags: &[
            "zookeeper.4lw.commands.whitelist=ruok",
            "zookeeper.globalOutstandingLimit=1000",
            "zookeeper.preAllocSize=65536",
            "zookeeper.snapCount=100000",
            "zookeeper.commitLogCount=500",
            "zookeeper.snapSizeLimitInKb=4194304",
            "zookeeper.txnLogSizeLimitInKb=131072",
            "zookeeper.maxCnxns=0",
            "zookeeper.extendedTypesEnabled=true",
            "zookeeper.emulate353TTLNodes=false",
            "zookeeper.watchManagerName=org.apache.zookeeper.server.watch.WatchManagerOptimized",
            "zookeeper.watcherCleanThreadsNum=2",
            "zookeeper.watcherCleanThreshold=1000",
            "zookeeper.watcherCleanIntervalInSeconds=600",
            "zookeeper.maxInProcessingDeadWatchers=1000000",
            "zookeeper.bitHashCacheSize=10",
            "zookeeper.connection_throttle_tokens=0",
            "zookeeper.connection_throttle_fill_time=1",
            "zookeeper.connection_throttle_fill_count=1",
            "zookeeper.connection_throttle_freeze_time=-1",
            "zookeeper.connection_throttle_drop_increase=0.02",
            "zookeeper.connection_throttle_drop_decrease=0.002",
            "zookeeper.connection_throttle_decrease_ratio=0",
            "zookeeper.connection_throttle_weight_enabled=false",
            "zookeeper.connection_throttle_global_session_weight=3",
            "zookeeper.connection_throttle_local_session_weight=1",
            "zookeeper.connection_throttle_renew_session_weight=2",
            "zookeeper.request_throttle_max_requests=0",
            "zookeeper.request_throttle_stall_time=100",
            "zookeeper.request_throttle_drop_stale=true",
            "zookeeper.request_stale_latency_check=false",
            "zookeeper.request_stale_connection_check=true",
            "zookeeper.request_throttler.shutdownTimeout=10000",
            "zookeeper.throttled_op_wait_time=0",
            "zookeeper.netty.advancedFlowControl.enabled=false",
            "zookeeper.netty.server.outstandingHandshake.limit=250",
            "zookeeper.netty.server.earlyDropSecureConnectionHandshakes=false",
            "zookeeper.enableEagerACLCheck=false",
            "zookeeper.leader.maxConcurrentSnapSyncs=10",
            "zookeeper.leader.maxConcurrentDiffSyncs=100",
            "zookeeper.digest.enabled=true",
            "zookeeper.snapshot.compression.method=snappy",
            "zookeeper.nio.numSelectorThreads=1",
            "zookeeper.nio.numWorkerThreads=2",
            "zookeeper.commitProcessor.numWorkerThreads=2",
            "zookeeper.commitProcessor.maxReadBatchSize=-1",
            "zookeeper.commitProcessor.maxCommitBatchSize=1",
            "znode.container.checkIntervalMs=60000",
            "znode.container.maxPerMinute=10000",
            "znode.container.maxNeverUsedIntervalMs=0",
            "zookeeper.messageTracker.BufferSize=10",
            "zookeeper.messageTracker.Enabled=false",
        ],
        answers: &[(Word("ruok"), "imok")],
        warnings: (
            &[],
            &[
                "snapshot.compression.method=snappy: ignored",
                "txnLogSizeLimitInKb=131072: ignored",
                ": no effect in Quorate, ignored",
            ],
        ),
        ..example(
            "zookeeperAdmin, advanced configuration, performance tuning and debugging: system properties",
            Serves,
            "dataDir=/data\nclientPort=2181\n",
        )
    },
    ConfigExample {
        warnings: (
            &[],
            &[
                "connectToLearnerMasterLimit=5: ignored",
                "write leader.maxTimeToWaitForEpoch",
                ": no effect in Quorate, ignored",
            ],
        ),
        ..member(
            "zookeeperAdmin, cluster options",
            "tickTime=2000\ndataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nelectionAlg=3\n\
         maxTimeToWaitForEpoch=2000\nconnectToLearnerMasterLimit=5\nleaderServes=yes\ncnxTimeout=5000\n\
         quorumCnxnTimeoutMs=-1\nstandaloneEnabled=true\nreconfigEnabled=false\ntcpKeepAlive=true\n\
         clientTcpKeepAlive=true\nobserver.reconnectDelayMs=0\nobserver.election.DelayMs=200\n\
         localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\nquorumListenOnAllIPs=true\n\
         server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n",
        )
    },
    ConfigExample {
        answers: &[
            (Word("ruok"), "imok"),
            (Word("isro"), "rw"),
            (Word("srvr"), "Mode: standalone"),
            (
                Word("mntr"),
                "mntr is not executed because it is not in the whitelist.",
            ),
        ],
        ..example(
            "zookeeperAdmin, 4lw.commands.whitelist",
            Serves,
            "dataDir=/data\nclientPort=2181\n4lw.commands.whitelist=stat, ruok, conf, isro\n",
        )
    },
    ConfigExample {
        flags: &["readonlymode.enabled=true"],
        answers: &[
            (Word("isro"), "rw"),
            (
                Word("ruok"),
                "ruok is not executed because it is not in the whitelist.",
            ),
        ],
        ..example(
            "zookeeperAdmin, Read Only Mode Server",
            Serves,
            "dataDir=/data\nclientPort=2181\n",
        )
    },
    ConfigExample {
        flags: &[
            "zookeeper.superUser.1=admin",
            "zookeeper.ensembleAuthName=one,two",
        ],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authentication options",
            Serves,
            "dataDir=/data\nclientPort=2181\nDigestAuthenticationProvider.enabled=true\n\
             DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n\
             DigestAuthenticationProvider.digestAlg=SHA1\n\
             X509AuthenticationProvider.superUser=CN=admin\n\
             IPAuthenticationProvider.usexforwardedfor=false\n\
             enforce.auth.enabled=true\nenforce.auth.schemes=digest,ip\n",
        )
    },
    example(
        "zookeeperAdmin, enforce.auth.schemes without the provider",
        Ends(Some(2)),
        "dataDir=/data\nclientPort=2181\nenforce.auth.enabled=true\nenforce.auth.schemes=sasl\n",
    ),
    ConfigExample {
        files: &[(
            "/path/to/jaas.conf",
            "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
             user_super=\"adminsecret\"\n  user_bob=\"bobsecret\";\n};\n",
        )],
        flags: &["java.security.auth.login.config=/path/to/jaas.conf"],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, authProvider: SASL",
            Serves,
            "dataDir=/data\nclientPort=2181\n\
             authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
             sessionRequireClientSASLAuth=true\nkerberos.removeHostFromPrincipal=false\n\
             kerberos.removeRealmFromPrincipal=false\nkerberos.canonicalizeHostNames=false\n",
        )
    },
    ConfigExample {
        flags: &["jute.maxbuffer=1048575"],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, unsafe options",
            Serves,
            "dataDir=/data\nclientPort=2181\nforceSync=yes\njute.maxbuffer.extrasize=1048575\nskipACL=yes\n\
             quorumListenOnAllIPs=true\n",
        )
    },
    ConfigExample {
        flags: &["zookeeper.db.autocreate=false"],
        ..member(
            "zookeeperAdmin, enabling db existence validation",
            "dataDir=/data\nclientPort=2181\ninitLimit=5\nsyncLimit=2\n\
             server.1=zoo1:2888:3888\nserver.2=zoo2:2888:3888\nserver.3=zoo3:2888:3888\n",
        )
    },
    ConfigExample {
        answers: &[(Page("admin.serverPort", "/orders/ruok"), " 200 ")],
        ..example(
            "zookeeperAdmin, AdminServer configuration",
            Serves,
            "dataDir=/data\nclientPort=2181\nadmin.enableServer=true\nadmin.serverAddress=0.0.0.0\n\
             admin.idleTimeout=30000\nadmin.commandURL=/orders\nadmin.rateLimiterIntervalInMS=300000\n\
             admin.snapshot.enabled=true\nadmin.restore.enabled=true\nadmin.needClientAuth=false\n\
             admin.portUnification=false\nadmin.forceHttps=false\n",
        )
    },
    ConfigExample {
        answers: &[(
            Page("metricsProvider.httpPort", "/metrics"),
            "\nznode_count",
        )],
        warnings: FOR_JAVA,
        ..example(
            "conf/zoo_sample.cfg, its metrics provider switched on",
            Serves,
            "dataDir=/data\nclientPort=2181\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpHost=0.0.0.0\nmetricsProvider.httpPort=7000\n\
             metricsProvider.exportJvmInfo=true\n",
        )
    },
    ConfigExample {
        answers: &[(
            Page("metricsProvider.httpPort", "/metrics"),
            "\nznode_count",
        )],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAdmin, metrics providers",
            Serves,
            "dataDir=/data\nclientPort=2181\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpPort=7000\nmetricsProvider.exportJvmInfo=false\n\
             metricsProvider.numWorkerThreads=1\nmetricsProvider.maxQueueSize=1000000\n\
             metricsProvider.workerShutdownTimeoutMs=1000\n",
        )
    },
    ConfigExample {
        answers: &[(Log, "operation=serverStart")],
        warnings: FOR_JAVA,
        ..example(
            "zookeeperAuditLogs",
            Serves,
            "dataDir=/data\nclientPort=2181\naudit.enable=true\n\
             audit.impl.class=org.apache.zookeeper.audit.Slf4jAuditLogger\n",
        )
    },
];
