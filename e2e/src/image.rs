//! Container images without Docker: one static binary on an empty base, written as an archive and
//! given to the container runtimes of the nodes; and static binaries alone.

/// The archive's layout.
pub mod archive;
/// Binaries for people who build nothing.
pub mod binaries;
/// Bringing an archive to the nodes.
pub mod load;
/// The images for a registry.
pub mod release;
/// Which crates are in a binary.
pub mod sbom;

pub use archive::{Image, write};
pub use load::load;
