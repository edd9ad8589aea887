//! The confirmation prompt for destructive operations.

use std::io::{BufRead as _, Write as _};

use crate::failure::Failure;

/// Prompts the user to type the ensemble's name, and returns whether the input matches `name`.
pub(crate) fn ask_confirmation(name: &str) -> Result<bool, Failure> {
    anstream::print!("\nTo continue, type the name of the ensemble: ");
    let failed = |error| Failure::System("cannot ask", error);
    std::io::stdout().flush().map_err(failed)?;
    let mut typed = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut typed)
        .map_err(failed)?;
    if typed.is_empty() {
        anstream::eprintln!("\nthere is no input; to continue without this question, add --yes");
    }
    Ok(typed.trim() == name)
}
