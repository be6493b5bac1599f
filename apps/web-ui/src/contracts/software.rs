//! The signed releases of software that the clean rooms of a contract run, and how a party stops them.

use askama::{Template, filters::Safe};
use client::{ClientError, Service, SoftwareStatus};

use crate::{error_page::Result, page::render};

/// Most releases on the page of a contract. `cgs software list` has all.
const MAX_RELEASES: usize = 5;

#[derive(Template)]
#[template(path = "contracts/software.html")]
struct Software<'a> {
    contract: &'a str,
    status: SoftwareStatus,
}

/// Renders the releases; nothing for a contract whose clean rooms have run none.
pub(super) async fn html(service: &Service, id: &str, is_agreed: bool) -> Result<Safe<String>> {
    let none = || Safe(String::new());
    if !is_agreed {
        return Ok(none());
    }
    let mut status = match service.software(id).await {
        // Of an earlier version.
        Err(ClientError::Refused { status: 404 | 405, .. }) => return Ok(none()),
        status => status?,
    };
    if status.releases.is_empty() && status.held_by.is_none() {
        return Ok(none());
    }
    status.releases.truncate(MAX_RELEASES);
    Ok(Safe(render(&Software { contract: id, status })?))
}
