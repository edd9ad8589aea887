//! The rules for the authentication keys that need no credential file.
//!
//! Mirrors `ProviderRegistry` and `AuthenticationHelper` of Apache ZooKeeper 3.9.

use std::collections::BTreeSet;

use super::error::ConfigError;
use super::reader::{Reader, comma_list};

/// The configuration key for the path of the JAAS file, which defines the SASL users.
pub const JAAS_KEY: &str = "java.security.auth.login.config";

/// The key for a directory that holds one password file per SASL user, named after the user.
pub const USERS_DIR_KEY: &str = "quorate.sasl.usersDir";

/// The key for a file that holds the password of the digest user `super`.
pub const SUPER_PASSWORD_KEY: &str = "quorate.superPasswordFile";

/// The key that enables SASL between servers.
pub const PEER_SASL_KEY: &str = "quorum.auth.enableSasl";

/// The key that makes a server authenticate when it connects to another.
pub const LEARNER_SASL_KEY: &str = "quorum.auth.learnerRequireSasl";

/// Maps each provider class that `authProvider.N` accepts to its authentication scheme.
const PROVIDERS: [(&str, &str); 5] = [
    ("SASLAuthenticationProvider", "sasl"),
    ("X509AuthenticationProvider", "x509"),
    ("DigestAuthenticationProvider", "digest"),
    ("IPAuthenticationProvider", "ip"),
    ("EnsembleAuthenticationProvider", "ensemble"),
];

/// The Java package of Apache's authentication providers.
const PROVIDER_PACKAGE: &str = "org.apache.zookeeper.server.auth.";

/// Returns the registered authentication schemes. A secure client port implicitly enables `x509`.
///
/// # Errors
/// Fails if `ssl.authProvider` names a scheme other than `x509`.
pub fn schemes(r: &Reader, has_secure_port: bool) -> Result<BTreeSet<String>, ConfigError> {
    let mut schemes = BTreeSet::from(["ip".to_owned()]);
    if r.boolean("DigestAuthenticationProvider.enabled")? {
        schemes.insert("digest".into());
    }
    for (name, value) in r.with_prefix("authProvider.") {
        let class = value.value.strip_prefix(PROVIDER_PACKAGE);
        let known = PROVIDERS.iter().find(|(known, _)| Some(*known) == class);
        match known {
            Some((_, scheme)) => {
                schemes.insert((*scheme).to_owned());
            }
            None => r.warn(format!(
                "authProvider.{name}={}: this provider does not exist and is ignored; available are Apache's \
                 providers for sasl, x509, digest, ip and ensemble",
                value.value
            )),
        }
    }
    if r.text(USERS_DIR_KEY).is_some() {
        schemes.insert("sasl".into());
    }
    if has_secure_port {
        schemes.insert("x509".into());
    }
    let scheme = r.text_or_default("ssl.authProvider");
    if scheme != "x509" {
        let why = format!("{scheme} cannot check certificates, only x509 can; remove the line");
        return Err(r.invalid("ssl.authProvider", why));
    }
    Ok(schemes)
}

/// Returns the schemes of which clients must use one. Empty if clients need not authenticate.
///
/// # Errors
/// Fails if enforcement is on and has no scheme, or a scheme that is not in `schemes`.
pub fn enforced_schemes(
    r: &Reader,
    schemes: &BTreeSet<String>,
) -> Result<BTreeSet<String>, ConfigError> {
    let sasl_required = r.boolean("sessionRequireClientSASLAuth")?;
    let enabled = r.boolean("enforce.auth.enabled")?;
    let listed = r.text("enforce.auth.schemes").unwrap_or_default();
    let (out, blamed) = if sasl_required {
        let sasl = BTreeSet::from(["sasl".to_owned()]);
        (sasl, "sessionRequireClientSASLAuth")
    } else if enabled {
        let names = comma_list(listed);
        (names.map(str::to_owned).collect(), "enforce.auth.schemes")
    } else {
        return Ok(BTreeSet::new());
    };
    if out.is_empty() {
        let why = "no scheme is enforced; add for example enforce.auth.schemes=sasl";
        return Err(r.invalid("enforce.auth.enabled", why));
    }
    match out.iter().find(|s| !schemes.contains(*s)) {
        None => Ok(out),
        Some(unknown) => {
            let why = format!(
                "no provider for {unknown} is registered; add for example \
                 authProvider.sasl={PROVIDER_PACKAGE}SASLAuthenticationProvider"
            );
            Err(r.invalid(blamed, why))
        }
    }
}

/// A value of `DigestAuthenticationProvider.digestAlg`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DigestHash {
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

/// Reads the hash function of the `digest` scheme.
///
/// # Errors
/// Fails if the hash function is not supported.
pub fn digest_hash(r: &Reader) -> Result<DigestHash, ConfigError> {
    let key = "DigestAuthenticationProvider.digestAlg";
    match r.text_or_default(key).to_ascii_uppercase().as_str() {
        "SHA1" | "SHA-1" | "SHA" => Ok(DigestHash::Sha1),
        "SHA-256" => Ok(DigestHash::Sha256),
        "SHA-384" => Ok(DigestHash::Sha384),
        "SHA-512" => Ok(DigestHash::Sha512),
        _ => Err(r.invalid(key, "write SHA1, SHA-256, SHA-384 or SHA-512")),
    }
}

/// The directions in which SASL is required between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerSasl {
    /// Whether this server authenticates when it connects to another.
    pub learner: bool,
    /// Whether servers that connect to this one must authenticate.
    pub server: bool,
}

/// Reads the switches for SASL between servers. Returns `None` unless [`PEER_SASL_KEY`] is set.
///
/// # Errors
/// Fails if a value is invalid, or needs a key that is not set.
pub fn peer_sasl(r: &Reader) -> Result<Option<PeerSasl>, ConfigError> {
    const SERVER: &str = "quorum.auth.serverRequireSasl";
    let enabled = r.boolean(PEER_SASL_KEY)?;
    let (learner, server) = (r.boolean(LEARNER_SASL_KEY)?, r.boolean(SERVER)?);
    if server && !learner {
        return Err(r.invalid(
            SERVER,
            "add quorum.auth.learnerRequireSasl=true, which it needs",
        ));
    }
    if learner && !enabled {
        return Err(r.invalid(
            LEARNER_SASL_KEY,
            "add quorum.auth.enableSasl=true, which it needs",
        ));
    }
    Ok(enabled.then_some(PeerSasl { learner, server }))
}

/// Builds the error for SASL between servers without a JAAS file.
pub fn missing_jaas_file(r: &Reader) -> ConfigError {
    let why = "no users are configured; add java.security.auth.login.config=<JAAS file>";
    r.invalid(PEER_SASL_KEY, why)
}
