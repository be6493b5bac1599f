//! The versions of a query, which are the documents `CONTRACT.NAME`, `CONTRACT.NAME.v2` and so on.

use client::{ContractState, Service, UserDocument};
use itertools::Itertools;
use protocol::table_documents::{MAX_VERSIONS, document_id};

use super::QueryDefinition;
use crate::{
    batches::fetch_all,
    data::tables::find_document,
    error::{Result, TaskError, argument},
};

/// The number of IDs that fit into one request.
const PROBED_AT_ONCE: usize = 32;

/// Returns the name that all versions of the query in the document `id` share.
pub fn name_of<'a>(contract: &str, id: &'a str) -> &'a str {
    let Some(name) = id.strip_prefix(contract).and_then(|rest| rest.strip_prefix('.')) else { return id };
    let is_version = |number: &str| number.parse().is_ok_and(|number: u32| (2..=MAX_VERSIONS).contains(&number));
    name.rsplit_once(".v").filter(|(_, number)| is_version(number)).map_or(name, |(name, _)| name)
}

/// Returns the newest approved version of the query `name`, unless that is the first. See [`check_selectable`].
pub async fn newest_later(service: &Service, contract: &str, name: &str) -> Result<Option<UserDocument>> {
    // A full ID has no versions.
    if name.starts_with(&format!("{contract}.")) {
        return Ok(None);
    }
    let mut all = approved(service, contract, name).await?;
    let Some(newest) = all.last().filter(|newest| newest.id != document_id(contract, name, 1)) else {
        return Ok(None);
    };
    check_among(&all, name, &newest.id)?;
    Ok(all.pop())
}

/// Fails unless everybody who approved an earlier version of the query `name` has approved the later version `id`. Any
/// party can store a document with the next number.
pub async fn check_selectable(service: &Service, contract: &str, name: &str, id: &str) -> Result {
    check_among(&approved(service, contract, name).await?, name, id)
}

fn check_among(approved: &[UserDocument], name: &str, id: &str) -> Result {
    let selected = approved.iter().find(|document| document.id == id);
    let mut earlier = approved.iter().take_while(|document| document.id != id);
    if selected.is_some_and(|selected| earlier.all(|earlier| has_approvers_of(selected, earlier))) {
        return Ok(());
    }
    Err(argument!(
        "{name} is ambiguous, because not all approvers of its earlier versions have approved {id}. Pass a full ID"
    ))
}

/// Returns the approved versions of the query `name` in order, or nothing if it has only one version.
pub(super) async fn approved(service: &Service, contract: &str, name: &str) -> client::Result<Vec<UserDocument>> {
    let later = later_numbers(service, contract, name).await?;
    let first = (!later.is_empty()).then_some(1);
    let ids = first.into_iter().chain(later).map(|number| document_id(contract, name, number)).collect_vec();
    let all = fetch_all(ids.iter().map(|id| find_document(service, id)).collect()).await?;
    Ok(all.into_iter().flatten().filter(|document| is_approved(document, contract)).collect())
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

/// Returns the error for a name that is both a query's name and another query's whole ID.
pub fn ambiguous_name(contract: &str, name: &str) -> TaskError {
    argument!(
        "{name} is ambiguous, because two queries have the IDs {name} and {contract}.{name}. To select the latter, pass its ID"
    )
}

/// Returns whether a document is an approved query of the contract.
pub fn is_approved(document: &UserDocument, contract: &str) -> bool {
    document.state == ContractState::Accepted
        && document.contract_id == contract
        && QueryDefinition::from_document(&document.data).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_share_a_name() {
        for (id, name) in [
            ("a.reach", "reach"),
            ("a.reach.v2", "reach"),
            ("a.reach.v1", "reach.v1"),
            ("a.v2", "v2"),
            ("ab.v2", "ab.v2"),
        ] {
            assert_eq!(name_of("a", id), name);
        }
    }
}
