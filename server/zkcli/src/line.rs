//! Splits an input line into words at whitespace, with single or double quotes for words that contain whitespace.
//! Mirrors Apache's `ZooKeeperMain.MyCommandOptions.parseCommand`.

/// Splits `line` into words and strips the quotes around them.
#[must_use]
pub fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let quoted = match first {
            '"' | '\'' => rest.get(1..).and_then(|inner| inner.split_once(first)),
            _ => None,
        };
        let (word, behind) = match (quoted, first) {
            (Some(found), _) => found,
            // Skip an opening quote that has no closing quote.
            (None, '"' | '\'') => {
                rest = rest.get(1..).unwrap_or_default().trim_start();
                continue;
            }
            (None, _) => rest
                .find(char::is_whitespace)
                .map_or((rest, ""), |at| rest.split_at(at)),
        };
        words.push(word.to_owned());
        rest = behind.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_is_split_as_one_word() {
        let check = |line: &str, want: &[&str]| assert_eq!(split(line), want, "{line}");
        check("  ls  /a ", &["ls", "/a"]);
        check(
            r#"create /a "hello world" 'b c'"#,
            &["create", "/a", "hello world", "b c"],
        );
        check(r#"set /a it's"#, &["set", "/a", "it's"]);
        check(r#"set /a """#, &["set", "/a", ""]);
        check(r#"set /a "x"#, &["set", "/a", "x"]);
        check("", &[]);
    }
}
