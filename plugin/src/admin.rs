//! HTTP calls over a port-forward: status, surveys and leadership transfer on a server's admin port, and uploads on the
//! backup agent's port.

use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Method, Request, StatusCode};
use quorate_admin::site::{SURVEY_PATH, Survey};
use quorate_admin::{ADMIN_PORT, BACKUP_PORT, BackupPage, http};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};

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

/// Name of the server's container, in which `PRINT_TOKEN` runs to print the admin token.
pub(crate) const CONTAINER: &str = "quorate";
const PRINT_TOKEN: [&str; 3] = ["/quorate", "admin-token", "/data"];

/// Maximum size of an HTTP response body, in bytes.
const RESPONSE_LEN_MAX: usize = 1024 * 1024;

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
        let response = send_request(&mut forwarded.stream, Method::GET, "/v1/status", None).await;
        response
            .and_then(|(status, body)| read_status(status, &body))
            .map_err(StatusError::Unavailable)
    };
    let late = || format!("no answer within {} s", STATUS_TIMEOUT.as_secs());
    let status = tokio::time::timeout(STATUS_TIMEOUT, exchange).await;
    status.map_err(|_| StatusError::Unavailable(late()))?
}

fn read_status(status: StatusCode, body: &[u8]) -> Result<Report, String> {
    if status != StatusCode::OK {
        return Err(format!("its admin port answered {status}"));
    }
    serde_json::from_slice(body).map_err(|error| format!("its answer is not valid: {error}"))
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
    let mut path = format!("/v1/leader/transfer?deadlineMs={deadline_ms}");
    if let Some(target) = target {
        path = format!("{path}&target={target}");
    }
    let timeout = Duration::from_millis(deadline_ms) + TRANSFER_MARGIN;
    let (status, body) = post_as_local(cluster, (namespace, pod), &path, timeout).await?;
    read_transfer(status, &body).map_err(|why| Failure::Refused {
        pod: pod.to_owned(),
        why,
    })
}

/// Asks the server in `pod` for the state of the servers of all sites.
///
/// # Errors
/// Fails if the server is unreachable, is not part of a site or does not respond in time.
pub async fn survey(cluster: &Cluster, pod: &str) -> Result<Survey, Failure> {
    let server = (cluster.namespace.as_str(), pod);
    let (status, body) = post_as_local(cluster, server, SURVEY_PATH, SURVEY_TIMEOUT).await?;
    let survey = serde_json::from_slice(&body).ok();
    (survey.filter(|_| status == StatusCode::OK)).ok_or_else(|| Failure::Refused {
        pod: pod.to_owned(),
        why: format!(
            "{status}: {}",
            sanitize(String::from_utf8_lossy(&body).trim())
        ),
    })
}

/// Sends a `POST` without a body to a route that only local callers may use.
async fn post_as_local(
    cluster: &Cluster,
    (namespace, pod): (&str, &str),
    path: &str,
    timeout: Duration,
) -> Result<(StatusCode, Bytes), Failure> {
    let silent = |why| Failure::NoResponse {
        pod: pod.to_owned(),
        why,
    };
    let post = async |token: Option<&str>| {
        let mut forwarded = forward::connect(&cluster.client, namespace, pod, ADMIN_PORT).await?;
        let exchange = send_request(&mut forwarded.stream, Method::POST, path, token);
        let answer = tokio::time::timeout(timeout, exchange).await;
        answer
            .map_err(|_| silent(format!("no answer within {} s", timeout.as_secs())))?
            .map_err(silent)
    };
    let answer = post(None).await?;
    // Fetch the admin token only after a 401: servers that trust loopback need none, so the user needs no permission
    // for pods/exec.
    if answer.0 != StatusCode::UNAUTHORIZED {
        return Ok(answer);
    }
    let token = exec::run(cluster, pod, CONTAINER, &PRINT_TOKEN.map(str::to_owned)).await?;
    post(Some(token.trim())).await
}

fn read_transfer(status: StatusCode, body: &[u8]) -> Result<u8, String> {
    #[derive(Deserialize)]
    struct Outcome {
        leader: Option<u8>,
        error: Option<String>,
    }
    let outcome: Option<Outcome> = serde_json::from_slice(body).ok();
    match outcome {
        Some(Outcome {
            leader: Some(leader),
            ..
        }) if status == StatusCode::OK => Ok(leader),
        Some(Outcome {
            error: Some(error), ..
        }) => Err(sanitize(&error)),
        _ => Err(format!(
            "{status}: {}",
            sanitize(String::from_utf8_lossy(body).trim())
        )),
    }
}

