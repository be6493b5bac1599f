//! Reserves the IDs of table descriptions for a contract's parties. An accepted document can never be removed, so
//! anyone else could otherwise take a table's name for good.
//!
//! Only contracts with a budget can have tables. Azure CGS clients cannot create such contracts, so their documents are
//! not affected.

use handler::{ApiError, Caller, Result};
use kv::Tx;
use protocol::{codes, table_documents::contracts_of};
use serde_json::Value;

use crate::{
    authorisation::{Principal, PrincipalKind},
    drafts::CONTRACT,
    records::{ACCEPTED_CONTRACTS, DocumentRecord},
    terms::{self, Terms},
};

/// A user document that is being drafted or proposed.
pub(crate) struct NewDocument<'a> {
    pub(crate) id: &'a str,
    pub(crate) contract: &'a str,
    pub(crate) data: &'a Value,
    /// Empty if the proposal will supply the approvers.
    pub(crate) approvers: &'a [Principal],
}

/// Checks a document whose ID could be that of a table. Only parties can write and approve a table description. Any
/// other document needs a party among its approvers, who can then reject it to free the ID.
///
/// # Errors
/// 403 `NotParty` or `DocumentIdReserved`.
pub(crate) fn check(tx: &mut Tx, caller: &Caller, document: &NewDocument<'_>) -> Result {
    // `a.b.v2` is a version of a table in `a` before it is a table in `a.b`. Any member could otherwise stop a table
    // from being widened, by drafting a contract with the table's ID.
    let mut reserving = None;
    for contract in contracts_of(document.id) {
        let terms = current_terms(tx, contract)?;
        if !terms.budgets.is_empty() {
            reserving = Some((contract, terms));
        }
    }
    if let Some((contract, terms)) = reserving {
        let parties = terms::effective_parties(tx, &terms)?;
        let is_party = |someone: &Principal| someone.kind == PrincipalKind::Member && parties.contains(&someone.id);
        let reserved = |why: &str| {
            let id = document.id;
            let message = format!("The ID '{id}' is reserved for a table of contract '{contract}', so {why}.");
            Err(ApiError::forbidden(codes::DOCUMENT_ID_RESERVED, message))
        };
        if document.contract != contract {
            return reserved("a document of another contract must use a different ID");
        }
        if document.data.get("table").is_some() {
            let author = caller.principal();
            if let Some(outsider) = document.approvers.iter().chain([&author]).find(|someone| !is_party(someone)) {
                return Err(terms::not_party(&outsider.id, contract, "publish a table"));
            }
        } else if !document.approvers.is_empty() && !document.approvers.iter().any(is_party) {
            return reserved("the document needs a party among its approvers, or a different ID");
        }
    }
    Ok(())
}

/// Returns the name of the secret that holds a table's key, if the user document `record` describes a table.
pub(crate) fn table_key_name(record: &Value) -> Option<&str> {
    let data = record.pointer("/data/table/data")?.as_str()?;
    Some(data.split_once('/').map_or(data, |(_, key_name)| key_name))
}

/// Returns a contract's terms in force, or the terms of its draft if it has not been accepted.
pub(crate) fn current_terms(tx: &mut Tx, contract: &str) -> Result<Terms> {
    if tx.has(ACCEPTED_CONTRACTS, contract) {
        return terms::read_terms(tx, contract);
    }
    let draft = CONTRACT.drafts.get_or_default(tx, contract)?;
    Ok(DocumentRecord::new(&draft).terms.map(Terms::from_json_lossy).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{member, user, world};

    #[test]
    fn only_parties_can_take_the_id_of_a_table() {
        let mut tx = world();
        let terms = json!({"terms": {"parties": ["ada"], "budgets": [{"name": "privacy", "most": 1000}]}}).to_string();
        tx.put(ACCEPTED_CONTRACTS, "study", "{}");
        tx.put(terms::CONTRACT_TERMS, "study", terms.clone());
        tx.put(CONTRACT.drafts.name, "next", terms);
        tx.put(ACCEPTED_CONTRACTS, "azure", "{}");
        let table = json!({"table": {}});
        let text = json!("text");
        let ada = member("ada");
        let cedar = member("cedar");
        let namesake = user("ada");
        for (caller, id, contract, data, approver, refusal) in [
            (&ada, "study.claims", "study", &table, Some(&ada), None),
            (&cedar, "study.claims", "study", &table, Some(&cedar), Some("NotParty")),
            (&cedar, "study.claims.v2", "study", &table, None, Some("NotParty")),
            (&cedar, "next.claims", "next", &table, Some(&cedar), Some("NotParty")),
            (&ada, "study.claims", "study", &table, Some(&cedar), Some("NotParty")),
            (&namesake, "study.claims", "study", &table, None, Some("NotParty")),
            (&cedar, "study.claims", "study", &text, Some(&cedar), Some("DocumentIdReserved")),
            (&cedar, "study.claims", "azure", &text, None, Some("DocumentIdReserved")),
            (&cedar, "study.wards", "study", &text, Some(&ada), None),
            (&cedar, "notes", "study", &table, Some(&cedar), None),
            (&namesake, "azure.claims", "azure", &table, Some(&namesake), None),
        ] {
            let approvers = &Vec::from_iter(approver.map(Caller::principal));
            let checked = check(&mut tx, caller, &NewDocument { id, contract, data, approvers });
            assert_eq!(checked.err().map(|why| why.code), refusal, "{} writes {id}", caller.id);
        }
    }
}
