//! Decodes jute fields with checks for lengths, nulls and size limits (`BinaryInputArchive`).

use bytes::Bytes;

use crate::error::DecodeError;

/// Reads jute fields from the front of a buffer without copying payloads.
#[derive(Debug, Clone)]
pub struct Reader {
    rest: Bytes,
    field_len_max: usize,
}

impl Reader {
    /// Creates a reader that rejects any string or buffer longer than `field_len_max` bytes.
    #[must_use]
    pub fn new(input: Bytes, field_len_max: usize) -> Self {
        Self {
            rest: input,
            field_len_max,
        }
    }

    /// Creates a reader without a field size limit, for input whose total size has already been checked.
    #[must_use]
    pub fn unlimited(input: Bytes) -> Self {
        let len = input.len();
        Self::new(input, len)
    }

    /// Returns the number of unread bytes.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Consumes the reader and returns the unread bytes.
    #[must_use]
    pub fn into_rest(self) -> Bytes {
        self.rest
    }

    fn take(&mut self, n: usize) -> Result<Bytes, DecodeError> {
        if self.rest.len() < n {
            return Err(DecodeError::UnexpectedEnd);
        }
        Ok(self.rest.split_to(n))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let Some(head) = self.rest.first_chunk::<N>().copied() else {
            return Err(DecodeError::UnexpectedEnd);
        };
        bytes::Buf::advance(&mut self.rest, N);
        Ok(head)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// Fails at the end of the input.
    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    /// Reads a boolean; any non-zero byte is true, as in Java.
    ///
    /// # Errors
    /// Fails at the end of the input.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.u8()? != 0)
    }

    /// Reads a jute `int`.
    ///
    /// # Errors
    /// Fails if fewer than four bytes remain.
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    /// Reads a jute `long`.
    ///
    /// # Errors
    /// Fails if fewer than eight bytes remain.
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// Reads a jute `buffer`; returns `None` for null.
    ///
    /// # Errors
    /// Fails if the length is below -1, exceeds the field size limit, or extends past the end of the input.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, DecodeError> {
        self.field_len()?.map(|len| self.take(len)).transpose()
    }

    /// Reads and validates the length prefix of a buffer or string; returns `None` for null (-1).
    fn field_len(&mut self) -> Result<Option<usize>, DecodeError> {
        let len = self.i32()?;
        if len == -1 {
            return Ok(None);
        }
        usize::try_from(len)
            .ok()
            .filter(|n| *n <= self.field_len_max)
            .map(Some)
            .ok_or(DecodeError::UnreasonableLength(i64::from(len)))
    }

    /// Reads a jute `ustring`; returns `None` for null. Malformed UTF-8 becomes U+FFFD, as in Java.
    ///
    /// # Errors
    /// Fails if the length is invalid or the input is truncated.
    pub fn string(&mut self) -> Result<Option<String>, DecodeError> {
        let Some(len) = self.field_len()? else {
            return Ok(None);
        };
        let text = decode_utf8_lossy(self.rest.get(..len).ok_or(DecodeError::UnexpectedEnd)?);
        bytes::Buf::advance(&mut self.rest, len);
        Ok(Some(text))
    }

    /// Reads a jute `ustring` that must not be null.
    ///
    /// # Errors
    /// Fails if the length is invalid or the input is truncated, and with [`DecodeError::Null`] naming `what` for null.
    pub fn string_required(&mut self, what: &'static str) -> Result<String, DecodeError> {
        self.string()?.ok_or(DecodeError::Null(what))
    }

    /// Reads a jute vector. As in Java, a count of -1 is null (`None`) and any other negative count is an empty vector.
    ///
    /// The count is untrusted, so memory is allocated only as elements are decoded.
    ///
    /// # Errors
    /// Fails if the count is missing or `element` fails.
    pub fn vector<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let count = self.i32()?;
        if count == -1 {
            return Ok(None);
        }
        let count = usize::try_from(count).unwrap_or(0);
        let mut out = Vec::new();
        for _ in 0..count {
            out.push(element(self)?);
        }
        Ok(Some(out))
    }
}

/// Decodes UTF-8 as Java does, replacing each malformed sequence with one U+FFFD. Java treats an encoded surrogate as a
/// single malformed sequence, whereas Rust's standard library reports one per byte.
pub(crate) fn decode_utf8_lossy(raw: &[u8]) -> String {
    if let Ok(text) = std::str::from_utf8(raw) {
        return text.to_owned();
    }
    let mut out = String::with_capacity(raw.len());
    // Number of bytes consumed so far of a possible encoded surrogate; 0 outside of one.
    let mut surrogate = 0;
    for chunk in raw.utf8_chunks() {
        if !chunk.valid().is_empty() {
            surrogate = 0;
        }
        out.push_str(chunk.valid());
        surrogate = match (surrogate, chunk.invalid()) {
            (_, []) => break,
            (1, [0xa0..=0xbf]) => 2,
            (2, [0x80..=0xbf]) => 0,
            (_, invalid) => {
                out.push('\u{fffd}');
                u8::from(invalid == [0xed])
            }
        };
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(raw: &[u8]) -> Reader {
        Reader::new(Bytes::copy_from_slice(raw), 16)
    }

    #[test]
    fn lengths_out_of_range_are_refused() {
        for raw in [
            [0xff, 0xff, 0xff, 0xfe],
            [0x7f, 0xff, 0xff, 0xff],
            [0, 0, 0, 17],
        ] {
            assert!(matches!(
                reader(&raw).buffer(),
                Err(DecodeError::UnreasonableLength(_))
            ));
        }
        assert_eq!(
            reader(&[0, 0, 0, 2, 1]).buffer(),
            Err(DecodeError::UnexpectedEnd)
        );
        assert_eq!(reader(&[0xff; 4]).buffer(), Ok(None));
        assert_eq!(reader(&[0; 4]).buffer(), Ok(Some(Bytes::new())));
    }

    #[test]
    fn a_huge_count_without_elements_allocates_nothing() {
        let mut r = reader(&[0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(r.vector(Reader::i32), Err(DecodeError::UnexpectedEnd));
        assert_eq!(
            reader(&[0xff, 0xff, 0xff, 0xfe]).vector(Reader::i32),
            Ok(Some(vec![]))
        );
    }

    #[test]
    fn malformed_utf8_is_replaced() {
        assert_eq!(
            reader(&[0, 0, 0, 1, 0xff]).string(),
            Ok(Some("\u{fffd}".into()))
        );
    }

    #[test]
    fn malformed_text_reads_as_in_java() {
        assert_eq!(decode_utf8_lossy(b"a\xffb"), "a\u{fffd}b");
        assert_eq!(
            decode_utf8_lossy(b"\xed\xa0\xbd\xed\xb8\x80"),
            "\u{fffd}\u{fffd}"
        );
        assert_eq!(
            decode_utf8_lossy(b"\xed\xa0x\xed\x80\x80"),
            "\u{fffd}x\u{d000}"
        );
        assert_eq!(decode_utf8_lossy(b"\xe2(\xf0\x9f\x98"), "\u{fffd}(\u{fffd}");
    }
}
