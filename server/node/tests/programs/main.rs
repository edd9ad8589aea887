//! Tests of the `quorate` binary that need other programs: bash, curl, git and openssl.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic fails the test"
)]

mod build_date;
mod completion;
mod docs;
#[path = "../it/process.rs"]
#[expect(dead_code, reason = "the target `it` uses the other helpers")]
mod process;
