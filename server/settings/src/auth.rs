//! Authentication settings for clients and for server-to-server connections.
//!
//! Mirrors `ProviderRegistry`, `DigestAuthenticationProvider`, `SASLAuthenticationProvider`,
//! `X509AuthenticationProvider` and `AuthenticationHelper` of Apache ZooKeeper 3.9.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_zoo_cfg::parser::auth::{
    DigestHash, JAAS_KEY, LEARNER_SASL_KEY, PEER_SASL_KEY, PeerSasl, USERS_DIR_KEY, digest_hash,
    enforced_schemes, missing_jaas_file, peer_sasl, schemes,
};
use quorate_zoo_cfg::parser::jaas::{self, JaasError, Section};
use quorate_zoo_cfg::parser::{ConfigError, Reader};
use zk_core::{AuthSettings, Credentials, DigestAlgorithm, Secret};

use super::kerberos::{self, ClientKerberos, LearnerKerberos, ServiceKerberos};
use super::login_files::LoginFiles;

/// The key with the digest identity of the Kubernetes operator.
const OPERATOR_DIGEST_KEY: &str = "quorate.operatorDigest";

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

/// Reads the client authentication settings. A secure client port implicitly enables the `x509` scheme.
pub(super) fn read(
    r: &Reader,
    logins: &LoginFiles,
    has_secure_port: bool,
) -> Result<AuthSettings, ConfigError> {
    let text = |key| r.text(key).map(str::to_owned);
    let mut schemes = schemes(r, has_secure_port)?;
    let skip_acl = match r.text_or_default("skipACL") {
        "no" | "false" => false,
        "yes" => true,
        other => {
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
    let enforced_schemes = enforced_schemes(r, &schemes)?;
    // The operator may add a tenant that logs in with SASL at any time, and that must not need a restart.
    if r.text(OPERATOR_DIGEST_KEY).is_some() {
        schemes.insert("sasl".to_owned());
    }
    Ok(AuthSettings {
        enforced_schemes,
        schemes,
        credentials: credentials(r, logins)?,
        digest_algorithm: digest_algorithm(r)?,
        allow_sasl_failed: r.boolean("allowSaslFailedClients")?,
        super_users: super_users.collect(),
        any_sasl_user: text("letAnySaslUserDoX"),
        x509_super_user: text("X509AuthenticationProvider.superUser"),
        ensemble_name: text("ensembleAuthName"),
        skip_acl,
        eager_acl_check: r.boolean("enableEagerACLCheck")?,
    })
}

/// Reads the superuser digests and the SASL users.
pub(super) fn credentials(r: &Reader, logins: &LoginFiles) -> Result<Credentials, ConfigError> {
    Ok(Credentials {
        super_digests: super_digests(r, logins)?,
        sasl_users: sasl_users(r, logins)?,
    })
}

/// Collects the digest identities with superuser rights: `superDigest`, `quorate.superPasswordFile` and
/// `quorate.operatorDigest`. The last lists two digests while the Kubernetes operator rotates its password.
fn super_digests(r: &Reader, logins: &LoginFiles) -> Result<Vec<Secret>, ConfigError> {
    let configured_digest = r.text("DigestAuthenticationProvider.superDigest");
    if configured_digest.is_some_and(|digest| !digest.contains(':')) {
        r.warn(
            "DigestAuthenticationProvider.superDigest has no colon, so nobody can log in as the super user; \
             write super:<base64 of the hash of super:password>",
        );
    }
    let operator_digests = r
        .text(OPERATOR_DIGEST_KEY)
        .map(|list| list.split(',').map(str::trim));
    let operator_digests: Vec<&str> = operator_digests.into_iter().flatten().collect();
    let is_digest = |digest: &&str| {
        let halves = digest.split_once(':');
        halves.is_some_and(|(user, hash)| !user.is_empty() && STANDARD.decode(hash).is_ok())
    };
    if !operator_digests.iter().all(is_digest) {
        let why = "write USER:<base64 of the hash of USER:PASSWORD>, as in superDigest; separate several \
                   users by commas";
        return Err(r.invalid(OPERATOR_DIGEST_KEY, why));
    }
    let all = configured_digest.into_iter().chain(operator_digests);
    let mut digests: Vec<Secret> = all.map(|digest| Secret(digest.to_owned())).collect();
    if let Some(Secret(password)) = &logins.super_password {
        let login = format!("super:{password}");
        digests.push(Secret(digest_algorithm(r)?.identity(login.as_bytes())));
    }
    Ok(digests)
}

fn digest_algorithm(r: &Reader) -> Result<DigestAlgorithm, ConfigError> {
    Ok(match digest_hash(r)? {
        DigestHash::Sha1 => DigestAlgorithm::Sha1,
        DigestHash::Sha256 => DigestAlgorithm::Sha256,
        DigestHash::Sha384 => DigestAlgorithm::Sha384,
        DigestHash::Sha512 => DigestAlgorithm::Sha512,
    })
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
    let Some(PeerSasl { learner, server }) = peer_sasl(r)? else {
        return Ok(None);
    };
    let (path, text) = logins.jaas_file().ok_or_else(|| missing_jaas_file(r))?;
    let wrong = |e: JaasError| e.into_config_error(path);
    let key = "quorum.auth.server.saslLoginContext";
    let section = r.text_or_default(key);
    let Some(found) = jaas::section(r, text, section).map_err(wrong)? else {
        let why = format!("{} has no section {section}", path.display());
        return Err(r.invalid(PEER_SASL_KEY, why));
    };
    let inbound = match &found.kerberos {
        Some(options) => {
            let service = kerberos::service(r, options).map_err(wrong)?;
            InboundPeerAuth::Kerberos(Arc::new(service))
        }
        None => InboundPeerAuth::DigestMd5(found.users),
    };
    let key = "quorum.auth.learner.saslLoginContext";
    let section = r.text_or_default(key);
    let found = jaas::section(r, text, section).map_err(wrong)?;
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
        return Err(r.invalid(LEARNER_SASL_KEY, why));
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
    let name = r.text_or_default("sasl.serverconfig");
    let section = jaas::section(r, text, name).map_err(|e| e.into_config_error(path))?;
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
            let name = r.text_or_default("sasl.serverconfig");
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
