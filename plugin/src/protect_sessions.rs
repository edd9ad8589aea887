//! `kubectl quorate protect-sessions`: runs `quorate protect-sessions` in a ready pod, where it can read the admin token.

use crate::arguments::{ProtectSessions, Protection};
use crate::cluster::Cluster;
use crate::exec;
use crate::failure::Failure;
use crate::text::sanitize;

/// Turns the protection of new sessions on or off. Returns the exit code.
///
/// # Errors
/// Fails if the spec asks for the other state, the user may not execute commands in a ready pod, or the server refuses.
pub async fn run(cluster: &Cluster, args: &ProtectSessions) -> Result<u8, Failure> {
    let ensemble = cluster.ensemble(&args.name).await?;
    let enabled = args.state == Protection::On;
    let declared = (ensemble.spec.tenants.as_ref()).and_then(|rules| rules.protect_sessions);
    if let Some(declared) = declared.filter(|declared| *declared != enabled) {
        return Err(Failure::InvalidArgument(format!(
            "{} has spec.tenants.protectSessions: {declared}, which the operator would apply again; remove that field first",
            args.name
        )));
    }
    let state = if enabled { "on" } else { "off" };
    let output = exec::run_beside_server(cluster, &args.name, "protect-sessions", &[state]).await?;
    anstream::println!("{}", sanitize(output.trim_end()));
    Ok(0)
}
