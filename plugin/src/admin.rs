//! HTTP calls over a port-forward: status, surveys, client connections and leadership transfer on a server's admin port,
//! and uploads on the backup agent's port.

use std::time::Duration;

use hyper::StatusCode;
use quorate_admin::balance::{
    LOAD_PATH, LoadPage, SHED_PATH, SHED_TIMEOUT, ShedReply, ShedRequest,
};
use quorate_admin::client::{Call, Reply};
use quorate_admin::commands::{TransferReply, TransferRequest};
use quorate_admin::http::ExchangeError;
use quorate_admin::site::{SURVEY_PATH, Survey};
use quorate_admin::{ADMIN_PORT, BACKUP_PATH, BACKUP_PORT, BackupPage};
use serde::de::DeserializeOwned;

use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::report::Report;
use crate::text::sanitize;
use crate::{exec, forward};

/// Timeout for fetching one server's status, including the setup of the port-forward.
const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

/// Added to the deadline of a leadership transfer to give the timeout of the HTTP request.
const TRANSFER_MARGIN: Duration = Duration::from_secs(5);

/// Timeout for a server to query the servers of all sites.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for the backup agent to upload the latest writes to the object store.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(120);

/// The command that prints the admin token in the server's container.
const PRINT_TOKEN: [&str; 3] = ["/quorate", "admin-token", "/data"];

/// The `Host` of a request over a port-forward, which the pod receives on its loopback address.
const HOST: &str = "localhost";

/// The reason why a server's status could not be fetched.
#[derive(Debug)]
pub enum StatusError {
    /// The user may not port-forward to the pod.
    Forbidden(Failure),
    /// The server is unreachable, timed out or sent an invalid response. The text is displayed next to the pod.
    Unavailable(String),
}

/// Fetches the status of the server in `pod`.
///
/// # Errors
/// Fails if the user lacks the permission, or the server is unavailable.
pub async fn status(cluster: &Cluster, namespace: &str, pod: &str) -> Result<Report, StatusError> {
    let exchange = async {
        let mut forwarded =
            match forward::connect(&cluster.client, namespace, pod, ADMIN_PORT).await {
                Ok(forwarded) => forwarded,
                Err(failure @ Failure::Forbidden { .. }) => {
                    return Err(StatusError::Forbidden(failure));
                }
                Err(failure) => return Err(StatusError::Unavailable(failure.to_string())),
            };
        let call = Call::status();
        let reply = call
            .send_over(&mut forwarded.stream, HOST, STATUS_TIMEOUT)
            .await;
        let reply = reply.map_err(|error| error.to_string());
        reply
            .and_then(|reply| read_status(&reply))
            .map_err(StatusError::Unavailable)
    };
    let late = || ExchangeError::Timeout(STATUS_TIMEOUT).to_string();
    let status = tokio::time::timeout(STATUS_TIMEOUT, exchange).await;
    status.map_err(|_| StatusError::Unavailable(late()))?
}

fn read_status(reply: &Reply) -> Result<Report, String> {
    if reply.status != StatusCode::OK {
        return Err(format!("its admin port answered {}", reply.status));
    }
    let report: Report = reply
        .json()
        .map_err(|error| format!("its answer is not valid: {error}"))?;
    Ok(Report {
        serving: report.is_known_to_serve(),
        ..report
    })
}

/// Asks the leader in `pod` to transfer the leadership, and returns the id of the new leader.
///
/// # Errors
/// Fails if the leader is unreachable, refuses the transfer or does not respond in time.
pub async fn transfer(
    cluster: &Cluster,
    namespace: &str,
    pod: &str,
    target: Option<u8>,
    deadline_ms: u64,
) -> Result<u8, Failure> {
    let call = Call::transfer(TransferRequest {
        deadline_ms: Some(deadline_ms),
        target: target.map(i64::from),
    });
    let timeout = Duration::from_millis(deadline_ms) + TRANSFER_MARGIN;
    let reply = send_as_administrator(cluster, (namespace, pod), call, timeout).await?;
    read_transfer(&reply).map_err(|why| refused(pod, why))
}

