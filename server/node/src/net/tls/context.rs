//! One rustls configuration made of files, and the place where the present one is found.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite};
use tracing::warn;

use super::algorithms::unsupported_key;
use super::certificate::{Certificate, time_text};
use super::files::{Files, StoreError};
use super::hosts::Hosts;
use super::name;
use super::stores::Identity;
use super::trusted::Trusted;
use super::verifier::Verifier;
use crate::config::{ClientAuth, TlsSettings, TlsVersion};
use crate::observability::metrics::Validity;

/// A configuration and what it is made of.
pub(super) struct Context {
    /// For new connections.
    pub(super) config: Arc<ServerConfig>,
    /// For connections that this server makes, where it makes any.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// What the configuration was made from.
    pub(super) files: Files,
    /// `None` if no certificate of the other side is checked.
    trusted: Option<Arc<Trusted>>,
    /// The server's own certificates.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// Subject of the server's certificate.
    pub(super) subject: String,
    /// First and last second of this certificate, since 1970.
    pub(super) not_before: u64,
    pub(super) not_after: u64,
}

impl Context {
    /// Makes one.
    pub(super) fn build(settings: &TlsSettings, files: Files) -> Result<Self, StoreError> {
        let bad = |why: String| StoreError::content(files.chain_path(), why);
        let provider = CryptoProvider {
            cipher_suites: suites(&settings.offered.cipher_suites),
            ..aws_lc_rs::default_provider()
        };
        let provider = Arc::new(provider);
        let versions = versions(&settings.offered.versions);
        let mismatch = |e| {
            bad(format!(
                "the TLS versions and cipher suites do not match: {e}"
            ))
        };
        let builder = ServerConfig::builder_with_provider(provider.clone());
        let builder = builder
            .with_protocol_versions(&versions)
            .map_err(mismatch)?;
        let verifier = verifier(settings, &files, &provider)?;
        let builder = match verifier
            .clone()
            .filter(|_| settings.client_auth != ClientAuth::None)
        {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let Identity { chain, key } = files.identity()?;
        let own = chain.first().and_then(|own| Certificate::parse(own));
        let own = own.ok_or_else(|| bad("cannot read the first certificate".into()))?;
        let subject = name::rfc2253(own.subject).unwrap_or_default();
        let (not_before, not_after) = (own.not_before, own.not_after);
        let own = certified_key(&chain, key, &own, &provider).map_err(bad)?;
        let client = match verifier.clone().filter(|_| settings.dials) {
            Some(verifier) => {
                let builder = ClientConfig::builder_with_provider(provider);
                let builder = builder
                    .with_protocol_versions(&versions)
                    .map_err(mismatch)?;
                let builder = builder
                    .dangerous()
                    .with_custom_certificate_verifier(verifier);
                let mut config = builder.with_client_cert_resolver(own.clone());
                config.resumption = Resumption::disabled();
                Some(Arc::new(config))
            }
            None => None,
        };
        let mut config = builder.with_cert_resolver(own);
        // A resumed session would not show its certificate again, which may have expired or lost
        // its authority since. Connections here last for days; a full handshake costs nothing.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self {
            config: Arc::new(config),
            client,
            files,
            trusted: verifier.map(|verifier| verifier.trusted.clone()),
            chain,
            subject,
            not_before,
            not_after,
        })
    }

    /// The hosts that a validated chain is for.
    pub(super) fn hosts(&self, chain: &[CertificateDer<'_>]) -> Hosts {
        self.trusted
            .as_ref()
            .map(|trusted| Hosts::of(chain, trusted))
            .unwrap_or_default()
    }

    /// Why clients would refuse the server's own certificate at this moment.
    pub(super) fn expired(&self) -> Option<String> {
        let ended = (self.not_after < UnixTime::now().as_secs()).then(|| time_text(self.not_after));
        ended.map(|at| {
            format!(
                "the server's certificate {} expired at {at}",
                name::for_log(&self.subject)
            )
        })
    }
}

/// Pairs the server's chain with its private key, after checking that they belong together.
fn certified_key(
    chain: &[CertificateDer<'static>],
    key: PrivateKeyDer<'static>,
    own: &Certificate<'_>,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, String> {
    if let Some(why) = chain.first().and_then(|own| unsupported_key(own)) {
        return Err(format!("the certificate {why}"));
    }
    let mismatch = "the certificate and the private key do not match";
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|e| format!("{mismatch}: {e}"))?;
    // rustls's own check parses the whole certificate and refuses X.509 version 1, which Apache serves.
    let matches = |public: SubjectPublicKeyInfoDer<'_>| *public == *own.public_key;
    if !key.public_key().is_none_or(matches) {
        return Err(mismatch.into());
    }
    Ok(Arc::new(CertifiedKey::new(chain.to_vec(), key).into()))
}

/// The verifier of the other side's certificates; `None` if none is checked.
fn verifier(
    settings: &TlsSettings,
    files: &Files,
    provider: &CryptoProvider,
) -> Result<Option<Arc<Verifier>>, StoreError> {
    let is_needed = settings.client_auth != ClientAuth::None || settings.dials;
    let Some((path, certificates)) = files.trusted()?.filter(|_| is_needed) else {
        return Ok(None);
    };
    Ok(Some(Arc::new(Verifier {
        trusted: Arc::new(Trusted::new(path, certificates, files.revocations()?)?),
        algorithms: provider.signature_verification_algorithms,
        is_mandatory: settings.client_auth == ClientAuth::Need,
    })))
}

fn versions(wanted: &[TlsVersion]) -> Vec<&'static rustls::SupportedProtocolVersion> {
    let rustls = |version: &TlsVersion| match version {
        TlsVersion::V12 => &rustls::version::TLS12,
        TlsVersion::V13 => &rustls::version::TLS13,
    };
    wanted.iter().map(rustls).collect()
}

/// The suites of these names, all of them when none is named.
fn suites(names: &[String]) -> Vec<SupportedCipherSuite> {
    let all = aws_lc_rs::ALL_CIPHER_SUITES.iter().copied();
    let wanted = |suite: &SupportedCipherSuite| {
        let own = format!("{:?}", suite.suite());
        names.is_empty() || names.contains(&own)
    };
    all.filter(wanted).collect()
}

/// The configuration of the moment; connections that began with an older one keep it.
pub struct Contexts {
    /// What it is made by.
    pub(super) settings: TlsSettings,
    present: RwLock<Arc<Context>>,
}

impl std::fmt::Debug for Contexts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Contexts")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Contexts {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// They cannot be used.
    pub fn open(settings: TlsSettings) -> Result<Self, StoreError> {
        let first = Context::build(&settings, Files::read(&settings)?)?;
        // Not a reason to stay down: peers count on this server, and a renewal is taken when it comes.
        if let Some(why) = first.expired() {
            warn!("TLS: {why}");
        }
        Ok(Self {
            settings,
            present: RwLock::new(Arc::new(first)),
        })
    }

    /// Subject of the server's certificate, in quotes, and when it ends.
    #[must_use]
    pub fn own_certificate(&self) -> (String, String) {
        let present = self.present();
        (
            name::for_log(&present.subject),
            time_text(present.not_after),
        )
    }

    /// Shows when the certificate of the moment is good.
    pub fn show_validity(&self, validity: &Validity) {
        let present = self.present();
        validity.not_before.set(present.not_before);
        validity.not_after.set(present.not_after);
    }

    pub(super) fn present(&self) -> Arc<Context> {
        self.present
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(super) fn replace(&self, context: Context) {
        *self.present.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(context);
    }
}
