//! Sends signed calls to other servers, and answers theirs.

use std::pin::pin;
use std::time::Duration;

use quorate_admin::client;
use quorate_admin::status::StatusPage;
use quorate_process::nonce;
use thiserror::Error;
use tokio::task::spawn_blocking;
use zk_wire::election::ServerState as Role;
use zk_wire::membership::HostPort;

use super::address::{dial, within};
use super::external::ExternalServer;
use super::message::{Call, PEER_PATH, Question, Refusal, RefusalBody, Reply, Signed};
use super::statement::ServerState;
use super::targets::{Registration, Target};
use super::{Site, lock};

/// Timeout of a call, including the resolution of the name.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout of a call in which the callee tests the caller's ports.
const PORT_TEST_TIMEOUT: Duration = Duration::from_millis(3300);

/// The failure of a signed call. The text names the address and port.
#[derive(Debug, Error)]
pub(super) enum CallFailure {
    /// No server of a site answered.
    #[error("{0}")]
    NoSite(String),
    /// The two servers cannot authenticate or understand each other. The callee may have sent an unsigned statement.
    #[error("{0}")]
    Refused(String, Option<Box<ServerState>>),
}

/// The answer of a server that may or may not belong to a site.
#[derive(Debug)]
pub(super) enum Contact {
    Site(Box<Reply>),
    /// The server's answers, and the client address at which it gave them.
    External(Box<ExternalServer>, HostPort),
}

impl Site {
    /// Reads the secret for each message, so that a changed file applies at once.
    async fn secret(&self) -> Result<Vec<u8>, String> {
        let settings = self.settings.clone();
        let read = spawn_blocking(move || settings.read_secret()).await;
        read.map_err(|e| e.to_string())?
    }

    fn own_state(&self) -> ServerState {
        let (standing, published) = (self.standing(), self.port.core.published());
        ServerState {
            line: self.own_line(&standing.config),
            standing,
            leads: published.status.serving && published.status.state == Role::Leading,
            probe_token: self
                .election
                .get()
                .map(|port| port.probe_token().to_owned()),
        }
    }

    /// Calls the server whose admin port is `admin`, and verifies its reply.
    pub(super) async fn call(
        &self,
        admin: &HostPort,
        question: Question,
    ) -> Result<Reply, CallFailure> {
        // Without a secret, a call with a random one still obtains the unsigned statement.
        let (secret, no_secret) = match self.secret().await {
            Ok(secret) => (secret, None),
            Err(why) => (nonce::text().into_bytes(), Some(why)),
        };
        let call = Call {
            nonce: nonce::text(),
            from: self.own_state(),
            question,
        };
        let request = Signed::seal(&call, &secret, None);
        let limit = match question {
            Question::Config | Question::Status => TIMEOUT,
            Question::PortTest => PORT_TEST_TIMEOUT,
        };
        let named = |why: String| format!("admin port {admin}: {why}");
        let response = within(limit, post(admin, &request, limit)).await;
        let response = response.map_err(|why| CallFailure::NoSite(named(why)))?;
        let reply = match response.json::<Signed>() {
            Ok(signed) => signed.open(&secret, Some(&request)).map_err(Refusal::body),
            Err(_) => Err(response.json().map_err(|_| {
                CallFailure::NoSite(named(format!(
                    "status {} is not the answer of a site",
                    response.status
                )))
            })?),
        };
        reply.map_err(|RefusalBody { refusal, from, .. }| {
            let why = named(refusal.to_string());
            match refusal {
                Refusal::NoSite => CallFailure::NoSite(why),
                Refusal::NoSecret | Refusal::OtherSecret | Refusal::Malformed => {
                    CallFailure::Refused(no_secret.unwrap_or(why), from)
                }
            }
        })
    }

    /// Asks a server for its status. An unregistered server is also asked on its client port, concurrently.
    pub(super) async fn contact(&self, target: &Target) -> Result<Contact, String> {
        let mut signed = pin!(self.call(&target.admin, Question::Status));
        let Registration::Unregistered(client) = &target.registration else {
            let reply = signed.await.map_err(|failure| failure.to_string())?;
            return Ok(Contact::Site(Box::new(reply)));
        };
        let mut words = pin!(ExternalServer::query(client));
        let external = |server| Ok(Contact::External(Box::new(server), client.clone()));
        // Do not wait for the port that the server does not use, because a firewall may drop its packets.
        let (signed, words) = tokio::select! {
            reply = &mut signed => match reply {
                Ok(reply) => return Ok(Contact::Site(Box::new(reply))),
                failure => (failure, words.await),
            },
            server = &mut words => match server {
                Ok(server) if server.is_apache => return external(server),
                other => (signed.await, other),
            },
        };
        match (signed, words) {
            (Ok(reply), _) => Ok(Contact::Site(Box::new(reply))),
            (Err(_), Ok(server)) if server.is_apache => external(server),
            // A server with another secret also answers four-letter words, which must not hide the mismatch.
            (Err(CallFailure::Refused(why, _)), _) => Err(why),
            (Err(CallFailure::NoSite(_)), Ok(server)) => external(server),
            (Err(CallFailure::NoSite(admin)), Err(client)) => Err(format!("{client}; {admin}")),
        }
    }

    /// Verifies and answers the call in `body`. `status` yields this server's status page, and is awaited on demand.
    ///
    /// # Errors
    /// Fails, without any effect, if the call is malformed or is not signed with this server's secret.
    pub async fn answer(
        &self,
        body: &[u8],
        status: impl Future<Output = Option<StatusPage>>,
    ) -> Result<Signed, RefusalBody> {
        let request: Signed =
            serde_json::from_slice(body).map_err(|_| Refusal::Malformed.body())?;
        let refuse = |refusal: Refusal| {
            let mut body = refusal.body();
            body.from = Some(Box::new(ServerState {
                probe_token: None,
                ..self.own_state()
            }));
            body
        };
        let secret = self.secret().await.map_err(|_| refuse(Refusal::NoSecret))?;
        let call: Call = request.open(&secret, None).map_err(refuse)?;
        self.submit_statement_of_caller(&call.from).await;
        let (mut page, mut registered, mut unreachable) = (None, Vec::new(), None);
        match call.question {
            Question::Config => {}
            Question::Status => {
                page = status.await;
                registered.clone_from(&lock(&self.known).servers);
            }
            Question::PortTest => unreachable = Some(self.test_caller(&call.from).await),
        }
        let reply = Reply {
            from: self.own_state(),
            status: page,
            registered,
            unreachable,
        };
        Ok(Signed::seal(&reply, &secret, Some(&request)))
    }
}

async fn post(
    admin: &HostPort,
    message: &Signed,
    limit: Duration,
) -> Result<client::Reply, String> {
    let stream = dial(admin).await.map_err(|e| e.to_string())?;
    // The admin port accepts any IP address as `Host`, but only the names that it knows.
    let host = stream.peer_addr().map_err(|e| e.to_string())?.to_string();
    let call = client::Call::post_json(PEER_PATH, message);
    let response = call.send_over(stream, &host, limit).await;
    response.map_err(|e| e.to_string())
}
