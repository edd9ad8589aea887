//! A folder in an object store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::DnsResolver;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    Certificate, ClientOptions, GetResult, ObjectStore, ObjectStoreExt, ObjectStoreScheme, PutMode,
    RetryConfig, UpdateVersion, WriteMultipart,
};
use url::Url;

use crate::error::BackupError;

/// Whoever calls tries again anyway, and wants to know.
const RETRY_MAX: Duration = Duration::from_secs(30);
const RETRIES: usize = 3;
/// One request: a part of a large file over a slow line.
const REQUEST_MAX: Duration = Duration::from_secs(120);
/// Bytes of a part of a large file.
const PART_LEN: usize = 8 << 20;
/// Longest manifest that is read, bytes.
const SMALL_MAX: u64 = 64 << 20;

/// A folder in an object store.
#[derive(Debug, Clone)]
pub struct Store {
    url: String,
    inner: Arc<dyn ObjectStore>,
    folder: Path,
}

/// Builds one kind of store from the address and the variables that it knows.
macro_rules! from_environment {
    ($builder:ty, $prefixes:expr, $url:expr, $options:expr) => {{
        let mut builder = <$builder>::new()
            .with_client_options($options)
            .with_retry(retries())
            .with_url($url.as_str());
        for (name, value) in std::env::vars() {
            let known = $prefixes.iter().any(|prefix| name.starts_with(prefix));
            if let (true, Ok(key)) = (known, name.to_ascii_lowercase().parse()) {
                builder = builder.with_config(key, value);
            }
        }
        builder
            .build()
            .map(|store| Arc::new(store) as Arc<dyn ObjectStore>)
    }};
}

fn retries() -> RetryConfig {
    RetryConfig {
        max_retries: RETRIES,
        retry_timeout: RETRY_MAX,
        ..RetryConfig::default()
    }
}

