//! Queries the servers being migrated from with the four-letter word `srvr`, which every ZooKeeper answers, and their
//! leader also with `conf`.

use std::net::SocketAddr;

use quorate_admin::Role;
use quorate_admin::four_letter::{self, Srvr};
use quorate_admin::http::ExchangeError;
use tokio::net::TcpStream;
use tokio::time::timeout;
use zk_wire::Zxid;

use super::{MemberCallError, STATUS_TIMEOUT};

/// Maximum number of characters kept of the version or mode in a `srvr` response.
const WORD_LEN_MAX: usize = 32;

/// Status of a server being migrated from, parsed from its four-letter word responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OldReport {
    /// The `Mode` in the `srvr` response; `None` while the server is not serving.
    pub mode: Option<Role>,
    /// The ZooKeeper version, e.g. `3.6.4`; `None` while the server is not serving.
    pub version: Option<String>,
    /// The last applied zxid; `None` while the server is not serving.
    pub zxid: Option<Zxid>,
    /// The raw response to `conf`, which may say that the command is not allowed. Requested only from the leader.
    pub conf: Option<String>,
}

impl OldReport {
    fn parse(answer: &str) -> Self {
        let srvr = Srvr::parse(answer);
        let word = |value: &str| {
            let plain = |c: &char| c.is_ascii_alphanumeric() || *c == '.';
            let word = value.chars().take_while(plain).take(WORD_LEN_MAX);
            Some(word.collect::<String>()).filter(|word| !word.is_empty())
        };
        Self {
            mode: srvr
                .mode
                .and_then(|mode| Some(word(mode.as_str())?.as_str().into())),
            version: srvr.build.and_then(word),
            zxid: srvr.zxid,
            conf: None,
        }
    }

    /// Whether the server is the leader.
    pub fn leads(&self) -> bool {
        self.mode == Some(Role::Leader)
    }

    /// Whether the server is the leader or a follower in sync with it.
    pub fn votes(&self) -> bool {
        self.leads() || self.mode == Some(Role::Follower)
    }
}

pub(super) async fn fetch_report(address: SocketAddr) -> Result<OldReport, MemberCallError> {
    let mut report = OldReport::parse(&command(address, "srvr\n").await?);
    if report.leads() {
        match command(address, "conf\n").await {
            Ok(conf) => report.conf = Some(conf),
            Err(silence) => {
                tracing::debug!(%address, %silence, "the old leader does not answer conf")
            }
        }
    }
    Ok(report)
}

/// Sends `line`, which ends with a newline because the port may accept both TLS and plaintext.
async fn command(address: SocketAddr, line: &str) -> Result<String, MemberCallError> {
    let exchange = async { four_letter::ask(TcpStream::connect(address).await?, line).await };
    let answer = timeout(STATUS_TIMEOUT, exchange).await;
    answer
        .map_err(|_| ExchangeError::Timeout(STATUS_TIMEOUT))?
        .map_err(|error| ExchangeError::Connect(error).into())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn report_is_fetched_from_servers_that_read_four_or_five_command_bytes() {
        for len in [4, 5] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let serve = async {
                for answer in ["Mode: leader\n", "tickTime=3000\n"] {
                    let (mut stream, _) = listener.accept().await.unwrap();
                    stream.read_exact(&mut vec![0; len]).await.unwrap();
                    stream.write_all(answer.as_bytes()).await.unwrap();
                }
            };
            let (report, ()) = tokio::join!(fetch_report(listener.local_addr().unwrap()), serve);
            let report = report.unwrap();
            assert!(report.leads(), "after {len} bytes");
            assert_eq!(report.conf.as_deref(), Some("tickTime=3000\n"));
        }
    }

    #[test]
    fn srvr_output_is_parsed_for_mode_and_version_only() {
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
