//! Queries a server for its last committed zxid: on Quorate's admin port, or with `srvr` on any server's client port.

use std::time::Duration;

use jiff::Timestamp;
use quorate_admin::Role;
use quorate_admin::four_letter::{self, Srvr};
use quorate_admin::remote::{self, RequestError};
use quorate_admin::status::StatusPage;
use quorate_backup::Observation;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;
use zk_dns::ResolveError;
use zk_wire::Zxid;

/// The timeout for a `srvr` query, including the name lookup and connection.
const SRVR_TIMEOUT: Duration = Duration::from_secs(5);
/// ZooKeeper's default client port, used if an address has no port.
const DEFAULT_PORT: u16 = 2181;

/// The address at which the agent queries the server for its committed zxid.
#[derive(Debug, Clone)]
pub(super) enum ServerEndpoint {
    /// The admin port of a Quorate server, as `http://HOST:PORT`.
    Admin(String),
    /// A client port as `HOST:PORT`, queried with the four-letter word `srvr`.
    Client(String),
}

/// An error from querying the server: it is unreachable, is not serving, or sent an unusable response.
#[derive(Debug, Error)]
pub(super) enum ServerQueryError {
    #[error("{0:?} is not an address; write HOST:PORT")]
    Address(String),
    #[error(transparent)]
    Name(#[from] ResolveError),
    #[error(transparent)]
    Status(#[from] RequestError),
    #[error("{0} is not an admin port of Quorate; for Apache ZooKeeper, use --server HOST:PORT")]
    NotQuorate(String),
    #[error("{at}: {source}; check that the server runs and that this is its client port")]
    Io { at: String, source: std::io::Error },
    #[error("{at}: unexpected answer to srvr: {answer:?}; add srvr to 4lw.commands.whitelist")]
    Answer { at: String, answer: String },
    #[error("{0} does not serve clients: it is unknown what is committed")]
    NotServing(String),
    #[error("{0} is in read-only mode: it has lost its leader, and does not see new writes")]
    ReadOnly(String),
}

fn host_and_port(text: &str) -> Result<(&str, u16), ServerQueryError> {
    let bad = || ServerQueryError::Address(text.to_owned());
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.ends_with(':') => (host, port.parse().map_err(|_| bad())?),
        _ => (text, DEFAULT_PORT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() {
        return Err(bad());
    }
    Ok((host, port))
}

impl ServerEndpoint {
    /// Queries the server for its last committed zxid and, on the admin port, its ensemble id, lineage and tree
    /// digest.
    pub(super) async fn query(&self) -> Result<Observation, ServerQueryError> {
        let asked_at = Timestamp::now();
        match self {
            Self::Admin(url) => {
                let status = remote::status(url).await;
                if let Err(RequestError::NotQuorate(address)) = status {
                    return Err(ServerQueryError::NotQuorate(address));
                }
                let page = serde_json::from_value::<StatusPage>(status?);
                let page = page.ok().filter(|page| page.serving);
                let page = page.ok_or_else(|| ServerQueryError::NotServing(url.clone()))?;
                let digest = u64::from_str_radix(&page.digest, 16).ok();
                Ok(Observation {
                    committed: page.zxid_committed,
                    asked_at,
                    ensemble_id: page.ensemble_id,
                    lineage: page.lineage.filter(|l| l.is_final).map(|l| l.id),
                    digest: digest.filter(|_| page.zxid_applied == page.zxid_committed),
                })
            }
            Self::Client(at) => {
                let answer = timeout(SRVR_TIMEOUT, srvr(at)).await;
                let silent = |_| ServerQueryError::Io {
                    at: at.clone(),
                    source: std::io::ErrorKind::TimedOut.into(),
                };
                Ok(Observation {
                    committed: committed(at, &answer.map_err(silent)??)?,
                    asked_at,
                    ensemble_id: None,
                    lineage: None,
                    digest: None,
                })
            }
        }
    }
}

async fn srvr(at: &str) -> Result<String, ServerQueryError> {
    let (host, port) = host_and_port(at)?;
    let addresses = zk_dns::resolve(host, port).await?;
    let failed = |source| ServerQueryError::Io {
        at: at.to_owned(),
        source,
    };
    let stream = TcpStream::connect(addresses.as_slice())
        .await
        .map_err(failed)?;
    four_letter::ask(stream, "srvr").await.map_err(failed)
}

/// Parses the last applied zxid from a `srvr` response. A server with a leader applies only committed transactions, so
/// this fails if the server is read-only or not serving.
fn committed(at: &str, answer: &str) -> Result<Zxid, ServerQueryError> {
    let srvr = Srvr::parse(answer);
    if srvr.is_idle {
        return Err(ServerQueryError::NotServing(at.to_owned()));
    }
    if srvr.mode == Some(Role::ReadOnly) {
        return Err(ServerQueryError::ReadOnly(at.to_owned()));
    }
    srvr.zxid.ok_or_else(|| ServerQueryError::Answer {
        at: at.to_owned(),
        answer: answer.chars().take(200).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_zxid_is_parsed_from_srvr_unless_not_serving_or_read_only() {
        let of = |answer| committed("x", answer);
        let page =
            "Zookeeper version: 3.9.4\nSent: 1\nOutstanding: 0\nZxid: 0x100000003\nMode: leader\n";
        assert_eq!(of(page).unwrap(), Zxid::from_u64(0x1_0000_0003));
        let idle = of("This ZooKeeper instance is not currently serving requests\n");
        assert!(matches!(idle, Err(ServerQueryError::NotServing(_))));
        let cut_off = of("Zxid: 0x100000003\nMode: read-only\n");
        assert!(matches!(cut_off, Err(ServerQueryError::ReadOnly(_))));
        let closed = of("srvr is not executed because it is not in the whitelist.\n");
        assert!(closed.unwrap_err().to_string().contains("whitelist"));
        assert_eq!(host_and_port("zk-1").unwrap(), ("zk-1", 2181));
        assert_eq!(host_and_port("[::1]:7").unwrap(), ("::1", 7));
        assert!(host_and_port(":7").is_err() && host_and_port("a:b").is_err());
    }
}
