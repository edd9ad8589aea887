//! `POST /v1/reconfig`: changes the ensemble's membership through an in-process client of this server.
//!
//! This is ZooKeeper's `reconfig` operation, optionally conditional on the config version, for
//! administrators and tools that have no ZooKeeper client.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_admin::commands::MembershipChange;
use serde::Serialize;
use zk_wire::Sid;
use zk_wire::client::ErrorCode;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::membership::{Membership, ServerSpec};

use super::failure::failure;
use crate::net::client_port::{ClientPort, InProcessError, change_members};

/// Maximum size of the request body, in bytes.
pub(super) const BODY_LEN_MAX: usize = 64 * 1024;

/// The success response of `POST /v1/reconfig`: the new config.
#[derive(Debug, Serialize)]
struct ReconfigResponse {
    /// The new config version in hexadecimal.
    version: String,
    /// The lines of the new config.
    members: Vec<String>,
}

/// Handles `POST /v1/reconfig`. Status 504 means that the outcome of the change is unknown.
pub(super) async fn post(
    State(port): State<Arc<ClientPort>>,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    let body = match body {
        Ok(body) => body,
        Err(rejection) => {
            let why = format!("{rejection}; the request body may have {BODY_LEN_MAX} bytes");
            return failure(rejection.status(), why);
        }
    };
    let change = match parse(&body) {
        Ok(change) => change,
        Err(why) => return failure(StatusCode::BAD_REQUEST, why),
    };
    port.core.refresh().await;
    if !port.core.published().status.serving {
        let why = "this server has no leader; the members were not changed";
        return failure(StatusCode::SERVICE_UNAVAILABLE, why);
    }
    match change_members(&port, change).await {
        Ok(config) => success_response(&config),
        Err(InProcessError::Code(code)) => {
            let version = port
                .core
                .published()
                .ensemble()
                .map_or(0, |(_, m)| m.version);
            failure(StatusCode::CONFLICT, explain_error(code, version))
        }
        Err(e @ InProcessError::NotSent(_)) => {
            failure(StatusCode::SERVICE_UNAVAILABLE, e.to_string())
        }
        Err(e @ InProcessError::Unknown(_)) => failure(StatusCode::GATEWAY_TIMEOUT, e.to_string()),
    }
}

fn success_response(config: &[u8]) -> Response {
    let members = std::str::from_utf8(config).map(Membership::parse);
    let Ok(Ok(members)) = members else {
        let why = "the members were changed, but the new config cannot be read: see /v1/status";
        return failure(StatusCode::INTERNAL_SERVER_ERROR, why);
    };
    let done = ReconfigResponse {
        version: format!("{:x}", members.version),
        members: members.lines(),
    };
    (StatusCode::OK, Json(done)).into_response()
}

/// Parses and validates the JSON body into a ZooKeeper `reconfig` request. The error is a message for the caller.
fn parse(body: &[u8]) -> Result<ReconfigRequest, String> {
    const FORM: &str = "write for example {\"fromVersion\": \"100000005\", \"joining\": \
                        [\"server.4=host:2888:3888:participant;2181\"], \"leaving\": [2]}";
    let asked: MembershipChange =
        serde_json::from_slice(body).map_err(|e| format!("{e}; {FORM}"))?;
    let is_incremental = !asked.joining.is_empty() || !asked.leaving.is_empty();
    if !is_incremental && asked.members.is_empty() {
        return Err(format!("joining and leaving are both empty; {FORM}"));
    }
    if is_incremental && !asked.members.is_empty() {
        return Err("members replaces all members; omit joining and leaving".into());
    }
    let from_config = match &asked.from_version {
        None => -1,
        Some(hex) => version(hex).ok_or_else(|| {
            format!(
                "fromVersion {hex:?} is not a version; write the hexadecimal config version that \
                     /v1/status shows"
            )
        })?,
    };
    for line in &asked.joining {
        let (_, spec) = parse_line(line).map_err(|why| format!("joining: {line:?}: {why}"))?;
        // Apache ZooKeeper requires this too.
        if spec.client.is_none() {
            return Err(format!(
                "joining: {line:?}: the client port is missing; add for example ;0.0.0.0:2181"
            ));
        }
    }
    let mut ids = BTreeSet::new();
    for line in &asked.members {
        let (id, _) = parse_line(line).map_err(|why| format!("members: {line:?}: {why}"))?;
        if !ids.insert(id) {
            return Err(format!("members: server {id} is listed twice"));
        }
    }
    if let Some(sid) = asked.leaving.iter().find(|sid| !Sid(**sid).is_usable()) {
        return Err(format!("leaving: {sid} is not a server id"));
    }
    let leaving: Vec<String> = asked.leaving.iter().map(ToString::to_string).collect();
    let list = |parts: Vec<String>| (!parts.is_empty()).then(|| parts.join(","));
    Ok(ReconfigRequest {
        joining: list(asked.joining),
        leaving: list(leaving),
        new_members: list(asked.members),
        from_config,
    })
}

fn version(hex: &str) -> Option<i64> {
    let version = i64::from_str_radix(hex, 16).ok()?;
    (version >= 0 && !hex.starts_with('+')).then_some(version)
}

