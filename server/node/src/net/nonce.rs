//! Unpredictable nonces for authentication challenges, from the operating system's random source.

use zk_core::NONCE_LEN;

/// Returns a new cryptographically secure random nonce.
///
/// # Panics
/// Panics if the operating system's random source fails.
#[must_use]
pub fn fresh() -> [u8; NONCE_LEN] {
    let mut bytes = [0; NONCE_LEN];
    getrandom::fill(&mut bytes).expect("a random source");
    bytes
}

/// Returns a new random nonce as a hexadecimal string.
#[must_use]
pub fn text() -> String {
    fresh().iter().map(|byte| format!("{byte:02x}")).collect()
}
