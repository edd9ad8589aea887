//! Tooling for maintainers: releases, bills of materials, the book, and checks of the documentation.

pub mod docs;
pub mod drop_in;
pub mod release;
pub mod sbom;
