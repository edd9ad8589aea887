//! Authentication settings for clients and for server-to-server connections.
//!
//! Mirrors `ProviderRegistry`, `DigestAuthenticationProvider`, `SASLAuthenticationProvider`,
//! `X509AuthenticationProvider` and `AuthenticationHelper` of Apache ZooKeeper 3.9.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zk_core::{AuthSettings, Credentials, DigestAlgorithm, Secret};

use super::error::ConfigError;
use super::jaas::{self, JaasError, Section};
use super::kerberos::{self, ClientKerberos, LearnerKerberos, ServiceKerberos};
use super::login_files::{JAAS_KEY, LoginFiles, USERS_DIR_KEY};
use super::reader::{Reader, comma_list};

/// Prefixes of the keys that determine which SASL credentials are loaded and how they are used.
const SASL_USER_KEY_PREFIXES: [&str; 5] = [
    JAAS_KEY,
    USERS_DIR_KEY,
    "SASLAuthenticationProvider.superPassword",
    "quorum.auth.",
    "sasl.serverconfig",
];

/// Whether `key` (without the `zookeeper.` prefix) affects the SASL users of clients or servers.
#[must_use]
pub fn affects_sasl_users(key: &str) -> bool {
    SASL_USER_KEY_PREFIXES
        .iter()
        .any(|start| key.starts_with(start))
}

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

/// Reads the client authentication settings. A secure client port implicitly enables the `x509` scheme.
pub(super) fn read(
    r: &Reader,
    logins: &LoginFiles,
    has_secure_port: bool,
) -> Result<AuthSettings, ConfigError> {
    let text = |key| r.text(key).map(str::to_owned);
    let schemes = schemes(r, has_secure_port)?;
    let skip_acl = match r.text("skipACL") {
        None | Some("no" | "false") => false,
        Some("yes") => true,
        Some(other) => {
            r.warn(format!(
                "skipACL={other}: ACLs are checked; only skipACL=yes turns them off"
            ));
            false
        }
    };
    let users = r.with_prefix("superUser").into_iter();
    let super_users = users
        .filter(|(rest, _)| rest.is_empty() || rest.starts_with('.'))
        .map(|(_, value)| value.value.clone());
    Ok(AuthSettings {
        enforced_schemes: enforced_schemes(r, &schemes)?,
        schemes,
        credentials: Credentials {
            super_digests: super_digests(r, logins)?,
            sasl_users: sasl_users(r, logins)?,
        },
        digest_algorithm: digest_algorithm(r)?,
        allow_sasl_failed: r.boolean("allowSaslFailedClients", false)?,
        super_users: super_users.collect(),
        any_sasl_user: text("letAnySaslUserDoX"),
        x509_super_user: text("X509AuthenticationProvider.superUser"),
        ensemble_name: text("ensembleAuthName"),
        skip_acl,
        eager_acl_check: r.boolean("enableEagerACLCheck", false)?,
    })
}

/// Collects the digest identities with superuser rights: `superDigest`, `quorate.superPasswordFile` and
/// `quorate.operatorDigest`. The last lists two digests while the Kubernetes operator rotates its password.
fn super_digests(r: &Reader, logins: &LoginFiles) -> Result<Vec<Secret>, ConfigError> {
    const OPERATOR: &str = "quorate.operatorDigest";
    let configured_digest = r.text("DigestAuthenticationProvider.superDigest");
    if configured_digest.is_some_and(|digest| !digest.contains(':')) {
        r.warn(
            "DigestAuthenticationProvider.superDigest has no colon, so nobody can log in as the superuser; \
             write super:<base64 of the hash of super:password>",
        );
    }
    let operator_digests = r.text(OPERATOR).map(|list| list.split(',').map(str::trim));
    let operator_digests: Vec<&str> = operator_digests.into_iter().flatten().collect();
    let is_digest = |digest: &&str| {
        let halves = digest.split_once(':');
        halves.is_some_and(|(user, hash)| !user.is_empty() && STANDARD.decode(hash).is_ok())
    };
    if !operator_digests.iter().all(is_digest) {
        let why = "write USER:<base64 of the hash of USER:PASSWORD>, as in superDigest; separate several \
                   users by commas";
        return Err(r.invalid(OPERATOR, why));
    }
    let all = configured_digest.into_iter().chain(operator_digests);
    let mut digests: Vec<Secret> = all.map(|digest| Secret(digest.to_owned())).collect();
    if let Some(Secret(password)) = &logins.super_password {
        let login = format!("super:{password}");
        digests.push(Secret(digest_algorithm(r)?.identity(login.as_bytes())));
    }
    Ok(digests)
}

