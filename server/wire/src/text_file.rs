//! Decodes the text files that people write: the configuration, scripts, `myid`, JAAS and PEM files, and passwords.
//!
//! Invalid bytes do not fail the decoding, because they may be in a comment. Each parser checks its values instead.

use thiserror::Error;

/// A value that has bytes of another encoding. Nothing says which one, and a guess would yield another value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "this is not UTF-8; save the file as UTF-8, for example with `iconv -f CP1252 -t UTF-8` or `iconv -f UTF-16LE -t UTF-8`"
)]
pub struct NotUtf8;

/// Decodes UTF-8, or UTF-16 after a byte order mark. Invalid bytes become U+FFFD, and lines end with `\n`.
#[must_use]
pub fn decode_text(raw: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(raw);
    // Concatenated files, such as a bundle of certificates, can have a byte order mark before each part.
    text.replace("\r\n", "\n")
        .replace('\r', "\n")
        .replace('\u{feff}', "")
}

/// Checks a value from a text that [`decode_text`] has returned.
///
/// # Errors
/// Fails if the value had invalid bytes, or has a NUL, as UTF-16 without a byte order mark does.
pub fn check_text(value: &str) -> Result<(), NotUtf8> {
    match value.contains([char::REPLACEMENT_CHARACTER, '\0']) {
        true => Err(NotUtf8),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "tickTime=2000\ndataDir=/später\n";

    fn encode_utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn byte_order_marks_and_line_endings_make_no_difference() {
        let marked = format!("\u{feff}{PLAIN}");
        for raw in [
            PLAIN.into(),
            marked.clone().into_bytes(),
            PLAIN.replace('\n', "\r\n").into_bytes(),
            PLAIN.replace('\n', "\r").into_bytes(),
            encode_utf16(&marked, u16::to_le_bytes),
            encode_utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(&raw), PLAIN, "{raw:?}");
        }
        assert_eq!(decode_text(marked.repeat(2).as_bytes()), PLAIN.repeat(2));
        assert_eq!(check_text(PLAIN), Ok(()));
    }

    #[test]
    fn text_in_another_encoding_fails_the_check() {
        for raw in [
            &b"sp\xe4ter"[..],
            b"a\0b\0",
            b"\xff\xfe\x00\xd8",
            b"\xff\xfe1",
        ] {
            assert_eq!(check_text(&decode_text(raw)), Err(NotUtf8), "{raw:?}");
        }
    }
}
