//! The versions of a query, which are the documents `CONTRACT.NAME`, `CONTRACT.NAME.v2` and so on.

use client::{ClientError, ContractState, Service, UserDocument};
use itertools::Itertools;
use protocol::table_documents::{MAX_VERSIONS, document_id};

use super::QueryDefinition;
use crate::{
    batches::fetch_all,
    error::{Result, argument},
};

/// The number of IDs that fit into one request.
const PROBED_AT_ONCE: usize = 32;

/// Returns the name that all versions of the query in the document `id` share.
pub fn name_of<'a>(contract: &str, id: &'a str) -> &'a str {
    let name = id.strip_prefix(contract).and_then(|rest| rest.strip_prefix('.')).unwrap_or(id);
    let is_version = |number: &str| number.parse().is_ok_and(|number: u32| (2..=MAX_VERSIONS).contains(&number));
    name.rsplit_once(".v").filter(|(_, number)| is_version(number)).map_or(name, |(name, _)| name)
}

/// Returns the newest approved version of the query `name`, unless that is the first. Fails if that lacks an approver of an
/// earlier version, because any party can store a document with the next number.
pub async fn newest_later(service: &Service, contract: &str, name: &str) -> Result<Option<UserDocument>> {
    let numbers = later_numbers(service, contract, name).await?;
    if numbers.is_empty() {
        return Ok(None);
    }
    let ids = [1].into_iter().chain(numbers).map(|number| document_id(contract, name, number));
    let all = fetch_all(ids.map(|id| fetch(service, id)).collect()).await?;
    let mut approved: Vec<_> = all.into_iter().flatten().filter(|document| is_approved(document, contract)).collect();
    let Some(newest) = approved.pop().filter(|newest| newest.id != document_id(contract, name, 1)) else {
        return Ok(None);
    };
    match approved.iter().rfind(|earlier| !has_approvers_of(&newest, earlier)) {
        Some(earlier) => Err(argument!(
            "{name} is ambiguous, because not everybody who approved {} has approved {}. Pass one of these IDs",
            earlier.id,
            newest.id
        )),
        None => Ok(Some(newest)),
    }
}

async fn fetch(service: &Service, id: String) -> client::Result<Option<UserDocument>> {
    match service.user_document(&id).await {
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        found => found.map(Some),
    }
}

pub(super) fn has_approvers_of(later: &UserDocument, earlier: &UserDocument) -> bool {
    earlier.approvers.iter().flatten().all(|approver| later.approvers.iter().flatten().contains(approver))
}

/// Returns the numbers above 1 for which a document exists. A carry-over can leave gaps.
pub(super) async fn later_numbers(service: &Service, contract: &str, name: &str) -> client::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for first in (2..=MAX_VERSIONS).step_by(PROBED_AT_ONCE) {
        let probed = (first..=MAX_VERSIONS).take(PROBED_AT_ONCE);
        let ids: Vec<String> = probed.clone().map(|number| document_id(contract, name, number)).collect();
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        let existing = service.existing_user_documents(&ids).await?;
        if existing.is_empty() {
            break;
        }
        numbers.extend(probed.filter(|number| existing.contains(&document_id(contract, name, *number))));
    }
    Ok(numbers)
}

pub(super) fn is_approved(document: &UserDocument, contract: &str) -> bool {
    document.state == ContractState::Accepted
        && document.contract_id == contract
        && QueryDefinition::from_document(&document.data).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_share_a_name() {
        for (id, name) in
            [("a.reach", "reach"), ("a.reach.v2", "reach"), ("a.reach.v1", "reach.v1"), ("a.v2", "v2"), ("ab", "ab")]
        {
            assert_eq!(name_of("a", id), name);
        }
    }
}
