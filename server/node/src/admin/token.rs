//! The admin token: proof that a caller can read the data directory, where a source address proves nothing.
//!
//! Each process makes a new one. It is written only if `quorate.admin.trustLoopback` is off.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use axum::http::{HeaderMap, header};
use sha1::{Digest as _, Sha1};

const FILE_NAME: &str = "admin.token";

/// Writes the token, readable by this user only.
///
/// # Errors
/// The file cannot be written.
pub fn write(data_dir: &Path, token: &str) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    // All tokens have one length, and overwriting also works on a full disk.
    let mut file = options.open(data_dir.join(FILE_NAME))?;
    file.write_all(token.as_bytes())?;
    file.set_len(token.len() as u64)
}

/// Reads the token of the server that uses a data directory.
///
/// # Errors
/// There is none, or it cannot be read.
pub fn read(data_dir: &Path) -> io::Result<String> {
    let path = data_dir.join(FILE_NAME);
    fs::read_to_string(&path).map_err(|e| {
        let hint = "a server writes it if quorate.admin.trustLoopback=false";
        io::Error::new(e.kind(), format!("{}: {e}; {hint}", path.display()))
    })
}

/// Whether a request has the token.
pub(super) fn is_shown(headers: &HeaderMap, token: &str) -> bool {
    let shown = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    // The time to compare hashes reveals nothing of the token.
    shown.is_some_and(|shown| Sha1::digest(shown) == Sha1::digest(token))
}
