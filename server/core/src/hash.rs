//! Derives identifiers from a process's seed, without revealing the seed.

use sha2::{Digest, Sha256};

/// Returns the first 8 bytes of the SHA-256 hash of the concatenated `parts`.
pub(crate) fn sha256_u64(parts: &[&[u8]]) -> u64 {
    let hash = Sha256::digest(parts.concat());
    let bytes = hash.iter().take(8);
    bytes.fold(0, |value, byte| value << 8 | u64::from(*byte))
}
