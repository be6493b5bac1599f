//! Refusals that the client decides itself. They have the form of the service's refusals, so that callers handle both
//! alike.

use client::ClientError;

/// Why a job was not prepared, and what its author can change. Each front end says how to make that change.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct JobRefusal {
    pub cause: ClientError,
    pub remedy: Option<JobRemedy>,
}

/// A change that can make a job valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobRemedy {
    ChooseInputs,
    /// An input's owner imports its raw file as a table.
    ImportTable,
    ChooseStore,
    /// The recipient of a private output sends its public key.
    AskForKey,
}

impl JobRemedy {
    pub(super) fn of(self, cause: ClientError) -> JobRefusal {
        JobRefusal { cause, remedy: Some(self) }
    }
}

impl From<ClientError> for JobRefusal {
    fn from(cause: ClientError) -> Self {
        Self { cause, remedy: None }
    }
}

pub(super) fn refusal(status: u16, code: &str, why: &str) -> ClientError {
    ClientError::Refused { status, code: code.to_owned(), message: text_diff::sentence(why) }
}

pub(super) fn invalid_job(why: &str) -> ClientError {
    refusal(400, "InvalidJob", why)
}
