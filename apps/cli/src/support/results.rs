//! Reports where an opened result comes from, or why it could not be opened.

use client::ResultDescription;
use tasks::{
    error::{TaskError, usage},
    policies::lint::describe_trusted_host_result,
    results::OpenError,
};

use crate::context::Context;

pub(crate) fn note_origin(description: &ResultDescription, context: &Context) {
    if let Some(operator) = &description.trusted_host {
        context.note(format!("note: {}", describe_trusted_host_result(operator)));
    }
}

pub(crate) fn open_error(error: OpenError) -> TaskError {
    match error {
        OpenError::Service(source) => TaskError::Client(source),
        OpenError::Io(source) => TaskError::Io(source),
        OpenError::NoDescription(_) => usage!("{error}"),
        OpenError::Undecryptable | OpenError::NotAsAnnounced { .. } => {
            TaskError::NotAsExpected(format!("{error}. Nothing was written"))
        }
    }
}
