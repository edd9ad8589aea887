//! The zones of the servers, as their settings have them.

use std::collections::BTreeMap;

/// Longest name, characters: what Kubernetes allows in a label.
const NAME_LEN_MAX: usize = 63;

/// Zones by server id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones(BTreeMap<u8, String>);

impl Zones {
    /// Leaves out the names with which a server would not start.
    pub fn new(mut zones: BTreeMap<u8, String>) -> Self {
        zones.retain(|_, name| is_name(name));
        Self(zones)
    }

    /// Each server with its zone.
    pub fn iter(&self) -> impl Iterator<Item = (u8, &str)> {
        self.0.iter().map(|(id, zone)| (*id, zone.as_str()))
    }
}

fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    !name.is_empty() && name.len() <= NAME_LEN_MAX && name.chars().all(plain)
}
