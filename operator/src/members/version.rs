//! Recognizes servers that are too old for this operator.

use quorate_admin::client::Reply;
use semver::Version;
use serde::Deserialize;

/// The oldest release whose servers this operator manages.
pub const OLDEST_SUPPORTED: Version = Version::new(0, 4, 0);

/// The part of `GET /v1/status` that every release has, also while the server loads its data.
#[derive(Deserialize)]
struct VersionPage {
    version: String,
}

/// Whether a server that reports `version` is older than [`OLDEST_SUPPORTED`].
pub fn is_outdated(version: &str) -> bool {
    Version::parse(version).is_ok_and(|version| version < OLDEST_SUPPORTED)
}

/// Whether a server that reports `version` is of the release [`OLDEST_SUPPORTED`].
pub(super) fn is_previous_release(version: &str) -> bool {
    let release = |version: &Version| (version.major, version.minor);
    Version::parse(version).is_ok_and(|version| release(&version) == release(&OLDEST_SUPPORTED))
}

/// Returns the version in a reply to `GET /v1/status`, if it is outdated.
pub(super) fn outdated_version(status: &Reply) -> Option<String> {
    let VersionPage { version } = status.json().ok()?;
    is_outdated(&version).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_below_the_oldest_supported_one_are_outdated() {
        for version in ["0.1.0", "0.3.0", "0.3.12"] {
            assert!(is_outdated(version), "{version}");
        }
        for version in ["0.4.0", "0.10.0", "1.0.0", env!("CARGO_PKG_VERSION")] {
            assert!(!is_outdated(version), "{version}");
        }
    }
}
