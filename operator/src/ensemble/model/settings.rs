//! Simulates how a server reads its `zoo.cfg`. This is independent of the parser with which the operator validates settings.

use std::collections::BTreeMap;

use serde_json::Value;

use super::mounts::Mounts;
use super::store::{items, text};
use crate::ensemble::membership::{Membership, ServerLine};
use crate::members::ConfigVersion;

/// The numeric `zoo.cfg` keys that tests set. Only `maxClientCnxns` is reloaded at runtime.
pub(crate) const NUMERIC_KEYS: [&str; 3] = ["tickTime", "maxSessionTimeout", "maxClientCnxns"];

/// A setting that passes validation but keeps simulated servers from starting, like a port that is in use.
pub(crate) const FATAL_SETTING: (&str, &str) = ("snapCount", "1313");

pub(super) const REVISION_KEY: &str = "quorate.settings.revision";

/// The keys and values of a `zoo.cfg`.
#[derive(Clone, Debug)]
pub(crate) struct Settings(BTreeMap<String, String>);

/// Returns the argument of the pod's server that follows `flag`, with its variables expanded.
pub(super) fn argument(pod: &Value, flag: &str) -> Option<String> {
    let container = &pod["spec"]["containers"][0];
    let mut arguments = items(&container["args"])
        .iter()
        .skip_while(|found| *found != flag);
    let mut argument = arguments.nth(1)?.as_str()?.to_owned();
    for variable in items(&container["env"]) {
        let value = match text(variable, "/valueFrom/fieldRef/fieldPath").strip_prefix("metadata.")
        {
            Some(field) => pod["metadata"][field].as_str().unwrap_or_default(),
            None => text(variable, "/value"),
        };
        argument = argument.replace(&format!("$({})", text(variable, "/name")), value);
    }
    Some(argument)
}

impl Settings {
    /// Reads the `zoo.cfg` that the pod's command line names from the pod's mounts.
    pub(super) fn read(pod: &Value, mounts: &Mounts) -> Result<Self, String> {
        let path = argument(pod, "serve").unwrap();
        let file = mounts.file(&path).ok_or(format!("{path} does not exist"))?;
        let pairs = file.lines().filter_map(|line| line.split_once('='));
        Ok(Self(
            pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        ))
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Validates the settings' values, and checks that the pod mounts the files that they refer to.
    pub(super) fn check_values(&self, mounts: &Mounts) -> Result<(), String> {
        let is_wrong = |key: &&str| {
            self.get(key)
                .is_some_and(|value| value.parse::<u32>().is_err())
        };
        if let Some(key) = NUMERIC_KEYS.into_iter().find(is_wrong) {
            return Err(format!("{key} is not a number"));
        }
        match self.get("quorate.sasl.usersDir") {
            Some(path) if mounts.directory(path).is_none() => Err(format!("{path} does not exist")),
            Some(_) | None => Ok(()),
        }
    }

    /// Like `check_values`, but also fails for the errors that appear only when a server starts.
    pub(super) fn check_start(&self, mounts: &Mounts) -> Result<(), String> {
        match self.get(FATAL_SETTING.0) == Some(FATAL_SETTING.1) {
            true => Err(format!("{} does not work here", FATAL_SETTING.0)),
            false => self.check_values(mounts),
        }
    }

    pub(super) fn check_passwords(&self, mounts: &Mounts) -> Result<(), String> {
        let users = self
            .get("quorate.sasl.usersDir")
            .and_then(|path| mounts.directory(path));
        match users
            .into_iter()
            .flatten()
            .find(|(_, password)| password.is_empty())
        {
            Some((user, _)) => Err(format!("the password of {user} is empty")),
            None => Ok(()),
        }
    }

    /// Returns the settings whose keys are `prefix` plus a server id, formatted as member lines and ordered by id.
    pub(super) fn member_lines(&self, prefix: &str) -> Vec<String> {
        let members = self
            .0
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.parse().ok()?, value)));
        let members: BTreeMap<u8, &String> = members.collect();
        members
            .iter()
            .map(|(id, value)| format!("server.{id}={value}"))
            .collect()
    }

    /// Returns the member list in `zoo.cfg`. During a migration, this is the list of the old servers.
    pub(super) fn members(&self) -> Membership {
        let lines = ["server.", "quorate.migration.from."]
            .map(|prefix| self.member_lines(prefix))
            .concat();
        let version = self
            .get("quorate.members.version")
            .and_then(ConfigVersion::parse);
        Membership {
            version: version.unwrap_or_default(),
            ..membership(lines)
        }
    }
}

/// Builds an initial membership from `server.N=..` lines.
pub(crate) fn membership(lines: Vec<String>) -> Membership {
    let voters = lines.iter().filter(|line| !line.contains(":observer"));
    let voters = voters
        .map(|line| ServerLine::parse(line).unwrap().id)
        .collect();
    Membership {
        version: ConfigVersion::default(),
        voters,
        lines,
    }
}
