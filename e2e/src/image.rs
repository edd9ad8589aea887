//! Container images without Docker: one static binary on an empty base, written as an archive and
//! given to the container runtimes of the nodes.

/// The archive's layout.
pub mod archive;
/// Bringing an archive to the nodes.
pub mod load;

pub use archive::{Image, write};
pub use load::load;

/// The committed software bill of materials of a binary. Its image has a copy in the root directory.
pub fn sbom_file(binary: &str) -> std::path::PathBuf {
    crate::docs::root().join(format!("deploy/sbom/{binary}.cdx.json"))
}
