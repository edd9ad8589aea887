//! `quorate confirm-no-promotion`: lets a server that waits for a silent site continue.

use std::io;

use clap::Args;
use quorate_admin::client::Call;
use quorate_admin::site::NO_PROMOTION_PATH;
use quorate_zkcli::terminal::{self, Shape};

use crate::local_admin::LocalAdmin;

/// The arguments of `quorate confirm-no-promotion`.
#[derive(Debug, Args)]
pub struct ConfirmArguments {
    #[command(flatten)]
    server: LocalAdmin,
}

/// Sends the confirmation, and prints its effect.
///
/// # Errors
/// Fails if the server is unreachable, or does not wait for a silent site.
pub fn run(arguments: &ConfirmArguments) -> io::Result<()> {
    let reply = arguments.server.send(Call::post(NO_PROMOTION_PATH))?;
    let text =
        |field| Some(terminal::escaped(reply.get(field)?.as_str()?, Shape::Line).into_owned());
    let refusal = || text("error").unwrap_or_else(|| "the server has not confirmed".to_owned());
    println!(
        "{}",
        text("effect").ok_or_else(|| io::Error::other(refusal()))?
    );
    Ok(())
}
