//! The `shed_connections` command: closes a percentage of the client connections.
//!
//! Mirrors `ShedConnectionsCommand` of Apache ZooKeeper's master branch (ZOOKEEPER-5015), which closes random
//! connections at once. Quorate closes the exact share gradually, and sensitive connections last.

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::Value;
use zk_core::ShedScope;

use super::{CommandState, error_response, json_response};
use crate::admin::connections::status_of;
use crate::admin::json::Json;
use crate::net::client_port::NOT_SERVING;
use crate::shedding::{self, ShedError};

const NAME: &str = "shed_connections";

pub(super) async fn post(State(shared): State<CommandState>, body: Bytes) -> Response {
    let percentage = match percentage(&body) {
        Ok(percentage) => percentage,
        Err(why) => return error_response(StatusCode::BAD_REQUEST, NAME, &why),
    };
    let share = |total: usize| (total * usize::from(percentage) + 50) / 100;
    match shedding::shed(&shared.port.core, ShedScope::All, share).await {
        Ok(closed) => {
            let fields = vec![
                ("connections_shed".into(), Json::count(closed as u64)),
                ("percentage_requested".into(), Json::Int(percentage.into())),
            ];
            json_response(StatusCode::OK, fields, NAME, None)
        }
        Err(ShedError::NotServing) => error_response(StatusCode::OK, NAME, NOT_SERVING),
        Err(error) => error_response(status_of(&error), NAME, &error.to_string()),
    }
}

/// Reads the percentage. As in Apache, it may be a string, and a fraction is dropped.
fn percentage(body: &[u8]) -> Result<u8, String> {
    let json = match body.trim_ascii() {
        [] => Ok(Value::Null),
        text => serde_json::from_slice(text),
    };
    let json =
        json.map_err(|error| format!("Invalid JSON or failed to read request body: {error}"))?;
    let value = json
        .get("percentage")
        .ok_or("Missing required field: percentage")?;
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    let whole = text
        .trim()
        .split('.')
        .next()
        .and_then(|digits| digits.parse().ok());
    let percentage = whole.filter(|percentage| *percentage <= 100 && !text.contains(['e', 'E']));
    percentage.ok_or_else(|| "Percentage must be between 0 and 100".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_is_parsed_from_numbers_and_strings_and_errors_have_apaches_texts() {
        for (body, expected) in [
            (r#"{"percentage": 25, "other": 1}"#, Ok(25)),
            (r#"{"percentage": "100"}"#, Ok(100)),
            (r#"{"percentage": 12.9}"#, Ok(12)),
            (r#"{"percentage": 101}"#, Err("Percentage must")),
            (r#"{"percentage": -1}"#, Err("Percentage must")),
            (r#"{"percentage": 1.5e300}"#, Err("Percentage must")),
            (r#"{"percentage": "half"}"#, Err("Percentage must")),
            ("{}", Err("Missing required")),
            ("", Err("Missing required")),
            ("percentage=5", Err("Invalid JSON")),
        ] {
            match (percentage(body.as_bytes()), expected) {
                (Err(why), Err(start)) => assert!(why.starts_with(start), "{body}: {why}"),
                (found, expected) => assert_eq!(found.ok(), expected.ok(), "{body}"),
            }
        }
    }
}
