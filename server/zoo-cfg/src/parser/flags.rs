//! Collects Java system properties (`-Dname=value`) from the variables that the JVM and the usual start scripts read.
//!
//! Mirrors `zkServer.sh`, `zkCli.sh` and `zkEnv.sh` of Apache ZooKeeper 3.9, Debian's init script, and Kafka's
//! `kafka-run-class.sh`. On the Java command line, the last definition of a property wins.

use std::cell::RefCell;
use std::path::Path;

use super::env_file::{ReadFile, Shell, UNKNOWN, property_names};
use super::error::ConfigError;
use super::files::{matching_files, read_text};
use super::java_words::{option_file_words, unquoted, words};
use crate::keys::unprefixed;

/// The scripts that the start scripts of Debian and Apache source, in order, relative to the directory of `zoo.cfg`.
const FILES: [&str; 4] = [
    "environment",
    DEBIAN_DEFAULTS,
    "zookeeper-env.sh",
    "java.env",
];

/// Debian's service sources this script, so it applies only to the configuration in [`DEBIAN_DIRECTORY`].
const DEBIAN_DEFAULTS: &str = "/etc/default/zookeeper";
const DEBIAN_DIRECTORY: &str = "/etc/zookeeper/conf";

/// If this variable is set, `zkServer.sh` turns `datadir.autocreate` off.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";

/// Prefixes of JVM options that users may depend on but that have no effect without a JVM. They cause a warning.
const JAVA_ONLY: [&str; 11] = [
    "-javaagent",
    "-agentlib",
    "-agentpath",
    "-Dcom.sun.management.",
    "-Dcom.sun.net.ssl.",
    "-Dcom.sun.security.",
    "-Djava.security.manager",
    "-Djava.security.policy",
    "-Djava.security.properties",
    "-Djavax.net.ssl.",
    "-Djdk.tls.",
];

/// Prefixes of security-related keys. Startup fails if the `-D` value of such a key cannot be evaluated and the key is
/// not set elsewhere.
const SECURITY_KEY_PREFIXES: [&str; 9] = [
    "admin.",
    "authProvider.",
    "enforce.auth.",
    "ensembleAuthName",
    "java.security.auth.",
    "quorum.auth.",
    "secureClientPort",
    "sessionRequireClientSASLAuth",
    "ssl",
];

/// The variables that hold a server's JVM flags, in groups of increasing precedence.
const SERVER_VARIABLES: [&[&str]; 4] = [
    BEFORE_COMMAND_LINE,
    &[
        "JAVA_OPTS",
        "KAFKA_HEAP_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_LOG4J_OPTS",
        "KAFKA_OPTS",
        "EXTRA_ARGS",
    ],
    &["SERVER_JVMFLAGS", "JVMFLAGS"],
    AFTER_COMMAND_LINE,
];

/// The variables that hold the JVM flags of `zkCli.sh`, in groups of increasing precedence.
const CLIENT_VARIABLES: [&[&str]; 3] = [
    BEFORE_COMMAND_LINE,
    &["CLIENT_JVMFLAGS", "JVMFLAGS"],
    AFTER_COMMAND_LINE,
];

/// The variables that the JVM itself reads, and that its command line overrides.
const BEFORE_COMMAND_LINE: &[&str] = &["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];

/// The variable that the JVM itself reads, and that overrides its command line.
const AFTER_COMMAND_LINE: &[&str] = &["_JAVA_OPTIONS"];

/// Prefixes of the JVM options that name a file with more options.
const OPTION_FILES: [&str; 2] = ["@", "-XX:VMOptionsFile="];

/// A Java system property, defined as `-Dname=value`.
#[derive(Clone, PartialEq, Eq)]
pub struct SystemProperty {
    /// The environment variable or script that defines the property.
    pub variable: &'static str,
    /// The property name as written, including any `zookeeper.` prefix.
    pub name: String,
    /// The property value, with surrounding quotes removed.
    pub value: String,
}

/// Omits the value, which may be a password.
impl std::fmt::Debug for SystemProperty {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "-D{} in {}", self.name, self.variable)
    }
}

/// The JVM options that Apache's start scripts would pass to the server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JvmFlags {
    /// The `-D` properties in command-line order. Later definitions override earlier ones.
    pub(super) definitions: Vec<SystemProperty>,
    /// The source file and name of each `-D` property that only a real shell could evaluate.
    unevaluated: Vec<(&'static str, String)>,
    warnings: Vec<String>,
}

impl JvmFlags {
    /// Collects the JVM flags from the scripts, such as `java.env`, in the directory of `config`, and from the
    /// environment. The environment takes precedence.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read.
    pub fn load(config: &Path) -> Result<Self, ConfigError> {
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        Self::load_from(config.parent(), &SERVER_VARIABLES)
    }

