//! Errors of commands, whose texts name the next step, and the exit codes.

mod spelling;

pub(crate) use process::exit::{Exit, MEANINGS, help};
use std::{io, path::PathBuf, process::ExitCode};

use cli_support::error::{CommandError, exit_of_client};
use client::{ClientError, Profiles, backup::BackupError};
use ledger::{LedgerError, receipt::ReceiptError, verify::VerifyError};
use process::report::with_advice;
use sidecar::SidecarError;

/// Result of a command, or of a part of one.
pub(crate) type Result<T = (), E = CliError> = std::result::Result<T, E>;

/// Errors of commands. Each text names the next step.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum CliError {
    /// A request to the service failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A request about an object failed, and `cgs {command} {id}` shows details.
    #[error("{}", with_id(source, command, id))]
    About {
        /// The cause.
        source: Box<ClientError>,
        /// The command, without the id.
        command: &'static str,
        /// The id of the object.
        id: String,
    },
    /// A name does not exist, and a similar one does.
    #[error("{}{question}", source.to_string().trim_end_matches('.'))]
    Misspelt {
        /// The cause.
        source: Box<CliError>,
        /// The question whether the other one was meant.
        question: String,
    },
    /// The service does not know the caller, and the reason is on this side.
    #[error("{why}")]
    Unknown {
        /// The cause.
        source: Box<CliError>,
        /// The reason, with the remedy.
        why: String,
    },
    /// A refusal whose message was made more helpful, for example by replacing member IDs with names.
    #[error("{text}")]
    Named {
        /// The cause.
        source: Box<CliError>,
        /// The message to show instead of the original.
        text: String,
    },
    /// A copy of the ledger cannot be updated.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A request of a clean room failed.
    #[error(transparent)]
    CleanRoom(#[from] SidecarError),
    /// A key or certificate is invalid.
    #[error(transparent)]
    Crypto(#[from] crypto::CryptoError),
    /// Invalid arguments or input files.
    #[error("{0}")]
    Usage(String),
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Printing or starting a process failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// More than one record matches; the text has the commands to choose from.
    #[error("{0}")]
    Ambiguous(String),
    /// An argument has no valid value, or does not fit the files that it is used with.
    #[error("{0}")]
    Argument(String),
    /// A ledger is not that of the expected service, as far as its signatures tell.
    #[error("{0}")]
    OtherService(String),
    /// The service has done what was asked, and this machine could not store that. The text says so, since a repeated command would
    /// do it again.
    #[error("{text}")]
    Done {
        /// The consequence, and what to do instead.
        text: String,
        /// The exit code of the cause.
        exit: Exit,
    },
    /// A document changed since the caller read it.
    #[error("{0}")]
    Conflict(String),
    /// The state differs from the assessed or promised one.
    #[error("{0}")]
    NotAsExpected(String),
    /// A receipt does not verify.
    #[error("{}: receipt verification failed: {source}", path.display())]
    Receipt {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: ReceiptError,
    },
    /// A signed statement that the service has sent does not verify.
    #[error("the service returned a statement that failed verification: {0}")]
    Statement(ReceiptError),
    /// A ledger does not verify.
    #[error("ledger verification failed. {0}")]
    Ledger(VerifyError),
    /// A ledger lacks what an earlier copy, a receipt or a pin proves.
    #[error("{0}")]
    Rewritten(String),
    /// A ledger cannot be read.
    #[error("failed to read the ledger: {0}")]
    ReadLedger(#[from] LedgerError),
    /// The node did not start, or ended with an error.
    #[error("{0}")]
    Node(String),
    /// The program of the caller ended with another status than success.
    #[error("{text}")]
    Program {
        /// Its name and status.
        text: String,
        /// Its exit code, which is that of this process, too.
        code: u8,
    },
    /// A step of the demonstration had an unexpected result.
    #[error("the demo failed: {0}")]
    Demo(String),
    /// An audit could not run.
    #[error("{0}")]
    Audit(String),
    /// A negative verdict, which is already printed.
    #[error("the verdict is {0:?}")]
    Verdict(Exit),
    /// Interrupted by a signal.
    #[error("interrupted")]
    Interrupted,
}

impl From<CommandError> for CliError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Client(source) => Self::Client(source),
            CommandError::CleanRoom(source) => Self::CleanRoom(source),
            CommandError::Usage(message) => Self::Usage(message),
            CommandError::Argument(message) => Self::Argument(message),
            CommandError::File { path, source } => Self::File { path, source },
            CommandError::Io(source) => Self::Io(source),
            CommandError::Interrupted => Self::Interrupted,
        }
    }
}

impl From<cgs_node::CommandError> for CliError {
    fn from(error: cgs_node::CommandError) -> Self {
        match error {
            cgs_node::CommandError::Node(message) => Self::Node(message),
            cgs_node::CommandError::Io(source) => Self::Io(source),
        }
    }
}

impl From<VerifyError> for CliError {
    /// A file that cannot be read is no evidence against a ledger.
    fn from(error: VerifyError) -> Self {
        match error.source {
            LedgerError::Io { .. } => Self::ReadLedger(error.source),
            _ => Self::Ledger(error),
        }
    }
}

