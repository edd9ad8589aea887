//! Builds container images without Docker, and imports them into the nodes' container runtimes. An image is one static
//! binary on an empty base.

/// The image archive format.
pub mod archive;
/// Image import into the cluster nodes.
pub mod load;

pub use archive::{Image, write};
pub use load::load;

/// The committed software bill of materials of a binary. Its image has a copy in the root directory.
pub fn sbom_file(binary: &str) -> std::path::PathBuf {
    crate::docs::root().join(format!("deploy/sbom/{binary}.cdx.json"))
}
