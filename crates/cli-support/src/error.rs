//! Errors of the shared code and of the sidecar command, with their exit codes.

use std::{io, path::PathBuf};

use client::ClientError;
use process::exit::Exit;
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

impl CommandError {
    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    pub fn exit(&self) -> Exit {
        match self {
            Self::Client(error) | Self::CleanRoom(SidecarError::Service(error)) => client_exit_code(error),
            Self::Argument(_) => Exit::Arguments,
            Self::Interrupted => Exit::Interrupted,
            Self::CleanRoom(_) | Self::Usage(_) | Self::File { .. } | Self::Io(_) => Exit::Failed,
        }
    }
}

/// Formats a [`CommandError::Usage`].
#[macro_export]
macro_rules! usage {
    ($($message:tt)+) => {
        $crate::error::CommandError::Usage(format!($($message)+))
    };
}

/// Formats a [`CommandError::Argument`].
#[macro_export]
macro_rules! argument {
    ($($message:tt)+) => {
        $crate::error::CommandError::Argument(format!($($message)+))
    };
}

pub fn client_exit_code(error: &ClientError) -> Exit {
    match error {
        ClientError::Url { .. }
        | ClientError::Name { .. }
        | ClientError::Id { .. }
        | ClientError::VoteReason { .. } => Exit::Arguments,
        ClientError::Unreachable { .. } | ClientError::OutcomeUnknown { .. } => Exit::Unreachable,
        ClientError::Refused { status: 409 | 412, .. } => Exit::Conflict,
        ClientError::Refused { status: 503, code, .. } if matches!(code.as_str(), "NodeBehind" | "ServiceResuming") => {
            Exit::NotYet
        }
        ClientError::Refused { .. } => Exit::Refused,
        ClientError::NotYet { .. } | ClientError::Recovering { .. } => Exit::NotYet,
        ClientError::ServiceChanged { .. } => Exit::ServiceChanged,
        ClientError::Forked { .. } => Exit::Forked,
        ClientError::NotProven { .. } | ClientError::ServiceLives { .. } => Exit::NotAsExpected,
        ClientError::Blocked { refusal } if refusal.verdict() == client::assessment::Verdict::NotVerifiable => {
            Exit::NotVerifiable
        }
        ClientError::Blocked { .. } => Exit::NotAsExpected,
        ClientError::Receipt { .. } | ClientError::OtherReceipt { .. } => Exit::ProofFailed,
        _ => Exit::Failed,
    }
}