/// Asks the backup agent in `pod` to upload all pending writes, and returns the resulting backup status.
///
/// # Errors
/// Fails if the agent is unreachable, times out or returns no backup status. A failed upload is reported in the `error`
/// field of the status instead.
pub async fn backup(cluster: &Cluster, namespace: &str, pod: &str) -> Result<BackupPage, Failure> {
    let mut forwarded = forward::connect(&cluster.client, namespace, pod, BACKUP_PORT).await?;
    let silent = |why| Failure::NoResponse {
        pod: pod.to_owned(),
        why,
    };
    let exchange = send_request(&mut forwarded.stream, Method::POST, "/v1/backup", None);
    let (status, body) = tokio::time::timeout(BACKUP_TIMEOUT, exchange)
        .await
        .map_err(|_| silent(format!("no answer within {} s", BACKUP_TIMEOUT.as_secs())))?
        .map_err(silent)?;
    read_backup(status, &body).map_err(|why| Failure::Refused {
        pod: pod.to_owned(),
        why,
    })
}

/// Parses the backup agent's response. A non-200 response is accepted if its body is a backup status with `error` set.
fn read_backup(status: StatusCode, body: &[u8]) -> Result<BackupPage, String> {
    let report: Option<BackupPage> = serde_json::from_slice(body).ok();
    let is_reported = |report: &BackupPage| status == StatusCode::OK || report.error.is_some();
    let words = || sanitize(String::from_utf8_lossy(body).trim());
    report
        .filter(is_reported)
        .ok_or_else(|| format!("{status}: {}", words()))
}

/// Sends one HTTP request over `stream`, and returns the status code and body of the response.
async fn send_request<S>(
    stream: S,
    method: Method,
    path: &str,
    token: Option<&str>,
) -> Result<(StatusCode, Bytes), String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, "localhost");
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    let request = request
        .body(Full::new(Bytes::new()))
        .map_err(|error| format!("cannot send the request: {error}"))?;
    http::send_request(stream, request, RESPONSE_LEN_MAX)
        .await
        .map_err(|silence| silence.to_string())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Sends a request to a mock server that replies with `answer`. Returns the raw request and the client's result.
    async fn exchange_with_mock(
        answer: &str,
        method: Method,
        path: &str,
    ) -> (String, Result<(StatusCode, Bytes), String>) {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        let serve = async {
            let mut asked = [0; 1024];
            let len = theirs.read(&mut asked).await.unwrap();
            theirs.write_all(answer.as_bytes()).await.unwrap();
            drop(theirs);
            String::from_utf8_lossy(&asked[..len]).into_owned()
        };
        tokio::join!(serve, send_request(ours, method, path, None))
    }

    #[tokio::test]
    async fn a_new_leader_and_a_refusal_are_read() {
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 25\r\n\r\n{\"leader\":3,\"error\":null}";
        let (asked, answer) =
            exchange_with_mock(ok, Method::POST, "/v1/leader/transfer?target=3").await;
        assert!(
            asked.starts_with("POST /v1/leader/transfer?target=3 HTTP/1.1\r\n"),
            "{asked}"
        );
        let (status, body) = answer.unwrap();
        assert_eq!(read_transfer(status, &body), Ok(3));
        let refused = br#"{"leader":null,"error":"3 is not in sync"}"#;
        assert_eq!(
            read_transfer(StatusCode::CONFLICT, refused),
            Err("3 is not in sync".to_owned())
        );
        let other = read_transfer(StatusCode::BAD_REQUEST, b"no\x1b[2J");
        assert_eq!(other, Err("400 Bad Request: no [2J".to_owned()));
    }

    #[test]
    fn a_backup_that_fails_says_why() {
        let body = br#"{"behindSeconds":90,"error":"access denied"}"#;
        let report = read_backup(StatusCode::BAD_GATEWAY, body).unwrap();
        assert_eq!(report.error.as_deref(), Some("access denied"));
        let other = read_backup(StatusCode::NOT_FOUND, b"{}");
        assert_eq!(other, Err("404 Not Found: {}".to_owned()));
    }

    #[tokio::test]
    async fn a_connection_that_ends_is_no_answer() {
        let (_, answer) = exchange_with_mock("", Method::GET, "/v1/status").await;
        assert!(answer.unwrap_err().starts_with("HTTP exchange failed"));
        let cut = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{";
        let (_, answer) = exchange_with_mock(cut, Method::GET, "/v1/status").await;
        assert!(answer.is_err());
        assert!(read_status(StatusCode::OK, b"{}").is_err());
    }
}
