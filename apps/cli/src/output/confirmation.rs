//! Asks the user questions on the terminal.

use std::{
    io::{self, IsTerminal as _, Write as _},
    thread,
};

use process::signals::{is_stop_caught, stop_requested};

/// Returns whether there is a terminal to ask on.
pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question whose default answer is no. Returns `None` if there is no terminal to ask on.
pub(crate) fn ask(question: &str) -> io::Result<Option<bool>> {
    let answer = ask_line(&format!("{question} [y/N]"))?;
    Ok(answer.map(|answer| matches!(answer.to_lowercase().as_str(), "y" | "yes")))
}

/// Asks for one line of text, and trims it. Returns `None` if there is no terminal to ask on.
pub(crate) fn ask_line(question: &str) -> io::Result<Option<String>> {
    if !has_terminal() {
        return Ok(None);
    }
    let question = question.to_owned();
    let read = move || {
        write!(io::stderr(), "{question} ")?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).map(|_| Some(answer.trim().to_owned()))
    };
    if is_stop_caught() { unless_stopped(read) } else { read() }
}

/// Runs a blocking `read`, but fails with [`io::ErrorKind::Interrupted`] as soon as a signal asks the process to stop.
fn unless_stopped<T: Send + 'static>(read: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let wait = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let outcome = runtime.block_on(async {
            tokio::select! {
                biased;
                stopped = stop_requested() => stopped.and(Err(io::ErrorKind::Interrupted.into())),
                line = async { tokio::task::spawn_blocking(read).await } => line?,
            }
        });
        runtime.shutdown_background();
        outcome
    };
    // The caller blocks its own runtime, so the signal needs another thread.
    thread::spawn(wait).join().unwrap_or_else(|_| Err(io::Error::other("the thread that reads the answer panicked")))
}

/// Asks for one of two decisions that cannot be undone, and returns whether it is `yes`. Any other answer postpones
/// the decision.
pub(crate) fn ask_decision(subject: &str, yes: &str, no: &str) -> io::Result<Option<bool>> {
    let answer = ask_line(&format!("{subject} [{yes}/{no}/LATER]:"))?;
    let answer = answer.unwrap_or_default().to_lowercase();
    let is_decided = answer == yes || answer == no;
    if !is_decided && !matches!(answer.as_str(), "" | "later") {
        writeln!(io::stderr(), "your answer is neither {yes} nor {no}")?;
    }
    Ok(is_decided.then_some(answer == yes))
}
