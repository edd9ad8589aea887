//! The znodes in which an ensemble keeps its tenants and its session key. Only a superuser can read or write them.
//!
//! ```text
//! /zookeeper/tenants                its data version orders all changes to tenants
//! /zookeeper/tenants/roots/KEY      the owner of a root, whose ACL guards its subtree and whose hard quota is enforced
//! /zookeeper/tenants/logins/USER    the password verifiers of a user, one per line
//! /zookeeper/tenants/acl:KEY        the ACL that a root had before its tenant's login
//! /zookeeper/tenants/session-key    the key from which secret session passwords are derived
//! ```
//!
//! They are ordinary znodes, so Apache ZooKeeper replicates and stores them, but gives them no meaning.

use std::fmt;

use crate::SessionId;

/// Path of the registry of tenants.
pub const REGISTRY_PATH: &str = "/zookeeper/tenants";

/// Parent of the records of roots.
pub const ROOTS_PATH: &str = "/zookeeper/tenants/roots";

/// Parent of the lists of password verifiers.
pub const LOGINS_PATH: &str = "/zookeeper/tenants/logins";

/// The znodes that every registry has, parents first.
pub const REGISTRY_DIRECTORIES: [&str; 3] = [REGISTRY_PATH, ROOTS_PATH, LOGINS_PATH];

/// Path of the [`SessionKey`].
pub const SESSION_KEY_PATH: &str = "/zookeeper/tenants/session-key";

/// Maximum length of a tenant's root.
pub const ROOT_LEN_MAX: usize = 200;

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

/// Returns the root whose record is at `path`.
#[must_use]
pub fn root_of_record(path: &str) -> Option<String> {
    let key = path.strip_prefix(ROOTS_PATH)?.strip_prefix('/')?;
    (!key.contains('/')).then(|| key.replace(':', "/"))
}

/// Returns the path of the ACL that `root` had before its tenant's login.
#[must_use]
pub fn earlier_acl_path(root: &str) -> String {
    format!("{REGISTRY_PATH}/acl{}", root.replace('/', ":"))
}

/// Returns the path of the password verifiers of `user`.
#[must_use]
pub fn login_path(user: &str) -> String {
    format!("{LOGINS_PATH}/{user}")
}

/// The record of a root, and the age of the znode at that path.
///
/// Invariant: a root that is the tenant's is not younger than the last write of its record. Only a superuser can write
/// the record, so a client that creates the path again cannot pass it off as the tenant's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedRoot<'a> {
    /// The record's data: a JSON object whose first member is `tenant`.
    pub record: &'a [u8],
    /// The zxid of the record's last write.
    pub record_mzxid: i64,
    /// The zxid that created the root; `None` if the root is missing.
    pub root_czxid: Option<i64>,
}

impl<'a> RecordedRoot<'a> {
    /// Whether the root was created after the last write of its record.
    #[must_use]
    pub fn is_replaced(self) -> bool {
        self.root_czxid
            .is_some_and(|czxid| czxid > self.record_mzxid)
    }

    /// Whether a restore of the root from `earlier` must write the record again: the tenant has lost the root, and had
    /// it in that state.
    #[must_use]
    pub fn is_regained_from(self, earlier: Self) -> bool {
        let is_same_tenant = self.tenant().is_some() && self.tenant() == earlier.tenant();
        is_same_tenant && earlier.is_held() && !self.is_held()
    }

    fn is_held(self) -> bool {
        self.root_czxid.is_some() && !self.is_replaced()
    }

    fn tenant(self) -> Option<&'a [u8]> {
        let rest = self.record.strip_prefix(br#"{"tenant":""#)?;
        rest.split(|byte| *byte == b'"').next()
    }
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

/// The key for session passwords that no client can compute, unlike Apache's.
///
/// A session's id tells which kind of password it has, so older sessions continue when the key appears. The top four bits
/// of a covered id's time field have a value that the wall clock had in 2017 and has again in 2050.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionKey<'a> {
    /// Whether new sessions are covered.
    pub is_on: bool,
    /// Random bytes.
    pub secret: &'a [u8],
}

impl<'a> SessionKey<'a> {
    const MASK: i64 = 0xf << 52;
    const COVERED: i64 = 5 << 52;

    /// Parses the data of the key's znode: the digit 0 or 1, and the secret.
    #[must_use]
    pub fn parse(data: &'a [u8]) -> Option<Self> {
        let (flag, secret) = data.split_first()?;
        let is_on = *flag == b'1';
        Some(Self { is_on, secret })
    }

    /// Returns the data of the key's znode.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        [&[b'0' + u8::from(self.is_on)], self.secret].concat()
    }

    /// Whether the password of `session` is derived from the key, if there is one.
    #[must_use]
    pub fn covers(session: SessionId) -> bool {
        session.0 & Self::MASK == Self::COVERED
    }

    /// Returns the covered id for a new session that would otherwise get `id`.
    #[must_use]
    pub fn cover(id: SessionId) -> SessionId {
        SessionId(id.0 & !Self::MASK | Self::COVERED)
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