    /// Collects the JVM flags of `zkCli.sh` from the scripts in the directory `ZOOCFGDIR`, and from the environment.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read.
    pub fn load_for_client() -> Result<Self, ConfigError> {
        let directory = std::env::var_os("ZOOCFGDIR");
        Self::load_from(directory.as_deref().map(Path::new), &CLIENT_VARIABLES)
    }

    /// Like [`Self::load_for_client`], without reading any file.
    #[must_use]
    pub fn from_client_variables() -> Self {
        Self::with_files(
            &[],
            &CLIENT_VARIABLES,
            |name| std::env::var(name).ok(),
            &|_| None,
        )
    }

    /// Collects the flags of a running JVM from its `options`, and from the variables that `look_up` provides.
    #[must_use]
    pub fn of_process(options: &[&str], look_up: impl Fn(&str) -> Option<String>) -> Self {
        let read_file = |path: &Path| read_text(path).ok();
        let mut flags = Self::with_files(&[], &[BEFORE_COMMAND_LINE], &look_up, &read_file);
        flags.add_words("its command line", options, &read_file);
        let last = Self::with_files(&[], &[AFTER_COMMAND_LINE], &look_up, &read_file);
        flags.definitions.extend(last.definitions);
        flags
    }

    /// Adds the properties in the `text` of zkCli's `-client-configuration`, which override the others.
    pub fn add_client_configuration(&mut self, text: &str) {
        let properties = zk_wire::properties::parse(text).into_iter();
        self.definitions
            .extend(properties.map(|property| SystemProperty {
                variable: "-client-configuration",
                name: property.key,
                value: property.value,
            }));
    }

