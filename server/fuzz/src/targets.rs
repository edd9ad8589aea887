//! The fuzz targets, grouped by the source of the input (clients, peers, data files, configuration, Kerberos), and
//! their shared helpers.

pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod ensemble;
pub(crate) mod files;
pub(crate) mod keeper;
pub(crate) mod keeper_snapshot;
pub(crate) mod kerberos;
pub(crate) mod server;
pub(crate) mod variant;

use bytes::Bytes;

/// Maximum length of a string or buffer that a decoder accepts, in bytes.
const FIELD_LEN_MAX: usize = 1 << 20;

/// Splits a fuzz input into length-prefixed pieces. A length is one byte, or the byte 255 followed by a 16-bit length.
fn pieces(data: &[u8]) -> Vec<Bytes> {
    let mut rest = data;
    let mut out = Vec::new();
    while let Some((short, tail)) = rest.split_first() {
        let (len, tail) = match (short, tail.split_first_chunk::<2>()) {
            (255, Some((long, tail))) => (usize::from(u16::from_be_bytes(*long)), tail),
            _ => (usize::from(*short), tail),
        };
        let (piece, after) = tail.split_at(len.min(tail.len()));
        out.push(Bytes::copy_from_slice(piece));
        rest = after;
    }
    out
}

/// The reverse of [`pieces`], for seeds.
fn joined(pieces: &[Bytes]) -> Vec<u8> {
    let mut out = Vec::new();
    for piece in pieces {
        let len = u16::try_from(piece.len()).unwrap_or(u16::MAX);
        if len < 255 {
            out.extend(len.to_be_bytes().get(1..).unwrap_or_default());
        } else {
            out.push(255);
            out.extend(len.to_be_bytes());
        }
        out.extend(piece.iter().take(usize::from(len)));
    }
    out
}
