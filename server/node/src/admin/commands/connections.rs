//! The `connections` command, and the connection list of the `stats` command.
//!
//! Mirrors `ServerCnxn.getConnectionInfo` of Apache ZooKeeper 3.9.

use std::sync::Arc;

use super::ResponseFields;
use crate::admin::access::Caller;
use crate::admin::json::Json;
use crate::net::client_port::Client;
use crate::net::client_port::ClientTable;

/// Lists every client connection with its counters, session and latencies (the `connections` command).
pub(super) fn all(table: &ClientTable) -> ResponseFields {
    by_port(table.all(), |client| {
        let mut members = brief_fields(client);
        let p = client.stats.snapshot();
        let (session, timeout_ms) = p.session.unwrap_or((0, 0));
        members.extend([
            ("session_id".into(), Json::Int(session)),
            ("last_operation".into(), Json::text(p.last_operation)),
            ("established".into(), Json::Int(p.established_ms)),
            ("session_timeout".into(), Json::Int(i64::from(timeout_ms))),
            ("last_cxid".into(), Json::Int(p.last_cxid)),
            ("last_zxid".into(), Json::Int(p.last_zxid)),
            ("last_response_time".into(), Json::count(p.last_response_ms)),
            ("last_latency".into(), Json::count(p.last_latency_ms)),
            ("min_latency".into(), Json::count(p.min_latency_ms)),
            ("avg_latency".into(), Json::count(p.avg_latency_ms)),
            ("max_latency".into(), Json::count(p.max_latency_ms)),
        ]);
        members
    })
}

/// Lists every client connection with only its address and counters (for the `stats` command). The lists are
/// empty for a caller that sees no details.
pub(super) fn brief(table: &ClientTable, caller: &Caller) -> ResponseFields {
    match caller.sees_details {
        true => by_port(table.all(), brief_fields),
        false => by_port(Vec::new(), brief_fields),
    }
}

fn by_port(clients: Vec<Arc<Client>>, show: impl Fn(&Client) -> ResponseFields) -> ResponseFields {
    let (mut plain, mut secure) = (Vec::new(), Vec::new());
    for client in clients {
        let list = if client.secure {
            &mut secure
        } else {
            &mut plain
        };
        list.push(Json::Object(show(&client)));
    }
    vec![
        ("connections".into(), Json::List(plain)),
        ("secure_connections".into(), Json::List(secure)),
    ]
}

fn brief_fields(client: &Client) -> ResponseFields {
    let waiting = client.stats.unanswered() as u64;
    vec![
        (
            "remote_socket_address".into(),
            Json::text(client.address.to_string()),
        ),
        ("interest_ops".into(), Json::Int(1)),
        ("outstanding_requests".into(), Json::count(waiting)),
        (
            "packets_received".into(),
            Json::count(client.received.value()),
        ),
        ("packets_sent".into(), Json::count(client.sent.value())),
    ]
}
