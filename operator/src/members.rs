//! The operator's client for an ensemble's servers: status queries (`GET /v1/status` on the admin port) and commands.
//!
//! Pods are addressed by IP, never by name: the operator is a static binary in an empty image without a resolver, and
//! addresses from the API server are fresher than DNS. An unresponsive server is an observation, never a reconcile
//! error.

mod credential;
mod intercept;
mod old;
mod report;
mod version;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use hyper::StatusCode;
use quorate_admin::balance::{
    LOAD_PATH, LoadPage, SHED_PATH, SHED_TIMEOUT, ShedReply, ShedRequest,
};
use quorate_admin::client::{Call, Reply};
use quorate_admin::commands::{self, ErrorBody, TransferRequest};
use quorate_admin::session_protection::ProtectionReply;
use quorate_admin::site::{REGISTRY_PATH, RegistryWrite, SURVEY_PATH, Survey, SurveyRequest};
use quorate_admin::tenant::{Registry, RootClaim, TENANTS_PATH, TenantReply, TenantRequest};
use quorate_admin::{ADMIN_PORT, BACKUP_PATH, BACKUP_PORT, BackupPage};
use serde::de::DeserializeOwned;

pub(crate) use credential::digest_identity;
pub use credential::{Credential, KEY_LEN, RootKey};
pub use intercept::{Intercepted, Interceptor};
pub use old::OldReport;
pub use quorate_admin::commands::{BootstrapRequest, VoteAction, VoteRequest};
pub use report::{ConfigVersion, Learner, MemberReport, ReportedConfig, ReportedMigration};
pub use version::{OLDEST_SUPPORTED, is_outdated};

/// Timeout of a server status request: far above a round trip, and below the requeue interval.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout of a reconfiguration request; longer than the server's own timeout.
const RECONFIG_TIMEOUT: Duration = Duration::from_secs(35);

/// Timeout of a bootstrap or migration vote request. Shorter than the Lease duration, because such a request must not
/// arrive after another operator has taken over.
const VOTE_COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of a survey, in which a server waits for other servers and tests connections.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout of a write to the sites' registry, or of a leadership transfer. Longer than the transfer's own deadline.
const SITE_COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of a tenant's request, in which a server writes for some seconds and then visits all of the tenant's znodes.
const TENANT_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of characters of a server's error message that are shown to users.
const ERROR_MESSAGE_LEN_MAX: usize = 300;

/// A failure to get a usable response from a server.
#[derive(Debug, thiserror::Error)]
pub enum MemberCallError {
    /// The server was unreachable, did not respond in time, or broke off its response.
    #[error(transparent)]
    Exchange(#[from] quorate_admin::http::ExchangeError),
    /// The server responded with an HTTP status other than 200.
    #[error("answered {0}")]
    Status(StatusCode),
    /// The response body is not the expected JSON.
    #[error("the answer is not valid: {0}")]
    Parse(#[source] serde_json::Error),
    /// The server runs this release, which is older than [`OLDEST_SUPPORTED`].
    #[error("runs release {0}")]
    Outdated(String),
    /// A failpoint injected an error.
    #[error("cannot create the request: {0}")]
    InvalidRequest(String),
}

/// A command to a server that was rejected or whose outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum MemberCommandError {
    /// The server rejected the command with this error message.
    #[error("refused: {0}")]
    Refused(String),
    /// The server lacks the command, or has its feature turned off.
    #[error("refused: {0}")]
    Unsupported(String),
    /// The command may or may not have been executed; the next reconcile observes the result.
    #[error(transparent)]
    Unknown(#[from] MemberCallError),
}

/// A membership change. The operator always makes it conditional on the current config version.
pub type MembershipChange = commands::MembershipChange<u8>;

/// Client interface to an ensemble's servers. Tests substitute simulated servers.
pub trait Members: Send + Sync + 'static {
    /// Fetches the status of the server at `ip`.
    fn fetch_status(
        &self,
        ip: IpAddr,
    ) -> impl Future<Output = Result<MemberReport, MemberCallError>> + Send;

    /// Allows the empty server at `ip` to vote because its ensemble is being bootstrapped. Valid only for the observed
    /// process: after a restart, the empty volume might be a different one.
    fn bootstrap(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: BootstrapRequest,
    ) -> impl Future<Output = Result<(), MemberCommandError>> + Send;

    /// Fetches the backup status from the agent in the pod at `ip`.
    fn fetch_backup_status(
        &self,
        ip: IpAddr,
    ) -> impl Future<Output = Result<BackupPage, MemberCallError>> + Send;

    /// Fetches the status of a server being migrated from, using four-letter words on its client port.
    fn fetch_old_status(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = Result<OldReport, MemberCallError>> + Send;

    /// Tells the new server at `ip` to take over or give back the vote of an old server.
    fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest,
    ) -> impl Future<Output = Result<(), MemberCommandError>> + Send;

    /// Sends a membership change to the server at `ip`.
    fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &MembershipChange,
    ) -> impl Future<Output = Result<(), MemberCommandError>> + Send;

