//! Reads the lines of scripts and exports, including files saved on Windows (UTF-16, byte order mark, CRLF).
//!
//! A line in a legacy code page is an error: nothing says which code page it is, and a guess would store other text.

use std::io::{self, BufRead, Read};
use std::iter;

use zk_wire::text_file::decode_text;

/// Maximum length of a line in bytes.
pub(crate) const LINE_LEN_MAX: u64 = 128 << 20;

/// The byte order of UTF-16 input.
#[derive(Clone, Copy)]
struct Utf16 {
    mark: [u8; 2],
    newline: [u8; 2],
}

impl Utf16 {
    fn is_valid(self, raw: &[u8]) -> bool {
        let unit = match self.mark {
            [0xFF, _] => u16::from_le_bytes,
            _ => u16::from_be_bytes,
        };
        let units = raw.as_chunks().0.iter().map(|pair| unit(*pair));
        char::decode_utf16(units).all(|decoded| decoded.is_ok())
    }
}

/// Reads one line. The bytes of a UTF-16 line begin with the byte order mark.
fn read_line(input: &mut impl BufRead, utf16: Option<Utf16>) -> io::Result<Option<Vec<u8>>> {
    let mut input = input.take(LINE_LEN_MAX);
    let mut raw = utf16.map_or_else(Vec::new, |utf16| utf16.mark.to_vec());
    while input.read_until(b'\n', &mut raw)? > 0 {
        let Some(Utf16 { newline, .. }) = utf16 else {
            break;
        };
        // The byte 0x0A may be either half of any character.
        (&mut input)
            .take(raw.len() as u64 % 2)
            .read_to_end(&mut raw)?;
        if raw.ends_with(&newline) {
            break;
        }
    }
    match input.limit() {
        0 => Err(io::Error::other(format!(
            "a line is longer than {LINE_LEN_MAX} bytes"
        ))),
        left => Ok((left < LINE_LEN_MAX).then_some(raw)),
    }
}

/// Yields the lines of `input` as they arrive.
pub fn lines(mut input: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let utf16 = match input.fill_buf() {
        Ok([0xFF, 0xFE, ..] | [1..=0xFF, 0, ..]) => Some(Utf16 {
            mark: [0xFF, 0xFE],
            newline: [b'\n', 0],
        }),
        Ok([0xFE, 0xFF, ..] | [0, 1..=0xFF, ..]) => Some(Utf16 {
            mark: [0xFE, 0xFF],
            newline: [0, b'\n'],
        }),
        _ => None,
    };
    let parts = iter::from_fn(move || read_line(&mut input, utf16).transpose());
    parts.flat_map(move |raw| match raw {
        Ok(raw) => decode(&raw, utf16),
        Err(e) => vec![Err(e)],
    })
}

/// Decodes text that ends with a line feed. It has several lines if carriage returns separate them.
fn decode(raw: &[u8], utf16: Option<Utf16>) -> Vec<io::Result<String>> {
    let valid = match (utf16, str::from_utf8(raw)) {
        (Some(utf16), _) if !utf16.is_valid(raw) => &[],
        (None, Err(error)) => {
            let before = raw.split_at(error.valid_up_to()).0;
            let line_start = before
                .iter()
                .rposition(|byte| *byte == b'\r')
                .map_or(0, |at| at + 1);
            before.split_at(line_start).0
        }
        _ => raw,
    };
    let why =
        "this is not UTF-8; save the file as UTF-8, for example with `iconv -f CP1252 -t UTF-8`";
    let error = (valid.len() < raw.len()).then(|| Err(io::Error::other(why)));
    decode_text(valid)
        .lines()
        .map(|line| Ok(line.to_owned()))
        .chain(error)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_parse_with_bom_utf16_and_any_line_ending() {
        let plain = "create /a \u{10a}\n\nls /\n";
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
            assert_eq!(read.unwrap(), ["create /a \u{10a}", "", "ls /"], "{way:?}");
        }
        assert_eq!(lines(&b""[..]).count(), 0);
    }

    #[test]
    fn line_in_a_code_page_or_with_a_lone_surrogate_is_an_error_at_its_position() {
        for input in [
            &b"a\n5 \x80\n"[..],
            b"a\r5 \x80\r",
            b"\xff\xfea\0\n\0\x00\xd8\n\0",
        ] {
            let read: Vec<_> = lines(input).map(Result::ok).collect();
            assert_eq!(read, [Some("a".to_owned()), None], "{input:?}");
        }
    }
}
