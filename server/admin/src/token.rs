//! The admin token: a bearer token that makes its holder an administrator. Each process generates a new one, and writes it
//! to its data directory.

use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use hyper::http::{HeaderMap, header};
use sha1::{Digest as _, Sha1};

const FILE_NAME: &str = "admin.token";

/// Writes the token to `admin.token` in the data directory, readable only by the server's user.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(data_dir: &Path, token: &str) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    // Overwrite in place without truncating. All tokens have the same length, so this also works on a full disk.
    let mut file = options.open(data_dir.join(FILE_NAME))?;
    file.write_all(token.as_bytes())?;
    file.set_len(token.len() as u64)
}

/// Reads the admin token of the server that uses `data_dir`.
///
/// # Errors
/// Fails if the token file is missing or unreadable.
pub fn read(data_dir: &Path) -> io::Result<String> {
    let path = data_dir.join(FILE_NAME);
    fs::read_to_string(&path).map_err(|e| {
        let hint = "name the dataDir of a running server, as root or as the server's user";
        io::Error::new(e.kind(), format!("{}: {e}; {hint}", path.display()))
    })
}

/// Like [`read`], but returns `None` if the server has written no token.
///
/// # Errors
/// Fails if the file exists but cannot be read.
pub fn read_if_present(data_dir: &Path) -> io::Result<Option<String>> {
    match read(data_dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Whether the request presents `token` as its bearer token.
pub fn is_presented(headers: &HeaderMap, token: &str) -> bool {
    let shown = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    // Compare hashes, so that the timing of the comparison reveals nothing about the token.
    shown.is_some_and(|shown| Sha1::digest(shown) == Sha1::digest(token))
}

/// Whether a request has a header with which a proxy marks it as forwarded.
#[must_use]
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];
    PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

/// Whether `from` is the loopback address. Not all of 127.0.0.0/8 counts: Istio's sidecar forwards remote requests from
/// 127.0.0.6, without a proxy header.
#[must_use]
pub fn is_loopback(from: SocketAddr) -> bool {
    const LOCAL: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    ];
    LOCAL.contains(&from.ip().to_canonical())
}