    /// Asks the server at `ip` for the sites' registry and the state of all other servers.
    fn survey(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: SurveyRequest,
    ) -> impl Future<Output = Result<Survey, MemberCommandError>> + Send;

    /// Replaces the sites' registry through the server at `ip`. Refused if the registry's version has changed.
    fn write_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        write: &RegistryWrite,
    ) -> impl Future<Output = Result<(), MemberCommandError>> + Send;

    /// Tells the leader at `ip` to transfer the leadership to the voter `target`.
    fn transfer_leadership(
        &self,
        ip: IpAddr,
        credential: &Credential,
        target: u8,
    ) -> impl Future<Output = Result<(), MemberCommandError>> + Send;

    /// Counts the client connections of the server at `ip`.
    fn fetch_load(
        &self,
        ip: IpAddr,
        credential: &Credential,
    ) -> impl Future<Output = Result<LoadPage, MemberCommandError>> + Send;

    /// Tells the server at `ip` to close client connections.
    fn shed(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: ShedRequest,
    ) -> impl Future<Output = Result<ShedReply, MemberCommandError>> + Send;

    /// Tells the server at `ip` to turn the protection of new sessions on or off.
    fn protect_sessions(
        &self,
        ip: IpAddr,
        credential: &Credential,
        enabled: bool,
    ) -> impl Future<Output = Result<ProtectionReply, MemberCommandError>> + Send;

    /// Fetches the version of the registry of tenants, and the user name for `claim`, from the server at `ip`.
    fn tenant_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        claim: &RootClaim,
    ) -> impl Future<Output = Result<Registry, MemberCommandError>> + Send;

    /// Tells the server at `ip` to provision or release a tenant.
    fn apply_tenant(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: &TenantRequest,
    ) -> impl Future<Output = Result<TenantReply, MemberCommandError>> + Send;
}

/// The production `Members` client, which sends requests directly to the pods' IP addresses.
#[derive(Clone, Copy, Debug, Default)]
pub struct HttpMembers;

impl Members for HttpMembers {
    async fn fetch_status(&self, ip: IpAddr) -> Result<MemberReport, MemberCallError> {
        get_report(admin(ip)).await
    }

    async fn bootstrap(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: BootstrapRequest,
    ) -> Result<(), MemberCommandError> {
        let call = Call::bootstrap(&request);
        send_command(admin(ip), call, credential, VOTE_COMMAND_TIMEOUT).await
    }

    async fn fetch_backup_status(&self, ip: IpAddr) -> Result<BackupPage, MemberCallError> {
        let address = SocketAddr::new(ip, BACKUP_PORT);
        parse_json(
            &Call::get(BACKUP_PATH)
                .send_to(address, STATUS_TIMEOUT)
                .await?,
        )
    }

