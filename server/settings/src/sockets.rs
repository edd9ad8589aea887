//! Reads the TCP sockets of a network namespace from Linux's `/proc`.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The states of a socket, as the kernel numbers them.
const ESTABLISHED: u8 = 1;
const LISTEN: u8 = 10;

/// A line of `/proc/net/tcp` or `tcp6`.
#[derive(Debug)]
pub struct Socket {
    /// The local address.
    pub local: SocketAddr,
    /// The remote address.
    pub remote: SocketAddr,
    pub(crate) inode: String,
    state: u8,
    owner: u32,
}

/// Returns the established connections that this process can see. Empty on systems without `/proc`.
#[must_use]
pub fn established_connections() -> Vec<Socket> {
    read(Path::new("/proc/self"), |socket| {
        socket.state == ESTABLISHED
    })
}

/// Returns the user id of the process in this network namespace that has connected from `local` to `remote`. `None` if there
/// is none, or it has closed the socket: the kernel lists such a socket as root's.
#[must_use]
pub fn connection_owner(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let plain = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
    let ends = (plain(local), plain(remote));
    let is_wanted = |socket: &Socket| (socket.local, socket.remote) == ends && socket.inode != "0";
    read(Path::new("/proc/self"), is_wanted)
        .first()
        .map(|socket| socket.owner)
}

/// Returns the listening sockets in the namespace of the process with the directory `process`.
pub(crate) fn listening(process: &Path) -> Vec<Socket> {
    read(process, |socket| socket.state == LISTEN)
}

fn read(process: &Path, is_wanted: impl Fn(&Socket) -> bool) -> Vec<Socket> {
    let tables = ["net/tcp", "net/tcp6"].map(|table| fs::read_to_string(process.join(table)));
    let lines = tables.iter().flatten().flat_map(|text| text.lines());
    lines.filter_map(socket).filter(is_wanted).collect()
}

fn socket(line: &str) -> Option<Socket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, owner, _, inode, ..] = fields.as_slice() else {
        return None;
    };
    Some(Socket {
        local: address(local)?,
        remote: address(remote)?,
        inode: (*inode).to_owned(),
        state: u8::from_str_radix(state, 16).ok()?,
        owner: owner.parse().ok()?,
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn connection_has_an_owner_until_its_socket_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let client = TcpStream::connect(to).unwrap();
        let (_accepted, from) = listener.accept().unwrap();
        let own = tempfile::tempfile().unwrap().metadata().unwrap().uid();
        assert_eq!(connection_owner(from, to), Some(own));
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(connection_owner(from, to), Some(own));
        drop(client);
        assert_eq!(connection_owner(from, to), None);
    }
}
