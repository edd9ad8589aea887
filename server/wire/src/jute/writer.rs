//! Encodes jute fields (`BinaryOutputArchive`).

use bytes::Bytes;

/// Appends jute fields to a growing buffer.
#[derive(Debug, Default)]
pub struct Writer {
    out: Vec<u8>,
}

impl Writer {
    /// Creates an empty writer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty writer with capacity for `n` bytes.
    #[must_use]
    pub fn with_capacity(n: usize) -> Self {
        Self {
            out: Vec::with_capacity(n),
        }
    }

    /// Creates a writer that appends to the existing content of `out`.
    pub(crate) fn appending_to(out: Vec<u8>) -> Self {
        Self { out }
    }

    /// Consumes the writer and returns its buffer.
    #[must_use]
    pub fn into_vec(self) -> Vec<u8> {
        self.out
    }

    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Whether no bytes have been written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Consumes the writer and returns the encoded bytes.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.out.into()
    }

    /// Writes a boolean as 0 or 1.
    pub fn bool(&mut self, v: bool) {
        self.out.push(u8::from(v));
    }

    /// Writes a jute `int`.
    #[inline]
    pub fn i32(&mut self, v: i32) {
        self.raw(&v.to_be_bytes());
    }

    /// Writes a jute `long`.
    #[inline]
    pub fn i64(&mut self, v: i64) {
        self.raw(&v.to_be_bytes());
    }

    /// Writes bytes without a length prefix.
    #[inline]
    pub fn raw(&mut self, v: &[u8]) {
        self.out.extend_from_slice(v);
    }

    /// Writes a length prefix or an element count.
    ///
    /// # Panics
    /// Panics if `n` exceeds `i32::MAX`. All input size limits are far below that.
    pub fn count(&mut self, n: usize) {
        self.i32(i32::try_from(n).expect("a length within the limits of the input"));
    }

    /// Writes a jute `buffer`; `None` is written as null (length -1).
    pub fn buffer(&mut self, v: Option<&[u8]>) {
        match v {
            None => self.i32(-1),
            Some(v) => {
                self.count(v.len());
                self.raw(v);
            }
        }
    }

    /// Writes the fields that `write` appends as one jute `buffer`, without an intermediate copy.
    pub(crate) fn nested(&mut self, write: impl FnOnce(&mut Self)) {
        let prefix_at = self.len();
        self.i32(0);
        write(self);
        // The length is known only now: append it, and move it to its place.
        let end = self.len();
        self.count(end - prefix_at - size_of::<i32>());
        self.out.copy_within(end.., prefix_at);
        self.out.truncate(end);
    }

    /// Writes a jute `ustring`.
    pub fn string(&mut self, v: &str) {
        self.buffer(Some(v.as_bytes()));
    }

    /// Writes a jute `ustring`; `None` is written as null (length -1).
    pub fn string_or_null(&mut self, v: Option<&str>) {
        self.buffer(v.map(str::as_bytes));
    }

    /// Writes a jute `ustring` in CESU-8, as Apache does: a character above U+FFFF becomes two three-byte surrogates.
    pub fn java_string(&mut self, v: &str) {
        if v.chars().all(|c| c <= '\u{ffff}') {
            return self.string(v);
        }
        let mut out = Vec::with_capacity(v.len() * 2);
        for unit in v.encode_utf16() {
            let [high, low] = unit.to_be_bytes();
            match unit {
                0..=0x7f => out.push(low),
                0x80..=0x7ff => out.extend([0xc0 | high << 2 | low >> 6, 0x80 | low & 0x3f]),
                _ => out.extend([
                    0xe0 | high >> 4,
                    0x80 | (high & 0x0f) << 2 | low >> 6,
                    0x80 | low & 0x3f,
                ]),
            }
        }
        self.buffer(Some(&out));
    }

    /// Writes a jute vector of strings.
    pub fn strings<S: AsRef<str>>(&mut self, v: &[S]) {
        self.count(v.len());
        for s in v {
            self.string(s.as_ref());
        }
    }
}
