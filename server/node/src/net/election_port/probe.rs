//! Tests whether election connections between two servers work, without touching their real connection.
//!
//! Both tests pass through TLS and SASL like a real connection, and use an id that no server has.
//!
//! - A Quorate server answers the id [`PROBE_SID`] with two values that identify its process: a token for other sites, and
//!   one that its leader knows. It then closes the connection.
//! - Any other server dials back if the caller's id is lower than its own. That connection carries the server's real
//!   id, so the acceptor intercepts it before it can replace the real one. If a real connection arrives first and is
//!   intercepted instead, its server dials again when it has a vote to send.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_process::nonce;
use quorate_tls::PeerStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;
use zk_core::Input;
use zk_wire::Sid;
use zk_wire::election::InitialMessage;

use super::ElectionPort;
use crate::net::connect::{self, Target};
use crate::net::messages::PeerMessage;

/// The id in the initial message of a connection that asks for the acceptor's token.
pub(super) const PROBE_SID: Sid = Sid(i64::MIN + 1);

/// A server requests a dial-back under this id minus its own. Apache numbers anonymous observers from -1 downwards.
const DIAL_BACK_SID_BASE: i64 = -1_000_000;

/// After it answers a probe, a server waits this long for the caller's follow-up message on the same connection.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of the tests on one election port.
#[derive(Debug)]
pub(super) struct Probes {
    /// A random text that identifies this process.
    token: String,
    /// Follows the token, and identifies this process to the voters before a leadership transfer.
    answer: u64,
    /// The servers whose dial-back is awaited.
    awaited: Mutex<Vec<(Sid, oneshot::Sender<()>)>>,
}

impl Probes {
    pub(super) fn new(answer: u64) -> Self {
        Self {
            token: nonce::text(),
            answer,
            awaited: Mutex::default(),
        }
    }

    /// Locks the list of awaited dial-backs, and removes those whose test has timed out.
    fn awaited(&self) -> MutexGuard<'_, Vec<(Sid, oneshot::Sender<()>)>> {
        let mut awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner);
        awaited.retain(|(_, arrived)| !arrived.is_closed());
        awaited
    }

    /// Completes a test that awaits a connection from `sid`. Returns false if there is none.
    pub(super) fn intercept(&self, sid: Sid) -> bool {
        let mut awaited = self.awaited();
        let at = awaited.iter().position(|(other, _)| *other == sid);
        at.is_some_and(|at| awaited.remove(at).1.send(()).is_ok())
    }

    /// Sends the token on a connection with the id [`PROBE_SID`].
    pub(super) async fn answer(&self, mut stream: PeerStream) -> Result<(), String> {
        let reply = [self.token.as_bytes(), &self.answer.to_be_bytes()].concat();
        let sent = stream.write_all(&reply).await;
        sent.and(stream.shutdown().await)
            .map_err(|e| e.to_string())?;
        // Closing with the caller's message unread would reset the connection.
        if !matches!(timeout(MESSAGE_TIMEOUT, stream.read_u64()).await, Ok(Ok(_))) {
            tracing::debug!("a probe has ended without a message");
        }
        Ok(())
    }
}

impl ElectionPort {
    /// Returns the token with which this process answers a probe.
    #[must_use]
    pub fn probe_token(&self) -> &str {
        &self.probes.token
    }

    /// Tells the core if a new connection to the member `sid` gets `answer` within `cnxTimeout`.
    pub fn probe_member(self: &Arc<Self>, sid: Sid, answer: u64) {
        let member = self.lock_peers().members.get(&sid).cloned();
        let Some(link) = member else { return };
        let (port, targets) = (
            self.clone(),
            Target::all(link.vote_addresses(), &link.configured),
        );
        self.runtime.spawn(async move {
            let ask = |stream, host| port.expect_answer(stream, host, answer);
            let probe = connect::any(&targets, port.connect_timeout, ask);
            let outcome = timeout(port.connect_timeout, probe).await;
            if let Err(why) = outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                return tracing::debug!("probe of server {sid}: {why}");
            }
            let reached = PeerMessage::Input(Input::Reached { sid });
            if port.to_core.send(reached).await.is_err() {
                tracing::debug!("shutting down");
            }
        });
    }

    async fn expect_answer(
        &self,
        stream: TcpStream,
        host: String,
        answer: u64,
    ) -> Result<(), String> {
        let (_, mut stream) = self.read_token(stream, &host).await?;
        match stream.read_u64().await.map_err(|e| e.to_string())? == answer {
            true => Ok(()),
            false => Err("another process answers".into()),
        }
    }

    /// Checks that `stream`, a connection to `host`, ends at the process with `token`. The caller limits the time.
    ///
    /// # Errors
    /// Fails if TLS or SASL fail, or if the other side does not send the token.
    pub async fn probe(&self, stream: TcpStream, host: &str, token: &str) -> Result<(), String> {
        match self.read_token(stream, host).await?.0 == token.as_bytes() {
            true => Ok(()),
            false => Err("another process answers at this address".into()),
        }
    }

    async fn read_token(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> Result<(Vec<u8>, PeerStream), String> {
        // Advertise no usable address, so that a server that does not know probes cannot dial back.
        let hello = InitialMessage {
            sid: PROBE_SID,
            addresses: vec!["0.0.0.0:0".into()],
        };
        let mut stream = self.introduce(stream, host, &hello).await?;
        // A server for which SASL is optional answers only after a first message has shown that there is no login.
        let sent = stream.write_u64(0).await;
        sent.and(stream.flush().await).map_err(|e| e.to_string())?;
        let mut answer = vec![0; self.probes.token.len()];
        let read = stream.read_exact(&mut answer).await;
        read.map_err(|e| {
            format!("the connection was accepted, but ended without an answer ({e})")
        })?;
        Ok((answer, stream))
    }

    /// Asks the server at the end of `stream`, a connection to `host`, to dial this server's advertised address. The
    /// returned channel completes when server `sid` has connected. The caller limits the time.
    ///
    /// # Errors
    /// Fails if TLS or SASL fail, or if the request cannot be sent.
    pub async fn request_dial_back(
        &self,
        stream: TcpStream,
        host: &str,
        sid: Sid,
    ) -> Result<oneshot::Receiver<()>, String> {
        let hello = InitialMessage {
            sid: Sid(DIAL_BACK_SID_BASE - self.sid.0),
            ..self.initial_message()
        };
        let (arrived, arrival) = oneshot::channel();
        self.probes.awaited().push((sid, arrived));
        let mut stream = self.introduce(stream, host, &hello).await?;
        // The other side closes the connection too, and may have done so already.
        if let Err(e) = stream.shutdown().await {
            tracing::debug!("closing a dial-back request to {host}: {e}");
        }
        Ok(arrival)
    }
}
