//! What a server says about itself.

/// The status of a server of a `ZkEnsemble`.
pub type Report = quorate_admin::status::StatusPage<u8>;

/// Reads a zxid: `0x` and hexadecimal digits.
#[must_use]
pub fn zxid(text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zxid_has_its_prefix() {
        assert_eq!(zxid("0x300000005"), Some(0x3_0000_0005));
        assert_eq!(zxid("5"), None);
    }
}
