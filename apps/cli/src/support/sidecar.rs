//! Converts the errors of the sidecar command, whose code other commands share.

use cgs_sidecar::error::CommandError;
use toolkit::error::CliError;

pub(crate) fn sidecar_error(error: CommandError) -> CliError {
    match error {
        CommandError::Client(source) => CliError::Client(source),
        CommandError::CleanRoom(source) => CliError::CleanRoom(source),
        CommandError::Usage(message) => CliError::Usage(message),
        CommandError::Argument(message) => CliError::Argument(message),
        CommandError::File { path, source } => CliError::File { path, source },
        CommandError::Io(source) => CliError::Io(source),
        CommandError::Interrupted => CliError::Interrupted,
    }
}
