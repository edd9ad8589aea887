//! Fuzz targets for untrusted input, one per decoder.
//!
//! ```text
//!   bytes --> target --> decoder --> value, which must survive an encode/decode round trip
//! ```
//!
//! A target must return for any input: a panic, a hang or an unbounded allocation is a bug. The targets run in two
//! ways. `tests/pinned.rs` replays past failures and a few seconds of seeded mutations, on any toolchain. `libfuzzer/`
//! is a separate package for coverage-guided fuzzing (`./run fuzz`).

mod dir;
mod mutator;
mod targets;

pub use mutator::Mutator;

/// A fuzz target: a decoder under test, and its seed corpus.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The target's name on the command line, and its directory under `pinned/`.
    pub name: &'static str,
    /// Runs the decoder on one input.
    pub run: fn(&[u8]),
    /// Returns well-formed inputs for the seed corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    targets::client::CONNECT,
    targets::client::REQUEST,
    targets::client::REPLY,
    targets::variant::HANDSHAKE,
    targets::variant::BLOCKS,
    targets::variant::REPLIES,
    targets::keeper::REQUEST,
    targets::server::SERVER,
    targets::server::KEEPER_SERVER,
    targets::ensemble::QUORUM,
    targets::ensemble::ELECTION,
    targets::ensemble::MEMBERSHIP,
    targets::files::TXN,
    targets::files::SNAPSHOT_BODY,
    targets::files::LOG_FILE,
    targets::files::LOG_RECORDS,
    targets::files::SNAPSHOT_FILE,
    targets::keeper_snapshot::KEEPER_SNAPSHOT,
    targets::config::ZOO_CFG,
    targets::kerberos::KEYTAB,
    targets::kerberos::LOGIN,
    targets::kerberos::ANSWERS,
];

/// Looks up a fuzz target by its name.
#[must_use]
pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
