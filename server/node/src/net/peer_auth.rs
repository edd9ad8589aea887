//! SASL authentication between servers, with DIGEST-MD5 or Kerberos. It runs right after the connection and any TLS
//! session are established.
//!
//! ```text
//! dialer                                   acceptor
//!   magic, 0, empty token ------------------->
//!          <------------------- magic, 0, challenge
//!   magic, 0, response --------------------->
//!          <------------------- magic, 1, proof       or magic, -1
//! ```
//! The diagram shows DIGEST-MD5. Kerberos uses the same packets, with more round trips and a non-empty first token.
//!
//! Mirrors `SaslQuorumAuthServer`, `SaslQuorumAuthLearner`, `SaslQuorumServerCallbackHandler` and `QuorumAuth` of
//! Apache ZooKeeper 3.9.

use std::io::ErrorKind;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_observability::peer_failures::{Direction, PeerFailures};
use quorate_observability::repeated::RateLimitedLog;
use quorate_process::nonce;
use quorate_settings::{
    InboundPeerAuth, LearnerKerberos, OutboundPeerAuth, PeerAuthSettings, ServiceKerberos,
};
use quorate_tls::PeerStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use zk_core::sasl::{Client, DigestMd5, Service, Step};
use zk_core::{Configs, Secret};
use zk_kerberos::{AcceptStep, Principal, connect};
use zk_wire::membership::ServerSpec;

use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::net::connect;
use crate::net::kerberos::{KerberosLogin, TicketCache, now, random};

/// The magic number that starts every SASL packet, and distinguishes it from all other messages between servers.
const MAGIC: u64 = 0x5f24_3501_3501_edcc;

/// Maximum length of a received SASL token, in bytes.
const TOKEN_LEN_MAX: usize = zk_kerberos::TOKEN_LEN_MAX;

/// Maximum number of tokens that this server sends in one Kerberos login.
const TOKENS_MAX: usize = 5;

static UNAUTHENTICATED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("connections accepted from servers without SASL"));

/// The `status` field of a SASL packet between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    InProgress,
    Success,
    Error,
}

/// Performs SASL authentication on outgoing and incoming connections between servers.
#[derive(Debug, Clone, Default)]
pub struct PeerAuth {
    core: Option<Arc<CoreHandle>>,
    context: Option<Arc<ServerContext>>,
    failures: Arc<PeerFailures>,
    tickets: Arc<TicketCache>,
    /// Timeout for the whole SASL exchange with a peer.
    exchange_timeout: Duration,
}

impl PeerAuth {
    /// Creates an authenticator that uses the settings in effect when each connection starts. `PeerAuth::default()`
    /// disables authentication instead.
    #[must_use]
    pub fn new(
        context: Arc<ServerContext>,
        core: Arc<CoreHandle>,
        failures: Arc<PeerFailures>,
    ) -> Self {
        Self {
            exchange_timeout: connect::handshake_timeout(&context.settings),
            core: Some(core),
            context: Some(context),
            failures,
            tickets: Arc::default(),
        }
    }

    fn current_settings(&self) -> Option<PeerAuthSettings> {
        let active = self.context.as_ref()?.active_settings();
        active.settings.peer_auth.clone()
    }

    /// Authenticates an outgoing connection, if SASL is configured. `host` is the peer's host name from the membership.
    ///
    /// # Errors
    /// Fails if the peer rejects this server's credentials, fails to authenticate itself, or times out.
    pub async fn authenticate_outgoing(
        &self,
        stream: PeerStream,
        host: &str,
    ) -> Result<PeerStream, String> {
        let Some(dialing) = self.current_settings().and_then(|s| s.outbound) else {
            return Ok(stream);
        };
        let dialogue = async {
            match dialing {
                OutboundPeerAuth::DigestMd5(user, password) => {
                    log_in_digest(&user, &password, stream).await
                }
                OutboundPeerAuth::Kerberos(kerberos) => {
                    log_in_kerberos(&kerberos, &self.tickets, host, stream).await
                }
            }
        };
        let outcome = timeout(self.exchange_timeout, dialogue)
            .await
            .map_err(|_| "SASL: no answer in time")?;
        outcome
            .map(PeerStream::logged_in)
            .inspect_err(|why| self.record(Direction::To(host), why))
    }

