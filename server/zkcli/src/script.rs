//! Reads script lines from standard input, including files saved on Windows (UTF-16, byte order mark, CRLF).

use std::io::{self, BufRead};
use std::iter;

use zk_wire::text_file::decode_text;

/// Yields the lines of `input` as they arrive. UTF-16 input is first read to its end.
pub fn lines(mut input: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let marks = [[0xFF, 0xFE], [0xFE, 0xFF]];
    let head = input.fill_buf();
    let wide = head.is_ok_and(|head| marks.iter().any(|mark| head.starts_with(mark)));
    let parts = iter::from_fn(move || {
        let mut raw = Vec::new();
        // Read UTF-16 input in one piece: a 0x0A byte may be half of another character rather than a newline.
        let read = if wide {
            input.read_to_end(&mut raw)
        } else {
            input.read_until(b'\n', &mut raw)
        };
        match read {
            Ok(0) => None,
            Ok(_) => Some(Ok(decode_text(&raw))),
            Err(e) => Some(Err(e)),
        }
    });
    parts.flat_map(|part| match part {
        Ok(text) => text.lines().map(|line| Ok(line.to_owned())).collect(),
        Err(e) => vec![Err(e)],
    })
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
}
