//! A client for Quorate's admin port: status, metrics, leadership transfer and migration requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_admin::status::StatusPage;
use serde::Deserialize;

use super::wait_for;
use crate::plain_http;

/// Timeout for an admin request.
const LIMIT: Duration = Duration::from_secs(3);

/// The line of `zoo.cfg` that creates the super user as whom [`save_snapshot`] logs in.
pub const SUPER_USER_LINE: &str =
    "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

/// Makes the server write a snapshot into its data directory, and waits until the file is durable.
///
/// # Errors
/// Fails if the server lacks [`SUPER_USER_LINE`], or has not written the snapshot within `limit`.
pub fn save_snapshot(address: SocketAddr, limit: Duration) -> Result<()> {
    let route = "GET /commands/snapshot?streaming=false";
    plain_http::send_authorized(address, route, "digest super:pw", limit)?
        .ok()
        .map(drop)
}

/// Requests a leadership transfer to `target`, or to a server of the leader's choice, and returns the response.
///
/// # Errors
/// When the server does not listen.
pub fn transfer(address: SocketAddr, target: Option<u8>) -> Result<String> {
    let query = target.map_or_else(String::new, |id| format!("?target={id}"));
    Ok(plain_http::send(address, &format!("POST /v1/leader/transfer{query}"), LIMIT)?.to_string())
}

/// Requests leadership transfers from `leader` until `successor` leads and serves. A request can fail, because a follower
/// refuses until it is in sync with a new leader, and a busy leader may time out.
///
/// # Errors
/// Fails if `successor` does not lead within `limit`.
pub fn transfer_leadership(
    leader: SocketAddr,
    id: u8,
    successor: SocketAddr,
    limit: Duration,
) -> Result<()> {
    wait_for("the leadership transfer", limit, || {
        let answer = transfer(leader, Some(id))?;
        let status = status(successor)?;
        ensure!(
            status.is_serving_leader(),
            "server {id} is {}: {answer}",
            status.role
        );
        Ok(())
    })
}

/// Posts to `/v1/migration` with this query, and returns the status code and the body as text.
///
/// # Errors
/// When the server does not listen.
pub fn migrate(address: SocketAddr, query: &str) -> Result<String> {
    Ok(plain_http::send(address, &format!("POST /v1/migration?{query}"), LIMIT * 2)?.to_string())
}

/// The part of the web UI's overview data that the tests check.
#[derive(Debug, Deserialize)]
struct Overview {
    members: Vec<Member>,
}

/// One member in the web UI's overview data.
#[derive(Debug, Deserialize)]
struct Member {
    id: i64,
    zone: Option<String>,
}

/// Returns the availability zone of each member by server id, as the web UI shows it.
///
/// # Errors
/// Fails if the server is unreachable or the response is invalid.
pub fn zones(address: SocketAddr) -> Result<BTreeMap<i64, Option<String>>> {
    let body = plain_http::send(address, "GET /v1/overview", LIMIT)?.ok()?;
    let overview: Overview =
        serde_json::from_str(&body).with_context(|| format!("not an overview: {body}"))?;
    let members = overview.members.into_iter();
    Ok(members.map(|member| (member.id, member.zone)).collect())
}

/// Returns the value of each metric sample, keyed by its name and labels.
///
/// # Errors
/// Fails if the server is unreachable or responds with an error.
pub fn metrics(address: SocketAddr) -> Result<BTreeMap<String, String>> {
    let body = plain_http::send(address, "GET /metrics", LIMIT)?.ok()?;
    let lines = body.lines().filter(|line| !line.starts_with('#'));
    let samples = lines.filter_map(|line| line.rsplit_once(' '));
    Ok(samples
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

/// Fetches and parses `/v1/status`.
///
/// # Errors
/// Fails if the server is unreachable or the response is invalid.
pub fn status(address: SocketAddr) -> Result<StatusPage> {
    let body = plain_http::send(address, "GET /v1/status", LIMIT)?.ok()?;
    serde_json::from_str(&body).with_context(|| format!("not a status: {body}"))
}
