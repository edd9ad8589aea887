//! Reads the TCP sockets of a network namespace from Linux's `/proc`.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The states of a socket, as the kernel prints them.
const ESTABLISHED: &str = "01";
const LISTEN: &str = "0A";

/// A line of `/proc/net/tcp` or `tcp6`.
#[derive(Debug)]
pub struct Socket {
    /// The local address.
    pub local: SocketAddr,
    /// The remote address.
    pub remote: SocketAddr,
    pub(crate) inode: String,
}

/// Returns the established connections that this process can see. Empty on systems without `/proc`.
#[must_use]
pub fn established_connections() -> Vec<Socket> {
    read(Path::new("/proc/self"), ESTABLISHED)
}

/// Returns the listening sockets in the namespace of the process with the directory `process`.
pub(crate) fn listening(process: &Path) -> Vec<Socket> {
    read(process, LISTEN)
}

fn read(process: &Path, state: &str) -> Vec<Socket> {
    let tables = ["net/tcp", "net/tcp6"].map(|table| fs::read_to_string(process.join(table)));
    let lines = tables.iter().flatten().flat_map(|text| text.lines());
    lines.filter_map(|line| socket(line, state)).collect()
}

fn socket(line: &str, wanted: &str) -> Option<Socket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, _, _, inode, ..] = fields.as_slice() else {
        return None;
    };
    (*state == wanted).then_some(Socket {
        local: address(local)?,
        remote: address(remote)?,
        inode: (*inode).to_owned(),
    })
}

fn address(text: &str) -> Option<SocketAddr> {
    let (host, port) = text.split_once(':')?;
    // The address is a list of 32-bit words in the machine's byte order.
    let word = |at: usize| {
        let word = u32::from_str_radix(host.get(at..at + 8)?, 16).ok()?;
        Some(word.to_ne_bytes())
    };
    let ip = match word(8) {
        None => IpAddr::from(word(0)?),
        Some(second) => IpAddr::from(
            <[u8; 16]>::try_from([word(0)?, second, word(16)?, word(24)?].concat()).ok()?,
        ),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(SocketAddr::new(ip.to_canonical(), port))
}