    /// Authenticates an incoming connection from another server, if SASL is configured.
    ///
    /// # Errors
    /// Fails if the peer's login fails or times out, or if the peer skips a required login.
    pub async fn authenticate_incoming(
        &self,
        mut stream: PeerStream,
    ) -> Result<PeerStream, String> {
        let Some(settings) = self.current_settings() else {
            return Ok(stream);
        };
        let dialogue = async {
            let from = stream.remote_ip().ok_or("closed by the other side")?;
            // EOF before the first SASL packet is no failed login. On the election port, a server with a
            // smaller id that does not use SASL closes the connection after asking to be dialed back.
            let head = match stream.read_u64().await {
                Err(e) if e.kind() == ErrorKind::UnexpectedEof && !settings.required => {
                    return Ok(stream);
                }
                head => head.map_err(|e| e.to_string())?,
            };
            stream.put_back(&head.to_be_bytes());
            let outcome = verify(self, &settings, head, stream).await;
            outcome.inspect_err(|why| self.record(Direction::From(from), why))
        };
        timeout(self.exchange_timeout, dialogue)
            .await
            .map_err(|_| "SASL: no answer in time")?
    }

    fn record(&self, direction: Direction<'_>, why: &str) {
        self.failures.record(direction, why);
    }

    fn is_member(&self, principal: &Principal) -> bool {
        let published = self.core.as_ref().map(|core| core.published());
        let configs = published.as_ref().and_then(|p| p.status.configs.as_ref());
        configs.is_some_and(|configs| is_on_member_host(configs, principal))
    }
}

/// Whether `principal` is a service principal on the host of a committed or proposed member. A valid ticket is not
/// enough, because users and the servers of other ensembles have tickets too.
///
/// Apache accepts only the hosts that were members at startup, and so rejects servers that join later. Quorate accepts
/// a host as soon as a configuration that contains it is proposed.
fn is_on_member_host(configs: &Configs, principal: &Principal) -> bool {
    let [_, host] = principal.parts.as_slice() else {
        return false;
    };
    let known = [Some(&configs.committed), configs.proposed.as_ref()];
    let servers = known.into_iter().flatten().flat_map(|c| c.servers.values());
    let mut addresses = servers.flat_map(ServerSpec::election_addresses);
    addresses.any(|address| address.host.eq_ignore_ascii_case(host))
}

async fn log_in_digest(
    user: &str,
    password: &Secret,
    mut stream: PeerStream,
) -> Result<PeerStream, String> {
    send(&mut stream, Status::InProgress, b"").await?;
    let (status, challenge) = receive(&mut stream).await?;
    if status != Status::InProgress {
        return Err("SASL: the other server refused the login".into());
    }
    let random = nonce::fresh();
    let client = Client::from_challenge(Service::QUORUM, user, password, &challenge, random)
        .map_err(|e| e.to_string())?;
    send(&mut stream, Status::InProgress, &client.token()).await?;
    match receive(&mut stream).await? {
        (Status::Success, last) => client.verify_server(&last).map_err(|e| e.to_string())?,
        _ => return Err("SASL: the other server refused the user name or password".into()),
    }
    Ok(stream)
}

async fn log_in_kerberos(
    kerberos: &LearnerKerberos,
    tickets: &TicketCache,
    host: &str,
    mut stream: PeerStream,
) -> Result<PeerStream, String> {
    let ticket = tickets.get(kerberos, host).await;
    let ticket =
        ticket.map_err(|why| format!("SASL: cannot get a Kerberos ticket for it: {why}"))?;
    let (mut login, mut token) = connect(&ticket, now(), random(), random());
    for _ in 0..TOKENS_MAX {
        send(&mut stream, Status::InProgress, &token).await?;
        match receive(&mut stream).await? {
            (Status::InProgress, challenge) => {
                token = login.step(&challenge).map_err(|e| e.to_string())?;
            }
            (Status::Success, _) if login.is_acceptor_authenticated() => return Ok(stream),
            (Status::Success, _) => {
                return Err("SASL: the other server did not prove its identity".into());
            }
            (Status::Error, _) => {
                tickets.mark_rejected(kerberos, host);
                let own = &kerberos.own.principal;
                return Err(format!(
                    "SASL: it refused the login of {own}; its log has the reason"
                ));
            }
        }
    }
    Err("SASL: the login does not end".into())
}

async fn verify(
    auth: &PeerAuth,
    settings: &PeerAuthSettings,
    head: u64,
    mut stream: PeerStream,
) -> Result<PeerStream, String> {
    if head != MAGIC {
        if settings.required {
            return Err("SASL: the other server did not log in, which quorum.auth.serverRequireSasl requires".into());
        }
        let line = "accepted a connection from a server that did not log in with SASL";
        UNAUTHENTICATED.warn(None, line);
        return Ok(stream);
    }
    let users = match &settings.inbound {
        InboundPeerAuth::DigestMd5(users) => users,
        InboundPeerAuth::Kerberos(service) => return verify_kerberos(auth, service, stream).await,
    };
    let mut exchange = DigestMd5::new(Service::QUORUM, nonce::fresh());
    loop {
        let (_, token) = receive(&mut stream).await?;
        match exchange.step(&token, users) {
            Ok(Step::Challenge(challenge)) => {
                send(&mut stream, Status::InProgress, &challenge).await?;
            }
            Ok(Step::Authenticated {
                final_token: answer,
                ..
            }) => {
                send(&mut stream, Status::Success, &answer).await?;
                return Ok(stream.logged_in());
            }
            Err(e) => {
                send(&mut stream, Status::Error, b"").await?;
                return Err(e.to_string());
            }
        }
    }
}

