//! Text of others on a terminal stays text.
//!
//! Data, ACLs and names of nodes come from whoever may write them, and a terminal obeys what control characters say:
//! it moves the cursor, changes its title, answers as if somebody had typed. Where the output is a terminal they are
//! written as escapes; files and pipes get each byte as it is.

use std::borrow::Cow;
use std::io::{IsTerminal, Write};

/// How much of a text may stand as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// One line: an end of line in it would begin another one that seems to be ours.
    Line,
    /// Lines and columns of the text are its own.
    Lines,
    /// JSON: escapes are those of its strings.
    Json,
}

/// Writes the text and an end of line, with escapes if `out` is a terminal; whoever closed the other end wants no
/// more of this process.
pub fn put<W: Write + IsTerminal>(out: &mut W, text: &str, shape: Shape) {
    let text = if out.is_terminal() {
        escaped(text, shape)
    } else {
        Cow::Borrowed(text)
    };
    if writeln!(out, "{text}").and_then(|()| out.flush()).is_err() {
        std::process::exit(1);
    }
}

/// The text as a terminal may have it.
pub fn escaped(text: &str, shape: Shape) -> Cow<'_, str> {
    let obeyed = |c: char| is_obeyed(c, shape);
    if !text.contains(obeyed) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match shape {
            _ if !obeyed(c) => out.push(c),
            // All of them have four digits.
            Shape::Json => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            Shape::Line | Shape::Lines => out.extend(c.escape_default()),
        }
    }
    Cow::Owned(out)
}

/// Whether a terminal does something else with the character than to show it.
fn is_obeyed(c: char, shape: Shape) -> bool {
    match c {
        '\n' | '\t' => shape == Shape::Line,
        // These turn the direction of what follows, so that it reads as something else.
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        c => c.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_escaped() {
        let hostile = "a\u{1b}]0;title\u{7}\r\u{9b}2J\u{202e}b\nc\t\u{7f}ä";
        assert_eq!(
            escaped(hostile, Shape::Lines),
            "a\\u{1b}]0;title\\u{7}\\r\\u{9b}2J\\u{202e}b\nc\t\\u{7f}ä"
        );
        assert!(escaped(hostile, Shape::Line).contains("b\\nc\\t"));
    }

    #[test]
    fn json_stays_the_same_value() {
        let value = serde_json::json!({"data": "\u{1b}[2J\u{9b}\u{7f}\u{202e}ä\n"});
        for text in [value.to_string(), format!("{value:#}")] {
            let shown = escaped(&text, Shape::Json);
            assert!(!shown.contains(|c: char| c.is_control() && c != '\n'));
            let read: serde_json::Value = serde_json::from_str(&shown).unwrap();
            assert_eq!(read, value);
        }
    }

    #[test]
    fn ordinary_text_is_not_copied() {
        assert!(matches!(
            escaped("one\n  two ü", Shape::Lines),
            Cow::Borrowed(_)
        ));
    }
}
