//! Builds rustls configurations from key and trust store files, and holds the current one so that it can be reloaded.

use std::sync::{Arc, PoisonError, RwLock};

use quorate_settings::{ClientAuth, TlsSettings, TlsVersion};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite};
use tracing::warn;

use super::algorithms::unsupported_key;
use super::certificate::{Certificate, time_text};
use super::files::{StoreContents, StoreError};
use super::hosts::CertificateHosts;
use super::name;
use super::stores::Identity;
use super::trust_store::TrustStore;
use super::verifier::Verifier;

/// The rustls server and client configurations, with the files and certificates that they were built from.
pub(super) struct TlsContext {
    /// The rustls configuration for incoming connections.
    pub(super) config: Arc<ServerConfig>,
    /// The rustls configuration for outgoing connections. `None` if this server does not dial with TLS.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// The file contents that this context was built from, kept to detect changes.
    pub(super) files: StoreContents,
    /// The trust store. `None` if remote certificates are not verified.
    trust_store: Option<Arc<TrustStore>>,
    /// The server's own certificate chain, leaf first.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// Subject of the server's certificate, in RFC 2253 form.
    pub(super) subject: String,
    /// Start of the period in which the server's certificate and its CAs are valid, in Unix seconds.
    pub(super) not_before: u64,
    /// End of that period.
    pub(super) not_after: u64,
    /// Subject of the CA that ends it; `None` if the server's certificate does.
    ending_ca: Option<String>,
    /// End of the validity of the server's certificate alone.
    own_not_after: u64,
}

impl TlsContext {
    /// Builds the rustls configurations from the contents of the key and trust stores.
    pub(super) fn build(settings: &TlsSettings, files: StoreContents) -> Result<Self, StoreError> {
        let bad = |why: String| StoreError::content(files.own.chain_path(), why);
        let provider = provider(&settings.protocols.cipher_suites);
        let versions = versions(&settings.protocols.versions);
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
        let Identity { chain, key } = files.own.identity()?;
        let (own, resolver) = certified_key(&chain, key, &provider).map_err(bad)?;
        let subject = name::rfc2253(own.subject).unwrap_or_default();
        // Only the verifier depends on the trust store, and it has reported a fault in it.
        let trusted = files.trust.trusted().ok().flatten();
        let trusted = trusted.map(|(_, trusted)| trusted).unwrap_or_default();
        let validity = quorate_x509::path_validity(&chain, &trusted)
            .ok_or_else(|| bad("cannot read the first certificate".to_owned()))?;
        let own_not_after = own.not_after;
        let seconds = |time| u64::try_from(time).unwrap_or(0);
        let client = match verifier.clone().filter(|_| settings.used_for_outbound) {
            Some(verifier) => {
                let builder = ClientConfig::builder_with_provider(provider);
                let builder = builder
                    .with_protocol_versions(&versions)
                    .map_err(mismatch)?;
                let builder = builder
                    .dangerous()
                    .with_custom_certificate_verifier(verifier);
                let mut config = builder.with_client_cert_resolver(resolver.clone());
                config.resumption = Resumption::disabled();
                Some(Arc::new(config))
            }
            None => None,
        };
        let mut config = builder.with_cert_resolver(resolver);
        // Disable session resumption: a resumed session does not present its certificate again, which may have expired
        // or become untrusted since. Connections last for days, so full handshakes cost little.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self {
            config: Arc::new(config),
            client,
            files,
            trust_store: verifier.map(|verifier| verifier.trusted.clone()),
            chain,
            subject,
            not_before: seconds(validity.not_before),
            not_after: seconds(validity.not_after),
            ending_ca: validity.ending_ca.map(|ca| ca.subject),
            own_not_after,
        })
    }

    /// Returns the host names and IP addresses that an already validated certificate chain is valid for.
    pub(super) fn hosts(&self, chain: &[CertificateDer<'_>]) -> CertificateHosts {
        self.trust_store
            .as_ref()
            .map(|trusted| CertificateHosts::from_chain(chain, trusted))
            .unwrap_or_default()
    }

    /// Returns an error message if the server's own certificate has expired.
    pub(super) fn expired(&self) -> Option<String> {
        let (subject, at) = (name::for_log(&self.subject), time_text(self.own_not_after));
        (self.own_not_after < UnixTime::now().as_secs())
            .then(|| format!("the server's certificate {subject} expired at {at}"))
    }

    /// Returns a warning if a CA of the server's certificate has expired.
    fn expired_ca(&self) -> Option<String> {
        let (ca, at) = (
            name::for_log(self.ending_ca.as_ref()?),
            time_text(self.not_after),
        );
        (self.not_after < UnixTime::now().as_secs())
            .then(|| format!("the CA {ca} of the server's certificate expired at {at}"))
    }
}

