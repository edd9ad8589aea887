//! The availability zone of each server, as written to `zoo.cfg`.

use std::collections::BTreeMap;

/// Maximum length of a zone name: the Kubernetes limit for a label value.
const NAME_LEN_MAX: usize = 63;

/// The availability zone of each server, by server id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones(BTreeMap<u8, String>);

impl Zones {
    /// Creates the map, dropping invalid zone names, which would prevent a server from starting.
    pub fn new(mut zones: BTreeMap<u8, String>) -> Self {
        zones.retain(|_, name| is_name(name));
        Self(zones)
    }

    /// Iterates over the pairs of server id and zone name.
    pub fn iter(&self) -> impl Iterator<Item = (u8, &str)> {
        self.0.iter().map(|(id, zone)| (*id, zone.as_str()))
    }
}

fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    !name.is_empty() && name.len() <= NAME_LEN_MAX && name.chars().all(plain)
}
