//! Command lines in xshell's syntax. No shell runs them: `{name}` inserts a variable into one argument, and `{names...}`
//! inserts several arguments.

use std::process::Command;

use crate::{Result, places::command_output};

/// Returns the [`Command`] for a command line.
macro_rules! command {
    ($line:tt) => {
        xshell::Shell::new().map(|shell| std::process::Command::from(xshell::cmd!(shell, $line)))
    };
}

/// Runs a command line. Returns its standard output, or an error with its standard error.
macro_rules! output {
    ($line:tt) => {
        $crate::shell::output_of($crate::shell::command!($line))
    };
}

pub(crate) use {command, output};

pub(crate) fn output_of(command: xshell::Result<Command>) -> Result<String> {
    command_output(&mut command?)
}
