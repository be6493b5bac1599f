//! Asks the user questions on the terminal.

use std::io::{self, IsTerminal as _, Write as _};

/// Returns whether there is a terminal to ask on.
pub fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question whose default answer is no. Returns `None` if there is no terminal to ask on.
pub fn ask(question: &str) -> io::Result<Option<bool>> {
    let answer = ask_line(&format!("{question} [y/N]"))?;
    Ok(answer.map(|answer| matches!(answer.to_lowercase().as_str(), "y" | "yes")))
}

/// Asks for one line of text, and trims it. Returns `None` if there is no terminal to ask on.
pub fn ask_line(question: &str) -> io::Result<Option<String>> {
    if !has_terminal() {
        return Ok(None);
    }
    write!(io::stderr(), "{question} ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(Some(answer.trim().to_owned()))
}

/// Asks for one of two decisions that cannot be undone, and returns whether it is `yes`. Any other answer postpones
/// the decision.
pub fn ask_decision(subject: &str, yes: &str, no: &str) -> io::Result<Option<bool>> {
    let answer = ask_line(&format!("{subject} [{yes}/{no}/LATER]:"))?;
    let answer = answer.unwrap_or_default().to_lowercase();
    let is_decided = answer == yes || answer == no;
    if !is_decided && !matches!(answer.as_str(), "" | "later") {
        writeln!(io::stderr(), "your answer is neither {yes} nor {no}")?;
    }
    Ok(is_decided.then_some(answer == yes))
}
