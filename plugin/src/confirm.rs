//! The question before data is given up.

use std::io::{BufRead as _, Write as _};

use crate::failure::Failure;

/// Asks for the name of the ensemble; true when it was typed.
pub(crate) fn agrees(name: &str) -> Result<bool, Failure> {
    anstream::print!("\nTo continue, type the name of the ensemble: ");
    let failed = |error| Failure::System("cannot ask", error);
    std::io::stdout().flush().map_err(failed)?;
    let mut typed = String::new();
    std::io::stdin()
        .lock()
        .read_line(&mut typed)
        .map_err(failed)?;
    Ok(typed.trim() == name)
}
