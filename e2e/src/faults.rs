//! Helpers for invalid-input tests: malformed network traffic, and directory digests that detect changed files.

pub mod garbage;
pub mod snapshot_of;
