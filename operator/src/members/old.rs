//! What a server of an ensemble that is being migrated says to `srvr`, which every ZooKeeper answers.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{STATUS_WITHIN, Silence};

/// Longest answer that is read, bytes.
const ANSWER_LEN_MAX: u64 = 4096;

/// Longest version or mode, characters.
const WORD_LEN_MAX: usize = 32;

/// What an old server says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OldReport {
    /// `leader`, `follower` and so on; `None` while it does not serve.
    pub mode: Option<String>,
    /// Its release; `None` while it does not serve.
    pub version: Option<String>,
}

impl OldReport {
    fn parse(answer: &str) -> Self {
        let word = |key: &str| {
            let value = answer.lines().find_map(|line| line.strip_prefix(key))?;
            let plain = |c: &char| c.is_ascii_alphanumeric() || *c == '.';
            let word = value.chars().take_while(plain).take(WORD_LEN_MAX);
            Some(word.collect::<String>()).filter(|word| !word.is_empty())
        };
        Self {
            mode: word("Mode: "),
            version: word("Zookeeper version: "),
        }
    }

    /// Whether it leads.
    pub fn leads(&self) -> bool {
        self.mode.as_deref() == Some("leader")
    }

    /// Whether it is a voter in sync with a leader.
    pub fn votes(&self) -> bool {
        self.leads() || self.mode.as_deref() == Some("follower")
    }
}

pub(super) async fn ask(address: SocketAddr) -> Result<OldReport, Silence> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(b"srvr").await?;
        let mut answer = Vec::new();
        stream.take(ANSWER_LEN_MAX).read_to_end(&mut answer).await?;
        Ok(OldReport::parse(&String::from_utf8_lossy(&answer)))
    };
    let answer = timeout(STATUS_WITHIN, exchange).await;
    answer
        .map_err(|_| Silence::Timeout(STATUS_WITHIN))?
        .map_err(Silence::Connect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mode_and_release_are_read_and_nothing_else() {
        let report = OldReport::parse(
            "Zookeeper version: 3.6.4--d65253dc, built on 12/18/2022\r\nZxid: 0x1\r\nMode: leader\u{1b}[2J\r\n",
        );
        assert_eq!(report.version.as_deref(), Some("3.6.4"));
        assert!(report.leads() && report.votes());
        assert!(!OldReport::parse("Mode: observer\n").votes());
        let looking = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(OldReport::parse(looking), OldReport::default());
    }
}
