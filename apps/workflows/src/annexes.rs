//! The annexes that a replacement keeps. An annex is a member document, which is stored under the contract for which it
//! was agreed. A replacement keeps the annexes that its predecessor had when the replacement was accepted.

use client::{Change, ChangeKind, MemberDocument, Service, TxId};

use crate::{batches::fetch_all, check::unless_refused, tables::replaced_contracts, title};

/// An annex that was agreed under an earlier version of a contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InheritedAnnex {
    pub id: String,
    pub title: Option<String>,
    /// The version under which the annex was agreed.
    pub contract: String,
}

/// Returns the annexes that `contract` keeps, or would keep, from the contract that it replaces, oldest first.
pub async fn inherited(service: &Service, contract: &str, replaced: &str) -> client::Result<Vec<InheritedAnnex>> {
    let accepted = unless_refused(service.changes(ChangeKind::AcceptedDocuments).await)?.unwrap_or_default();
    if accepted.is_empty() {
        return Ok(Vec::new());
    }
    let read = async |change: &Change| unless_refused(service.member_document(&change.id).await);
    let (documents, earlier, contracts) = tokio::join!(
        fetch_all(accepted.iter().map(read).collect()),
        replaced_contracts(service, replaced),
        service.changes(ChangeKind::AcceptedContracts)
    );
    let mut versions = vec![contract.to_owned(), replaced.to_owned()];
    versions.extend(unless_refused(earlier)?.unwrap_or_default());
    let contracts = contracts?;
    let documents = accepted.iter().zip(documents?).rev();
    let kept = documents.filter_map(|(change, document)| kept(document?, change, &versions, &contracts));
    Ok(kept.collect())
}

/// `versions` starts with the latest. The parties of a replaced contract can still agree on documents, which must not
/// bind the parties of its replacement.
fn kept(
    document: MemberDocument,
    acceptance: &Change,
    versions: &[String],
    contracts: &[Change],
) -> Option<InheritedAnnex> {
    let position = |change: &Change| change.transaction_id.parse::<TxId>().ok();
    let successor = versions.get(versions.iter().position(|id| *id == document.contract_id)?.checked_sub(1)?)?;
    let is_late = contracts.iter().any(|change| change.id == *successor && position(change) < position(acceptance));
    (!is_late).then(|| InheritedAnnex {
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
    fn annex_is_kept_only_if_it_was_agreed_before_its_contract_was_replaced() {
        let change =
            |id: &str, at: &str| serde_json::from_value::<Change>(json!({"id": id, "transactionId": at})).unwrap();
        let versions = ["draft", "second", "first"].map(str::to_owned);
        let contracts = [change("second", "2.20"), change("first", "2.5")];
        let is_kept = |contract: &str, at: &str| {
            let document = json!({"id": "prices", "state": "Accepted", "contractId": contract, "data": "Prices"});
            kept(serde_json::from_value(document).unwrap(), &change("prices", at), &versions, &contracts).is_some()
        };
        assert!(is_kept("first", "2.9") && is_kept("second", "2.100"));
        assert!(!is_kept("first", "2.100") && !is_kept("draft", "2.9") && !is_kept("other", "2.9"));
    }
}
