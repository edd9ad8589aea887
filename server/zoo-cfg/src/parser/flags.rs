//! Collects Java system properties (`-Dname=value`) from the variables that the JVM and the usual start scripts read.
//!
//! Mirrors `zkServer.sh`, `zkCli.sh` and `zkEnv.sh` of Apache ZooKeeper 3.9, Debian's init script, and Kafka's
//! `kafka-run-class.sh`. On the Java command line, the last definition of a property wins.

use std::collections::BTreeMap;
use std::path::Path;

use zk_wire::text_file::check_text;

use super::env_file::{Location, OPTION_FILES, Shell, UNKNOWN};
use super::error::ConfigError;
use super::files::read_text_if_present;
use super::java_words::{option_file_words, unquoted, words};
use crate::keys::{self, Support, is_security, unprefixed};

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

/// Reads the options in a file; `None` if the file is missing or must not be read.
type ReadOptions<'a> = &'a mut dyn FnMut(&Path) -> Option<Vec<String>>;

/// The JVM options that Apache's start scripts would pass to the server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JvmFlags {
    /// The `-D` properties in command-line order. Later definitions override earlier ones.
    pub(super) definitions: Vec<SystemProperty>,
    /// The keys whose `-D` property only a shell could determine, each with the statement that causes the doubt.
    doubts: BTreeMap<String, Location>,
    warnings: Vec<String>,
}

impl JvmFlags {
    /// Collects the JVM flags from the scripts, such as `java.env`, in the directory of `config`, and from the
    /// environment. The environment takes precedence.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read or parsed.
    pub fn load(config: &Path) -> Result<Self, ConfigError> {
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        Self::of_server(config.parent().unwrap_or(&config), |name| {
            std::env::var(name).ok()
        })
    }

    pub(super) fn of_server(
        directory: &Path,
        look_up: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        Self::load_from(
            Some(directory),
            (&SERVER_VARIABLES, "CLIENT_JVMFLAGS"),
            look_up,
        )
    }

    /// Collects the JVM flags of `zkCli.sh` from the scripts in the directory `ZOOCFGDIR`, and from the environment.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read or parsed.
    pub fn load_for_client() -> Result<Self, ConfigError> {
        let directory =
            std::env::var_os("ZOOCFGDIR").and_then(|path| std::path::absolute(path).ok());
        let variables = (&CLIENT_VARIABLES[..], "SERVER_JVMFLAGS");
        Self::load_from(directory.as_deref(), variables, |name| {
            std::env::var(name).ok()
        })
    }

    /// Like [`Self::load_for_client`], without reading any file.
    #[must_use]
    pub fn from_client_variables() -> Self {
        Self::of_variables(
            &CLIENT_VARIABLES,
            &|name| std::env::var(name).ok(),
            &mut |_| None,
        )
    }