    async fn fetch_old_status(&self, address: SocketAddr) -> Result<OldReport, MemberCallError> {
        old::fetch_report(address).await
    }

    async fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest,
    ) -> Result<(), MemberCommandError> {
        let call = Call::move_vote(&request);
        send_command(admin(ip), call, credential, VOTE_COMMAND_TIMEOUT).await
    }

    async fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &MembershipChange,
    ) -> Result<(), MemberCommandError> {
        let call = Call::reconfig(change);
        send_command(admin(ip), call, credential, RECONFIG_TIMEOUT).await
    }

    async fn survey(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: SurveyRequest,
    ) -> Result<Survey, MemberCommandError> {
        let call = Call::post_json(SURVEY_PATH, &request);
        request_json(admin(ip), call, credential, SURVEY_TIMEOUT).await
    }

    async fn write_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        write: &RegistryWrite,
    ) -> Result<(), MemberCommandError> {
        let call = Call::post_json(REGISTRY_PATH, write);
        send_command(admin(ip), call, credential, SITE_COMMAND_TIMEOUT).await
    }

    async fn transfer_leadership(
        &self,
        ip: IpAddr,
        credential: &Credential,
        target: u8,
    ) -> Result<(), MemberCommandError> {
        let call = Call::transfer(TransferRequest {
            deadline_ms: None,
            target: Some(target.into()),
        });
        send_command(admin(ip), call, credential, SITE_COMMAND_TIMEOUT).await
    }

    async fn fetch_load(
        &self,
        ip: IpAddr,
        credential: &Credential,
    ) -> Result<LoadPage, MemberCommandError> {
        request_json(admin(ip), Call::get(LOAD_PATH), credential, STATUS_TIMEOUT).await
    }

    async fn shed(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: ShedRequest,
    ) -> Result<ShedReply, MemberCommandError> {
        request_json(
            admin(ip),
            Call::post_json(SHED_PATH, &request),
            credential,
            SHED_TIMEOUT,
        )
        .await
    }

    async fn protect_sessions(
        &self,
        ip: IpAddr,
        credential: &Credential,
        enabled: bool,
    ) -> Result<ProtectionReply, MemberCommandError> {
        request_json(
            admin(ip),
            Call::protect_sessions(enabled),
            credential,
            STATUS_TIMEOUT,
        )
        .await
    }

    async fn tenant_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        claim: &RootClaim,
    ) -> Result<Registry, MemberCommandError> {
        request_json(
            admin(ip),
            Call::tenant_registry(claim),
            credential,
            STATUS_TIMEOUT,
        )
        .await
    }

    async fn apply_tenant(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: &TenantRequest,
    ) -> Result<TenantReply, MemberCommandError> {
        request_json(
            admin(ip),
            Call::post_json(TENANTS_PATH, request),
            credential,
            TENANT_TIMEOUT,
        )
        .await
    }
}

fn admin(ip: IpAddr) -> SocketAddr {
    SocketAddr::new(ip, ADMIN_PORT)
}

async fn get_report(address: SocketAddr) -> Result<MemberReport, MemberCallError> {
    let reply = Call::status().send_to(address, STATUS_TIMEOUT).await?;
    match version::outdated_version(&reply) {
        Some(version) => Err(MemberCallError::Outdated(version)),
        None => parse_json(&reply),
    }
}

fn parse_json<T: DeserializeOwned>(reply: &Reply) -> Result<T, MemberCallError> {
    if reply.status != StatusCode::OK {
        return Err(MemberCallError::Status(reply.status));
    }
    reply.json().map_err(MemberCallError::Parse)
}

async fn send_command(
    address: SocketAddr,
    call: Call,
    credential: &Credential,
    within: Duration,
) -> Result<(), MemberCommandError> {
    send(address, call, credential, within).await.map(drop)
}

