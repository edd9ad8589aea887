//! Renders the server summary of `srvr` and `stat`, and the connection lists of `stat` and `cons`.
//!
//! Mirrors `StatCommand`, `ConsCommand` and `ServerCnxn.dumpConnectionInfo` of Apache ZooKeeper 3.9.

use std::fmt::Write as _;
use std::net::SocketAddr;

use zk_wire::election::ServerState;

use crate::net::client_port::{Client, ClientPort, ClientTable};

/// Renders the part of the `srvr` response that follows the version line.
pub(super) fn summary(port: &ClientPort) -> String {
    let published = port.core.published();
    let (s, m) = (&published.status, &port.context.metrics);
    let mut out = String::new();
    let lines = write!(
        out,
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\nConnections: {}\nOutstanding: {}\n\
         Zxid: {:#x}\nMode: {}\nNode count: {}\n",
        m.latency.min(),
        m.latency.mean_text(),
        m.latency.max(),
        m.packets_received.value(),
        m.packets_sent.value(),
        port.clients.count(),
        s.outstanding,
        s.zxid_applied.as_u64(),
        published.mode_name(),
        s.nodes
    );
    debug_assert!(lines.is_ok(), "writing to a String");
    if s.state == ServerState::Leading && !s.standalone {
        let [last, min, max] = m.proposal_sizes.values();
        let line = writeln!(out, "Proposal sizes last/min/max: {last}/{min}/{max}");
        debug_assert!(line.is_ok(), "writing to a String");
    }
    out
}

/// Renders one line per client connection, ending with the connection that sent the command. `full` adds the session
/// details of `cons`.
pub(super) fn clients(table: &ClientTable, requester: SocketAddr, full: bool) -> String {
    let mut out: String = table
        .all()
        .iter()
        .map(|client| client_line(client, full))
        .collect();
    out.push_str(&format!(" /{requester}[0](queued=0,recved=1,sent=0)\n"));
    out
}

fn client_line(client: &Client, full: bool) -> String {
    let mut line = format!(
        " /{}[1](queued={},recved={},sent={}",
        client.address,
        client.stats.unanswered(),
        client.received.value(),
        client.sent.value()
    );
    let p = client.stats.snapshot();
    if let Some((session, timeout_ms)) = p.session.filter(|_| full) {
        let cxid = if p.last_cxid < 0 {
            String::new()
        } else {
            format!("lcxid={:#x},", p.last_cxid)
        };
        let more = write!(
            line,
            ",sid={session:#x},lop={},est={},to={timeout_ms},{cxid}lzxid={:#x},lresp={},llat={},\
             minlat={},avglat={},maxlat={}",
            p.last_operation,
            p.established_ms,
            p.last_zxid,
            p.last_response_ms,
            p.last_latency_ms,
            p.min_latency_ms,
            p.avg_latency_ms,
            p.max_latency_ms
        );
        debug_assert!(more.is_ok(), "writing to a String");
    }
    line.push_str(")\n");
    line
}
