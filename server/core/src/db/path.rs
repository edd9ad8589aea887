//! Validates and splits znode paths. Mirrors Apache's `PathUtils.validatePath`.

/// Splits an absolute path into its components; `None` if it does not start with a slash.
///
/// Empty components are kept, so that validation can reject `/a/` and `//`.
pub(super) fn components(path: &str) -> Option<impl Iterator<Item = &str>> {
    path.strip_prefix('/').map(|rest| rest.split('/'))
}

/// Splits `path` at its last slash into parent path and name; the root's path is `""` here. `None` if there is no
/// slash.
pub(crate) fn parent_of(path: &str) -> Option<(&str, &str)> {
    let slash = memchr::memrchr(b'/', path.as_bytes())?;
    Some((path.get(..slash)?, path.get(slash + 1..)?))
}

/// Whether `path` is a valid znode path.
#[must_use]
pub fn is_valid(path: &str) -> bool {
    is_plain(path) || follows_rules(path)
}

/// The fast path of [`is_valid`]: whether `path` is absolute, and its names are printable ASCII that does not start with a
/// dot. The loop has no branch, so it checks many bytes at a time.
fn is_plain(path: &str) -> bool {
    let Some(rest) = path.strip_prefix('/') else {
        return false;
    };
    let pairs = path.as_bytes().iter().zip(rest.as_bytes());
    !path.ends_with('/')
        && pairs.fold(true, |all, (before, byte)| {
            let starts_oddly = (*before == b'/') & matches!(byte, b'/' | b'.');
            all & matches!(byte, b' '..=b'~') & !starts_oddly
        })
}

fn follows_rules(path: &str) -> bool {
    let is_name = |part: &str| !matches!(part, "" | "." | "..") && part.chars().all(is_allowed);
    path == "/" || components(path).is_some_and(|mut parts| parts.all(is_name))
}

/// Rejects control characters, the private-use area, the specials at the end of the BMP, and everything above U+FFFF
/// (which Java represents as surrogates).
fn is_allowed(c: char) -> bool {
    !matches!(c, '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}'
        | '\u{fff0}'..='\u{10ffff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_validation_rejects_relative_paths_empty_segments_and_illegal_characters() {
        for path in [
            "/",
            "/a",
            "/a/b",
            "/a/...",
            "/a/.x",
            "/a/x..",
            "/\u{a0}",
            "/\u{ffef}",
            "/a b",
        ] {
            assert!(is_valid(path), "{path:?}");
        }
        for path in [
            "",
            "foo",
            "/a/",
            "//x",
            "/a//b",
            "/a/.",
            "/a/../b",
            "/a\0",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{fffd}",
            "/\u{1f600}",
        ] {
            assert!(!is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn fast_path_accepts_no_path_that_the_rules_reject() {
        let mut paths = vec![String::new()];
        for _ in 0..6 {
            let longer = |path: &String| ['/', '.', 'a', '\0', 'é'].map(|c| format!("{path}{c}"));
            paths = paths.iter().flat_map(longer).collect();
            assert!(paths.iter().all(|p| !is_plain(p) || follows_rules(p)));
        }
        assert!(is_plain("/a/b.c"));
    }
}
