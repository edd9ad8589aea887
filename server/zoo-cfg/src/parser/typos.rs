//! Detects common typos in configuration values, to give hints in errors and warnings.
//!
//! The properties format has no quoting and no trailing comments, so both become part of the value. Quorate does not
//! strip them, because Apache uses such values verbatim, for example as a directory name.

/// Returns a hint if `value` is enclosed in quotes, or starts or ends with a typographic quote.
pub(super) fn quotes_hint(value: &str) -> Option<&'static str> {
    let is_straight = |c: char| matches!(c, '"' | '\'' | '`');
    let (first, last) = (value.chars().next()?, value.chars().next_back()?);
    let between = value.len() > 1 && is_straight(first) && first == last;
    (between || is_typographic_quote(first) || is_typographic_quote(last))
        .then_some("the quotes are read as part of the value; remove them")
}

/// Returns a hint if `value` has surrounding quotes, a trailing semicolon, a trailing comment or unusual white space.
pub fn typo_hint(value: &str) -> Option<&'static str> {
    if let Some(quotes) = quotes_hint(value) {
        return Some(quotes);
    }
    if value.ends_with(';') {
        return Some("the semicolon at the end is read as part of the value; remove it");
    }
    if value.contains(" #") || value.contains("\t#") {
        return Some(
            "the text after # is read as part of the value; put the comment on a line of its own",
        );
    }
    let only_looks_blank = |c: char| c != ' ' && c != '\t' && c.is_whitespace() || c == '\u{200b}';
    if value.contains(only_looks_blank) {
        return Some("it contains a character that only looks like a space; type the value again");
    }
    None
}

/// Whether `c` is a typographic quote, as inserted by word processors.
fn is_typographic_quote(c: char) -> bool {
    matches!(c, '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_semicolons_and_inline_comments_get_hint_and_valid_values_do_not() {
        for (value, expected) in [
            ("\"/data\"", "quotes"),
            ("'2181'", "quotes"),
            ("\u{201c}/data\u{201d}", "quotes"),
            ("\u{201e}/data", "quotes"),
            ("2181;", "semicolon"),
            ("/data # of this server", "comment"),
            ("/data\u{a0}/zoo", "space"),
        ] {
            let said = typo_hint(value).unwrap_or_default();
            assert!(said.contains(expected), "{value}: {said}");
        }
        for value in ["", "/data", "\"", "it's", "a b", "a#b", "super:x/y+z=", "*"] {
            assert_eq!(typo_hint(value), None, "{value}");
        }
    }
}
