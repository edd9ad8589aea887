//! Reads the lines of scripts and exports, including files saved on Windows (UTF-16, byte order mark, CRLF).
//!
//! A line in a legacy code page is an error: nothing says which code page it is, and a guess would store other text.

use std::io::{self, BufRead, BufReader, Read};
use std::iter;

use encoding_rs::{Decoder, DecoderResult, UTF_8};
use zk_wire::text_file::NotUtf8;

/// Maximum length of a line in bytes.
pub(crate) const LINE_LEN_MAX: u64 = 128 << 20;

/// Reads `input` as UTF-8. It fails at invalid bytes instead of replacing them, because U+FFFD is valid data.
struct Decoded<R> {
    input: R,
    decoder: Decoder,
    /// The result of the read that follows the decoded text, once the input has ended or was invalid.
    end: Option<Result<usize, NotUtf8>>,
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(end) = self.end {
                return end.map_err(io::Error::other);
            }
            let raw = self.input.fill_buf()?;
            let is_last = raw.is_empty();
            let (result, read, written) = self
                .decoder
                .decode_to_utf8_without_replacement(raw, out, is_last);
            self.input.consume(read);
            self.end = match result {
                DecoderResult::Malformed(..) => Some(Err(NotUtf8)),
                DecoderResult::InputEmpty if is_last => Some(Ok(0)),
                DecoderResult::InputEmpty | DecoderResult::OutputFull => None,
            };
            if written > 0 {
                return Ok(written);
            }
        }
    }
}

/// Yields the lines of `input` as they arrive. The caller must stop at the first error.
pub fn lines(input: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let (decoder, end) = (UTF_8.new_decoder(), None);
    let mut input = BufReader::new(Decoded {
        input,
        decoder,
        end,
    });
    let parts = iter::from_fn(move || {
        let mut text = String::new();
        Some(match (&mut input).take(LINE_LEN_MAX).read_line(&mut text) {
            Ok(0) => return None,
            Ok(len) if len as u64 == LINE_LEN_MAX => {
                vec![Err(io::Error::other(format!(
                    "a line is longer than {LINE_LEN_MAX} bytes"
                )))]
            }
            // A carriage return alone ends a line too.
            Ok(_) => {
                let text = text.strip_suffix('\n').unwrap_or(&text);
                let lines = text.strip_suffix('\r').unwrap_or(text).split('\r');
                lines.map(|line| Ok(line.to_owned())).collect()
            }
            Err(error) => vec![Err(error)],
        })
    });
    parts.flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_parse_with_bom_utf16_and_any_line_ending() {
        let plain = "create /a \u{10a}\u{fffd}\n\nls /\n";
        let marked = format!("\u{feff}{plain}");
        let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        let ways: [Vec<u8>; 5] = [
            plain.into(),
            marked.replace('\n', "\r\n").into(),
            plain.replace('\n', "\r").into(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ];
        for way in ways {
            let read: io::Result<Vec<String>> = lines(way.as_slice()).collect();
            assert_eq!(
                read.unwrap(),
                ["create /a \u{10a}\u{fffd}", "", "ls /"],
                "{way:?}"
            );
        }
        assert_eq!(lines(&b""[..]).count(), 0);
    }

    #[test]
    fn line_in_a_code_page_or_with_a_lone_surrogate_is_an_error_at_its_position() {
        for input in [&b"a\n5 \x80\n"[..], b"\xff\xfea\0\n\0\x00\xd8\n\0"] {
            let read: Vec<_> = lines(input).take(2).map(Result::ok).collect();
            assert_eq!(read, [Some("a".to_owned()), None], "{input:?}");
        }
    }
}