    fn load_from(
        directory: Option<&Path>,
        variables: &[&[&'static str]],
    ) -> Result<Self, ConfigError> {
        // A script that exists and cannot be read may have security settings.
        let failure = RefCell::new(None);
        let read_one = |path: &Path| {
            let is_missing = path.try_exists().is_ok_and(|_| !path.is_file());
            let read = (!is_missing).then(|| read_text(path))?;
            read.map_err(|error| failure.replace(Some(error))).ok()
        };
        let read_file = |path: &Path| read_matching(path, read_one);
        let real = |path: &Path| path.canonicalize().ok();
        let is_debian = directory
            .and_then(real)
            .is_some_and(|own| Some(own) == real(Path::new(DEBIAN_DIRECTORY)));
        let names = FILES
            .into_iter()
            .filter(|name| is_debian || *name != DEBIAN_DEFAULTS);
        let files: Vec<_> = names
            .filter_map(|name| Some((name, read_file(&directory?.join(name))?)))
            .collect();
        let look_up = |name: &str| match name {
            "ZOOCFGDIR" => Some(directory?.to_string_lossy().into_owned()),
            _ => std::env::var(name).ok(),
        };
        let flags = Self::with_files(&files, variables, look_up, &read_file);
        failure.into_inner().map_or(Ok(flags), Err)
    }

    /// Collects the JVM flags from the environment variables that `look_up` provides, without reading any script.
    #[must_use]
    pub fn collect(look_up: impl Fn(&str) -> Option<String>) -> Self {
        Self::with_files(&[], &SERVER_VARIABLES, look_up, &|_| None)
    }

    /// Whether a script may define the key `name` in a way that only a shell could evaluate.
    pub(super) fn is_unevaluated(&self, name: &str) -> bool {
        self.unevaluated
            .iter()
            .any(|(_, found)| unprefixed(found) == name)
    }

    /// Returns the value of the last definition of the property `name`.
    pub(super) fn property(&self, name: &str) -> Option<&str> {
        let found = self.definitions.iter().rfind(|flag| flag.name == name);
        found.map(|flag| flag.value.as_str())
    }

    fn with_files(
        files: &[(&'static str, String)],
        variables: &[&[&'static str]],
        look_up: impl Fn(&str) -> Option<String>,
        read_file: ReadFile<'_>,
    ) -> Self {
        let mut flags = Self::default();
        let search_file = |path: &Path| {
            read_matching(path, |path| path.is_file().then(|| read_text(path).ok())?)
        };
        let mut shell = Shell::new(&look_up, read_file, &search_file);
        for (file, text) in files {
            let skipped = shell.run(file, text);
            for (_, statement) in &skipped {
                let paths = OPTION_FILES
                    .iter()
                    .flat_map(|start| statement.split(start).skip(1));
                let paths = paths.filter_map(|rest| rest.split_whitespace().next());
                let options = paths.filter_map(|path| read_file(Path::new(path)));
                let text = options.fold(statement.clone(), |all, options| all + " " + &options);
                flags.unevaluated.extend(
                    property_names(&text)
                        .filter(|name| name.contains('.') || is_security_key(name))
                        .map(|name| (*file, name.to_owned())),
                );
            }
            if let Some((first, _)) = skipped.first() {
                flags.warnings.push(format!(
                    "{file}: {} statements need a shell and are ignored, the first in line {first}",
                    skipped.len()
                ));
            }
        }
        if shell
            .value(NO_AUTOCREATE)
            .is_some_and(|value| !value.is_empty())
        {
            flags.add(
                NO_AUTOCREATE,
                "-Dzookeeper.datadir.autocreate=false",
                read_file,
            );
        }
        for group in variables {
            for (file, text) in group.iter().filter_map(|name| shell.assigned(name)) {
                flags.add(file, text, read_file);
            }
            for variable in *group {
                flags.add(variable, &look_up(variable).unwrap_or_default(), read_file);
            }
        }
        if shell.value("JMXPORT").is_some() {
            flags
                .warnings
                .push("JMXPORT: no effect without Java; use /metrics of the admin port".to_owned());
        }
        flags
    }

    fn add(&mut self, variable: &'static str, text: &str, read_file: ReadFile<'_>) {
        self.add_words(variable, &words(text), read_file);
    }

    fn add_words(&mut self, variable: &'static str, options: &[&str], read_file: ReadFile<'_>) {
        let mut java_only = Vec::new();
        for word in options {
            if word.starts_with(UNKNOWN) {
                let warning = format!(
                    "{variable}: the options that a command or an unknown variable supplies are ignored; write them out"
                );
                if !self.warnings.contains(&warning) {
                    self.warnings.push(warning);
                }
            }
            let word = word.trim_start_matches(UNKNOWN);
            if JAVA_ONLY.iter().any(|start| word.starts_with(start)) {
                // Report only the option name, because its arguments may contain a password.
                java_only.extend(word.split(['=', ':']).next());
            } else if let Some(path) = OPTION_FILES
                .iter()
                .find_map(|start| word.strip_prefix(start))
            {
                let Some(text) = read_file(Path::new(path)) else {
                    self.warnings.push(format!(
                        "{variable}: {word}: cannot read this file; move its -D options to JVMFLAGS or zoo.cfg"
                    ));
                    continue;
                };
                let options = option_file_words(&text);
                self.add_words(
                    variable,
                    &options.iter().map(String::as_str).collect::<Vec<_>>(),
                    &|_| None,
                );
            } else if let Some(definition) = word.strip_prefix("-D") {
                let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
                let (name, value) = (name.replace(UNKNOWN, ""), unquoted(value).to_owned());
                match word.contains(UNKNOWN) {
                    true => self.unevaluated.push((variable, name)),
                    false => self.definitions.push(SystemProperty {
                        variable,
                        name,
                        value,
                    }),
                }
            }
        }
        if !java_only.is_empty() {
            let names = java_only.join(", ");
            self.warnings.push(format!("{variable}: {names}: no effect without Java; metrics are at /metrics of the admin port"));
        }
    }

    /// Returns warnings about JVM options that are ignored. `config` is the path of `zoo.cfg`.
    ///
    /// # Errors
    /// Fails if a security-related property could not be evaluated and `is_set` finds no other value for its key.
    pub fn check_ignored(
        &self,
        config: &Path,
        is_set: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, ConfigError> {
        let mut warnings = self.warnings.clone();
        for (file, name) in &self.unevaluated {
            let key = unprefixed(name.trim_start_matches('.'));
            if is_set(key) {
                continue;
            }
            let why = format!(
                "-D{name} depends on a command, a condition or an unknown variable; set {key} in zoo.cfg, or remove the option if the server does not use it"
            );
            if is_security_key(key) {
                let path = config.with_file_name(file);
                return Err(ConfigError::Contradiction { path, reason: why });
            }
            warnings.push(format!("{file}: ignored: {why}"));
        }
        Ok(warnings)
    }
}

/// Joins the texts of the files that `pattern` selects.
fn read_matching(pattern: &Path, read: impl Fn(&Path) -> Option<String>) -> Option<String> {
    let texts = matching_files(pattern)
        .into_iter()
        .filter_map(|path| read(&path));
    texts.reduce(|all, text| all + "\n" + &text)
}

fn is_security_key(key: &str) -> bool {
    SECURITY_KEY_PREFIXES
        .iter()
        .any(|prefix| key.starts_with(prefix))
}

#[cfg(test)]
mod tests;