impl Store {
    /// Prepares to use the folder at an address; asks nobody yet. Credentials and the like are in the environment,
    /// under the names that `object_store` has for them. Names are resolved by `names`, as a static binary has no
    /// resolver.
    ///
    /// # Errors
    /// An address or settings that are none.
    pub fn open(url: &str, names: Arc<dyn DnsResolver>) -> Result<Self, BackupError> {
        let bad = |why: String| BackupError::Address {
            url: url.to_owned(),
            why,
        };
        let parsed = Url::parse(url).map_err(|e| bad(e.to_string()))?;
        let (scheme, folder) = ObjectStoreScheme::parse(&parsed).map_err(|e| bad(e.to_string()))?;
        // An error says that there is one already.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let inner = match scheme {
            ObjectStoreScheme::Local => Ok(Arc::new(LocalFileSystem::new().with_fsync(true)) as _),
            ObjectStoreScheme::AmazonS3 => {
                from_environment!(AmazonS3Builder, ["AWS_"], parsed, options(names))
            }
            ObjectStoreScheme::GoogleCloudStorage => {
                let prefixes = ["GOOGLE_", "SERVICE_ACCOUNT"];
                from_environment!(GoogleCloudStorageBuilder, prefixes, parsed, options(names))
            }
            ObjectStoreScheme::MicrosoftAzure => {
                from_environment!(MicrosoftAzureBuilder, ["AZURE_"], parsed, options(names))
            }
            ObjectStoreScheme::Memory | ObjectStoreScheme::Http | _ => {
                return Err(bad(format!("{}:// is not supported", parsed.scheme())));
            }
        };
        let inner = inner.map_err(|source| BackupError::Store {
            url: url.to_owned(),
            source,
        })?;
        Ok(Self::over(url, inner, folder))
    }

    /// A folder of a store that is there.
    pub(crate) fn over(url: &str, inner: Arc<dyn ObjectStore>, folder: Path) -> Self {
        Self {
            url: url.trim_end_matches('/').to_owned(),
            inner,
            folder,
        }
    }

    /// The address.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    fn path(&self, name: &str) -> Path {
        let parts = name.split('/').map(Into::into);
        self.folder.parts().chain(parts).collect()
    }

    fn failed(&self) -> impl Fn(object_store::Error) -> BackupError + use<> {
        let url = self.url.clone();
        move |source| BackupError::Store {
            url: url.clone(),
            source,
        }
    }

    /// The names in a folder of this one, with their sizes.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, BackupError> {
        let path = self.path(folder);
        let found = self.inner.list(Some(&path)).map_ok(|object| {
            let name = object.location.filename().unwrap_or_default();
            (name.to_owned(), object.size)
        });
        let mut found: Vec<_> = found.try_collect().await.map_err(self.failed())?;
        found.sort();
        Ok(found)
    }

    /// A small object with its version; `None`: there is none.
    pub(crate) async fn read(
        &self,
        name: &str,
    ) -> Result<Option<(Bytes, UpdateVersion)>, BackupError> {
        let found = match self.inner.get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            other => other.map_err(self.failed())?,
        };
        if found.meta.size > SMALL_MAX {
            return Err(BackupError::damaged(name, "it is too long"));
        }
        let version = UpdateVersion {
            e_tag: found.meta.e_tag.clone(),
            version: found.meta.version.clone(),
        };
        let bytes = found.bytes().await.map_err(self.failed())?;
        Ok(Some((bytes, version)))
    }

    /// Starts to read an object.
    pub(crate) async fn get(&self, name: &str) -> Result<GetResult, BackupError> {
        match self.inner.get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => Err(BackupError::Missing {
                name: name.to_owned(),
            }),
            other => other.map_err(self.failed()),
        }
    }

    /// Writes an object, whole or not at all.
    pub(crate) async fn write(&self, name: &str, content: Bytes) -> Result<(), BackupError> {
        let path = self.path(name);
        let put = self.inner.put(&path, content.into());
        put.await.map_err(self.failed())?;
        Ok(())
    }

    /// The same if it is still the version that is known, where the store can tell; `None`: it is not.
    pub(crate) async fn replace(
        &self,
        name: &str,
        content: Bytes,
        known: Option<UpdateVersion>,
    ) -> Result<Option<UpdateVersion>, BackupError> {
        let path = self.path(name);
        let mode = known.map_or(PutMode::Create, PutMode::Update);
        let put = |mode: PutMode| {
            self.inner
                .put_opts(&path, content.clone().into(), mode.into())
        };
        let written = match put(mode).await {
            Err(object_store::Error::NotImplemented { .. }) => put(PutMode::Overwrite).await,
            other => other,
        };
        match written {
            Ok(written) => Ok(Some(written.into())),
            Err(
                object_store::Error::Precondition { .. }
                | object_store::Error::AlreadyExists { .. },
            ) => Ok(None),
            Err(e) => Err(self.failed()(e)),
        }
    }

    /// Begins to write a large object, which is there once it is finished.
    pub(crate) async fn upload(&self, name: &str) -> Result<WriteMultipart, BackupError> {
        let upload = self.inner.put_multipart(&self.path(name)).await;
        let upload = upload.map_err(self.failed())?;
        Ok(WriteMultipart::new_with_chunk_size(upload, PART_LEN))
    }

    /// An error of such an upload.
    pub(crate) fn wrap(&self, error: object_store::Error) -> BackupError {
        self.failed()(error)
    }

    /// Removes objects; those that are gone already are no error.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), BackupError> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut removed = self
            .inner
            .delete_stream(futures::stream::iter(paths).boxed());
        while let Some(outcome) = removed.next().await {
            match outcome {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(e) => return Err(self.failed()(e)),
            }
        }
        Ok(())
    }
}

/// Of the connections to a store.
fn options(names: Arc<dyn DnsResolver>) -> ClientOptions {
    let options = ClientOptions::new()
        .with_dns_resolver(names)
        .with_timeout(REQUEST_MAX);
    // The image of the server has no certificates of its own; those of the system count as well.
    let roots = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
    roots
        .filter_map(|root| Certificate::from_der(root).ok())
        .fold(options, ClientOptions::with_root_certificate)
}
