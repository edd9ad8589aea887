//! Reads `autopurge.purgeInterval`: hours, or a number with a unit as on Apache's master branch.

use super::{ConfigError, Reader};

const KEY: &str = "autopurge.purgeInterval";

const UNITS: [&str; 5] = ["ms", "s", "m", "h", "d"];

/// Whether purging is on. The length of the interval has no effect, because the server purges after each snapshot.
///
/// # Errors
/// Fails if the value is not a whole number with an optional unit.
pub fn is_enabled(r: &Reader) -> Result<bool, ConfigError> {
    enables_purging(r.text_or_default(KEY)).ok_or_else(|| {
        let why = format!(
            "this is not a whole number of hours, nor one with the unit ms, s, m, h or d; write for example {KEY}=1"
        );
        r.invalid(KEY, why)
    })
}

/// Whether this value of the interval turns purging on; `None` if it is malformed.
#[must_use]
pub fn enables_purging(interval: &str) -> Option<bool> {
    let text = interval.to_ascii_lowercase();
    let number = UNITS.iter().find_map(|unit| text.strip_suffix(unit));
    Some(number.unwrap_or(&text).parse::<i32>().ok()? > 0)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::parser::JvmFlags;

    #[test]
    fn positive_interval_with_or_without_a_unit_turns_purging_on() {
        let read = |value: &str| {
            let text = format!("{KEY}={value}");
            is_enabled(&Reader::new(
                Path::new("zoo.cfg"),
                &text,
                &JvmFlags::default(),
            ))
            .ok()
        };
        assert_eq!(
            ["1", "500ms", "30S", "15m", "1h", "7d"].map(read),
            [Some(true); 6]
        );
        assert_eq!(["", "0", "0h", "-1"].map(read), [Some(false); 4]);
        assert_eq!(["h", "1w", "1.5h", "1 h"].map(read), [None; 4]);
    }
}
