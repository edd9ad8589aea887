//! Settings for servers with multiple addresses (`multiAddress.*`).
//!
//! Mirrors `QuorumPeerConfig` and `MultipleAddresses` of Apache ZooKeeper 3.9.

use std::time::Duration;

use zk_wire::membership::Membership;

use super::error::ConfigError;
use super::reader::Reader;
use crate::keys;

const ENABLED: &str = "multiAddress.enabled";
const CHECK: &str = "multiAddress.reachabilityCheckEnabled";
const TIMEOUT: &str = "multiAddress.reachabilityCheckTimeoutMs";

/// Settings for connecting to servers that have multiple addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MultiAddress {
    /// `multiAddress.enabled`: whether a server line may list multiple addresses.
    pub enabled: bool,
    /// The time after which an unresponsive address is skipped, or an unresponsive connection is reopened. `None`
    /// unless both `multiAddress.enabled` and `multiAddress.reachabilityCheckEnabled` are true.
    pub reachability_timeout: Option<Duration>,
}

impl MultiAddress {
    /// Reads the `multiAddress.*` keys.
    ///
    /// # Errors
    /// Fails if a value is invalid.
    pub fn read(r: &Reader) -> Result<Self, ConfigError> {
        let values = r.with_prefix("multiAddress.");
        let value = |key: &str| {
            let mut values = values.iter();
            let (_, value) =
                values.find(|(rest, _)| key.strip_prefix("multiAddress.") == Some(*rest))?;
            Some(value.value.as_str()).filter(|value| !value.is_empty())
        };
        let flag = |key: &str| match value(key) {
            None => Ok(keys::default_boolean(key)),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            Some(_) => Err(r.invalid(key, "write true or false")),
        };
        let ms = value(TIMEOUT).unwrap_or(keys::default_text(TIMEOUT));
        let ms = ms.parse::<u32>().ok();
        let ms = ms.filter(|ms| *ms > 0);
        let ms = ms.ok_or_else(|| {
            r.invalid(TIMEOUT, "this is not a time in ms; write for example 1000")
        })?;
        let (enabled, checks) = (flag(ENABLED)?, flag(CHECK)?);
        Ok(Self {
            enabled,
            reachability_timeout: (enabled && checks).then(|| Duration::from_millis(ms.into())),
        })
    }

    /// Checks these settings against the membership.
    ///
    /// # Errors
    /// Fails, as Apache does, if a member has multiple addresses and `multiAddress.enabled` is not set.
    pub fn check(self, r: &Reader, members: &Membership) -> Result<Self, ConfigError> {
        match members.first_multi_address_server() {
            Some(sid) if !self.enabled => Err(r.contradiction(format!(
                "server.{sid} has several addresses; add {ENABLED}=true, here and on the other servers"
            ))),
            _ => Ok(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::parser::JvmFlags;

    fn read(text: &str, line: &str) -> Result<MultiAddress, String> {
        let r = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        let members = Membership::parse(&format!("server.1={line}")).unwrap();
        let read = MultiAddress::read(&r).and_then(|multi| multi.check(&r, &members));
        read.map_err(|e| e.to_string())
    }

    #[test]
    fn multiple_addresses_require_multi_address_enabled() {
        let several = "a:1:2|b:1:2";
        let said = read("", several).unwrap_err();
        assert!(
            said.contains("server.1") && said.contains(ENABLED),
            "{said}"
        );
        assert!(read("multiAddress.enabled=false\n", several).is_err());
        assert!(read("", "a:1:2").is_ok());
        let on = read("multiAddress.enabled=TRUE\n", several).unwrap();
        assert_eq!(
            (on.enabled, on.reachability_timeout),
            (true, Some(Duration::from_secs(1)))
        );
    }

    #[test]
    fn reachability_check_timeout_is_configurable_and_check_can_be_disabled() {
        let time = |text: &str| {
            let text = format!("multiAddress.enabled=true\n{text}");
            read(&text, "a:1:2").map(|multi| multi.reachability_timeout)
        };
        assert_eq!(
            time("multiAddress.reachabilityCheckEnabled=false\n"),
            Ok(None)
        );
        let set = "multiAddress.reachabilityCheckTimeoutMs=250\n";
        assert_eq!(time(set), Ok(Some(Duration::from_millis(250))));
        assert_eq!(
            read(set, "a:1:2").unwrap().reachability_timeout,
            None,
            "not enabled"
        );
        for bad in [
            "enabled=yes",
            "reachabilityCheckTimeoutMs=0",
            "reachabilityCheckTimeoutMs=x",
        ] {
            let said = time(&format!("multiAddress.{bad}\n")).unwrap_err();
            assert!(said.contains(bad), "{said}");
        }
    }
}