/// Parses one `server.N=..` line.
fn parse_line(line: &str) -> Result<(Sid, ServerSpec), String> {
    let parts = line.split_once('=');
    let parts = parts.and_then(|(key, value)| Some((key.strip_prefix("server.")?, value)));
    let Some((id, value)) = parts else {
        return Err(
            "it does not have the form server.N=host:quorumPort:electionPort[:role];clientPort"
                .into(),
        );
    };
    let sid = id.parse().ok().map(Sid).filter(|sid| sid.is_usable());
    let sid = sid.ok_or_else(|| format!("{id:?} is not a server id"))?;
    // The lines are later joined with commas, so a comma or a line break here would inject another server line.
    if value.contains([',', '=', '\n', '\r']) {
        return Err("write one server per entry".into());
    }
    Ok((sid, ServerSpec::parse(value).map_err(|e| e.to_string())?))
}

/// Formats the ZooKeeper error code of a failed reconfiguration as its name plus a suggested remedy.
fn explain_error(code: i32, version: i64) -> String {
    let Some(code) = ErrorCode::from_wire(code) else {
        return format!("error {code}");
    };
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "others do not come of a change of the members"
    )]
    let remedy = match code {
        ErrorCode::BadVersion => format!(
            "the config in force has version {version:x}; read it, and send the request with this version"
        ),
        ErrorCode::ReconfigInProgress => {
            "another reconfiguration is in progress; try again when /v1/status shows config.proposed false"
                .into()
        }
        ErrorCode::NewConfigNoQuorum => {
            "no quorum of the new members is in sync with the leader; start the new members and wait until \
             they are in sync"
                .into()
        }
        ErrorCode::BadArguments => {
            "too few voters would be left, two servers would have the same address, or the ensemble uses \
             groups"
                .into()
        }
        ErrorCode::ReconfigDisabled => {
            "a standalone server has no members to change; a server of an ensemble needs reconfigEnabled=true".into()
        }
        ErrorCode::Unimplemented => "this server is not part of an ensemble".into(),
        other => format!("error {} of the client protocol", other.to_wire()),
    };
    format!("{code:?}: {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_body_parses_into_reconfig_request() {
        let body = r#"{"fromVersion": "1f", "joining": ["server.4=h:1:2:participant;0.0.0.0:3",
                       "server.5=[::1]:1:2;3"], "leaving": [2, 3]}"#;
        let request = parse(body.as_bytes()).unwrap();
        assert_eq!(request.from_config, 0x1f);
        assert_eq!(request.leaving.as_deref(), Some("2,3"));
        let joining = request.joining.unwrap();
        assert_eq!(
            joining,
            "server.4=h:1:2:participant;0.0.0.0:3,server.5=[::1]:1:2;3"
        );
        let request = parse(br#"{"fromVersion": null, "leaving": [2]}"#).unwrap();
        assert_eq!((request.from_config, request.joining), (-1, None));
        let body = br#"{"joining": ["server.1001=h:1:2;3"], "leaving": [1002]}"#;
        let request = parse(body).unwrap();
        assert_eq!(request.joining.as_deref(), Some("server.1001=h:1:2;3"));
        assert_eq!(request.leaving.as_deref(), Some("1002"));
    }

    #[test]
    fn complete_list_of_members_needs_no_client_ports() {
        let request = parse(br#"{"members": ["server.1=a:1:2", "server.2=b:1:2;3"]}"#).unwrap();
        let members = "server.1=a:1:2,server.2=b:1:2;3";
        assert_eq!(request.new_members.as_deref(), Some(members));
        assert_eq!((request.joining, request.leaving), (None, None));
    }

    #[test]
    fn invalid_body_is_rejected_with_cause() {
        for (body, part) in [
            ("", "EOF"),
            ("[1]", "invalid"),
            ("{}", "both empty"),
            (r#"{"leaving": [1], "more": 1}"#, "more"),
            (r#"{"leaving": ["1"]}"#, "invalid type"),
            (r#"{"leaving": [-999]}"#, "-999"),
            (r#"{"leaving": [-1]}"#, "-1"),
            (r#"{"joining": ["server.-1=a:1:2;3"]}"#, "-1"),
            (r#"{"leaving": [1], "fromVersion": "-1"}"#, "-1"),
            (r#"{"leaving": [1], "fromVersion": "x"}"#, "hexadecimal"),
            (r#"{"joining": ["server.1=a:1:2"]}"#, "client port"),
            (r#"{"joining": ["server.x=a:1:2;3"]}"#, "not a server id"),
            (r#"{"members": ["server.1=a:1:2"], "leaving": [2]}"#, "omit"),
            (
                r#"{"members": ["server.1=a:1:2\nweight.1 2"]}"#,
                "one server",
            ),
            (
                r#"{"members": ["server.1=a:1:2", "server.01=b:1:2"]}"#,
                "twice",
            ),
            (r#"{"joining": ["version=3"]}"#, "server.N"),
            (
                r#"{"joining": ["server.1=a:1:2;3,server.2=b:1:2;3"]}"#,
                "one server",
            ),
            (r#"{"joining": ["server.1=a:1:1;3"]}"#, "the same"),
        ] {
            let why = parse(body.as_bytes()).unwrap_err();
            assert!(why.contains(part), "{body}: {why}");
        }
    }

    #[test]
    fn reconfig_error_text_has_error_name_and_current_version_or_number_if_code_is_unknown() {
        let why = explain_error(ErrorCode::BadVersion.to_wire(), 0x1f);
        assert!(
            why.starts_with("BadVersion: ") && why.contains("1f"),
            "{why}"
        );
        assert_eq!(explain_error(-9999, 0), "error -9999");
    }
}
