//! Collects `zoo.cfg` keys and Java properties from the places where charts and operators put them.
//!
//! Config files, JVM flags and scripts that write `zoo.cfg` all contain `key=value`, so one scanner reads them all.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Container;
use kube::ResourceExt;
use quorate_crd::normalize_key;

use crate::settings::{JAAS, is_known};
use crate::{Installation, pod_spec, server_container};

/// Maps environment variables of the Bitnami and official ZooKeeper images to setting keys.
const VARIABLES: [(&str, &str); 19] = [
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
    ("ZOO_AUTOPURGE_INTERVAL", "autopurge.purgeInterval"),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval"),
    ("ZOO_AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount"),
    ("ZOO_DATA_DIR", "dataDir"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir"),
    ("ZOO_ENABLE_AUTH", JAAS),
    ("ZOO_ENABLE_QUORUM_AUTH", "quorum.auth.enableSasl"),
    ("ZOO_INIT_LIMIT", "initLimit"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("ZOO_MAX_CNXNS", "maxCnxns"),
    ("ZOO_MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("ZOO_MIN_SESSION_TIMEOUT", "minSessionTimeout"),
    ("ZOO_PORT_NUMBER", "clientPort"),
    ("ZOO_SYNC_LIMIT", "syncLimit"),
    ("ZOO_TICK_TIME", "tickTime"),
    ("ZOO_TLS_CLIENT_ENABLE", "secureClientPort"),
    ("ZOO_TLS_QUORUM_ENABLE", "sslQuorum"),
];

/// The `jute.maxbuffer` that Pulsar's start script passes to the JVM.
const PULSAR_MAX_BUFFER: &str = "10485760";

/// Maximum number of shell variables that are expanded in one script.
const LITERALS_MAX: usize = 64;
/// Maximum length of a shell variable's value that is expanded.
const LITERAL_LEN_MAX: usize = 128;

type Values = BTreeMap<String, String>;

/// Returns the names of the ConfigMaps that the ZooKeeper container mounts.
pub(crate) fn mounted(set: &StatefulSet) -> impl Iterator<Item = &str> {
    let mounts = server_container(set).and_then(|c| c.volume_mounts.as_ref());
    let volumes = pod_spec(set).and_then(|pod| pod.volumes.as_ref());
    volumes.into_iter().flatten().filter_map(move |volume| {
        mounts?.iter().find(|mount| mount.name == volume.name)?;
        Some(volume.config_map.as_ref()?.name.as_str())
    })
}

fn insert(values: &mut Values, key: &str, value: &str) {
    let (key, value) = (normalize_key(key.trim()), value.trim());
    // Apache skips ACL checks only for `skipACL=yes`; any other value, even `true`, means no.
    let value = if key == "skipACL" && value != "yes" {
        "no"
    } else {
        value
    };
    if is_known(key) && !value.is_empty() {
        values.insert(key.to_owned(), value.to_owned());
    }
}

/// Replaces `${NAME}` in a script by the literal that the script assigns to that variable.
fn expand(script: &str) -> String {
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let words = script
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let assignments = words.filter_map(|word| word.split_once('='));
    let literals = assignments
        .filter(|(_, value)| value.len() <= LITERAL_LEN_MAX && value.chars().all(is_literal));
    literals
        .take(LITERALS_MAX)
        .fold(script.to_owned(), |script, (name, value)| {
            script.replace(&format!("${{{name}}}"), value)
        })
}

/// Adds the known settings in `text` to `values`. The text may be a properties file, a script or a list of JVM flags.
fn scan(values: &mut Values, text: &str) {
    let lines = text
        .lines()
        .map(|line| line.trim_matches(['\u{feff}', ' ', '\t']));
    for line in lines.filter(|line| !line.starts_with(['#', '!'])) {
        for part in line.split(['"', '\'', '\\']) {
            // If this text is a single `key=value`, the value may contain spaces, as a list does. Otherwise treat each
            // whitespace-separated word as a possible `key=value`.
            match part.split_once('=') {
                Some((key, value))
                    if is_known(normalize_key(key.trim())) && !value.contains('=') =>
                {
                    insert(values, key, value);
                }
                _ => {
                    for (key, value) in part.split_whitespace().filter_map(|w| w.split_once('=')) {
                        insert(values, key.trim_start_matches("-D"), value);
                    }
                }
            }
        }
    }
}

impl Installation {
    fn config_map(&self, name: &str) -> impl Iterator<Item = (&String, &String)> {
        let found = self.config_maps.iter().find(|map| map.name_any() == name);
        found
            .and_then(|map| map.data.as_ref())
            .into_iter()
            .flatten()
    }

    fn environment(&self, container: &Container) -> Values {
        let mut variables = Values::new();
        for source in container.env_from.iter().flatten() {
            let prefix = source.prefix.as_deref().unwrap_or_default();
            let maps = source.config_map_ref.iter();
            let entries = maps.flat_map(|map| self.config_map(&map.name));
            variables.extend(entries.map(|(key, value)| (format!("{prefix}{key}"), value.clone())));
        }
        for variable in container.env.iter().flatten() {
            let referenced = || {
                let source = variable.value_from.as_ref()?.config_map_key_ref.as_ref()?;
                let mut entries = self.config_map(&source.name);
                Some(entries.find(|(key, _)| **key == source.key)?.1)
            };
            if let Some(value) = variable.value.as_ref().or_else(referenced) {
                variables.insert(variable.name.clone(), value.clone());
            }
        }
        variables
    }

    /// Collects the known settings. Later sources override earlier ones: mounted files, command line, environment, and
    /// the running server's `conf` output.
    pub(crate) fn values(&self) -> Values {
        let mut values = Values::new();
        if let Some(container) = server_container(&self.set) {
            for (_, file) in mounted(&self.set).flat_map(|name| self.config_map(name)) {
                scan(&mut values, file);
            }
            for word in container.command.iter().chain(&container.args).flatten() {
                if word.contains("bin/pulsar") {
                    insert(&mut values, "jute.maxbuffer", PULSAR_MAX_BUFFER);
                }
                scan(&mut values, &expand(word));
            }
            for (name, value) in self.environment(container) {
                let listed = VARIABLES.iter().find(|(variable, _)| *variable == name);
                let key = match (listed, name.strip_prefix("ZOO_CFG_")) {
                    (Some((_, key)), _) => (*key).to_owned(),
                    (None, Some(key)) => key.replace('_', "."),
                    (None, None) => name.trim_start_matches("PULSAR_PREFIX_").to_owned(),
                };
                insert(&mut values, &key, &value);
                scan(&mut values, &value);
            }
        }
        scan(&mut values, self.conf.as_deref().unwrap_or_default());
        values
    }
}
