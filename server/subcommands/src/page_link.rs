//! `quorate page-link`: prints the link that opens the admin page as an administrator.

use std::io;
use std::path::PathBuf;

use clap::Args;
use quorate_admin::token;

/// The arguments of `quorate page-link`.
#[derive(Debug, Args)]
pub struct PageLinkArguments {
    /// Data directory of the running server
    data_dir: PathBuf,
    /// URL at which the browser reaches the admin port
    #[arg(long, env = "QUORATE_ADMIN", default_value = "http://127.0.0.1:8080")]
    admin: String,
}

/// Returns the link to the page at the admin port `admin`. A browser does not send the fragment with the token.
#[must_use]
pub fn link(admin: &str, token: &str) -> String {
    format!("{}/ui#token={token}", admin.trim_end_matches('/'))
}

/// Prints the link, which is valid until the server restarts.
///
/// # Errors
/// Fails if the admin token cannot be read.
pub fn print(arguments: &PageLinkArguments) -> io::Result<()> {
    println!(
        "{}",
        link(&arguments.admin, &token::read(&arguments.data_dir)?)
    );
    Ok(())
}
