//! Errors that prevent the agent from starting.

use std::path::PathBuf;

use client::ClientError;

/// The reason why an agent failed to start. Each message identifies the setting at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgentError {
    /// The profile, its key or its service cannot be used.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// One of the agent's files cannot be read or written.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    /// Another agent is already using the directory.
    #[error("another agent is using {}: stop that agent, or use a different directory for this \
        one", directory.display())]
    InUse {
        /// Path of the locked directory.
        directory: PathBuf,
    },
    #[error("{0}")]
    Setting(String),
}

pub type Result<T, E = AgentError> = std::result::Result<T, E>;
