//! The portal, which serves a member's web UI to its staff, who sign in with the organisation's OpenID Connect
//! provider.
//!
//! The member's key stays with the [`agent`]. Before serving a page, the portal determines who the user is
//! ([`session`]), what the user's groups permit ([`roles`]), and whether a signature needs a second approver
//! ([`pending_approvals`]). User actions are written to the audit log ([`audit_log`]), and nothing is signed unless it
//! can be logged.
//!
//! `docs/formats/portal.md` specifies the audit log.
//!
//! # Invariants
//!
//! - Every use of the member's key goes through `authorization`, which supplies the `SigningGuard` for the agent's
//!   session.
//! - The member's key is used only if the identity provider has confirmed the person after the request began.
//!   Under dual approval, it must confirm both people. Declining or cancelling a request needs the same confirmation.
//! - A form that the portal refuses to a known person is recorded through `Desk::audit_refusal`.
//! - An opened result is recorded in the audit log first, like a signature. If that fails, the key is not used.
//! - A second approver confirms the exact form that the first person submitted, and the form's digest covers the page
//!   that both of them read. Dual approval admits only the forms that the page's `ApprovalView` lists. Actions that
//!   only stop processing need no second approver (`authorization::only_stops`).
//! - Every request from a page to the service passes through a `client::RequestFilter`. The filter checks consent,
//!   votes and proposals by their actual effect, so a form with the wrong `FormPermission` is refused.
//! - The portal has no API, so its cookies grant access to pages only.

mod audit_log;
mod authorization;
mod authors;
mod config;
mod discovery;
mod effect;
mod form_subject;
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

pub use audit_log::{AuditLogFault, RecordedSignature, VerifiedAuditLog, signatures_in, verify_audit_log};
pub use config::{Config, EXAMPLE, ListenSettings, ProviderSettings, RoleSettings, SessionSettings};
pub use server::{listen, serve};
pub use site::{Portal, check};

/// An error that prevents the team portal from starting. Messages identify the setting at fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PortalError {
    #[error("{}: {field} {why}", file.display())]
    Config { file: PathBuf, field: String, why: String },
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// A file, variable or other resource that a setting refers to is unusable.
    #[error("{0}")]
    Setting(String),
    /// The audit log was modified outside the portal.
    #[error(
        "the audit log {} has been modified: {fault}. Keep the file and investigate who changed it. To start a new \
         log, move the file elsewhere",
        path.display()
    )]
    Record {
        path: PathBuf,
        /// The first line that fails verification.
        fault: AuditLogFault,
    },
}

impl PortalError {
    pub(crate) fn setting(field: &str, why: impl fmt::Display) -> Self {
        Self::Setting(format!("{field}: {why}"))
    }

    pub(crate) fn file(path: &Path, source: io::Error) -> Self {
        Self::File { path: path.to_path_buf(), source }
    }
}

pub type Result<T, E = PortalError> = std::result::Result<T, E>;

#[cfg(test)]
mod tests;
