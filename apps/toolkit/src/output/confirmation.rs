//! Asks the user for confirmation on the terminal.

use std::io::{self, IsTerminal as _, Write as _};

/// Asks a question whose default answer is no. Returns `None` if there is no terminal to ask on.
pub fn ask(question: &str) -> io::Result<Option<bool>> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(None);
    }
    write!(io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")))
}
