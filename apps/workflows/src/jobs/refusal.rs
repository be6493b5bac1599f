//! Refusals that the client decides itself. They have the form of the service's refusals, so that callers handle both
//! alike.

use client::ClientError;

pub(super) fn refusal(status: u16, code: &str, why: &str) -> ClientError {
    ClientError::Refused { status, code: code.to_owned(), message: text_diff::sentence(why) }
}

pub(super) fn invalid_job(why: &str) -> ClientError {
    refusal(400, "InvalidJob", why)
}
