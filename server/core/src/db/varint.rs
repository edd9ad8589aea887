//! Variable-length integers (LEB128), used only for in-memory encodings.

use bytes::BufMut;

/// Maximum length of an encoded `u64`, in bytes.
pub(super) const MAX: usize = 10;

/// Appends `number` as a varint: seven bits per byte, least significant first.
#[inline]
pub(super) fn put(to: &mut impl BufMut, mut number: u64) {
    while number > 0x7f {
        to.put_u8(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    to.put_u8(number.to_le_bytes()[0]);
}

/// Decodes a varint from the front of `from` and advances the slice.
#[inline]
pub(super) fn take(from: &mut &[u8]) -> u64 {
    if let Some((byte @ ..0x80, rest)) = from.split_first() {
        *from = rest;
        return u64::from(*byte);
    }
    let (mut number, mut shift) = (0, 0);
    while let Some((byte, rest)) = from.split_first() {
        *from = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
        shift += 7;
    }
    number
}

/// Appends a signed number in zigzag encoding, which is short for values near zero.
#[inline]
pub(super) fn put_signed(to: &mut impl BufMut, number: i64) {
    put(
        to,
        (number.cast_unsigned() << 1) ^ (number >> 63).cast_unsigned(),
    );
}

/// Decodes a number written by [`put_signed`] and advances the slice.
#[inline]
pub(super) fn take_signed(from: &mut &[u8]) -> i64 {
    let raw = take(from);
    (raw >> 1).cast_signed() ^ -(raw & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_and_unsigned_varints_round_trip() {
        let numbers = [0, 1, -1, 63, -64, 64, 127, 128, 1 << 33, i64::MAX, i64::MIN];
        let mut bytes = Vec::new();
        for number in numbers {
            put_signed(&mut bytes, number);
            put(&mut bytes, number.cast_unsigned());
        }
        let mut from = bytes.as_slice();
        for number in numbers {
            assert_eq!(take_signed(&mut from), number);
            assert_eq!(take(&mut from).cast_signed(), number);
        }
        assert!(from.is_empty());
        bytes.clear();
        put(&mut bytes, u64::MAX);
        assert_eq!(bytes.len(), MAX);
    }
}