async fn request_json<T: DeserializeOwned>(
    address: SocketAddr,
    call: Call,
    credential: &Credential,
    within: Duration,
) -> Result<T, MemberCommandError> {
    let reply = send(address, call, credential, within).await?;
    Ok(reply.json().map_err(MemberCallError::Parse)?)
}

/// Sends `call` with the operator's credential, and returns a successful response.
async fn send(
    address: SocketAddr,
    call: Call,
    credential: &Credential,
    within: Duration,
) -> Result<Reply, MemberCommandError> {
    let end = Instant::now() + within;
    let mut why = String::new();
    for authorization in credential.headers() {
        let call = call.clone().with_authorization(authorization);
        let timeout = end.saturating_duration_since(Instant::now());
        let reply = call.send_to(address, timeout).await;
        let reply = reply.map_err(MemberCallError::Exchange)?;
        match reply.status {
            StatusCode::OK => return Ok(reply),
            // The server timed out, so the command's outcome is unknown.
            StatusCode::GATEWAY_TIMEOUT => return Err(MemberCallError::Status(reply.status).into()),
            // The command was not executed. Try the next password, in case a key rotation is in progress.
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => why = error_message(&reply),
            StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => {
                return Err(MemberCommandError::Unsupported(error_message(&reply)));
            }
            _ => return Err(MemberCommandError::Refused(error_message(&reply))),
        }
    }
    Err(MemberCommandError::Refused(why))
}

/// Extracts a server's error message from the JSON `error` field or the plain body, truncated and without control
/// characters.
fn error_message(reply: &Reply) -> String {
    let text = reply
        .json()
        .map_or_else(|_| reply.text(), |ErrorBody { error }| error);
    if text.is_empty() {
        reply.status.to_string()
    } else {
        printable(&text)
    }
}