fn schemes(r: &Reader, has_secure_port: bool) -> Result<BTreeSet<String>, ConfigError> {
    let mut schemes = BTreeSet::from(["ip".to_owned()]);
    if r.boolean("DigestAuthenticationProvider.enabled", true)? {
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
    if let Some(scheme) = r.text("ssl.authProvider").filter(|s| *s != "x509") {
        let why = format!("{scheme} cannot check certificates, only x509 can; remove the line");
        return Err(r.invalid("ssl.authProvider", why));
    }
    Ok(schemes)
}

fn enforced_schemes(
    r: &Reader,
    schemes: &BTreeSet<String>,
) -> Result<BTreeSet<String>, ConfigError> {
    let sasl_required = r.boolean("sessionRequireClientSASLAuth", false)?;
    let enabled = r.boolean("enforce.auth.enabled", false)?;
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

fn digest_algorithm(r: &Reader) -> Result<DigestAlgorithm, ConfigError> {
    let key = "DigestAuthenticationProvider.digestAlg";
    match r.text(key).map(str::to_ascii_uppercase).as_deref() {
        None | Some("SHA1" | "SHA-1" | "SHA") => Ok(DigestAlgorithm::Sha1),
        Some("SHA-256") => Ok(DigestAlgorithm::Sha256),
        Some("SHA-384") => Ok(DigestAlgorithm::Sha384),
        Some("SHA-512") => Ok(DigestAlgorithm::Sha512),
        Some(_) => Err(r.invalid(key, "write SHA1, SHA-256, SHA-384 or SHA-512")),
    }
}

/// SASL authentication between servers (`quorum.auth.*`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAuthSettings {
    /// The credentials for outbound connections. `None` unless `quorum.auth.learnerRequireSasl` is set.
    pub outbound: Option<OutboundPeerAuth>,
    /// `quorum.auth.serverRequireSasl`: whether connecting servers must authenticate.
    pub required: bool,
    /// The credentials against which connecting servers are verified.
    pub inbound: InboundPeerAuth,
}

/// The credentials with which this server authenticates to other servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutboundPeerAuth {
    /// A DIGEST-MD5 user name and password.
    DigestMd5(String, Secret),
    /// A Kerberos service ticket, obtained with this server's keytab.
    Kerberos(Arc<LearnerKerberos>),
}

/// The mechanism and credentials used to authenticate servers that connect to this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InboundPeerAuth {
    /// DIGEST-MD5, with the accepted passwords by user name.
    DigestMd5(BTreeMap<String, Secret>),
    /// Kerberos, accepting tickets issued for the given service principal.
    Kerberos(Arc<ServiceKerberos>),
}

