//! Errors of the sidecar command, with their exit codes.

use std::{io, path::PathBuf};

use connection::ClientError;
use process::{exit::Exit, input::InputError};
use sidecar::SidecarError;

/// The result of a command or of one of its steps.
pub type Result<T = (), E = CommandError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// A request to the service failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The sidecar could not be configured, or one of its requests failed.
    #[error(transparent)]
    CleanRoom(#[from] SidecarError),
    /// An input is invalid, or the command cannot run in this environment.
    #[error("{0}")]
    Usage(String),
    /// An option is missing or has an invalid value.
    #[error("{0}")]
    Argument(String),
    /// A file could not be read.
    #[error("{}: {source}", path.display())]
    File {
        /// The path as the user gave it.
        path: PathBuf,
        source: io::Error,
    },
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A signal stopped the command.
    #[error("interrupted")]
    Interrupted,
}

impl From<InputError> for CommandError {
    fn from(error: InputError) -> Self {
        match error {
            InputError::File { path, source } => Self::File { path, source },
            InputError::Invalid(message) => Self::Usage(message),
        }
    }
}

impl CommandError {
    pub fn exit(&self) -> Exit {
        match self {
            Self::Client(error) | Self::CleanRoom(SidecarError::Service(error)) => error.exit(),
            Self::Argument(_) => Exit::Arguments,
            Self::Interrupted => Exit::Interrupted,
            Self::CleanRoom(_) | Self::Usage(_) | Self::File { .. } | Self::Io(_) => Exit::Failed,
        }
    }
}

/// Formats a [`CommandError::Usage`].
macro_rules! usage {
    ($($message:tt)+) => {
        $crate::error::CommandError::Usage(format!($($message)+))
    };
}

/// Formats a [`CommandError::Argument`].
macro_rules! argument {
    ($($message:tt)+) => {
        $crate::error::CommandError::Argument(format!($($message)+))
    };
}

pub(crate) use {argument, usage};