/// Truncates a server's text and replaces its control characters, so that it can be shown to users.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .take(ERROR_MESSAGE_LEN_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Runs `ask` against a mock server that sends `answer` once. Returns the raw request and the result of `ask`.
    async fn with_mock_server<T>(
        answer: &str,
        ask: impl AsyncFnOnce(SocketAddr) -> T,
    ) -> (String, T) {
        let answer = answer.to_owned();
        let listener = TcpListener::bind((IpAddr::from([127, 0, 0, 1]), 0))
            .await
            .unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 4096];
            let len = stream.read(&mut request).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..len]).into_owned()
        });
        let outcome = ask(address).await;
        (server.await.unwrap(), outcome)
    }

    #[tokio::test]
    async fn report_is_fetched_and_parsed_from_the_status_endpoint() {
        let page = serde_json::to_string(&report::tests::leader_page()).unwrap();
        let answer = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{page}");
        let (asked, report) = with_mock_server(&answer, get_report).await;
        assert!(asked.starts_with("GET /v1/status HTTP/1.1\r\n"));
        assert_eq!(report.unwrap().leader, Some(2));
    }

    #[tokio::test]
    async fn outdated_server_is_recognized_by_its_version_alone_also_while_it_loads() {
        for status in ["200 OK", "503 Service Unavailable"] {
            let page = r#"{"version":"0.3.0"}"#;
            let answer = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{page}");
            let (_, report) = with_mock_server(&answer, get_report).await;
            assert!(
                matches!(&report, Err(MemberCallError::Outdated(version)) if version == "0.3.0"),
                "{report:?}"
            );
        }
    }

    #[tokio::test]
    async fn truncated_failed_or_malformed_status_response_is_an_error() {
        let (_, cut) = with_mock_server(
            "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{",
            get_report,
        )
        .await;
        assert!(matches!(cut, Err(MemberCallError::Exchange(_))), "{cut:?}");
        let refused = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
        let (_, refused) = with_mock_server(refused, get_report).await;
        assert!(
            matches!(refused, Err(MemberCallError::Status(_))),
            "{refused:?}"
        );
        let garbage = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n{\"a\"";
        let (_, garbage) = with_mock_server(garbage, get_report).await;
        assert!(
            matches!(garbage, Err(MemberCallError::Parse(_))),
            "{garbage:?}"
        );
    }

    #[tokio::test]
    async fn command_sends_the_credential_and_a_refusal_keeps_the_server_message() {
        let key = RootKey::from_bytes(&[7; 32]).unwrap();
        let credential = key.credential("uid");
        let answer = concat!(
            "HTTP/1.1 409 Conflict\r\ncontent-length: 28\r\n\r\n",
            "{\"error\":\"BadVersion: no\\n\"}"
        );
        let (asked, outcome) = with_mock_server(answer, async |address| {
            let call = Call::post("/v1/reconfig");
            send_command(address, call, &credential, RECONFIG_TIMEOUT).await
        })
        .await;
        assert!(
            asked.starts_with("POST /v1/reconfig HTTP/1.1\r\n"),
            "{asked}"
        );
        assert!(
            asked.contains("authorization: digest quorate-operator:"),
            "{asked}"
        );
        assert!(
            matches!(&outcome, Err(MemberCommandError::Refused(why)) if why == "BadVersion: no "),
            "{outcome:?}"
        );
        let refusal = "HTTP/1.1 403 Forbidden\r\ncontent-length: 2\r\n\r\nno";
        let (_, outcome) = with_mock_server(refusal, async |address| {
            let call = Call::post("/v1/bootstrap");
            send_command(address, call, &credential, VOTE_COMMAND_TIMEOUT).await
        })
        .await;
        assert!(
            matches!(&outcome, Err(MemberCommandError::Refused(why)) if why == "no"),
            "{outcome:?}"
        );
        let late = "HTTP/1.1 504 Gateway Timeout\r\ncontent-length: 0\r\n\r\n";
        let (_, outcome) = with_mock_server(late, async |address| {
            let call = Call::post("/v1/bootstrap");
            send_command(address, call, &credential, VOTE_COMMAND_TIMEOUT).await
        })
        .await;
        assert!(
            matches!(outcome, Err(MemberCommandError::Unknown(_))),
            "{outcome:?}"
        );
    }

    /// Sends a command with the credential `presented` to a mock server that accepts only `accepted`. Returns the
    /// number of requests and the result.
    async fn send_with_credential(
        accepted: &Credential,
        presented: &Credential,
    ) -> (usize, Result<(), MemberCommandError>) {
        let listener = TcpListener::bind((IpAddr::from([127, 0, 0, 1]), 0))
            .await
            .unwrap();
        let address = listener.local_addr().unwrap();
        let password = accepted.passwords_and_digests().concat().swap_remove(0);
        let asked = Arc::new(AtomicUsize::new(0));
        let count = asked.clone();
        let server = tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 4096];
                let len = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..len]).into_owned();
                count.fetch_add(1, Ordering::Relaxed);
                let status = match request.contains(&password) {
                    true => "200 OK",
                    false => "403 Forbidden",
                };
                let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        let call = Call::post("/v1/bootstrap");
        let outcome = send_command(address, call, presented, VOTE_COMMAND_TIMEOUT).await;
        server.abort();
        (asked.load(Ordering::Relaxed), outcome)
    }

    #[tokio::test]
    async fn refused_command_is_retried_with_the_password_of_the_previous_key() {
        let [old, new] = [1, 2].map(|n| RootKey::from_bytes(&[n; KEY_LEN]).unwrap());
        let both = new.clone().with_previous(&old).credential("uid");
        let [old, new] = [old, new].map(|key| key.credential("uid"));
        for (known, shown, times, done) in [
            (&new, &both, 1, true),
            (&old, &both, 2, true),
            (&old, &new, 1, false),
        ] {
            let (asked, outcome) = send_with_credential(known, shown).await;
            assert_eq!((asked, outcome.is_ok()), (times, done), "{outcome:?}");
        }
    }
}
