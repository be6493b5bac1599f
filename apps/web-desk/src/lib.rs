//! A desk: the pages of one member for the people of its company, who sign in with the company's OpenID Connect provider.
//!
//! The key stays with the [`agent`]. The desk decides before a page is served: who asks ([`session`]), what the groups of that
//! person permit ([`roles`]), and whether a second person has to confirm a signature ([`pending_approvals`]). What people have done is
//! in the [`audit_log`], without which nothing is signed.

mod audit_log;
mod authorization;
mod authors;
mod config;
mod discovery;
mod effect;
mod guard;
mod http_client;
mod notifications;
mod outcomes;
mod pages;
mod pending_approvals;
mod provider;
mod request;
mod roles;
mod saved_forms;
mod server;
mod session;
mod site;
mod tls;
mod token;

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

pub use audit_log::{RecordFault, RecordedSignature, Verified, signatures_in, verify_record};
pub use config::{Config, EXAMPLE, Listen, ProviderSettings, RoleSettings, SessionSettings};
pub use server::{listen, serve};
pub use site::{Desk, check};

/// Why a desk cannot start. The texts name the setting at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeskError {
    /// A setting is wrong.
    #[error("{}: {field} {why}", file.display())]
    Config {
        /// The configuration.
        file: PathBuf,
        /// Name of the setting.
        field: String,
        /// The reason.
        why: String,
    },
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// What a setting names cannot be used.
    #[error("{0}")]
    Setting(String),
    /// The record was changed by others.
    #[error(
        "the audit log {} has been modified: {fault}. Keep the file and investigate who changed it. To start a new \
         log, move the file elsewhere",
        path.display()
    )]
    Record {
        /// The file.
        path: PathBuf,
        /// The first line that does not fit.
        fault: RecordFault,
    },
}

impl DeskError {
    /// Creates an error about a setting, by its name in the configuration.
    pub(crate) fn setting(field: &str, why: impl fmt::Display) -> Self {
        Self::Setting(format!("{field}: {why}"))
    }

    pub(crate) fn file(path: &Path, source: io::Error) -> Self {
        Self::File {
            path: path.to_path_buf(),
            source,
        }
    }
}

/// The result of opening a desk.
pub type Result<T> = std::result::Result<T, DeskError>;

#[cfg(test)]
mod tests;