/// Reads the server-to-server SASL settings. Returns `None` unless `quorum.auth.enableSasl` is set.
pub(super) fn read_peers(
    r: &Reader,
    logins: &LoginFiles,
) -> Result<Option<PeerAuthSettings>, ConfigError> {
    const ENABLE: &str = "quorum.auth.enableSasl";
    const LEARNER: &str = "quorum.auth.learnerRequireSasl";
    const SERVER: &str = "quorum.auth.serverRequireSasl";
    let enabled = r.boolean(ENABLE, false)?;
    let (learner, server) = (r.boolean(LEARNER, false)?, r.boolean(SERVER, false)?);
    if server && !learner {
        return Err(r.invalid(
            SERVER,
            "add quorum.auth.learnerRequireSasl=true, which it needs",
        ));
    }
    if learner && !enabled {
        return Err(r.invalid(LEARNER, "add quorum.auth.enableSasl=true, which it needs"));
    }
    if !enabled {
        return Ok(None);
    }
    let Some((path, text)) = logins.jaas_file() else {
        let why = "no users are configured; add java.security.auth.login.config=<JAAS file>";
        return Err(r.invalid(ENABLE, why));
    };
    let wrong = |e: JaasError| e.into_config_error(path);
    let key = "quorum.auth.server.saslLoginContext";
    let section = r.text(key).unwrap_or("QuorumServer");
    let Some(found) = jaas::section(text, section).map_err(wrong)? else {
        let why = format!("{} has no section {section}", path.display());
        return Err(r.invalid(ENABLE, why));
    };
    let inbound = match &found.kerberos {
        Some(options) => {
            let service = kerberos::service(r, options).map_err(wrong)?;
            InboundPeerAuth::Kerberos(Arc::new(service))
        }
        None => InboundPeerAuth::DigestMd5(found.users),
    };
    let key = "quorum.auth.learner.saslLoginContext";
    let section = r.text(key).unwrap_or("QuorumLearner");
    let found = jaas::section(text, section).map_err(wrong)?;
    let found = found.unwrap_or_default();
    let outbound = match (&found.kerberos, found.login) {
        (Some(options), _) if learner => {
            let learner = kerberos::learner(r, options).map_err(wrong)?;
            Some(OutboundPeerAuth::Kerberos(Arc::new(learner)))
        }
        (_, Some((name, password))) => Some(OutboundPeerAuth::DigestMd5(name, password)),
        _ => None,
    };
    if learner && outbound.is_none() {
        let why = format!(
            "section {section} of {} has no username and password",
            path.display()
        );
        return Err(r.invalid(LEARNER, why));
    }
    Ok(Some(PeerAuthSettings {
        outbound: outbound.filter(|_| learner),
        required: server,
        inbound,
    }))
}

/// Returns the path of the JAAS file and its section for client logins (`Server` by default), or `None` if no JAAS file
/// is configured.
fn client_login_section<'a>(
    r: &Reader,
    logins: &'a LoginFiles,
) -> Result<Option<(&'a Path, Option<Section>)>, ConfigError> {
    let Some((path, text)) = logins.jaas_file() else {
        return Ok(None);
    };
    let name = r.text("sasl.serverconfig").unwrap_or("Server");
    let section = jaas::section(text, name).map_err(|e| e.into_config_error(path))?;
    Ok(Some((path, section)))
}

/// Merges the DIGEST-MD5 users of the JAAS file and of `quorate.sasl.usersDir`; the directory takes precedence. Returns
/// `None` if clients cannot use DIGEST-MD5.
fn sasl_users(
    r: &Reader,
    logins: &LoginFiles,
) -> Result<Option<BTreeMap<String, Secret>>, ConfigError> {
    let super_password = r.text("SASLAuthenticationProvider.superPassword");
    let mut users = match (client_login_section(r, logins)?, logins.users.is_some()) {
        (Some((_, Some(section))), _) if section.kerberos.is_none() => section.users,
        (Some((path, Some(_))), true) => {
            let why = format!(
                "clients log in with Kerberos, as {} says, and cannot use passwords too; remove one of the two",
                path.display()
            );
            return Err(r.invalid(USERS_DIR_KEY, why));
        }
        (_, true) => BTreeMap::new(),
        (Some((path, None)), false) => {
            let name = r.text("sasl.serverconfig").unwrap_or("Server");
            r.warn(format!(
                "{} has no section {name}: clients cannot log in with SASL",
                path.display()
            ));
            return Ok(None);
        }
        (_, false) => return Ok(None),
    };
    users.extend(logins.users.clone().into_iter().flatten());
    if let Some(password) = super_password {
        users.insert("super".into(), Secret(password.to_owned()));
    }
    Ok(Some(users))
}

/// Reads the Kerberos settings for client logins. Returns `None` if the JAAS file does not configure Kerberos for
/// clients.
pub(super) fn read_kerberos(
    r: &Reader,
    logins: &LoginFiles,
) -> Result<Option<Arc<ClientKerberos>>, ConfigError> {
    let Some((path, Some(section))) = client_login_section(r, logins)? else {
        return Ok(None);
    };
    let options = section.kerberos.as_ref();
    let found = options.map(|options| kerberos::clients(r, path, options));
    Ok(found.transpose()?.map(Arc::new))
}
