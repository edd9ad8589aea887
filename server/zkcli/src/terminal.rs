//! Escapes untrusted text to prevent terminal escape sequence injection.
//!
//! Any client with write access controls znode names, data and ACLs. Control characters in them could move the cursor,
//! change the window title or make the terminal inject input. They are escaped if the output is a terminal; files and
//! pipes receive the text unchanged.

use std::borrow::Cow;
use std::io::{IsTerminal, Write};

/// Selects which characters are escaped for a terminal, and in which syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A single line. Newlines and tabs are escaped too, so that the text cannot forge another line of output.
    Line,
    /// Multi-line text. Newlines and tabs are preserved.
    Lines,
    /// JSON text. Characters are escaped as `\uXXXX`, so that it still parses to the same value.
    Json,
}

/// Writes `text` and a newline, escaped if `out` is a terminal. Exits the process if the write fails, as when the
/// reader has closed the pipe.
pub fn write_line<W: Write + IsTerminal>(out: &mut W, text: &str, shape: Shape) {
    let text = if out.is_terminal() {
        escaped(text, shape)
    } else {
        Cow::Borrowed(text)
    };
    if writeln!(out, "{text}").and_then(|()| out.flush()).is_err() {
        std::process::exit(1);
    }
}

/// Escapes the control and bidirectional formatting characters in `text`, so that it is safe to print on a terminal.
pub fn escaped(text: &str, shape: Shape) -> Cow<'_, str> {
    let must_escape = |c: char| needs_escape(c, shape);
    if !text.contains(must_escape) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match shape {
            _ if !must_escape(c) => out.push(c),
            // Every escaped character is below U+10000, so four hex digits suffice.
            Shape::Json => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            Shape::Line | Shape::Lines => out.extend(c.escape_default()),
        }
    }
    Cow::Owned(out)
}

/// Whether a terminal would interpret `c` instead of displaying it. Newlines and tabs count only for single-line text.
fn needs_escape(c: char, shape: Shape) -> bool {
    match c {
        '\n' | '\t' => shape == Shape::Line,
        // Unicode bidirectional controls can reorder the following text so that it reads differently.
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        c => c.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_escaped() {
        let hostile = "a\u{1b}]0;title\u{7}\r\u{9b}2J\u{202e}b\nc\t\u{7f}ä";
        assert_eq!(
            escaped(hostile, Shape::Lines),
            "a\\u{1b}]0;title\\u{7}\\r\\u{9b}2J\\u{202e}b\nc\t\\u{7f}ä"
        );
        assert!(escaped(hostile, Shape::Line).contains("b\\nc\\t"));
    }

    #[test]
    fn escaped_json_parses_to_same_value() {
        let value = serde_json::json!({"data": "\u{1b}[2J\u{9b}\u{7f}\u{202e}ä\n"});
        for text in [value.to_string(), format!("{value:#}")] {
            let shown = escaped(&text, Shape::Json);
            assert!(!shown.contains(|c: char| c.is_control() && c != '\n'));
            let read: serde_json::Value = serde_json::from_str(&shown).unwrap();
            assert_eq!(read, value);
        }
    }

    #[test]
    fn escaping_text_without_control_characters_returns_it_borrowed() {
        assert!(matches!(
            escaped("one\n  two ü", Shape::Lines),
            Cow::Borrowed(_)
        ));
    }
}
