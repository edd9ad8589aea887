//! `quorate transfer`: moves the leadership to another voter.

use std::io;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_admin::client::Call;
use quorate_admin::commands::{TransferReply, TransferRequest};
use quorate_admin::status::StatusPage;
use quorate_zkcli::terminal::{self, Shape};
use zk_wire::Sid;
use zk_wire::membership::Membership;

use crate::local_admin::LocalAdmin;

const SERVING_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The arguments of `quorate transfer`.
#[derive(Debug, Args)]
pub struct TransferArguments {
    /// Id of the next leader [default: the reachable voter with the newest data]
    #[arg(long, value_name = "ID")]
    to: Option<i64>,
    #[command(flatten)]
    server: LocalAdmin,
}

/// Returns the server's status, or `None` if it refuses to show that.
fn status(arguments: &TransferArguments) -> io::Result<Option<StatusPage>> {
    Ok(serde_json::from_value(arguments.server.send(Call::status())?).ok())
}

/// Transfers the leadership, and prints the new leader.
///
/// # Errors
/// Fails if the server is unreachable or does not lead, or if the transfer fails.
pub fn run(arguments: &TransferArguments) -> io::Result<()> {
    let refusal = |why: &str| io::Error::other(terminal::escaped(why, Shape::Line).into_owned());
    if let Some(status) = status(arguments)?
        && let Some(leader) = status.leader.filter(|leader| *leader != status.server_id)
    {
        let members =
            Membership::parse(&status.config.members.join("\n")).map_err(io::Error::other)?;
        let host = members
            .servers
            .get(&Sid(leader))
            .map_or("its machine", |spec| &spec.host);
        return Err(refusal(&format!(
            "server {leader} leads; run this command on {host}, with the admin port of that server"
        )));
    }
    let request = TransferRequest {
        deadline_ms: None,
        target: arguments.to,
    };
    let reply: TransferReply =
        serde_json::from_value(arguments.server.send(Call::transfer(request))?)?;
    let leader = reply.leader.ok_or_else(|| {
        refusal(
            reply
                .error
                .as_deref()
                .unwrap_or("the server names no new leader"),
        )
    })?;
    // The old leader serves again only after the new one does.
    let deadline = Instant::now() + SERVING_TIMEOUT;
    while !status(arguments)?.is_some_and(|status| status.serving && status.leader == Some(leader))
    {
        if Instant::now() > deadline {
            return Err(refusal(&format!(
                "server {leader} was elected, but this server does not follow it; see `quorate ensemble`"
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    println!("Server {leader} leads now");
    Ok(())
}