    /// Collects the flags of a running JVM from its `options`, and from the variables that `look_up` provides.
    #[must_use]
    pub fn of_process(options: &[&str], look_up: impl Fn(&str) -> Option<String>) -> Self {
        let read = &mut |path: &Path| read_option_file(path).ok()?;
        let mut flags = Self::of_variables(&[BEFORE_COMMAND_LINE], &look_up, read);
        flags.add_words("its command line", options, read);
        let last = Self::of_variables(&[AFTER_COMMAND_LINE], &look_up, read);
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

    /// Evaluates the scripts in `directory`, and collects the flags in `variables`. `foreign` is the variable with the flags
    /// of the other program that sources these scripts.
    fn load_from(
        directory: Option<&Path>,
        (variables, foreign): (&[&[&'static str]], &'static str),
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        let look_up = |name: &str| match name {
            "ZOOCFGDIR" => Some(directory?.to_string_lossy().into_owned()),
            _ => environment(name),
        };
        let real = |path: &Path| path.canonicalize().ok();
        let is_debian = directory
            .and_then(real)
            .is_some_and(|own| Some(own) == real(Path::new(DEBIAN_DIRECTORY)));
        let names = FILES
            .into_iter()
            .filter(|name| is_debian || *name != DEBIAN_DEFAULTS);
        let (mut flags, mut shell) = (Self::default(), Shell::new(&look_up, foreign));
        for (name, path) in names.filter_map(|name| Some((name, directory?.join(name)))) {
            let skipped = shell.run(name, &path)?;
            if let Some(Location { path, line }) = skipped.first() {
                let (count, path) = (skipped.len(), path.display());
                flags.warnings.push(format!(
                    "{name}: {count} statements need a shell and are ignored, the first in line {line} of {path}"
                ));
            }
        }
        // Java itself reads these variables, from its environment.
        for name in BEFORE_COMMAND_LINE.iter().chain(AFTER_COMMAND_LINE) {
            shell.require_export(name);
        }
        flags.doubts = shell.doubts(variables.concat().into_iter());
        // A file of options that exists and cannot be read may have security settings.
        let mut failure = None;
        let read = &mut |path: &Path| {
            let options = match path.to_string_lossy().contains(UNKNOWN) {
                true => Err(shell.unknown_option_file()),
                false => read_option_file(path),
            };
            options.map_err(|error| failure = Some(error)).ok()?
        };
        flags.add_variables(&shell, variables, &look_up, read);
        failure.map_or(Ok(flags), Err)
    }

    /// Collects the JVM flags from the environment variables that `look_up` provides, without reading any script.
    #[must_use]
    pub fn collect(look_up: impl Fn(&str) -> Option<String>) -> Self {
        Self::of_variables(&SERVER_VARIABLES, &look_up, &mut |_| None)
    }

    /// Fails if zkCli's scripts put a key in doubt that `is_needed`, and no other source defines it.
    pub(super) fn check_client_keys(
        &self,
        is_needed: impl Fn(&str) -> bool,
    ) -> Result<(), ConfigError> {
        let is_defined = |key| {
            self.definitions
                .iter()
                .any(|flag| unprefixed(&flag.name) == key)
        };
        let mut doubts = self.doubts.iter();
        match doubts.find(|(key, _)| is_needed(key) && !is_defined(key.as_str())) {
            Some((key, Location { path, line })) => {
                let why = format!(
                    "{}; define it in the environment variable CLIENT_JVMFLAGS",
                    in_doubt(key)
                );
                Err(ConfigError::line(path, *line, why))
            }
            None => Ok(()),
        }
    }

    /// Returns the value of the last definition of the property `name`.
    pub(super) fn property(&self, name: &str) -> Option<&str> {
        let found = self.definitions.iter().rfind(|flag| flag.name == name);
        found.map(|flag| flag.value.as_str())
    }

    fn of_variables(
        variables: &[&[&'static str]],
        look_up: &dyn Fn(&str) -> Option<String>,
        read: ReadOptions<'_>,
    ) -> Self {
        let mut flags = Self::default();
        flags.add_variables(&Shell::new(look_up, ""), variables, look_up, read);
        flags
    }

    fn add_variables(
        &mut self,
        shell: &Shell<'_>,
        variables: &[&[&'static str]],
        look_up: &dyn Fn(&str) -> Option<String>,
        read: ReadOptions<'_>,
    ) {
        if shell
            .value(NO_AUTOCREATE)
            .is_some_and(|value| !value.is_empty())
        {
            self.add_words(
                NO_AUTOCREATE,
                &["-Dzookeeper.datadir.autocreate=false"],
                read,
            );
        }
        for group in variables {
            for (script, text) in group.iter().filter_map(|name| shell.assigned(name)) {
                self.add_words(script, &words(text), read);
            }
            for variable in *group {
                self.add_words(
                    variable,
                    &words(&look_up(variable).unwrap_or_default()),
                    read,
                );
            }
        }
        let is_in_doubt = |flag: &SystemProperty| {
            FILES.contains(&flag.variable) && self.doubts.contains_key(unprefixed(&flag.name))
        };
        self.definitions.retain(|flag| !is_in_doubt(flag));
        if shell.value("JMXPORT").is_some() {
            self.warnings
                .push("JMXPORT: no effect without Java; use /metrics of the admin port".to_owned());
        }
    }

    fn add_words(&mut self, variable: &'static str, options: &[&str], read: ReadOptions<'_>) {
        let mut java_only = Vec::new();
        for word in options {
            if word.starts_with(UNKNOWN) {
                let warning = format!(
                    "{variable}: the options that depend on a command, a condition or an unknown variable are ignored; write them out"
                );
                if !self.warnings.contains(&warning) {
                    self.warnings.push(warning);
                }
            }
            if JAVA_ONLY.iter().any(|start| word.starts_with(start)) {
                // Report only the option name, because its arguments may contain a password.
                java_only.extend(word.split(['=', ':']).next());
            } else if let Some(path) = OPTION_FILES
                .iter()
                .find_map(|start| word.strip_prefix(start))
            {
                let Some(options) = read(Path::new(path)) else {
                    self.warnings.push(format!(
                        "{variable}: {word}: cannot read this file; move its -D options to JVMFLAGS or zoo.cfg"
                    ));
                    continue;
                };
                self.add_words(
                    variable,
                    &options.iter().map(String::as_str).collect::<Vec<_>>(),
                    &mut |_| None,
                );
            } else if let Some(definition) =
                word.strip_prefix("-D").filter(|_| !word.contains(UNKNOWN))
            {
                let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
                self.definitions.push(SystemProperty {
                    variable,
                    name: name.to_owned(),
                    value: unquoted(value).to_owned(),
                });
            }
        }
        if !java_only.is_empty() {
            let names = java_only.join(", ");
            self.warnings.push(format!("{variable}: {names}: no effect without Java; metrics are at /metrics of the admin port"));
        }
    }

    /// Returns warnings about JVM options that are ignored. `is_in_config` tells whether `zoo.cfg` has a key.
    ///
    /// # Errors
    /// Fails if only a shell could determine a security setting, and `zoo.cfg` does not decide it.
    pub fn check_ignored(
        &self,
        is_in_config: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, ConfigError> {
        let mut warnings = self.warnings.clone();
        for (key, Location { path, line }) in
            self.doubts.iter().filter(|(key, _)| !is_in_config(key))
        {
            let why = format!(
                "{}; set {key} in zoo.cfg, or write {key}= there to use the default",
                in_doubt(key)
            );
            if is_security(key) {
                return Err(ConfigError::line(path, *line, why));
            }
            let is_defined = self
                .definitions
                .iter()
                .any(|flag| unprefixed(&flag.name) == key);
            if !is_defined && keys::find(key).is_some_and(|key| key.support == Support::Supported) {
                warnings.push(format!("{}:{line}: ignored: {why}", path.display()));
            }
        }
        Ok(warnings)
    }
}

fn in_doubt(key: &str) -> String {
    format!(
        "only a shell can tell the value of {key}, because of a command, a condition or an unknown variable in or before this \
         statement"
    )
}

/// Reads the options in the file at `path`, if it exists.
fn read_option_file(path: &Path) -> Result<Option<Vec<String>>, ConfigError> {
    let Some(text) = read_text_if_present(path)? else {
        return Ok(None);
    };
    for (number, line) in (1..).zip(text.lines()) {
        let checked = check_text(&option_file_words(line).concat());
        checked.map_err(|error| ConfigError::line(path, number, error))?;
    }
    Ok(Some(option_file_words(&text)))
}

#[cfg(test)]
mod tests;
