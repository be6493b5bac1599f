//! The command line of a binary that provides only one of the `cgs` commands.

use std::{error::Error, ffi::OsString, process::ExitCode};

use clap::{Parser, error::ErrorKind};

use crate::{
    exit::Exit,
    output::{Format, Printer},
    report::{exit_with, print_error, with_advice},
};

// The only global option of `cgs` that affects a node or a sidecar.
#[derive(Debug, clap::Args)]
pub struct GlobalArgs {
    /// Output format: table or json
    #[arg(long, short, global = true, value_enum, default_value_t = Format::Table, hide_possible_values = true)]
    output: Format,
}

impl GlobalArgs {
    pub fn printer(&self) -> Printer {
        Printer::new(self.output)
    }
}

/// Parses the process's arguments, or exits with the help or an error.
///
/// `supported` lists the binary's commands for the error that any other command produces.
pub fn parse<Cli: Parser>(supported: &str) -> Cli {
    let typed: Vec<OsString> = std::env::args_os().collect();
    Cli::try_parse_from(&typed).unwrap_or_else(|error| {
        let is_other_command = match error.kind() {
            ErrorKind::InvalidSubcommand => true,
            // An unknown option can also indicate an unsupported command. In `cgs --unknown status`, the parser
            // fails at `--unknown` before it reaches the command.
            ErrorKind::UnknownArgument => {
                let root = Cli::command();
                !typed.iter().skip(1).any(|word| root.find_subcommand(word).is_some())
            }
            _ => false,
        };
        if is_other_command {
            print_error(&format!("the command must be {supported}. For other commands, use the full `cgs` binary"));
            std::process::exit(Exit::Arguments as i32)
        }
        exit_with(&error, &typed)
    })
}

/// Prints a command's error in the same way as `cgs`, and returns the exit code.
pub fn fail(error: &dyn Error, exit: Exit) -> ExitCode {
    print_error(&with_advice(error.to_string()));
    exit.into()
}
