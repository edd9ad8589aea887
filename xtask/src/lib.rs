//! Maintainer tooling: releases, software bills of materials (SBOMs), the book and its checks, and the full tier of tests.

pub mod crates;
pub mod docs;
pub mod drop_in;
pub mod full_tier;
pub mod image;
mod layer;
pub mod modules;
pub mod release;
pub mod sbom;