/// Makes an error about invalid arguments or input, from a text as `format!` takes it.
macro_rules! usage {
    ($($text:tt)+) => {
        $crate::error::CliError::Usage(format!($($text)+))
    };
}

/// Makes an error about an option whose value cannot be right, so that the command ends as for an unknown option.
macro_rules! argument {
    ($($text:tt)+) => {
        $crate::error::CliError::Argument(format!($($text)+))
    };
}

/// Ends a function with an error about invalid arguments or input.
macro_rules! bail {
    ($($text:tt)+) => {
        return Err($crate::error::usage!($($text)+))
    };
}

pub(crate) use {argument, bail, usage};

pub(crate) use spelling::question;

impl CliError {
    /// Invalid arguments or input.
    pub(crate) fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// A file could not be read or written.
    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }

    /// The command has done its work, and something after it failed.
    pub(crate) fn done(text: impl Into<String>, why: &Self) -> Self {
        Self::Done {
            text: text.into(),
            exit: why.exit(),
        }
    }

    /// A request about an object failed. `command` is one that the client's error text may offer, without the id.
    pub(crate) fn about(command: &'static str, id: &str) -> impl FnOnce(ClientError) -> Self {
        let id = id.to_owned();
        move |error| Self::About {
            source: Box::new(error),
            command,
            id,
        }
    }

    /// The text for standard error; `None` if there is nothing to add to the output.
    pub(crate) fn to_show(&self) -> Option<String> {
        match self {
            Self::Verdict(_) => None,
            Self::Client(ClientError::NoProfile { name, directory }) => {
                let names = Profiles::in_directory(directory.clone()).names().unwrap_or_default();
                Some(format!("{self}{}", question(name, names.iter().map(String::as_str))))
            }
            Self::Done { text, .. } => Some(text.clone()),
            other => Some(with_advice(other.to_string())),
        }
    }

    /// Whether the service has refused a request since there is no such contract.
    pub(crate) fn is_about_unknown_contract(&self) -> bool {
        self.code() == Some("ContractNotFound")
    }

    /// Whether the service has refused a request since it does not know the caller.
    pub(crate) fn is_about_unknown_caller(&self) -> bool {
        matches!(self.code(), Some("InvalidAuthenticationInfo" | "CallerNotAuthorized"))
    }

    /// Whether the service has refused a request with this error code.
    pub(crate) fn is_refused_with(&self, code: &str) -> bool {
        self.code() == Some(code)
    }

    /// The error code of the service.
    pub(crate) fn code(&self) -> Option<&str> {
        match self {
            Self::Client(error) => error.code(),
            Self::About { source, .. } => source.code(),
            Self::Named { source, .. } => source.code(),
            _ => None,
        }
    }

    /// Whether the reader of standard output has left, so that nothing more is wanted.
    pub(crate) fn is_end_of_reader(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// The text of the service with the trace of the constitution's script, for authors of a constitution.
    pub(crate) fn with_script_trace(&self) -> Option<&str> {
        let source = match self {
            Self::Client(error) => error,
            Self::About { source, .. } => source,
            Self::Named { source, .. } => return source.with_script_trace(),
            _ => return None,
        };
        match source {
            ClientError::Refused { message, .. } => client::script_trace(message),
            _ => None,
        }
    }

    /// The status with which the process ends.
    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Program { code, .. } => ExitCode::from(*code),
            other => other.exit().into(),
        }
    }

    /// The exit code of a command.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Client(error) | Self::CleanRoom(SidecarError::Service(error)) => exit_of_client(error),
            Self::Backup(BackupError::Client(error)) => exit_of_client(error),
            Self::Backup(error) => exit_of_copy(error),
            Self::About { source, .. } => exit_of_client(source),
            Self::Misspelt { source, .. } | Self::Unknown { source, .. } | Self::Named { source, .. } => source.exit(),
            Self::Ambiguous(_) | Self::Argument(_) => Exit::Arguments,
            Self::Conflict(_) => Exit::Conflict,
            Self::NotAsExpected(_) => Exit::NotAsExpected,
            Self::Rewritten(_) => Exit::Forked,
            Self::Receipt { .. } | Self::Statement(_) | Self::Ledger(_) | Self::OtherService(_) => Exit::ProofFailed,
            Self::Verdict(exit) | Self::Done { exit, .. } => *exit,
            Self::Interrupted => Exit::Interrupted,
            _ => Exit::Failed,
        }
    }

    /// The status with which the service has refused a request.
    pub(crate) fn status(&self) -> Option<u16> {
        match self {
            Self::Client(ClientError::Refused { status, .. }) => Some(*status),
            Self::Named { source, .. } => source.status(),
            _ => None,
        }
    }
}

/// The text of an error, with the id added to the command that it offers.
fn with_id(error: &ClientError, command: &str, id: &str) -> String {
    error
        .to_string()
        .replace(&format!("`cgs {command}`"), &format!("`cgs {command} {id}`"))
}

/// Returns the exit code of an error of a copy.
fn exit_of_copy(error: &BackupError) -> Exit {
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
