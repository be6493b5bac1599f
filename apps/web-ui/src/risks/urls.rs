//! URLs of the risk pages.

use crate::text::segment;

/// Returns the URL of the page with the risks of a contract's deposits, or of all deposits.
pub(crate) fn risks_url(contract: Option<&str>) -> String {
    match contract {
        Some(contract) => format!("/ui/contracts/{}/risks", segment(contract)),
        None => "/ui/risks".to_owned(),
    }
}
