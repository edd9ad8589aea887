//! Collects Java system properties (`-Dname=value`) from the variables that the JVM and the usual start scripts read.
//!
//! Mirrors `zkServer.sh`, `zkCli.sh` and `zkEnv.sh` of Apache ZooKeeper 3.9, and Kafka's `kafka-run-class.sh`. On the
//! Java command line, the last definition of a property wins.

use std::path::Path;

use super::env_file::{Shell, UNKNOWN};
use super::error::ConfigError;
use super::files::read_text;
use crate::keys::unprefixed;

/// The scripts in the directory of `zoo.cfg` that Apache's start scripts source, in order.
const FILES: [&str; 2] = ["zookeeper-env.sh", "java.env"];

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
    /// Collects the JVM flags from `zookeeper-env.sh` and `java.env` in the directory of `config`, and from the
    /// environment. The environment takes precedence.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read.
    pub fn load(config: &Path) -> Result<Self, ConfigError> {
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        Self::load_from(config.parent().unwrap_or(&config), &SERVER_VARIABLES)
    }

    /// Collects the JVM flags of `zkCli.sh` from the scripts in the directory `ZOOCFGDIR`, and from the environment.
    ///
    /// # Errors
    /// Fails if one of the scripts exists but cannot be read.
    pub fn load_for_client() -> Result<Self, ConfigError> {
        let look_up = |name: &str| std::env::var(name).ok();
        match look_up("ZOOCFGDIR") {
            Some(directory) => Self::load_from(Path::new(&directory), &CLIENT_VARIABLES),
            None => Ok(Self::with_files(&[], &CLIENT_VARIABLES, look_up)),
        }
    }

    fn load_from(directory: &Path, variables: &[&[&'static str]]) -> Result<Self, ConfigError> {
        let mut files = Vec::new();
        for name in FILES
            .into_iter()
            .filter(|name| directory.join(name).is_file())
        {
            files.push((name, read_text(&directory.join(name))?));
        }
        Ok(Self::with_files(&files, variables, |name| match name {
            "ZOOCFGDIR" => Some(directory.to_string_lossy().into_owned()),
            _ => std::env::var(name).ok(),
        }))
    }

    /// Collects the JVM flags from the environment variables that `look_up` provides, without reading any script.
    #[must_use]
    pub fn collect(look_up: impl Fn(&str) -> Option<String>) -> Self {
        Self::with_files(&[], &SERVER_VARIABLES, look_up)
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
    ) -> Self {
        let mut flags = Self::default();
        let mut shell = Shell::new(&look_up);
        for (file, text) in files {
            let skipped = shell.run(file, text);
            for (_, text) in &skipped {
                let names = text
                    .split("-D")
                    .skip(1)
                    .filter_map(|rest| rest.split(|c: char| !is_name_char(c)).next());
                flags.unevaluated.extend(
                    names
                        .filter(|name| name.contains('.'))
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
        for group in variables {
            for (file, text) in group.iter().filter_map(|name| shell.assigned(name)) {
                flags.add(file, text);
            }
            for variable in *group {
                flags.add(variable, &look_up(variable).unwrap_or_default());
            }
        }
        if shell.assigned("JMXPORT").is_some() || look_up("JMXPORT").is_some() {
            flags
                .warnings
                .push("JMXPORT: no effect without Java; use /metrics of the admin port".to_owned());
        }
        flags
    }

    fn add(&mut self, variable: &'static str, text: &str) {
        let mut java_only = Vec::new();
        // Strip leading `UNKNOWN` characters, which stand for text that could not be evaluated. They usually come from
        // an unset `$JVMFLAGS`, as in `JVMFLAGS="$JVMFLAGS ..."`.
        for word in words(text)
            .into_iter()
            .map(|word| word.trim_start_matches(UNKNOWN))
        {
            if JAVA_ONLY.iter().any(|start| word.starts_with(start)) {
                // Report only the option name, because its arguments may contain a password.
                java_only.extend(word.split(['=', ':']).next());
            } else if OPTION_FILES.iter().any(|start| word.starts_with(start)) {
                self.warnings.push(format!(
                    "{variable}: {word}: this file is not read; move its -D options to JVMFLAGS or zoo.cfg"
                ));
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
            let key = unprefixed(name);
            if is_set(key) {
                continue;
            }
            let why = format!(
                "-D{name} depends on a command, a condition or an unknown variable; set {key} in zoo.cfg"
            );
            if SECURITY_KEY_PREFIXES.iter().any(|p| key.starts_with(p)) {
                let path = config.with_file_name(file);
                return Err(ConfigError::Contradiction { path, reason: why });
            }
            warnings.push(format!("{file}: ignored: {why}"));
        }
        Ok(warnings)
    }
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// Splits `text` at white space, except inside quotes that open at the start of a word or directly after `=`.
///
/// Apache's scripts split only at white space and leave the quotes in the value, which is never useful. As in those
/// scripts, a quote in the middle of a word (for example in a password) is a literal character.
fn words(text: &str) -> Vec<&str> {
    let mut out = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let end = word_end(rest);
        let (word, tail) = rest.split_at_checked(end).unwrap_or((rest, ""));
        out.push(unquoted(word));
        rest = tail.trim_start();
    }
    out
}

/// Returns the byte offset at which the first word of `text` ends.
fn word_end(text: &str) -> usize {
    let blank = text.find(char::is_whitespace).unwrap_or(text.len());
    let quote_at = |at: usize| {
        text.get(at..)?
            .chars()
            .next()
            .filter(|c| matches!(c, '"' | '\''))
    };
    let value_at = text.find('=').filter(|at| *at < blank).map(|at| at + 1);
    for at in [Some(0), value_at].into_iter().flatten() {
        let Some(quote) = quote_at(at) else { continue };
        let inside = text.get(at + 1..).unwrap_or_default();
        let closing = inside.match_indices(quote).map(|(i, _)| at + 1 + i + 1);
        // A closing quote counts only at the end of a word. If there is none, the opening quote is a literal character.
        let mut ends = closing.filter(|end| {
            text.get(*end..)
                .and_then(|rest| rest.chars().next())
                .is_none_or(char::is_whitespace)
        });
        if let Some(end) = ends.next() {
            return end;
        }
    }
    blank
}

fn unquoted(text: &str) -> &str {
    for quote in ['"', '\''] {
        let inner = text
            .strip_prefix(quote)
            .and_then(|rest| rest.strip_suffix(quote));
        if let Some(inner) = inner {
            return inner;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parser::reader::Reader;

    #[track_caller]
    fn check(server: &str, all: &str, expected: &[(&str, &str)]) {
        let flags = JvmFlags::collect(|name| match name {
            "SERVER_JVMFLAGS" => Some(server.to_owned()),
            "JVMFLAGS" => Some(all.to_owned()),
            _ => None,
        });
        let found: Vec<(&str, &str)> = flags
            .definitions
            .iter()
            .map(|f| (f.name.as_str(), f.value.as_str()))
            .collect();
        assert_eq!(found, expected, "{server:?} {all:?}");
    }

    #[test]
    fn system_properties_are_collected_in_override_order() {
        check("", "", &[]);
        check(
            "-Xmx1g -Da=1\t-Db",
            " -XX:+UseG1GC  -Da=2 ",
            &[("a", "1"), ("b", ""), ("a", "2")],
        );
    }

    #[test]
    fn variables_override_each_other_as_on_the_java_command_line() {
        let order = [
            "JAVA_TOOL_OPTIONS",
            "JDK_JAVA_OPTIONS",
            "KAFKA_OPTS",
            "JVMFLAGS",
            "_JAVA_OPTIONS",
        ];
        for count in 1..=order.len() {
            let set = &order[..count];
            let flags =
                JvmFlags::collect(|name| set.contains(&name).then(|| format!("-Da={name}")));
            assert_eq!(flags.property("a"), set.last().copied());
        }
    }

    #[test]
    fn jvm_options_file_argument_produces_warning_that_file_is_not_read() {
        let warnings = evaluate_java_env("JVMFLAGS=@/etc/options", "").unwrap().1;
        assert!(warnings[0].contains("@/etc/options: this file is not read"));
    }

    #[test]
    fn quotes_around_jvm_flag_or_its_value_keep_spaces_and_other_quotes_are_literal() {
        check("-Da='x y' -Db=\"p q\"", "", &[("a", "x y"), ("b", "p q")]);
        check("'-Da=x y' \"-Db=2\"", "", &[("a", "x y"), ("b", "2")]);
        check("-Da=it's -Db=2", "", &[("a", "it's"), ("b", "2")]);
        check("-Da='open -Db=2", "", &[("a", "'open"), ("b", "2")]);
        check("-Da=x\\ny -Db=c=d", "", &[("a", "x\\ny"), ("b", "c=d")]);
        check("-Da='' '", "", &[("a", "")]);
    }

    /// Evaluates `text` as `java.env` with `config` as `zoo.cfg`. Returns the properties and warnings, or the error
    /// message.
    fn evaluate_java_env(text: &str, config: &str) -> Result<(Vec<String>, Vec<String>), String> {
        let environment = |name: &str| (name == "ZOOCFGDIR").then(|| "/conf".to_owned());
        let flags = JvmFlags::with_files(
            &[("java.env", text.to_owned())],
            &SERVER_VARIABLES,
            environment,
        );
        let r = Reader::new(Path::new("zoo.cfg"), config, &flags);
        let warnings = flags.check_ignored(r.path(), |key| r.raw(key).is_some());
        let definitions = flags
            .definitions
            .iter()
            .map(|f| format!("{}={}", f.name, f.value));
        Ok((definitions.collect(), warnings.map_err(|e| e.to_string())?))
    }

    #[test]
    fn shell_assignments_in_java_env_file_yield_system_properties() {
        for text in [
            "export SERVER_JVMFLAGS=\"-Xmx1g -Da.b=/conf/x -Dc.d=e\"",
            "#!/bin/sh\n# -Dno.no=1\nJVMFLAGS='-Da.b=/conf/x \n -Dc.d=e' # why\nexport JVMFLAGS\n",
            "X=$ZOOCFGDIR/x; JVMFLAGS=\"$JVMFLAGS -Da.b=${X}\"\nJVMFLAGS+=\" \\\n-Dc.d=${NONE:-e}\"",
            "JVMFLAGS=-Dold.one=1\nexport A=1 JVMFLAGS=\"-Xmx$(size \"a b\")m -Da.b=/conf/x\"' -Dc.d=e'",
        ] {
            let expected = ["a.b=/conf/x", "c.d=e"].map(str::to_owned).to_vec();
            assert_eq!(
                evaluate_java_env(text, ""),
                Ok((expected, Vec::new())),
                "{text}"
            );
        }
    }

    #[test]
    fn security_flag_needing_shell_evaluation_fails_startup_unless_set_elsewhere() {
        let flag = "-Dzookeeper.sessionRequireClientSASLAuth";
        for text in [
            format!("if [ -f x ]; then\n  JVMFLAGS=\"{flag}=true\"\nfi"),
            format!("[ -f x ] && export JVMFLAGS=\"{flag}=true\""),
            format!("test -f x &&\n  SASL={flag}=true\nJVMFLAGS=$SASL"),
            format!("secure() {{\n JVMFLAGS={flag}=true\n}}"),
            format!("JVMFLAGS=\"{flag}=$(cat x)\""),
            format!("JVMFLAGS=\"{flag}=$SET_BY_ANOTHER_SCRIPT\""),
        ] {
            let error = evaluate_java_env(&text, "").unwrap_err();
            assert!(
                error.starts_with(&format!("java.env: {flag} depends")),
                "{text}: {error}"
            );
            let (definitions, _) =
                evaluate_java_env(&text, "sessionRequireClientSASLAuth=true").unwrap();
            assert!(definitions.is_empty(), "{text}");
        }
    }

    #[test]
    fn ineffective_java_env_entries_warn_without_leaking_values() {
        let text =
            "JMXPORT=1\n. /etc/more\nJVMFLAGS=\"-javaagent:/a.jar=secret -Djute.maxbuffer=`size`\"";
        let warnings = evaluate_java_env(text, "").unwrap().1.join("\n");
        for part in [
            "JMXPORT",
            "line 2",
            "java.env: -javaagent: no effect",
            "-Djute.maxbuffer depends",
        ] {
            assert!(warnings.contains(part), "{part}: {warnings}");
        }
        assert!(!warnings.contains("secret"));
    }
}
