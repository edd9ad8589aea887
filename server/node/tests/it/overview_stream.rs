//! Tests the web UI's overview event stream: its rate, the limit on concurrent streams, and that it does not block
//! shutdown.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::process::{Server, TIMEOUT};

/// The server's limit on concurrent overview streams.
const STREAMS_MAX: usize = 16;

/// Opens an overview stream. Returns the HTTP status line, and a reader for the rest of the response.
fn open(server: &Server) -> (String, BufReader<TcpStream>) {
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(b"GET /v1/overview/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        .unwrap();
    let mut reader = BufReader::new(stream);
    let mut first = String::new();
    reader.read_line(&mut first).unwrap();
    (first, reader)
}

/// Reads the next event of an overview stream, and returns its JSON data.
fn next(reader: &mut BufReader<TcpStream>) -> serde_json::Value {
    loop {
        let mut line = String::new();
        assert!(reader.read_line(&mut line).unwrap() > 0, "the stream ended");
        if let Some(data) = line.strip_prefix("data: ") {
            return serde_json::from_str(data).unwrap();
        }
    }
}

#[test]
fn streams_are_capped_rate_limited_and_do_not_delay_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let mut streams: Vec<_> = (0..STREAMS_MAX).map(|_| open(&server)).collect();
    for (status, reader) in &mut streams {
        assert!(status.contains(" 200 "), "{status}");
        assert_eq!(next(reader)["status"]["role"], "standalone");
    }
    let (refused, _) = open(&server);
    assert!(refused.contains(" 503 "), "{refused}");
    let (_, mut kept) = streams.pop().unwrap();
    let began = Instant::now();
    let (second, third) = (next(&mut kept), next(&mut kept));
    assert!(second["atMs"].as_i64() < third["atMs"].as_i64());
    assert!(
        began.elapsed() > Duration::from_millis(900),
        "not twice in a second"
    );
    drop(streams);
    let began = Instant::now();
    assert!(server.terminate().success());
    assert!(
        began.elapsed() < Duration::from_secs(5),
        "{:?}",
        began.elapsed()
    );
}
