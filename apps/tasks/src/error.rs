//! Command errors and exit codes. Error messages tell the user what to do next.

mod spelling;

pub use process::exit::{Exit, MEANINGS, help};
use std::{io, path::PathBuf, process::ExitCode};

use client::{ClientError, backup::BackupError};
use ledger::{LedgerError, receipt::ReceiptError, verify::VerifyError};
use process::input::InputError;
use sidecar::SidecarError;

use crate::{hint::Hint, hint::Note, voting::decisions::SignError};

pub type Result<T = (), E = TaskError> = std::result::Result<T, E>;

/// An error from a command. Each message suggests the next step.
#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    /// A request to the service failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An error whose message suggests further steps. [`Self::kind`] unwraps it.
    #[error("{note}")]
    Hinted { source: Box<TaskError>, note: Note },
    /// The service does not recognise the caller or a name, and the likely cause is local.
    #[error("{why}")]
    Unknown {
        source: Box<TaskError>,
        /// An explanation of the local cause and how to fix it.
        why: String,
    },
    /// A refusal whose message was made more helpful, for example by replacing member IDs with names.
    #[error("{text}")]
    Named {
        source: Box<TaskError>,
        /// The message to show instead of the original.
        text: String,
    },
    /// A ledger backup could not be updated.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A clean room's request failed.
    #[error(transparent)]
    CleanRoom(#[from] SidecarError),
    /// A request to the member's own key service or storage failed.
    #[error(transparent)]
    OwnerService(#[from] owner_services::OwnerError),
    /// A key or certificate is invalid.
    #[error(transparent)]
    Crypto(#[from] crypto::CryptoError),
    /// Invalid arguments or input files.
    #[error("{0}")]
    Usage(String),
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// Printing or starting a process failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// More than one record matches. The message lists the candidates.
    #[error("{0}")]
    Ambiguous(String),
    /// An argument's value is invalid, or is inconsistent with the files that it is used with.
    #[error("{0}")]
    Argument(String),
    /// A ledger's signatures show that it belongs to a different service than expected.
    #[error("{0}")]
    OtherService(String),
    /// The service carried out the request, but the outcome could not be saved locally. The message says so, because
    /// rerunning the command would repeat the request.
    #[error("{text}")]
    Done {
        /// A message that explains the consequence and what to do instead of retrying.
        text: String,
        /// The exit code of the underlying error.
        exit: Exit,
    },
    /// A document changed since the caller read it.
    #[error("{0}")]
    Conflict(String),
    /// The service's state differs from the state that was assessed or promised.
    #[error("{0}")]
    NotAsExpected(String),
    /// A receipt failed verification.
    #[error("{}: receipt verification failed: {source}", path.display())]
    Receipt { path: PathBuf, source: ReceiptError },
    /// A signed statement returned by the service failed verification.
    #[error("the service returned a statement that failed verification: {0}")]
    Statement(ReceiptError),
    /// A ledger failed verification.
    #[error("ledger verification failed. {0}")]
    Ledger(VerifyError),
    /// A ledger copy is incomplete or inconsistent, so a service cannot be recovered from it as it is.
    #[error("{0}")]
    DamagedCopy(String),
    /// A ledger is missing transactions that a previous copy, a receipt or a pinned receipt proves.
    #[error("{0}")]
    Rewritten(String),
    /// A ledger cannot be read.
    #[error("failed to read the ledger: {0}")]
    ReadLedger(#[from] LedgerError),
    /// The node failed to start, or exited with an error.
    #[error("{0}")]
    Node(String),
    /// The user's workload exited unsuccessfully.
    #[error("{text}")]
    Program {
        /// A message with the workload's name and exit status.
        text: String,
        /// The workload's exit code, which this process also exits with.
        code: u8,
    },
    /// A demo step had an unexpected result.
    #[error("the demo failed: {0}")]
    Demo(String),
    /// An audit could not run.
    #[error("{0}")]
    Audit(String),
    /// A command that verifies something, such as attestation evidence or a service, reached a negative verdict and has
    /// already printed it. Holds the exit code.
    #[error("the verdict is {0:?}")]
    Verdict(Exit),
    /// A signal interrupted the command.
    #[error("interrupted")]
    Interrupted,
}

impl From<InputError> for TaskError {
    fn from(error: InputError) -> Self {
        match error {
            InputError::File { path, source } => Self::File { path, source },
            InputError::Invalid(message) => Self::Usage(message),
        }
    }
}

impl From<SignError> for TaskError {
    fn from(error: SignError) -> Self {
        let message = format!("nothing was signed, because {}", text_diff::one_line(&error.to_string()));
        match error {
            SignError::Client(source) => Self::Client(source),
            SignError::NotAsExpected(_) => Self::NotAsExpected(message),
            SignError::Changed(_) => Self::Conflict(message),
            SignError::Invalid(_) => Self::Usage(message),
        }
    }
}

impl From<VerifyError> for TaskError {
    /// Reports I/O errors as read failures, because an unreadable file is not evidence that the ledger is invalid.
    fn from(error: VerifyError) -> Self {
        match error.source {
            LedgerError::Io { .. } => Self::ReadLedger(error.source),
            _ => Self::Ledger(error),
        }
    }
}

/// Creates a `TaskError::Usage` error for invalid arguments or input. Takes the same arguments as `format!`.
#[macro_export]
macro_rules! usage {
    ($($text:tt)+) => {
        $crate::error::TaskError::Usage(format!($($text)+))
    };
}

/// Creates a `TaskError::Argument` error for an invalid option value, which has the same exit code as an unknown option.
#[macro_export]
macro_rules! argument {
    ($($text:tt)+) => {
        $crate::error::TaskError::Argument(format!($($text)+))
    };
}

/// Returns early with a `TaskError::Usage` error.
#[macro_export]
macro_rules! bail {
    ($($text:tt)+) => {
        return Err($crate::error::usage!($($text)+))
    };
}

pub use {argument, bail, usage};

pub use spelling::did_you_mean;

impl TaskError {
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// Returns a closure for `map_err` that attaches `path` to an I/O error.
    pub fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    /// Creates an error for a command that completed its work before a later step failed with `why`.
    pub fn done(text: impl Into<String>, why: &Self) -> Self {
        Self::noted(|text| Self::Done { text, exit: why.exit() }, Note { text: text.into(), ..why.note() })
    }

    /// Creates an error of some kind, such as [`Self::Usage`], whose message is a note.
    pub fn noted(kind: impl FnOnce(String) -> Self, note: Note) -> Self {
        Self::Hinted { source: Box::new(kind(note.text.clone())), note }
    }

    /// Appends a hint to the message, as a further sentence.
    #[must_use]
    pub fn then(self, hint: Hint) -> Self {
        Self::Hinted { note: self.note().then(hint), source: Box::new(self) }
    }

    /// Returns the error without its hints, for matching on its variant.
    pub fn kind(&self) -> &Self {
        match self {
            Self::Hinted { source, .. } => source.kind(),
            error => error,
        }
    }

    /// Returns the message with its hints.
    pub fn note(&self) -> Note {
        match self {
            Self::Hinted { note, .. } => note.clone(),
            Self::Client(error) | Self::Backup(BackupError::Client(error)) => error.into(),
            error => Note::new(error),
        }
    }

    /// Returns the client's error, however it has been annotated.
    pub fn client_error(&self) -> Option<&ClientError> {
        match self {
            Self::Client(error) => Some(error),
            Self::Hinted { source, .. } | Self::Named { source, .. } => source.client_error(),
            _ => None,
        }
    }

    pub fn is_contract_not_found(&self) -> bool {
        self.code() == Some("ContractNotFound")
    }

    /// Whether the service refused the request because it does not recognise the caller.
    pub fn is_unknown_caller(&self) -> bool {
        matches!(self.code(), Some("InvalidAuthenticationInfo" | "CallerNotAuthorized"))
    }

    pub fn is_refused_with(&self, code: &str) -> bool {
        self.code() == Some(code)
    }

    /// The error code in the service's response, if there is one.
    pub fn code(&self) -> Option<&str> {
        self.client_error()?.code()
    }

    /// Whether the process reading standard output has closed the pipe, so no further output is needed.
    pub fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Returns the service's error message including the constitution script's stack trace, which helps constitution
    /// authors.
    pub fn with_script_trace(&self) -> Option<&str> {
        match self.client_error()? {
            ClientError::Refused { message, .. } => client::script_trace(message),
            _ => None,
        }
    }

    /// The status that the process should exit with, which is the workload's own code if a workload failed.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Program { code, .. } => ExitCode::from(*code),
            other => other.exit().into(),
        }
    }

    /// Maps this error to one of the documented exit codes.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Client(error) | Self::CleanRoom(SidecarError::Service(error)) => error.exit(),
            Self::Backup(BackupError::Client(error)) => error.exit(),
            Self::Backup(error) => backup_exit_code(error),
            Self::Hinted { source, .. } | Self::Unknown { source, .. } | Self::Named { source, .. } => source.exit(),
            Self::Ambiguous(_) | Self::Argument(_) => Exit::Arguments,
            Self::Conflict(_) => Exit::Conflict,
            Self::NotAsExpected(_) => Exit::NotAsExpected,
            Self::Rewritten(_) => Exit::Forked,
            Self::Receipt { .. }
            | Self::Statement(_)
            | Self::Ledger(_)
            | Self::OtherService(_)
            | Self::DamagedCopy(_) => Exit::ProofFailed,
            Self::Verdict(exit) | Self::Done { exit, .. } => *exit,
            Self::Interrupted => Exit::Interrupted,
            Self::Io(why) if why.kind() == io::ErrorKind::Interrupted => Exit::Interrupted,
            _ => Exit::Failed,
        }
    }

    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Client(ClientError::Refused { status, .. }) => Some(*status),
            Self::Hinted { source, .. } | Self::Named { source, .. } => source.status(),
            _ => None,
        }
    }
}

fn backup_exit_code(error: &BackupError) -> Exit {
    match error {
        BackupError::Missing { .. } => Exit::Forked,
        BackupError::Refused { .. }
        | BackupError::Changed { .. }
        | BackupError::Boundary { .. }
        | BackupError::Damaged { .. }
        | BackupError::OtherService { .. } => Exit::ProofFailed,
        _ => Exit::Failed,
    }
}
