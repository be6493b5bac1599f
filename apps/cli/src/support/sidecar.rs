//! Converts the errors of the sidecar command, whose code other commands share.

use cgs_sidecar::error::CommandError;
use tasks::error::TaskError;

pub(crate) fn sidecar_error(error: CommandError) -> TaskError {
    match error {
        CommandError::Client(source) => TaskError::Client(source),
        CommandError::CleanRoom(source) => TaskError::CleanRoom(source),
        CommandError::Usage(message) => TaskError::Usage(message),
        CommandError::Argument(message) => TaskError::Argument(message),
        CommandError::File { path, source } => TaskError::File { path, source },
        CommandError::Io(source) => TaskError::Io(source),
        CommandError::Interrupted => TaskError::Interrupted,
    }
}
