//! The annexes that a replacement keeps. An annex is a member document, which is stored under the contract for which it
//! was agreed. A replacement keeps the annexes that its predecessor had when the replacement was proposed.

use client::{Change, ChangeKind, MemberDocument, Service, TxId};

use crate::{batches::fetch_all, data::tables::replaced_contracts, title, voting::check::unless_refused};

/// An annex that was agreed under an earlier version of a contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InheritedAnnex {
    pub id: String,
    pub title: Option<String>,
    /// The version under which the annex was agreed.
    pub contract: String,
    /// Whether it was agreed only after that contract's replacement was proposed, and so does not carry over.
    pub is_late: bool,
}

/// Returns the annexes of the contract `replaced`, oldest first, including those that it has inherited.
/// `proposal` is the ID of the proposal to accept the replacement, if there is one.
pub async fn inherited(
    service: &Service,
    proposal: Option<&str>,
    replaced: &str,
) -> client::Result<Vec<InheritedAnnex>> {
    let accepted = unless_refused(service.changes(ChangeKind::AcceptedDocuments).await)?.unwrap_or_default();
    if accepted.is_empty() {
        return Ok(Vec::new());
    }
    let read = async |change: &Change| unless_refused(service.member_document(&change.id).await);
    let (documents, versions) =
        tokio::try_join!(fetch_all(accepted.iter().map(read).collect()), cutoffs(service, proposal, replaced))?;
    let documents = accepted.iter().zip(documents).rev();
    let annexes = documents.filter_map(|(change, document)| to_annex(document?, change, &versions));
    Ok(annexes.filter(|annex| !annex.is_late || annex.contract == replaced).collect())
}

/// Returns `replaced` and the versions before it, each with the transaction that proposed its successor.
async fn cutoffs(
    service: &Service,
    proposal: Option<&str>,
    replaced: &str,
) -> client::Result<Vec<(String, Option<TxId>)>> {
    let earlier = unless_refused(replaced_contracts(service, replaced).await)?.unwrap_or_default();
    let versions: Vec<String> = std::iter::once(replaced.to_owned()).chain(earlier).collect();
    let successors = versions.split_last().map(|(_, later)| later).unwrap_or_default();
    let successors = fetch_all(successors.iter().map(|id| service.contract(id)).collect()).await?;
    let later = successors.iter().map(|contract| Some(contract.proposal_id.as_str()));
    let proposals: Vec<Option<&str>> = std::iter::once(proposal).chain(later).collect();
    let ids: Vec<&str> = proposals.iter().copied().flatten().collect();
    let made = service.changes_to(&ChangeKind::Proposals, &ids).await?;
    let position = |id: &str| made.iter().find(|change| change.id == id)?.transaction_id.parse().ok();
    let cutoff = |id: Option<&str>| id.map(|id| position(id).unwrap_or_default());
    Ok(versions.into_iter().zip(proposals.into_iter().map(cutoff)).collect())
}

/// The parties of a replaced contract can agree on documents during and after the vote on its replacement. These must
/// not bind a new party, which has not seen them.
fn to_annex(
    document: MemberDocument,
    acceptance: &Change,
    cutoffs: &[(String, Option<TxId>)],
) -> Option<InheritedAnnex> {
    let (_, cutoff) = cutoffs.iter().find(|(id, _)| *id == document.contract_id)?;
    let accepted: TxId = acceptance.transaction_id.parse().ok()?;
    Some(InheritedAnnex {
        is_late: cutoff.is_some_and(|cutoff| accepted >= cutoff),
        title: title(&document.data).map(str::to_owned),
        id: document.id,
        contract: document.contract_id,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn annex_is_kept_only_if_it_was_agreed_before_the_replacement_was_proposed() {
        let change =
            |id: &str, at: &str| serde_json::from_value::<Change>(json!({"id": id, "transactionId": at})).unwrap();
        let cutoffs = [("second".to_owned(), None), ("first".to_owned(), "2.20".parse().ok())];
        let is_kept = |contract: &str, at: &str| {
            let document = json!({"id": "prices", "state": "Accepted", "contractId": contract, "data": "Prices"});
            let annex = to_annex(serde_json::from_value(document).unwrap(), &change("prices", at), &cutoffs);
            annex.is_some_and(|annex| !annex.is_late)
        };
        assert!(is_kept("first", "2.9") && is_kept("second", "2.100"));
        assert!(!is_kept("first", "2.100") && !is_kept("draft", "2.9") && !is_kept("other", "2.9"));
    }
}
