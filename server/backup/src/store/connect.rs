//! Builds the client of a store from an address and the environment.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::DnsResolver;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::{Certificate, ClientOptions, ObjectStore, ObjectStoreScheme, RetryConfig};
use url::Url;

use super::Store;
use crate::error::BackupError;

/// The callers retry too, and must be able to report a failure soon.
const RETRY_MAX: Duration = Duration::from_secs(30);
const RETRIES: usize = 3;

/// The longest wait for an answer, or for its next bytes. It includes the upload of one part over a slow link.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The variable in which Amazon's tools expect a private CA.
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// A builder with the address and those variables that it knows.
macro_rules! from_environment {
    ($builder:ty, $prefixes:expr, $url:expr, $options:expr) => {{
        let mut builder = <$builder>::new()
            .with_client_options($options)
            .with_retry(RetryConfig {
                max_retries: RETRIES,
                retry_timeout: RETRY_MAX,
                ..RetryConfig::default()
            })
            .with_url($url.as_str());
        for (name, value) in std::env::vars() {
            let known = $prefixes.iter().any(|prefix| name.starts_with(prefix));
            if let (true, Ok(key)) = (known, name.to_ascii_lowercase().parse()) {
                builder = builder.with_config(key, value);
            }
        }
        builder
    }};
}

impl Store {
    /// Prepares to use the folder at an address, without a request. Credentials and settings are in the environment,
    /// under the names that `object_store` has for them. `names` resolves hosts, because a static binary has no resolver.
    ///
    /// # Errors
    /// An invalid address or setting.
    pub fn open(url: &str, names: Arc<dyn DnsResolver>) -> Result<Self, BackupError> {
        let bad = |why: String| BackupError::Address {
            url: url.to_owned(),
            why,
        };
        let parsed = Url::parse(url).map_err(|e| bad(e.to_string()))?;
        let (scheme, folder) = ObjectStoreScheme::parse(&parsed).map_err(|e| bad(e.to_string()))?;
        // An error says that there is one already.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let mut with_checksums = None;
        let client = match scheme {
            ObjectStoreScheme::Local => shared(url, Ok(LocalFileSystem::new().with_fsync(true)))?,
            ObjectStoreScheme::AmazonS3 => {
                let s3 = from_environment!(AmazonS3Builder, ["AWS_"], parsed, options(names)?);
                let checksummed = s3.clone().with_checksum_algorithm(Checksum::SHA256);
                with_checksums = Some(shared(url, checksummed.build())?);
                shared(url, s3.build())?
            }
            ObjectStoreScheme::GoogleCloudStorage => {
                let (prefixes, options) = (["GOOGLE_", "SERVICE_ACCOUNT"], options(names)?);
                let gcs = from_environment!(GoogleCloudStorageBuilder, prefixes, parsed, options);
                shared(url, gcs.build())?
            }
            ObjectStoreScheme::MicrosoftAzure => {
                let options = options(names)?;
                let azure = from_environment!(MicrosoftAzureBuilder, ["AZURE_"], parsed, options);
                shared(url, azure.build())?
            }
            ObjectStoreScheme::Memory | ObjectStoreScheme::Http | _ => {
                return Err(bad(format!("{}:// is not supported", parsed.scheme())));
            }
        };
        Ok(Self {
            with_checksums,
            ..Self::over(url, client, folder)
        })
    }
}

fn shared(
    url: &str,
    built: object_store::Result<impl ObjectStore>,
) -> Result<Arc<dyn ObjectStore>, BackupError> {
    let url = url.to_owned();
    Ok(Arc::new(
        built.map_err(|source| BackupError::Store { url, source })?,
    ))
}

fn options(names: Arc<dyn DnsResolver>) -> Result<ClientOptions, BackupError> {
    let options = ClientOptions::new()
        .with_dns_resolver(names)
        .with_timeout_disabled()
        .with_read_timeout(SILENCE_MAX);
    // The server's image has no certificates of its own. Those of the system count as well.
    let roots = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
    let roots = roots.filter_map(|root| Certificate::from_der(root).ok());
    let roots = roots.chain(private_roots()?);
    Ok(roots.fold(options, ClientOptions::with_root_certificate))
}

fn private_roots() -> Result<Vec<Certificate>, BackupError> {
    let Some(file) = std::env::var_os(CA_BUNDLE).filter(|file| !file.is_empty()) else {
        return Ok(Vec::new());
    };
    let failed = |why: String| BackupError::Key {
        file: file.clone().into(),
        why: format!("{why}; {CA_BUNDLE} must name a file with certificates in PEM"),
    };
    let raw = std::fs::read(&file).map_err(|e| failed(e.to_string()))?;
    let text = zk_wire::text_file::text_of(&raw);
    let roots = Certificate::from_pem_bundle(text.as_bytes()).map_err(|e| failed(e.to_string()))?;
    match roots.is_empty() {
        true => Err(failed("it has no certificate".into())),
        false => Ok(roots),
    }
}
