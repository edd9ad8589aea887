//! Builds container images without Docker, and imports them into the nodes' container runtimes. An image is one static
//! binary on an empty base.

/// The image archive format.
pub mod archive;
/// Image import into the cluster nodes.
pub mod load;

pub use archive::{Image, write};
pub use load::load;
