//! Parses human-friendly timestamps, such as `2026-12-28 07:56 UTC`, `2 hours ago` or a Unix time.

use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};

const EXAMPLES: &str = "write for example \"2026-12-28 07:56 UTC\", 2026-12-28T08:56:00+01:00, \"2 hours ago\" or a Unix time";

/// The reason why a string does not identify exactly one point in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// The time has no zone. None is assumed, because the machine that restores may be in a different zone than the
    /// user.
    #[error("it has no time zone; write for example \"{0} UTC\" or \"{0} +01:00\"")]
    NoZone(String),
    /// The input is a date without a time of day.
    #[error("it has no time of day; write for example \"{0} 07:56 UTC\"")]
    NoTime(String),
    /// The time zone is unknown, or is an abbreviation such as CST that several zones share.
    #[error(
        "{0} is no unique time zone that this machine knows; write UTC or an offset such as +01:00"
    )]
    Zone(String),
    /// The local time is ambiguous or does not exist, because of a daylight saving time transition.
    #[error(
        "the clocks of {0} were changed then, so this time came twice or never; write an offset such as +01:00"
    )]
    Transition(String),
    /// The order of day and month is ambiguous, as in 01/02/2026.
    #[error(
        "the order of day and month is not certain; begin with the year, as in \"2026-12-28 07:56 UTC\""
    )]
    Order,
    /// A relative time uses months or years, whose length varies.
    #[error("months and years differ in length; write for example \"30 days ago\"")]
    Calendar,
    /// The input is a number, but not a Unix time of 10 digits (seconds) or 13 digits (milliseconds).
    #[error("a Unix time has 10 digits in seconds, or 13 in milliseconds; {EXAMPLES}")]
    Number,
    /// The input matches none of the supported formats.
    #[error("it is no point in time; {EXAMPLES}")]
    Unknown,
}

/// Parses an absolute or relative time given on the command line.
///
/// # Errors
/// Fails if `text` is not in a supported format or is ambiguous.
pub fn parse(text: &str) -> Result<Timestamp, TimeError> {
    parse_at(text, Timestamp::now())
}

fn parse_at(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let text = words.join(" ");
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    let lower = text.to_ascii_lowercase();
    let number = text.strip_prefix('@').unwrap_or(&text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    match words.as_slice() {
        _ if lower == "now" => Ok(now),
        _ if is_number(whole) && is_number(fraction) => unix(whole, fraction),
        _ if lower.ends_with(" ago") => ago(&lower, now),
        // The format that `date` and zkCli print, such as `Mon Dec 28 07:56:00 UTC 2026`.
        [_, month, day, clock, zone, year] if is_number(year) => {
            let local = strtime::parse("%Y %b %d %T", format!("{year} {month} {day} {clock}"));
            let local = local.and_then(|local| local.to_datetime());
            in_zone(local.map_err(|_| TimeError::Unknown)?, zone)
        }
        _ => absolute(&text),
    }
}

fn unix(whole: &str, fraction: &str) -> Result<Timestamp, TimeError> {
    let time = match whole.len() {
        10 => format!("{whole}.{fraction}s")
            .parse::<SignedDuration>()
            .and_then(Timestamp::from_duration),
        13 => Timestamp::from_millisecond(whole.parse().map_err(|_| TimeError::Number)?),
        _ => return Err(TimeError::Number),
    };
    time.map_err(|_| TimeError::Number)
}

fn ago(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
    let counted = ["a ", "an "].iter().find_map(|one| text.strip_prefix(one));
    let text = counted.map_or_else(|| text.to_owned(), |rest| format!("1 {rest}"));
    let span: Span = text.parse().map_err(|_| TimeError::Unknown)?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
    let time = now.checked_add(duration.map_err(|_| TimeError::Calendar)?);
    time.map_err(|_| TimeError::Unknown)
}

fn absolute(text: &str) -> Result<Timestamp, TimeError> {
    let (local, zone) = text.rsplit_once(' ').unwrap_or((text, ""));
    let has_clock = |text: &str| text.contains(':');
    match (text.parse::<DateTime>(), local.parse::<DateTime>()) {
        (Ok(_), _) if has_clock(text) => Err(TimeError::NoZone(text.to_owned())),
        (_, Ok(parsed)) if has_clock(local) => in_zone(parsed, zone),
        (Ok(day), _) | (_, Ok(day)) => Err(TimeError::NoTime(day.date().to_string())),
        _ => {
            let date = text.split(' ').next().unwrap_or(text);
            let is_date = date.split(['/', '.']).count() == 3 && !has_clock(date);
            Err(if is_date {
                TimeError::Order
            } else {
                TimeError::Unknown
            })
        }
    }
}

fn in_zone(local: DateTime, zone: &str) -> Result<Timestamp, TimeError> {
    let unknown = || TimeError::Zone(zone.to_owned());
    let upper = zone.to_ascii_uppercase();
    let offset = ["UTC", "GMT", "Z"]
        .iter()
        .find_map(|utc| upper.strip_prefix(utc));
    let offset = offset.map_or(zone, |rest| if rest.is_empty() { "Z" } else { rest });
    if offset.starts_with(['+', '-']) || offset == "Z" {
        return format!("{local}{offset}").parse().map_err(|_| unknown());
    }
    let named = TimeZone::get(zone).ok().filter(|_| zone.contains('/'));
    let time = named.ok_or_else(unknown)?.to_ambiguous_timestamp(local);
    time.unambiguous()
        .map_err(|_| TimeError::Transition(zone.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<String, TimeError> {
        let now = "2026-12-28T09:56:00Z".parse().unwrap();
        parse_at(text, now).map(|time| time.to_string())
    }

    #[test]
    fn iso_java_relative_and_unix_time_formats_parse_to_same_instant() {
        for text in [
            "2026-12-28T07:56:00Z",
            "2026-12-28 07:56 UTC",
            " 2026-12-28  07:56:00,000 gmt",
            "2026-12-28 08:56 +01:00",
            "2026-12-28 08:56:00 +0100",
            "2026-12-28 08:56 UTC+01",
            "Mon Dec 28 07:56:00 UTC 2026",
            "2 hours ago",
            "1h 60m ago",
            "120 Minutes ago",
            "1798444560",
            "@1798444560.000",
            "1798444560000",
        ] {
            assert_eq!(check(text).as_deref(), Ok("2026-12-28T07:56:00Z"), "{text}");
        }
        assert_eq!(check("a day ago").unwrap(), "2026-12-27T09:56:00Z");
        assert_eq!(check("1798444560.25").unwrap(), "2026-12-28T07:56:00.25Z");
    }

    #[test]
    fn an_ambiguous_time_is_refused_with_its_reason() {
        for (text, error) in [
            (
                "2026-12-28 07:56",
                TimeError::NoZone("2026-12-28 07:56".into()),
            ),
            ("2026-12-28", TimeError::NoTime("2026-12-28".into())),
            ("2026-12-28 UTC", TimeError::NoTime("2026-12-28".into())),
            ("2026-12-28 07:56 CST", TimeError::Zone("CST".into())),
            (
                "Mon Dec 28 07:56:00 IST 2026",
                TimeError::Zone("IST".into()),
            ),
            ("01/02/2026 07:56 UTC", TimeError::Order),
            ("2 months ago", TimeError::Calendar),
            ("20261228", TimeError::Number),
            ("yesterday", TimeError::Unknown),
            ("2 hours", TimeError::Unknown),
            ("", TimeError::Unknown),
        ] {
            assert_eq!(check(text), Err(error), "{text}");
        }
    }
}
