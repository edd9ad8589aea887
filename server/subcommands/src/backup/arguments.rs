//! Parsers for the command-line values of `quorate backup` and `quorate restore`.

use std::time::Duration;

use zk_wire::Zxid;

/// Parses a duration such as 30s, 5m, 24h or 14d.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let unit = |unit: char| match unit {
        's' => Some(1),
        'm' => Some(60),
        'h' => Some(3600),
        'd' => Some(86_400),
        _ => None,
    };
    let parsed = text.char_indices().next_back().and_then(|(at, last)| {
        let number: u64 = text.get(..at)?.parse().ok()?;
        number.checked_mul(unit(last)?)
    });
    match parsed {
        Some(seconds) if (1..=u64::from(u32::MAX)).contains(&seconds) => {
            Ok(Duration::from_secs(seconds))
        }
        _ => Err("write a number and a unit, such as 30s, 5m, 24h or 14d".into()),
    }
}

/// Parses a hexadecimal zxid, with or without `0x`, as it appears in logs, file names and `quorate status`.
pub(super) fn zxid(text: &str) -> Result<Zxid, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let zxid = u64::from_str_radix(digits, 16);
    zxid.map(Zxid::from_u64)
        .map_err(|_| "write it in hexadecimal, such as 0x100000012".into())
}

/// Accepts a znode path if it starts with a slash.
pub(super) fn znode(text: &str) -> Result<String, String> {
    match text.starts_with('/') {
        true => Ok(text.to_owned()),
        false => Err("a znode's path begins with a slash, such as /orders".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_needs_positive_value_with_unit_and_zxid_must_be_numeric() {
        assert_eq!(duration("30s"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("14d"), Ok(Duration::from_secs(14 * 86_400)));
        for text in ["", "30", "s", "0s", "-1h", "1w", "99999999999d", "1é"] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(zxid("0x1a"), Ok(Zxid::from_u64(26)));
        assert!(zxid("yesterday").is_err());
    }
}
