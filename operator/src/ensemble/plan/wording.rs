//! Formats counts and lists for condition messages.

/// Maximum number of servers to name in a message. An ensemble may have hundreds of observers.
const NAMED_MAX: usize = 8;

/// Formats a count with a noun, such as "1 voter" or "3 voters".
pub(super) fn counted(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// Joins the first `NAMED_MAX` items, and appends "and N more" for the rest.
pub(super) fn join_truncated(mut missing: Vec<String>) -> String {
    let more = missing.len().saturating_sub(NAMED_MAX);
    missing.truncate(NAMED_MAX);
    if more > 0 {
        missing.push(format!("and {more} more"));
    }
    missing.join("; ")
}
