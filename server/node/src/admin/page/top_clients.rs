//! Ranks client connections by request rate, packets, outstanding requests and latency for the web UI.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;

use quorate_observability::metrics::LOAD_INTERVAL;
use serde::{Serialize, Serializer};

use crate::net::client_port::Client;

/// Maximum number of connections in each ranking.
const LIST_MAX: usize = 10;

/// The statistics of one client connection in a ranking.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopClient {
    /// The client's IP address and port.
    address: String,
    /// Whether the connection uses TLS.
    secure: bool,
    /// The session id in hexadecimal; `None` until a session is established.
    session: Option<String>,
    /// Number of requests that were answered between the last two samples of the load. The JSON has their rate.
    #[serde(rename = "requestsPerSecond", serialize_with = "per_second")]
    recent_requests: u64,
    /// Number of packets received from the client.
    received: u64,
    /// Number of packets sent to the client.
    sent: u64,
    /// Number of requests that await a reply.
    outstanding: u64,
    /// The operation of the most recently answered request.
    last_operation: &'static str,
    avg_latency_ms: u64,
    max_latency_ms: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn per_second<S: Serializer>(requests: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(*requests as f64 / LOAD_INTERVAL.as_secs_f64())
}

impl TopClient {
    fn from_client(client: &Client) -> Self {
        let p = client.stats.snapshot();
        Self {
            address: client.address.to_string(),
            secure: client.secure,
            session: p.session.map(|(id, _)| format!("0x{id:x}")),
            recent_requests: p.recent_requests,
            received: client.received.value(),
            sent: client.sent.value(),
            outstanding: client.stats.unanswered() as u64,
            last_operation: p.last_operation,
            avg_latency_ms: p.avg_latency_ms,
            max_latency_ms: p.max_latency_ms,
        }
    }

    fn packets(&self) -> u64 {
        self.received.saturating_add(self.sent)
    }
}

/// The top client connections in each ranking.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopClients {
    /// Connections sorted by packets sent plus received, descending.
    by_packets: Vec<TopClient>,
    /// Connections sorted by outstanding requests, descending.
    by_outstanding: Vec<TopClient>,
    /// Connections sorted by mean latency, descending.
    by_latency: Vec<TopClient>,
    /// Connections sorted by recent requests per second, descending.
    by_rate: Vec<TopClient>,
}

impl TopClients {
    /// Ranks the network connections. In-process connections, such as the web UI's own, have port 0 and are skipped.
    pub(super) fn rank(clients: &[impl AsRef<Client>]) -> Self {
        let all = clients.iter().map(AsRef::as_ref);
        let real = all.filter(|client| client.address.port() != 0);
        Self::top(&real.map(TopClient::from_client).collect::<Vec<_>>())
    }

    fn top(all: &[TopClient]) -> Self {
        let by = |key: fn(&TopClient) -> u64| {
            let mut sorted: Vec<&TopClient> = all.iter().collect();
            sorted.sort_by_cached_key(|t| (Reverse(key(t)), t.address.clone()));
            sorted.into_iter().take(LIST_MAX).cloned().collect()
        };
        Self {
            by_packets: by(TopClient::packets),
            by_outstanding: by(|t| t.outstanding),
            by_latency: by(|t| t.avg_latency_ms),
            by_rate: by(|t| t.recent_requests),
        }
    }
}

/// Returns the largest number of connections that come from a single IP address.
pub(super) fn max_connections_per_ip(clients: &[impl AsRef<Client>]) -> u64 {
    let mut counts: HashMap<IpAddr, u64> = HashMap::new();
    for client in clients {
        *counts.entry(client.as_ref().address.ip()).or_default() += 1;
    }
    counts.into_values().max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn top_client(n: u64) -> TopClient {
        TopClient {
            address: format!("10.0.0.1:{n}"),
            secure: false,
            session: None,
            recent_requests: n % 50,
            received: n,
            sent: n,
            outstanding: 100 - n,
            last_operation: "GETD",
            avg_latency_ms: n % 7,
            max_latency_ms: n,
        }
    }

    #[test]
    fn top_ten_clients_are_listed_for_each_sort_order() {
        let all: Vec<TopClient> = (1..=50).map(top_client).collect();
        let top = TopClients::top(&all);
        let received = |list: &[TopClient]| list.iter().map(|t| t.received).collect::<Vec<_>>();
        assert_eq!(
            received(&top.by_packets),
            (41..=50).rev().collect::<Vec<_>>()
        );
        assert_eq!(received(&top.by_outstanding), (1..=10).collect::<Vec<_>>());
        assert_eq!(received(&top.by_rate), (40..=49).rev().collect::<Vec<_>>());
        assert_eq!(top.by_latency.len(), LIST_MAX);
        assert!(top.by_latency.iter().take(7).all(|t| t.avg_latency_ms == 6));
        assert_eq!(TopClients::top(&[]), TopClients::default());
    }
}
