//! Nonces for authentication challenges, and random numbers for jitter and load shedding, from
//! the operating system's random source.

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

/// Returns a uniformly distributed random number in `[0, 1)`.
#[must_use]
pub fn fraction() -> f64 {
    let [a, b, c, d, ..] = fresh();
    f64::from(u32::from_le_bytes([a, b, c, d])) / (f64::from(u32::MAX) + 1.0)
}

/// Returns a new random nonce as a hexadecimal string.
#[must_use]
pub fn text() -> String {
    hex::encode(fresh())
}
