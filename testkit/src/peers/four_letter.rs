//! A client for the four-letter words, ZooKeeper's plain-text commands on the client port.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};

/// Timeout for one four-letter word.
const LIMIT: Duration = Duration::from_secs(3);

/// Maximum response size in bytes.
const ANSWER_LEN_MAX: u64 = 1 << 20;

/// Sends `word` and returns the answer.
///
/// # Errors
/// When the server does not listen or does not answer in time.
pub fn ask(address: SocketAddr, word: &str) -> Result<String> {
    ask_within(address, word, LIMIT)
}

/// Like [`ask`], with another timeout.
///
/// # Errors
/// As [`ask`].
pub fn ask_within(address: SocketAddr, word: &str, limit: Duration) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(word.as_bytes())?;
    let mut answer = Vec::new();
    stream
        .take(ANSWER_LEN_MAX)
        .read_to_end(&mut answer)
        .with_context(|| format!("no whole answer to {word}"))?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns the value of `key` in the output of `mntr`.
///
/// # Errors
/// When the server does not answer, or has no such key.
pub fn monitored(address: SocketAddr, key: &str) -> Result<String> {
    let text = ask(address, "mntr")?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('\t'));
    let value = value.with_context(|| format!("mntr has no {key}: {text}"))?;
    Ok(value.trim().to_owned())
}

/// Returns the mode that `srvr` reports: `leader`, `follower`, `observer` or `standalone`.
///
/// # Errors
/// Fails if the server does not respond or does not serve clients. The error includes any response.
pub fn mode(address: SocketAddr) -> Result<String> {
    let answer = ask(address, "srvr")?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    let mode = mode.with_context(|| format!("srvr said {:?}", answer.trim()))?;
    Ok(mode.trim().to_owned())
}
