//! Reads environment variables and tracks which of them were used.

use std::collections::BTreeMap;
use std::io::Read;

use zk_wire::text_file::{check_text, decode_text};

use super::ContainerError;

/// Substrings that mark a variable name as security-related.
const SECURITY_NAME_PARTS: [&str; 9] = [
    "ACL", "AUTH", "JAAS", "KERBEROS", "PASSWORD", "SASL", "SECUR", "SSL", "TLS",
];

/// Maximum size in bytes of a file that supplies a variable's value (`NAME_FILE`).
const FILE_LEN_MAX: u64 = 64 * 1024;

/// The environment variables that have not been consumed yet. Empty variables count as unset.
pub(super) struct Variables(BTreeMap<String, String>);

pub(super) fn variable_error(name: &str, why: impl Into<String>) -> ContainerError {
    ContainerError::Variable {
        name: name.to_owned(),
        reason: why.into(),
    }
}

/// Whether Kubernetes injected this variable for a Service. A Service named `zookeeper` produces `ZOOKEEPER_*`
/// variables that would be mistaken for settings.
fn is_service_link(name: &str, value: &str) -> bool {
    let parts = [
        "_SERVICE_HOST",
        "_SERVICE_PORT",
        "_TCP_PORT",
        "_TCP_ADDR",
        "_TCP_PROTO",
    ];
    value.starts_with("tcp://") || parts.iter().any(|part| name.contains(part))
}

pub(super) fn boolean(value: &str) -> Option<bool> {
    match value.trim().to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" => Some(true),
        "no" | "false" | "0" => Some(false),
        _ => None,
    }
}

impl Variables {
    pub(super) fn from_env() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    pub(super) fn new(all: impl IntoIterator<Item = (String, String)>) -> Self {
        let counts = |(name, value): &(String, String)| {
            !value.trim().is_empty() && !is_service_link(name, value)
        };
        Self(all.into_iter().filter(counts).collect())
    }

    /// Replaces each variable `NAME_FILE` that `is_reference` accepts with a variable `NAME` that holds the contents of
    /// the referenced file.
    pub(super) fn read_files(
        &mut self,
        is_reference: impl Fn(&str) -> bool,
    ) -> Result<(), ContainerError> {
        for (name, path) in self.0.clone() {
            let Some(target) = name.strip_suffix("_FILE").filter(|_| is_reference(&name)) else {
                continue;
            };
            let mut raw = Vec::new();
            let file = std::fs::File::open(&path);
            let read = file.and_then(|file| file.take(FILE_LEN_MAX + 1).read_to_end(&mut raw));
            let len = read
                .map_err(|error| variable_error(&name, format!("cannot read {path}: {error}")))?;
            if len as u64 > FILE_LEN_MAX {
                return Err(variable_error(
                    &name,
                    format!("{path} is too long for a variable"),
                ));
            }
            self.0.remove(&name);
            let text = decode_text(&raw);
            for (number, line) in (1..).zip(text.lines()) {
                check_text(line)
                    .map_err(|error| variable_error(&name, format!("{path}:{number}: {error}")))?;
            }
            match text.trim() {
                "" => self.0.remove(target),
                value => self.0.insert(target.to_owned(), value.to_owned()),
            };
        }
        Ok(())
    }

    /// Consumes a variable and returns its trimmed value. Fails if the value does not fit on one line of a properties
    /// file.
    pub(super) fn take(&mut self, name: &str) -> Result<Option<String>, ContainerError> {
        let value = self.0.remove(name).map(|value| value.trim().to_owned());
        // In a properties file, a trailing backslash would join the value with the next line.
        let is_bad = |value: &String| value.contains(['\n', '\r']) || value.ends_with('\\');
        if value.as_ref().is_some_and(is_bad) {
            let why = "the value has a line break or ends in a backslash; remove that";
            return Err(variable_error(name, why));
        }
        Ok(value)
    }

    pub(super) fn take_or(&mut self, name: &str, default: &str) -> Result<String, ContainerError> {
        Ok(self.take(name)?.unwrap_or_else(|| default.to_owned()))
    }

    /// Consumes a yes/no variable. Fails on an unrecognized value, so that a typo cannot disable a security feature.
    pub(super) fn switch(&mut self, name: &str) -> Result<Option<bool>, ContainerError> {
        let parse =
            |value: String| boolean(&value).ok_or_else(|| variable_error(name, "write yes or no"));
        self.take(name)?.map(parse).transpose()
    }

    /// Consumes a variable and splits its value at white space and at any character in `separators`.
    pub(super) fn list(&mut self, name: &str, separators: &str) -> Vec<String> {
        let value = self.0.remove(name).unwrap_or_default();
        let items = value.split(|c: char| c.is_whitespace() || separators.contains(c));
        let items = items.filter(|item| !item.is_empty());
        items.map(str::to_owned).collect()
    }

    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        let names = self.0.keys().filter(|name| name.starts_with(prefix));
        names.cloned().collect()
    }

    /// Fails if an unconsumed variable that starts with `prefix` has a security-related name and is not set to false.
    pub(super) fn check_no_protection_unused(&self, prefix: &str) -> Result<(), ContainerError> {
        let protects = |name: &String| {
            let is_off = self.0.get(name).and_then(|value| boolean(value)) == Some(false);
            !is_off && SECURITY_NAME_PARTS.iter().any(|part| name.contains(part))
        };
        match self.names(prefix).into_iter().find(protects) {
            Some(name) => Err(variable_error(
                &name,
                "this variable is not supported, and its name suggests a protection; remove it to start without that",
            )),
            None => Ok(()),
        }
    }
}