async fn verify_kerberos(
    auth: &PeerAuth,
    service: &ServiceKerberos,
    mut stream: PeerStream,
) -> Result<PeerStream, String> {
    let mut exchange = KerberosLogin::default();
    loop {
        let (_, token) = receive(&mut stream).await?;
        let why = match exchange.step(token, service).await {
            Ok(AcceptStep::Token(answer)) => {
                send(&mut stream, Status::InProgress, &answer).await?;
                continue;
            }
            Ok(AcceptStep::Authenticated(principal)) if auth.is_member(&principal) => {
                send(&mut stream, Status::Success, b"").await?;
                return Ok(stream.logged_in());
            }
            Ok(AcceptStep::Authenticated(principal)) => {
                format!("{principal} is not on the host of any member")
            }
            Err(why) => why,
        };
        send(&mut stream, Status::Error, b"").await?;
        return Err(format!("SASL: {why}"));
    }
}

async fn send(stream: &mut PeerStream, status: Status, token: &[u8]) -> Result<(), String> {
    let status = match status {
        Status::InProgress => 0,
        Status::Success => 1,
        Status::Error => -1,
    };
    let mut packet = BytesMut::with_capacity(16 + token.len());
    packet.put_u64(MAGIC);
    packet.put_i32(status);
    packet.put_i32(i32::try_from(token.len()).map_err(|e| e.to_string())?);
    packet.put_slice(token);
    let written = async {
        stream.write_all(&packet).await?;
        stream.flush().await
    };
    written.await.map_err(|e| e.to_string())
}

async fn receive(stream: &mut PeerStream) -> Result<(Status, Bytes), String> {
    let failed = |e: std::io::Error| {
        format!(
            "SASL: the connection ended during the login ({e}); check quorum.auth.* on both servers"
        )
    };
    let mut head = [0; 16];
    stream.read_exact(&mut head).await.map_err(failed)?;
    let mut head = head.as_slice();
    if head.get_u64() != MAGIC {
        return Err("SASL: unexpected data".into());
    }
    let status = match head.get_i32() {
        0 => Status::InProgress,
        1 => Status::Success,
        _ => Status::Error,
    };
    let len = match head.get_i32() {
        // A length of -1 encodes a null token.
        -1 => 0,
        len => usize::try_from(len).unwrap_or(usize::MAX),
    };
    if len > TOKEN_LEN_MAX {
        return Err("SASL: a token has an invalid length".into());
    }
    let mut token = vec![0; len];
    stream.read_exact(&mut token).await.map_err(failed)?;
    Ok((status, token.into()))
}

#[cfg(test)]
mod tests {
    use zk_wire::membership::Membership;

    use super::*;

    const OLD: &str = "server.1=zk1.lan:2888:3888\nserver.2=zk2.lan:2888:3888|10.0.0.2:2888:3888\n";

    fn known(committed: &str, proposed: Option<&str>, name: &str) -> bool {
        let config = |text| Membership::parse(text).unwrap();
        let configs = Configs {
            committed: config(committed),
            proposed: proposed.map(config),
        };
        is_on_member_host(&configs, &name.parse().unwrap())
    }

    #[test]
    fn joining_server_is_authorized_once_its_config_is_proposed() {
        let joined = format!("{OLD}server.3=zk3.lan:2888:3888\n");
        let new_client = "zkquorum/zk3.lan@R";
        assert!(!known(OLD, None, new_client));
        assert!(known(OLD, Some(&joined), new_client));
        assert!(known(&joined, None, new_client));
        // A leaving server stays authorized until the configuration without it is committed.
        assert!(known(&joined, Some(OLD), new_client));
        assert!(!known(OLD, None, new_client));
    }

    #[test]
    fn only_service_principals_of_member_hosts_are_authorized() {
        for (name, expected) in [
            ("zkquorum/zk1.lan@R", true),
            ("zkquorum/ZK2.LAN@R", true),
            ("zkquorum/10.0.0.2@R", true),
            ("zkquorum/zk1@R", false),
            ("zkquorum/zk1.lan/admin@R", false),
            ("zk1.lan@R", false),
        ] {
            assert_eq!(known(OLD, None, name), expected, "{name}");
        }
    }
}