/// Pairs a certificate chain with its private key, after checking that they match. Also returns the first certificate.
pub(super) fn certified_key<'a>(
    chain: &'a [CertificateDer<'static>],
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<(Certificate<'a>, Arc<SingleCertAndKey>), String> {
    let own = chain.first().and_then(|own| Certificate::parse(own));
    let own = own.ok_or("cannot read the first certificate")?;
    if let Some(why) = chain.first().and_then(|own| unsupported_key(own)) {
        return Err(format!("the certificate {why}"));
    }
    let mismatch = "the certificate and the private key do not match";
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|e| format!("{mismatch}: {e}"))?;
    // Compare the public keys here: rustls's own check rejects X.509 version 1 certificates, which Apache accepts.
    let matches = |public: SubjectPublicKeyInfoDer<'_>| *public == *own.public_key;
    if !key.public_key().is_none_or(matches) {
        return Err(mismatch.into());
    }
    Ok((own, Arc::new(CertifiedKey::new(chain.to_vec(), key).into())))
}

/// Builds the verifier for remote certificates. Returns `None` if they are not verified or no trust store is
/// configured.
fn verifier(
    settings: &TlsSettings,
    files: &StoreContents,
    provider: &CryptoProvider,
) -> Result<Option<Arc<Verifier>>, StoreError> {
    let is_needed = settings.client_auth != ClientAuth::None || settings.used_for_outbound;
    let Some((path, certificates)) = files.trust.trusted()?.filter(|_| is_needed) else {
        return Ok(None);
    };
    Ok(Some(Arc::new(Verifier {
        trusted: Arc::new(TrustStore::new(
            path,
            certificates,
            files.trust.revocations()?,
        )?),
        algorithms: provider.signature_verification_algorithms,
        is_mandatory: settings.client_auth == ClientAuth::Need,
        checks_server_name: false,
    })))
}

pub(super) fn versions(wanted: &[TlsVersion]) -> Vec<&'static rustls::SupportedProtocolVersion> {
    let rustls = |version: &TlsVersion| match version {
        TlsVersion::V12 => &rustls::version::TLS12,
        TlsVersion::V13 => &rustls::version::TLS13,
    };
    wanted.iter().map(rustls).collect()
}

/// Returns a provider with the supported cipher suites that are listed in `names`, or all of them if `names` is empty.
pub(super) fn provider(names: &[String]) -> Arc<CryptoProvider> {
    let all = aws_lc_rs::ALL_CIPHER_SUITES.iter().copied();
    let wanted = |suite: &SupportedCipherSuite| {
        let own = format!("{:?}", suite.suite());
        names.is_empty() || names.contains(&own)
    };
    Arc::new(CryptoProvider {
        cipher_suites: all.filter(wanted).collect(),
        ..aws_lc_rs::default_provider()
    })
}

/// Holds the current TLS context, which is swapped when certificates are reloaded. Established connections keep the
/// context that they started with.
pub struct ReloadableTls {
    /// The TLS settings from which each context is built.
    pub(super) settings: TlsSettings,
    current: RwLock<Arc<TlsContext>>,
}

impl std::fmt::Debug for ReloadableTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Contexts")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl ReloadableTls {
    /// Loads the key and trust stores and builds the initial TLS context.
    ///
    /// # Errors
    /// Fails if a file cannot be read or its contents are invalid.
    pub fn open(settings: TlsSettings) -> Result<Self, StoreError> {
        let first = TlsContext::build(&settings, StoreContents::read(&settings)?)?;
        // Start even if the certificate has expired: peers depend on this server, and a renewed certificate is loaded
        // when it appears.
        if let Some(why) = first.expired().or_else(|| first.expired_ca()) {
            warn!("TLS: {why}");
        }
        Ok(Self {
            settings,
            current: RwLock::new(Arc::new(first)),
        })
    }

    /// Returns the quoted subject and the expiry time of the server's certificate, for the log.
    #[must_use]
    pub fn own_certificate(&self) -> (String, String) {
        let current = self.current();
        (
            name::for_log(&current.subject),
            time_text(current.not_after),
        )
    }

    /// The period in which the current certificate and its CAs are valid, in seconds since the Unix epoch.
    #[must_use]
    pub fn validity(&self) -> (u64, u64) {
        let current = self.current();
        (current.not_before, current.not_after)
    }

    pub(super) fn current(&self) -> Arc<TlsContext> {
        self.current
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(super) fn replace(&self, context: TlsContext) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(context);
    }
}
