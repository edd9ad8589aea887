//! Decodes hand-edited text files regardless of their encoding and line endings.
//!
//! Windows editors produce byte order marks, UTF-16 and CRLF, and old editors produce ISO 8859-1. All user-supplied
//! text goes through this module: the configuration, the member list, `myid`, JAAS and PEM files, passwords, and input
//! files of the command line client.

/// The Unicode byte order mark.
const MARK: char = '\u{feff}';

/// Terminators that may trail a text: NUL from C programs and Ctrl-Z from DOS programs.
const BEHIND_THE_END: [char; 2] = ['\0', '\u{1a}'];

/// Decodes a text file, removes byte order marks and normalizes line endings to `\n`.
///
/// Input that is neither UTF-16 nor valid UTF-8 is decoded as ISO 8859-1, the encoding in which Java reads ZooKeeper's
/// config files.
#[must_use]
pub fn text_of(raw: &[u8]) -> String {
    let text = match raw {
        [0xEF, 0xBB, 0xBF, rest @ ..] => eight_bits(rest),
        [0xFF, 0xFE, rest @ ..] => sixteen_bits(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => sixteen_bits(rest, u16::from_be_bytes),
        // Without a byte order mark, detect UTF-16 by the zero byte in the first character, which is always ASCII.
        [first, 0, ..] if *first != 0 => sixteen_bits(raw, u16::from_le_bytes),
        [0, first, ..] if *first != 0 => sixteen_bits(raw, u16::from_be_bytes),
        _ => eight_bits(raw),
    };
    let text = if text.contains('\r') {
        text.replace("\r\n", "\n").replace('\r', "\n")
    } else {
        text
    };
    // Concatenated files can have a byte order mark at the start of each part.
    let mut text = if text.contains(MARK) {
        text.replace(MARK, "")
    } else {
        text
    };
    text.truncate(text.trim_end_matches(BEHIND_THE_END).len());
    text
}

fn eight_bits(raw: &[u8]) -> String {
    match std::str::from_utf8(raw) {
        Ok(text) => text.to_owned(),
        Err(_) => raw.iter().map(|&byte| char::from(byte)).collect(),
    }
}

fn sixteen_bits(raw: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (units, _) = raw.as_chunks::<2>();
    let units: Vec<u16> = units.iter().map(|&pair| unit(pair)).collect();
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "tickTime=2000\ndataDir=/später\n";

    fn wide(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_way_to_save_a_text_reads_the_same() {
        let marked = format!("\u{feff}{PLAIN}");
        let ansi: Vec<u8> = PLAIN.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let ways = [
            PLAIN.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            PLAIN.replace('\n', "\r\n").into_bytes(),
            PLAIN.replace('\n', "\r").into_bytes(),
            wide(&marked, u16::to_le_bytes),
            wide(&marked, u16::to_be_bytes),
            wide(PLAIN, u16::to_le_bytes),
            wide(PLAIN, u16::to_be_bytes),
            wide(&format!("{PLAIN}\0"), u16::to_le_bytes),
            format!("{PLAIN}\0\0").into_bytes(),
            format!("{PLAIN}\u{1a}").into_bytes(),
            ansi,
        ];
        for way in ways {
            assert_eq!(text_of(&way), PLAIN, "{way:?}");
        }
        let joined = [marked.as_bytes(), marked.as_bytes()].concat();
        assert_eq!(text_of(&joined), PLAIN.repeat(2));
    }

    #[test]
    fn short_and_broken_files_are_read_too() {
        assert_eq!(text_of(b""), "");
        assert_eq!(text_of(b"1"), "1");
        assert_eq!(text_of(b"\xff\xfe"), "");
        assert_eq!(text_of(b"\xff\xfe1"), "");
        assert_eq!(text_of(b"1\0\r"), "1");
        assert_eq!(text_of(b"12\0"), "12");
        assert_eq!(text_of(b"\0\0"), "");
        assert_eq!(text_of(b"ab\0c"), "ab\0c");
    }
}
