//! `quorate protect-sessions`: turns the protection of new sessions on or off.

use std::io;

use clap::{Args, ValueEnum};
use quorate_admin::client::Call;
use quorate_admin::session_protection::ProtectionReply;

use crate::local_admin::LocalAdmin;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Protection {
    /// No client can compute the password of a new session. An Apache server expires such a session
    On,
    /// The password of a new session follows from its id, as on Apache
    Off,
}

/// The arguments of `quorate protect-sessions`.
#[derive(Debug, Args)]
pub struct ProtectSessionsArguments {
    /// The state for the whole ensemble
    state: Protection,
    #[command(flatten)]
    server: LocalAdmin,
}

/// Sets the state, and prints the number of sessions that it does not affect.
///
/// # Errors
/// Fails if the server is unreachable or refuses the request.
pub fn run(arguments: &ProtectSessionsArguments) -> io::Result<()> {
    let enabled = arguments.state == Protection::On;
    let reply: ProtectionReply = arguments.server.request(Call::protect_sessions(enabled))?;
    let (state, other) = match enabled {
        true => ("protected", "unprotected"),
        false => ("unprotected", "protected"),
    };
    match reply.earlier_sessions {
        0 if reply.omits_local_sessions => println!(
            "New sessions are {state}, and so are all global ones. Local sessions cannot be counted, so restart their clients."
        ),
        0 => println!("All sessions are {state}."),
        count => println!(
            "New sessions are {state}. Sessions that are still {other}: {count}. Restart their clients, and repeat this \
             command to count again."
        ),
    }
    Ok(())
}
