//! Shows the signed software versions that a contract's clean rooms run, and how a party can stop them.

use askama::{Template, filters::Safe};
use client::{Service, SoftwareStatus};

use crate::{error_page::Result, page::render_part};

/// Maximum number of software versions shown on the contract page. `cgs software list` shows them all.
const MAX_RELEASES: usize = 5;

#[derive(Template)]
#[template(path = "contracts/software.html")]
struct SoftwareSection<'a> {
    contract: &'a str,
    status: SoftwareStatus,
}

/// Renders the software versions, or nothing if the contract's clean rooms have not run any.
pub(super) async fn html(service: &Service, id: &str, is_agreed: bool) -> Result<Safe<String>> {
    let none = || Safe(String::new());
    if !is_agreed {
        return Ok(none());
    }
    let Some(mut status) = tasks::if_found(service.software(id).await)? else {
        return Ok(none());
    };
    if status.releases.is_empty() && status.held_by.is_none() {
        return Ok(none());
    }
    status.releases.truncate(MAX_RELEASES);
    render_part(&SoftwareSection { contract: id, status })
}
