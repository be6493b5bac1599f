//! Converts the responses with which the service reports that something is absent into `None`.

use client::ClientError;

/// Returns `None` if the service responded with 404.
pub fn if_found<T>(response: client::Result<T>) -> client::Result<Option<T>> {
    match response {
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        response => response.map(Some),
    }
}