/// Asks the server in `pod` for the state of the servers of all sites.
///
/// # Errors
/// Fails if the server is unreachable, is not part of a site or does not respond in time.
pub async fn survey(cluster: &Cluster, pod: &str) -> Result<Survey, Failure> {
    request_json(cluster, pod, Call::post(SURVEY_PATH), SURVEY_TIMEOUT).await
}

/// Counts the client connections of the server in `pod`.
///
/// # Errors
/// Fails if the server is unreachable, is too old or does not respond in time.
pub async fn load(cluster: &Cluster, pod: &str) -> Result<LoadPage, Failure> {
    request_json(cluster, pod, Call::get(LOAD_PATH), STATUS_TIMEOUT).await
}

/// Asks the server in `pod` to close client connections.
///
/// # Errors
/// Fails if the server is unreachable, refuses or does not respond in time.
pub async fn shed(
    cluster: &Cluster,
    pod: &str,
    request: ShedRequest,
) -> Result<ShedReply, Failure> {
    request_json(
        cluster,
        pod,
        Call::post_json(SHED_PATH, &request),
        SHED_TIMEOUT,
    )
    .await
}

async fn request_json<T: DeserializeOwned>(
    cluster: &Cluster,
    pod: &str,
    call: Call,
    timeout: Duration,
) -> Result<T, Failure> {
    let reply = send_as_administrator(cluster, (&cluster.namespace, pod), call, timeout).await?;
    if reply.status == StatusCode::NOT_FOUND {
        return Err(refused(
            pod,
            "its version lacks this command; upgrade the ensemble's image".to_owned(),
        ));
    }
    let body = reply.json().ok().filter(|_| reply.status == StatusCode::OK);
    body.ok_or_else(|| refused(pod, describe(&reply)))
}

/// Sends `call` to a route that needs an administrator.
async fn send_as_administrator(
    cluster: &Cluster,
    (namespace, pod): (&str, &str),
    call: Call,
    timeout: Duration,
) -> Result<Reply, Failure> {
    let port = (namespace, pod, ADMIN_PORT);
    let reply = send(cluster, port, &call, timeout).await?;
    // Fetch the admin token only after a 401: servers that trust loopback need none, so the user needs no permission
    // for pods/exec.
    if reply.status != StatusCode::UNAUTHORIZED {
        return Ok(reply);
    }
    let token = exec::run(
        cluster,
        pod,
        exec::CONTAINER,
        &PRINT_TOKEN.map(str::to_owned),
    )
    .await?;
    let call = call.with_token(Some(token.trim()));
    let call =
        call.map_err(|error| no_response(pod, format!("cannot send the request: {error}")))?;
    send(cluster, port, &call, timeout).await
}

fn read_transfer(reply: &Reply) -> Result<u8, String> {
    match reply
        .json()
        .map(|TransferReply { leader, error }| (leader, error))
    {
        Ok((Some(leader), _)) if reply.status == StatusCode::OK => Ok(leader),
        Ok((_, Some(error))) => Err(sanitize(&error)),
        _ => Err(describe(reply)),
    }
}

/// Asks the backup agent in `pod` to upload all pending writes, and returns the resulting backup status.
///
/// # Errors
/// Fails if the agent is unreachable, times out or returns no backup status. A failed upload is reported in the `error`
/// field of the status instead.
pub async fn backup(cluster: &Cluster, namespace: &str, pod: &str) -> Result<BackupPage, Failure> {
    let port = (namespace, pod, BACKUP_PORT);
    let reply = send(cluster, port, &Call::post(BACKUP_PATH), BACKUP_TIMEOUT).await?;
    read_backup(&reply).map_err(|why| refused(pod, why))
}

