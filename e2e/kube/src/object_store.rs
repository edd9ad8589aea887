//! A mock object store that rejects every request, as S3 does for wrong credentials. It listens on an address that pods
//! of the harness's cluster can reach.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

/// The S3 error body returned for every request.
const REFUSAL: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>SignatureDoesNotMatch</Code>\
    <Message>The request signature does not match</Message></Error>";

/// Maximum size of a request's headers, in bytes.
const HEAD_MAX: usize = 16 * 1024;

/// Timeout for a client to send its request.
const ASK_LIMIT: Duration = Duration::from_secs(5);

/// A mock S3 server that rejects every request. It stops when dropped.
#[derive(Debug)]
pub(super) struct RefusingStore {
    address: SocketAddr,
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl RefusingStore {
    /// Starts the mock store on a free port of the address `here`.
    pub(super) fn start(here: IpAddr) -> Result<Self> {
        let listener = TcpListener::bind((here, 0));
        let listener = listener.with_context(|| format!("an object store on {here}"))?;
        let address = listener.local_addr()?;
        let ends = Arc::new(AtomicBool::new(false));
        let reported = ends.clone();
        let thread = thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if reported.load(Ordering::Relaxed) {
                    return;
                }
                // Ignore I/O errors, so that a client that disconnects early does not stop the server.
                drop(refuse(stream));
            }
        });
        Ok(Self {
            address,
            ends,
            thread: Some(thread),
        })
    }

    /// Returns the Secret data with which a backup connects to this store.
    pub(super) fn credentials(&self) -> Value {
        super::s3::credentials(self.address, "wrong")
    }
}

impl Drop for RefusingStore {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        // Connect once to wake the thread from `accept`. If the connection fails, the thread has already exited.
        let woken = TcpStream::connect_timeout(&self.address, ASK_LIMIT).is_ok();
        if let Some(thread) = self.thread.take().filter(|_| woken) {
            drop(thread.join());
        }
    }
}

fn refuse(mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(ASK_LIMIT))?;
    let (mut head, mut part): (Vec<u8>, _) = (Vec::new(), [0; 1024]);
    while head.len() < HEAD_MAX && !ends_head(&head) {
        let len = stream.read(&mut part)?;
        if len == 0 {
            return Ok(());
        }
        head.extend(part.iter().take(len));
    }
    let length = REFUSAL.len();
    write!(
        stream,
        "HTTP/1.1 403 Forbidden\r\nContent-Type: application/xml\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{REFUSAL}"
    )
}

/// Returns true if `head` contains the blank line that ends the HTTP request headers.
fn ends_head(head: &[u8]) -> bool {
    head.windows(4).any(|end| end == b"\r\n\r\n")
}

#[cfg(test)]
mod tests {
    use quorate_testkit::plain_http::send;

    use super::*;

    #[test]
    fn mock_object_store_answers_403_and_stops_listening_when_dropped() {
        let store = RefusingStore::start([127, 0, 0, 1].into()).unwrap();
        let address = store.address;
        let ask = || send(address, "GET /a", ASK_LIMIT);
        let reported = ask().unwrap();
        assert!(reported.status == 403 && reported.body.contains("SignatureDoesNotMatch"));
        drop(store);
        assert!(ask().is_err());
    }
}
