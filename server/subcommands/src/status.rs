//! `quorate status`: prints the status of a running server.

use quorate_admin::remote::{self, RequestError};
use quorate_zkcli::terminal::{self, Shape};

/// Fetches the server's status and prints it as indented JSON.
///
/// # Errors
/// Fails if the address is invalid, the server is unreachable, or the response is not JSON.
pub fn print(admin: &str) -> Result<(), RequestError> {
    let page = remote::block_on(remote::status(admin))?;
    let text = format!("{page:#}");
    terminal::write_line(&mut std::io::stdout().lock(), &text, Shape::Json);
    Ok(())
}
