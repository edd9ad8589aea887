//! Builds the object store client (S3, GCS, Azure or local files) from a URL and environment variables.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::chunked::ChunkedStore;
use object_store::client::DnsResolver;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::{Certificate, ClientOptions, ObjectStore, ObjectStoreScheme, RetryConfig};
use url::Url;

use super::Store;
use crate::error::BackupError;

/// The time limit for the client's own retries. It is short because callers also retry and must report failures soon.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRIES: usize = 3;

/// The timeout for a response or its next bytes. It must allow for uploading one multipart part over a slow link.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Bytes per read of a local file. Each read goes to another thread, which dominates the cost at the default of 8 kB.
const FILE_CHUNK_LEN: usize = 1 << 20;

/// The environment variable in which AWS tools expect the path of a private CA bundle.
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// Creates a client builder for a URL, configured from the environment variables that have one of the given prefixes.
macro_rules! from_environment {
    ($builder:ty, $prefixes:expr, $url:expr, $options:expr) => {{
        let mut builder = <$builder>::new()
            .with_client_options($options)
            .with_retry(RetryConfig {
                max_retries: RETRIES,
                retry_timeout: RETRY_TIMEOUT,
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
    /// Creates a client for the folder at `url`, without sending a request. Credentials and settings come from the
    /// environment variables that `object_store` defines. `resolver` looks up host names, because a static binary has
    /// no system resolver.
    ///
    /// # Errors
    /// Fails if the URL or a setting is invalid.
    pub fn open(url: &str, resolver: Arc<dyn DnsResolver>) -> Result<Self, BackupError> {
        let bad = |why: String| BackupError::InvalidUrl {
            url: url.to_owned(),
            reason: why,
        };
        let parsed = Url::parse(url).map_err(|e| bad(e.to_string()))?;
        let (scheme, folder) = ObjectStoreScheme::parse(&parsed).map_err(|e| bad(e.to_string()))?;
        // This fails only if a default crypto provider is already installed, which is fine.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let (mut with_checksums, mut files) = (None, None);
        let client = match scheme {
            ObjectStoreScheme::Local => {
                let local = Arc::new(LocalFileSystem::new().with_fsync(true));
                files = Some(local.clone());
                Arc::new(ChunkedStore::new(local, FILE_CHUNK_LEN))
            }
            ObjectStoreScheme::AmazonS3 => {
                let s3 = from_environment!(AmazonS3Builder, ["AWS_"], parsed, options(resolver)?);
                let checksummed = s3.clone().with_checksum_algorithm(Checksum::SHA256);
                with_checksums = Some(shared(url, checksummed.build())?);
                shared(url, s3.build())?
            }
            ObjectStoreScheme::GoogleCloudStorage => {
                let (prefixes, options) = (["GOOGLE_", "SERVICE_ACCOUNT"], options(resolver)?);
                let gcs = from_environment!(GoogleCloudStorageBuilder, prefixes, parsed, options);
                shared(url, gcs.build())?
            }
            ObjectStoreScheme::MicrosoftAzure => {
                let options = options(resolver)?;
                let azure = from_environment!(MicrosoftAzureBuilder, ["AZURE_"], parsed, options);
                shared(url, azure.build())?
            }
            ObjectStoreScheme::Memory | ObjectStoreScheme::Http | _ => {
                return Err(bad(format!("{}:// is not supported", parsed.scheme())));
            }
        };
        Ok(Self {
            with_checksums,
            files,
            ..Self::with_client(url, client, folder)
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

fn options(resolver: Arc<dyn DnsResolver>) -> Result<ClientOptions, BackupError> {
    let options = ClientOptions::new()
        .with_dns_resolver(resolver)
        .with_timeout_disabled()
        .with_read_timeout(READ_TIMEOUT);
    // Add built-in root CAs, because the server's container image has none. The system's roots are trusted too.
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
        reason: format!("{why}; {CA_BUNDLE} must name a file with certificates in PEM"),
    };
    let raw = std::fs::read(&file).map_err(|e| failed(e.to_string()))?;
    let text = zk_wire::text_file::decode_text(&raw);
    let roots = Certificate::from_pem_bundle(text.as_bytes()).map_err(|e| failed(e.to_string()))?;
    match roots.is_empty() {
        true => Err(failed("it has no certificate".into())),
        false => Ok(roots),
    }
}
