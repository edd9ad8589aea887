//! The znodes in which an ensemble registers its tenants. Only a superuser can write them.
//!
//! ```text
//! /zookeeper/tenants                its data version orders all changes to tenants
//! /zookeeper/tenants/roots/KEY      the owner of a root, whose hard quota is always enforced
//! /zookeeper/tenants/logins/USER    the password verifiers of a user, one per line
//! ```
//!
//! They are ordinary znodes, so Apache ZooKeeper replicates and stores them, but gives them no meaning.

use std::fmt;

/// Path of the registry of tenants.
pub const REGISTRY_PATH: &str = "/zookeeper/tenants";

/// Parent of the records of roots.
pub const ROOTS_PATH: &str = "/zookeeper/tenants/roots";

/// Parent of the lists of password verifiers.
pub const LOGINS_PATH: &str = "/zookeeper/tenants/logins";

/// Prefix of the user names of tenants. Once the registry exists, such a user needs a registered password.
pub const USER_PREFIX: &str = "zktenant.";

/// Takes the place of the hash in the `digest` identity that matches the ACL entries of all of a user's passwords.
/// No password has this hash, because it is not base64.
pub const ANY_HASH: &str = "*";

/// Returns the path of the record of `root`. The key has `:` for `/`, and a tenant's root contains no `:`.
#[must_use]
pub fn root_record_path(root: &str) -> String {
    format!("{ROOTS_PATH}/{}", root.replace('/', ":"))
}

/// Returns the path of the password verifiers of `user`.
#[must_use]
pub fn login_path(user: &str) -> String {
    format!("{LOGINS_PATH}/{user}")
}

/// One accepted password of a tenant: the line `SCHEME VERIFIER SITE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PasswordEntry<'a> {
    /// `digest` or `sasl`.
    pub scheme: &'a str,
    /// The `digest` identity, or the result of [`crate::digest_md5::client_verifier`].
    pub verifier: &'a str,
    /// The site whose operator has issued the password. Empty for an ensemble without sites.
    pub site: &'a str,
}

impl<'a> PasswordEntry<'a> {
    /// Parses the data of a login znode. Skips malformed lines, which grant nothing.
    pub fn parse_all(data: &'a [u8]) -> impl Iterator<Item = Self> {
        let text = std::str::from_utf8(data).unwrap_or_default();
        text.lines().filter_map(|line| {
            let mut words = line.split(' ');
            Some(Self {
                scheme: words.next()?,
                verifier: words.next()?,
                site: words.next().unwrap_or_default(),
            })
        })
    }
}

impl fmt::Display for PasswordEntry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} {} {}", self.scheme, self.verifier, self.site)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_entries_round_trip_and_malformed_lines_are_skipped() {
        let entries = ["", "east"].map(|site| PasswordEntry {
            scheme: "digest",
            verifier: "u:aGFzaA==",
            site,
        });
        let text = format!("{}junk\n\n{}", entries[0], entries[1]);
        assert!(PasswordEntry::parse_all(text.as_bytes()).eq(entries));
        assert_eq!(PasswordEntry::parse_all(b"\xff a b").count(), 0);
    }
}
