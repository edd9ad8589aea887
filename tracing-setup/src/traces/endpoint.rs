//! Parses and validates the trace collector's URL, such as `http://collector:4318`.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use http::Uri;
use thiserror::Error;

/// Maximum length of a collector URL, in bytes.
const LEN_MAX: usize = 1024;

/// The path that OTLP over HTTP appends to a collector's base URL for traces
/// (<https://opentelemetry.io/docs/specs/otlp/#otlphttp-request>).
const PATH: &str = "/v1/traces";

/// The validated URL of a collector that accepts OTLP over HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The full URL, including the `/v1/traces` path.
    uri: String,
    encrypted: bool,
}

/// The string is not a valid collector URL.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "{0:?} is not the address of a collector; write http://HOST:4318, or https://HOST:4318 with a CA file"
)]
pub struct ParseEndpointError(String);

impl Endpoint {
    /// Returns the full URL to which export requests are sent.
    #[must_use]
    pub fn uri(&self) -> &str {
        &self.uri
    }

    /// Whether the collector's URL uses `https`.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.encrypted
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.uri.fmt(f)
    }
}

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let bad = || ParseEndpointError(text.chars().take(LEN_MAX).collect());
        if text.len() > LEN_MAX {
            return Err(bad());
        }
        let uri: Uri = text.parse().map_err(|_| bad())?;
        let encrypted = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(bad()),
        };
        let authority = uri.authority().ok_or_else(bad)?;
        // Reject credentials in the URL, because they would leak wherever the URL is logged or displayed.
        if authority.as_str().contains('@') || authority.host().is_empty() || uri.query().is_some()
        {
            return Err(bad());
        }
        let base = text.trim_end_matches('/');
        let path = if base.ends_with(PATH) { "" } else { PATH };
        Ok(Self {
            uri: format!("{base}{path}"),
            encrypted,
        })
    }
}

/// A trace collector's endpoint and, for `https`, the CA file that verifies its certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Collector {
    endpoint: Endpoint,
    ca_file: Option<PathBuf>,
}

/// The collector's URL scheme and CA file setting do not match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum CollectorConfigError {
    /// The URL uses `https`, but no CA file is given.
    #[error(
        "the address begins with https, but no CA file is given; name the file with the CA of the collector"
    )]
    MissingCaFile,
    /// A CA file is given, but the URL uses plain `http`.
    #[error(
        "a CA file is only used with an address that begins with https; remove the file, or use https"
    )]
    UnexpectedCaFile,
}

impl Collector {
    /// Combines an endpoint with `ca_file`, a PEM file of the CAs that may sign the collector's certificate.
    ///
    /// # Errors
    /// Fails if an `https` endpoint has no CA file, or an `http` endpoint has one.
    pub fn new(endpoint: Endpoint, ca_file: Option<PathBuf>) -> Result<Self, CollectorConfigError> {
        match (endpoint.is_encrypted(), &ca_file) {
            (true, None) => Err(CollectorConfigError::MissingCaFile),
            (false, Some(_)) => Err(CollectorConfigError::UnexpectedCaFile),
            _ => Ok(Self { endpoint, ca_file }),
        }
    }

    /// Returns the collector's URL.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the PEM file of the CAs that may sign the collector's certificate.
    #[must_use]
    pub fn ca_file(&self) -> Option<&PathBuf> {
        self.ca_file.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collector_url_gets_the_v1_traces_suffix_only_if_it_is_missing() {
        for (text, uri) in [
            ("http://collector:4318", "http://collector:4318/v1/traces"),
            ("http://collector:4318/", "http://collector:4318/v1/traces"),
            ("https://a.b/otlp/", "https://a.b/otlp/v1/traces"),
            ("http://[::1]:4318/v1/traces", "http://[::1]:4318/v1/traces"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.uri(), uri);
        }
    }

    #[test]
    fn invalid_collector_url_is_rejected_with_an_example() {
        let long = format!("http://{}", "a".repeat(2000));
        for text in [
            "",
            "collector:4318",
            "grpc://collector:4317",
            "http://",
            "http://me:secret@collector:4318",
            "http://collector:4318/?a=b",
            &long,
        ] {
            let why = text.parse::<Endpoint>().unwrap_err().to_string();
            assert!(why.contains("write http://HOST:4318"), "{why}");
        }
    }

    #[test]
    fn ca_file_is_required_for_https_and_rejected_for_http() {
        let file = Some(PathBuf::from("/ca.pem"));
        let plain: Endpoint = "http://a:1".parse().unwrap();
        let encrypted: Endpoint = "https://a:1".parse().unwrap();
        let new = |endpoint: &Endpoint, file: &Option<PathBuf>| {
            Collector::new(endpoint.clone(), file.clone()).map(drop)
        };
        assert_eq!(new(&plain, &None), Ok(()));
        assert_eq!(
            new(&plain, &file),
            Err(CollectorConfigError::UnexpectedCaFile)
        );
        assert_eq!(
            new(&encrypted, &None),
            Err(CollectorConfigError::MissingCaFile)
        );
        assert_eq!(new(&encrypted, &file), Ok(()));
    }
}
