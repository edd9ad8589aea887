//! Random bytes of the system, for challenges that nobody may foresee.

use zk_core::NONCE_LEN;

/// Bytes that were never used before.
///
/// # Panics
/// When the system has no random source, which no system that runs this program lacks.
#[must_use]
pub fn fresh() -> [u8; NONCE_LEN] {
    let mut bytes = [0; NONCE_LEN];
    getrandom::fill(&mut bytes).expect("a random source");
    bytes
}

/// The same in hexadecimal.
#[must_use]
pub fn text() -> String {
    fresh().iter().map(|byte| format!("{byte:02x}")).collect()
}
