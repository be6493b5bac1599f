//! Errors that prevent the agent from starting.

use std::path::PathBuf;

use client::ClientError;

/// Why an agent cannot start. The texts name the setting at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgentError {
    /// The profile, its key or its service.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A file of the agent cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the file system.
        source: std::io::Error,
    },
    /// Another agent uses the directory.
    #[error("another agent is using {}: stop that agent, or use a different directory for this \
        one", directory.display())]
    InUse {
        /// The directory.
        directory: PathBuf,
    },
    /// A setting is invalid.
    #[error("{0}")]
    Setting(String),
}

/// The result of opening an agent.
pub type Result<T, E = AgentError> = std::result::Result<T, E>;
