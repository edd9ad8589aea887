//! Parsers for the command-line values of `quorate backup` and `quorate restore`.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use zk_wire::Zxid;

/// Parses a positive duration such as 30s, 5m, 24h or 14d.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let span = text
        .parse::<Span>()
        .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let duration = span.ok().and_then(|signed| Duration::try_from(signed).ok());
    let is_usable = |duration: &Duration| (1..=u64::from(u32::MAX)).contains(&duration.as_secs());
    duration
        .filter(is_usable)
        .ok_or_else(|| "write a number and a unit, such as 30s, 5m, 24h or 14d".into())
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
        for text in ["", "30", "s", "0s", "-1h", "1mo", "99999999999d", "1é"] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(zxid("0x1a"), Ok(Zxid::from_u64(26)));
        assert!(zxid("yesterday").is_err());
    }
}
