//! Elements of DER, for the parts of keys and key stores that no library reads.

use x509_parser::asn1_rs::{Any, FromDer as _};

/// Tag of a number.
pub(super) const INTEGER: u8 = 0x02;
/// Tag of bytes.
pub(super) const OCTET_STRING: u8 = 0x04;
/// Tag of an object identifier.
pub(super) const OID: u8 = 0x06;
/// Tag of a sequence.
pub(super) const SEQUENCE: u8 = 0x30;

/// One element of DER.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Element<'a> {
    /// Its tag.
    pub(super) tag: u8,
    /// Its content.
    pub(super) content: &'a [u8],
    /// All of it, tag and length included.
    pub(super) raw: &'a [u8],
}

/// Takes the first element; gives what follows it.
pub(super) fn next(der: &[u8]) -> Option<(Element<'_>, &[u8])> {
    let (rest, element) = Any::from_der(der).ok()?;
    let raw = der.get(..der.len() - rest.len())?;
    let (tag, content) = (*raw.first()?, element.data);
    Some((Element { tag, content, raw }, rest))
}

/// Takes the first element when it has this tag: its content and what follows it.
pub(super) fn expect(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (element, rest) = next(der)?;
    (element.tag == tag).then_some((element.content, rest))
}

/// Encodes an element whose content is the concatenation of `parts`.
pub(super) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let len = content
        .len()
        .to_be_bytes()
        .into_iter()
        .skip_while(|byte| *byte == 0);
    let len: Vec<u8> = len.collect();
    let header = match len.as_slice() {
        [] => vec![tag, 0],
        [short] if *short < 0x80 => vec![tag, *short],
        long => [
            &[tag, 0x80 | u8::try_from(long.len()).unwrap_or_default()],
            long,
        ]
        .concat(),
    };
    [header, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_that_run_past_the_end_are_refused() {
        for der in [
            &[0x30][..],
            &[0x30, 0x80],
            &[0x30, 0x85, 1, 1, 1, 1, 1],
            &[0x30, 0x84, 255, 255, 255, 255],
        ] {
            assert_eq!(next(der), None, "{der:x?}");
        }
    }
}
