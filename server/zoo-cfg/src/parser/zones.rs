//! The configured availability zone of each server. Zones appear in the admin web UI, in telemetry, and in
//! `/keeper/availability_zone`.

use std::collections::BTreeMap;

use zk_wire::Sid;

use super::error::ConfigError;
use super::reader::Reader;

/// Maximum length of a zone name, equal to the limit for a Kubernetes label value.
const NAME_LEN_MAX: usize = 63;

const OWN_ZONE_KEY: &str = "quorate.zone";
const MEMBER_ZONE_PREFIX: &str = "quorate.zone.";

/// The availability zones of this server and of the other members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Zones {
    /// This server's zone (`quorate.zone`).
    own: Option<String>,
    /// Zones by server id (`quorate.zone.N`).
    by_id: BTreeMap<Sid, String>,
}

impl Zones {
    /// Reads `quorate.zone` and `quorate.zone.N`.
    ///
    /// # Errors
    /// Fails if a zone name or server id is invalid.
    pub fn read(r: &Reader) -> Result<Self, ConfigError> {
        let own = r
            .text(OWN_ZONE_KEY)
            .map(|name| validate_name(r, OWN_ZONE_KEY, name))
            .transpose()?;
        let mut by_id = BTreeMap::new();
        for (id, property) in r.with_prefix(MEMBER_ZONE_PREFIX) {
            let key = format!("{MEMBER_ZONE_PREFIX}{id}");
            let sid = id.parse().ok().map(Sid).filter(|sid| sid.is_usable());
            let sid = sid.ok_or_else(|| {
                r.invalid(
                    &key,
                    "this is not a server id; write the N of a server.N line",
                )
            })?;
            by_id.insert(sid, validate_name(r, &key, &property.value)?);
        }
        Ok(Self { own, by_id })
    }

    /// Returns the zone of server `sid`. `own` is this server's id, for which `quorate.zone` overrides
    /// `quorate.zone.N`.
    #[must_use]
    pub fn zone_of(&self, sid: Sid, own: Sid) -> Option<&str> {
        let here = self.own.as_ref().filter(|_| sid == own);
        here.or_else(|| self.by_id.get(&sid)).map(String::as_str)
    }
}

fn validate_name(r: &Reader, key: &str, name: &str) -> Result<String, ConfigError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || name.len() > NAME_LEN_MAX || !name.chars().all(plain) {
        let why = "this is not a zone name; write at most 63 letters, digits, -, _ and ., such as eu-west-1a";
        return Err(r.invalid(key, why));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::parser::JvmFlags;

    fn zones(text: &str) -> Result<Zones, ConfigError> {
        Zones::read(&Reader::new(
            Path::new("zoo.cfg"),
            text,
            &JvmFlags::default(),
        ))
    }

    #[test]
    fn unindexed_zone_key_applies_only_to_local_server() {
        let text = "quorate.zone=a\nquorate.zone.1=x\nquorate.zone.2=b\nquorate.zone.1001=c\n";
        let zones = zones(text).unwrap();
        let of = |sid, own| zones.zone_of(Sid(sid), Sid(own));
        assert_eq!(of(1001, 1), Some("c"));
        assert_eq!((of(1, 1), of(2, 1), of(3, 1)), (Some("a"), Some("b"), None));
        assert_eq!((of(1, 2), of(2, 2)), (Some("x"), Some("a")));
    }

    #[test]
    fn invalid_zone_is_rejected_and_error_names_key() {
        let long = format!("quorate.zone={}", "z".repeat(64));
        for (text, key) in [
            ("quorate.zone=<b>", "quorate.zone"),
            ("quorate.zone=a b", "quorate.zone"),
            (long.as_str(), "at most 63"),
            ("quorate.zone.2=", "quorate.zone.2"),
            ("quorate.zone.x=a", "quorate.zone.x"),
            ("quorate.zone.-1=a", "quorate.zone.-1"),
        ] {
            let said = zones(text).unwrap_err().to_string();
            assert!(said.contains(key), "{text}: {said}");
        }
    }
}
