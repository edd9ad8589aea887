//! Probes the ports and log of a server to determine its startup outcome and to query it.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::peers::four_letter;
use quorate_testkit::plain_http;
use zk_wire::Sid;
use zk_wire::membership::Membership;
use zk_wire::properties::{self, Property};

use super::examples::{Outcome, ProbeQuery};

/// Connect timeout on loopback.
const DIAL_MAX: Duration = Duration::from_secs(1);

/// Timeout of an HTTP request.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The ports and log through which the test observes one server.
pub(super) struct ServerProbe {
    /// Path of the server's log.
    log: PathBuf,
    /// The properties in the server's `zoo.cfg`.
    properties: Vec<Property>,
    /// The plaintext client address, or `None` if the server has only a TLS port.
    client: Option<SocketAddr>,
    /// The election address, if the server is a member of an ensemble.
    election: Option<SocketAddr>,
    /// Whether the server needs other voters for a quorum, and so stays in the LOOKING state.
    looks: bool,
}

impl ServerProbe {
    /// Finds the ports of server `id` in its `zoo.cfg` (`text`) and in the `server.N` lines of all its files (`members`).
    pub(super) fn of(text: &str, members: &str, id: i64, log: &Path) -> Result<Self> {
        let lines = properties::parse(members).into_iter();
        let lines = lines.filter(|p| p.key.starts_with("server."));
        let lines: Vec<String> = lines.map(|p| format!("{}={}", p.key, p.value)).collect();
        // Ignore a parse error: the servers are expected to reject such a member list too.
        let members = Membership::parse(&lines.join("\n")).unwrap_or_default();
        let own = members.servers.get(&Sid(id));
        let of_line = own.and_then(|own| Some(own.client.as_ref()?.port));
        let election = own.map(|own| -> Result<SocketAddr> {
            let host: Ipv4Addr = own.host.parse()?;
            Ok((host, own.election_port).into())
        });
        let mut probe = Self {
            log: log.to_owned(),
            properties: properties::parse(text),
            client: None,
            election: election.transpose()?,
            looks: own.is_some() && members.voters().count() > 1,
        };
        let of_line = of_line.map(|port| (Ipv4Addr::LOCALHOST, port).into());
        probe.client = of_line.or_else(|| probe.port("clientPort"));
        Ok(probe)
    }

    /// The loopback address of the port that the `zoo.cfg` key `key` configures.
    fn port(&self, key: &str) -> Option<SocketAddr> {
        let property = self.properties.iter().rfind(|p| p.key == key)?;
        let port: u16 = property.value.parse().ok()?;
        Some((Ipv4Addr::LOCALHOST, port).into())
    }

    /// Returns the server's startup outcome, or an error while it is neither serving nor in leader election.
    pub(super) fn startup_outcome(&self) -> Result<Outcome> {
        if let Some(election) = self.election.filter(|_| self.looks) {
            let reached = TcpStream::connect_timeout(&election, DIAL_MAX);
            return reached.map(|_| Outcome::Looks).context("the election port");
        }
        let shown = match self.client {
            Some(client) => four_letter::mode(client),
            None => self.answer(ProbeQuery::Certificate("secureClientPort")),
        };
        shown.map(|_| Outcome::Serves).context("the client port")
    }

    /// Runs a query against the server, and returns the response.
    pub(super) fn answer(&self, ask: ProbeQuery) -> Result<String> {
        let of_key = |key: &str| self.port(key).with_context(|| format!("no {key}"));
        match ask {
            ProbeQuery::Word(word) => {
                four_letter::ask(self.client.context("no client port")?, word)
            }
            ProbeQuery::Page(key, path) => {
                Ok(
                    plain_http::send(of_key(key)?, &format!("GET {path}"), PAGE_TIMEOUT)?
                        .to_string(),
                )
            }
            ProbeQuery::Certificate(key) => certificate(of_key(key)?),
            ProbeQuery::Log => Ok(fs::read_to_string(&self.log)?),
            ProbeQuery::PeerCertificate => certificate(self.election.context("no election port")?),
        }
    }
}

/// Returns the subject of the certificate that the TLS port at `address` presents.
fn certificate(address: SocketAddr) -> Result<String> {
    let mut client = Command::new("timeout");
    client.args(["5", "openssl", "s_client", "-nameopt", "RFC2253"]);
    let output = client.args(["-connect", &address.to_string()]).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    match text.lines().find(|line| line.starts_with("subject=")) {
        Some(subject) => Ok(subject.to_owned()),
        None => bail!("{address} shows no certificate: {text}"),
    }
}
