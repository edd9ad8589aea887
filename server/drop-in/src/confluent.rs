//! Translates the environment variables of Confluent's `cp-zookeeper` image into configuration files.

use super::ContainerError;
use super::setup::Setup;
use super::variables::{Variables, variable_error};

const DATA_DIR: &str = "/var/lib/zookeeper/data";
const SERVER_ID: &str = "ZOOKEEPER_SERVER_ID";

/// Maps variable names, without the `ZOOKEEPER_` prefix, to configuration keys.
const SETTINGS: [(&str, &str); 39] = [
    ("CLIENT_PORT", "clientPort"),
    ("CLIENT_PORT_ADDRESS", "clientPortAddress"),
    ("CLIENT_PORT_UNIFICATION", "client.portUnification"),
    ("SECURE_CLIENT_PORT", "secureClientPort"),
    ("TICK_TIME", "tickTime"),
    ("INIT_LIMIT", "initLimit"),
    ("SYNC_LIMIT", "syncLimit"),
    ("GLOBAL_OUTSTANDING_LIMIT", "globalOutstandingLimit"),
    ("PRE_ALLOC_SIZE", "preAllocSize"),
    ("SNAP_COUNT", "snapCount"),
    ("TRACE_FILE", "traceFile"),
    ("MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("MIN_SESSION_TIMEOUT", "minSessionTimeout"),
    ("MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("FSYNC_WARNING_THRESHOLDMS", "fsync.warningthresholdms"),
    ("AUTOPURGE_SNAP_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("AUTOPURGE_PURGE_INTERVAL", "autopurge.purgeInterval"),
    ("SYNC_ENABLED", "syncEnabled"),
    ("ELECTION_ALG", "electionAlg"),
    ("LEADER_SERVES", "leaderServes"),
    ("CNX_TIMEOUT", "cnxTimeout"),
    ("FORCE_SYNC", "forceSync"),
    ("JUTE_MAX_BUFFER", "jute.maxbuffer"),
    ("SKIP_ACL", "skipACL"),
    ("QUORUM_LISTEN_ON_ALL_IPS", "quorumListenOnAllIPs"),
    ("CLIENT_CNXN_SOCKET", "clientCnxnSocket"),
    ("SERVER_CNXN_SOCKET", "serverCnxnSocket"),
    ("SERVER_CNXN_FACTORY", "serverCnxnFactory"),
    ("AUTH_PROVIDER_X509", "authProvider.x509"),
    ("AUTH_PROVIDER_SASL", "authProvider.sasl"),
    (
        "X509_AUTHENTICATION_PROVIDER_SUPER_USER",
        "X509AuthenticationProvider.superUser",
    ),
    ("SSL_AUTH_PROVIDER", "ssl.authProvider"),
    ("SSL_QUORUM", "sslQuorum"),
    ("ADMIN_ENABLE_SERVER", "admin.enableServer"),
    ("ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ADMIN_SERVER_PORT", "admin.serverPort"),
    ("ADMIN_IDLE_TIMEOUT", "admin.idleTimeout"),
    ("ADMIN_COMMAND_URL", "admin.commandURL"),
    ("4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
];

/// Maps variable suffixes after `ZOOKEEPER_SSL_` or `ZOOKEEPER_SSL_QUORUM_` to key suffixes after `ssl.` or
/// `ssl.quorum.`. Confluent's image misspells OCSP as `OCPS`.
const TLS_SETTINGS: [(&str, &str); 14] = [
    ("CLIENT_AUTH", "clientAuth"),
    ("KEYSTORE_LOCATION", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("KEYSTORE_TYPE", "keyStore.type"),
    ("TRUSTSTORE_LOCATION", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
    ("TRUSTSTORE_TYPE", "trustStore.type"),
    ("ENABLED_PROTOCOLS", "enabledProtocols"),
    ("CIPHER_SUITES", "ciphersuites"),
    ("CONTEXT_SUPPLIER_CLASS", "context.supplier.class"),
    ("HOSTNAME_VERIFICATION", "hostnameVerification"),
    ("CRL", "crl"),
    ("OCPS", "ocsp"),
    (
        "HANDSHAKE_DETECTION_TIMEOUT_MILLIS",
        "handshakeDetectionTimeoutMillis",
    ),
];

/// Iterates over the variables that stand for one key each, with those keys.
pub(super) fn keys() -> impl Iterator<Item = (String, String)> {
    let tables = [
        ("ZOOKEEPER_", "", &SETTINGS[..]),
        ("ZOOKEEPER_SSL_", "ssl.", &TLS_SETTINGS),
        ("ZOOKEEPER_SSL_QUORUM_", "ssl.quorum.", &TLS_SETTINGS),
    ];
    tables
        .into_iter()
        .flat_map(|(variable_prefix, key_prefix, table)| {
            let entries = table.iter();
            entries.map(move |(name, key)| {
                (
                    format!("{variable_prefix}{name}"),
                    format!("{key_prefix}{key}"),
                )
            })
        })
}

pub(super) fn setup(variables: &mut Variables) -> Result<Setup, ContainerError> {
    let servers = variables.list("ZOOKEEPER_SERVERS", ";");
    let mut setup = Setup {
        config: "/etc/kafka/zookeeper.properties".into(),
        replaces_config: true,
        data_dir: DATA_DIR.into(),
        server_id: variables.take(SERVER_ID)?,
        enforced_id_variable: (!servers.is_empty()).then_some(SERVER_ID),
        ..Setup::default()
    };
    setup.set("dataDir", DATA_DIR);
    setup.set("dataLogDir", "/var/lib/zookeeper/log");
    if !servers.is_empty() {
        if setup.server_id.is_none() {
            return Err(variable_error(
                SERVER_ID,
                "set it to this server's position in ZOOKEEPER_SERVERS",
            ));
        }
        setup.set("initLimit", 10);
        setup.set("syncLimit", 5);
    }
    for (name, key) in keys() {
        if let Some(value) = variables.take(&name)? {
            setup.set(&key, value);
        }
    }
    setup.set_log_level(variables, "ZOOKEEPER_LOG4J_ROOT_LOGLEVEL")?;
    if !setup.has("clientPort") && !setup.has("secureClientPort") {
        return Err(variable_error(
            "ZOOKEEPER_CLIENT_PORT",
            "set it, or ZOOKEEPER_SECURE_CLIENT_PORT",
        ));
    }
    let groups = variables.list("ZOOKEEPER_GROUPS", ";");
    let weights = variables.list("ZOOKEEPER_WEIGHTS", ";");
    for (kind, values) in [("server", servers), ("group", groups), ("weight", weights)] {
        for (id, value) in (1..).zip(values) {
            setup.set(&format!("{kind}.{id}"), value);
        }
    }
    Ok(setup)
}