/// Parses the backup agent's response. A non-200 response is accepted if its body is a backup status with `error` set.
fn read_backup(reply: &Reply) -> Result<BackupPage, String> {
    let is_reported =
        |report: &BackupPage| reply.status == StatusCode::OK || report.error.is_some();
    let report = reply.json().ok().filter(is_reported);
    report.ok_or_else(|| describe(reply))
}

/// Sends `call` over a new port-forward. `timeout` starts when the port-forward is open.
async fn send(
    cluster: &Cluster,
    (namespace, pod, port): (&str, &str, u16),
    call: &Call,
    timeout: Duration,
) -> Result<Reply, Failure> {
    let mut forwarded = forward::connect(&cluster.client, namespace, pod, port).await?;
    let reply = call.send_over(&mut forwarded.stream, HOST, timeout).await;
    reply.map_err(|error| no_response(pod, error.to_string()))
}

/// Formats an unexpected response for the terminal.
fn describe(reply: &Reply) -> String {
    format!("{}: {}", reply.status, sanitize(&reply.text()))
}

fn refused(pod: &str, why: String) -> Failure {
    let pod = pod.to_owned();
    Failure::Refused { pod, why }
}

fn no_response(pod: &str, why: String) -> Failure {
    let pod = pod.to_owned();
    Failure::NoResponse { pod, why }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn reply(status: StatusCode, body: &'static [u8]) -> Reply {
        let body = body.into();
        Reply { status, body }
    }

    /// Sends a request to a mock server that replies with `answer`. Returns the raw request and the client's result.
    async fn exchange_with_mock(
        answer: &str,
        call: Call,
    ) -> (String, Result<Reply, ExchangeError>) {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let serve = async {
            let mut asked = [0; 1024];
            let len = theirs.read(&mut asked).await.unwrap();
            theirs.write_all(answer.as_bytes()).await.unwrap();
            drop(theirs);
            String::from_utf8_lossy(&asked[..len]).into_owned()
        };
        tokio::join!(serve, call.send_over(ours, HOST, STATUS_TIMEOUT))
    }

    #[tokio::test]
    async fn transfer_response_parses_to_the_new_leader_or_the_refusal() {
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 25\r\n\r\n{\"leader\":3,\"error\":null}";
        let (asked, answer) =
            exchange_with_mock(ok, Call::post("/v1/leader/transfer?target=3")).await;
        assert!(
            asked.starts_with("POST /v1/leader/transfer?target=3 HTTP/1.1\r\n"),
            "{asked}"
        );
        assert_eq!(read_transfer(&answer.unwrap()), Ok(3));
        let refused = br#"{"leader":null,"error":"3 is not in sync"}"#;
        assert_eq!(
            read_transfer(&reply(StatusCode::CONFLICT, refused)),
            Err("3 is not in sync".to_owned())
        );
        let other = read_transfer(&reply(StatusCode::BAD_REQUEST, b"no\x1b[2J"));
        assert_eq!(other, Err("400 Bad Request: no [2J".to_owned()));
    }

    #[test]
    fn backup_error_is_parsed_from_a_502_response() {
        let body = br#"{"behindSeconds":90,"error":"access denied"}"#;
        let report = read_backup(&reply(StatusCode::BAD_GATEWAY, body)).unwrap();
        assert_eq!(report.error.as_deref(), Some("access denied"));
        let other = read_backup(&reply(StatusCode::NOT_FOUND, b"{}"));
        assert_eq!(other, Err("404 Not Found: {}".to_owned()));
    }

    #[tokio::test]
    async fn closed_connection_or_incomplete_response_is_an_error() {
        let (_, answer) = exchange_with_mock("", Call::status()).await;
        assert!(
            answer
                .unwrap_err()
                .to_string()
                .starts_with("HTTP exchange failed")
        );
        let cut = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{";
        let (_, answer) = exchange_with_mock(cut, Call::status()).await;
        assert!(answer.is_err());
        assert!(read_status(&reply(StatusCode::OK, b"{}")).is_err());
    }
}
