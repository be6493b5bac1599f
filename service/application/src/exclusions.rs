//! What an owner has left out of a table (D208). The record arrives with the grant, but is stored apart from it, so that
//! it outlives the grant and never reaches a clean room. The node does not interpret the record.

use handler::{ApiError, Caller, Input, Output, Result, Table};
use kv::Tx;
use protocol::{
    LEVEL_9, SecretId, codes,
    imported_tables::{StoredExclusions, split_exclusions},
};
use serde_json::json;

use crate::{
    authorisation::authorise,
    format_level::has_level,
    secrets::{grants::is_data_grant, owner},
    terms,
};

/// Private table whose key is the JSON array `[contract, secret ID]`.
const EXCLUSIONS: Table<StoredExclusions> = Table::plain("secret_exclusions");

/// Stores the exclusions that end a data grant, and returns the grant without them.
pub fn detach<'a>(tx: &mut Tx, contract: &str, id: &str, value: &'a str) -> &'a str {
    match split_exclusions(value) {
        Some((grant, text)) if is_data_grant(id, grant) && has_level(tx, LEVEL_9) => {
            EXCLUSIONS.put(tx, &key(contract, id), &StoredExclusions { value: Some(text.to_owned()) });
            grant
        }
        _ => value,
    }
}

/// `GET /app/contracts/{contractId}/secrets/{secretName}/exclusions`: returns what the caller last left out of its own
/// data set, under this contract or one that it replaced. The record remains when the grant is deleted.
///
/// # Errors
/// Any error from [`authorise`]; 403 `SecretOwnerNotSupported`; 404 `UpgradeIncomplete` below format level 9.
pub fn get_exclusions(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<StoredExclusions>> {
    authorise(tx, caller)?;
    if !has_level(tx, LEVEL_9) {
        return Err(ApiError::not_found(codes::UPGRADE_INCOMPLETE, "Exclusions are stored from format level 9."));
    }
    let id = SecretId::new(owner(caller)?, input.param("secretName")).to_string();
    for contract in terms::lineage(tx, input.param("contractId"))? {
        if let Some(stored) = EXCLUSIONS.get(tx, &key(&contract, &id))? {
            return Output::from_body(&stored);
        }
    }
    Output::from_body(&StoredExclusions { value: None })
}

fn key(contract: &str, id: &str) -> String {
    json!([contract, id]).to_string()
}

#[cfg(test)]
mod tests {
    use kv::UNIT_KEY;
    use protocol::{imported_tables::EXCLUSIONS_LINE, tables::FORMAT};
    use serde_json::Value;

    use super::*;
    use crate::testing::{body, input, member, refused, user, world};

    const GRANT: &str = "AGE-SECRET-KEY-1HUNTER2\n";

    fn read(tx: &mut Tx, caller: &Caller, contract: &str) -> Result<Value> {
        let params = vec![("contractId", contract.into()), ("secretName", "people".into())];
        get_exclusions(tx, caller, &Input { params, ..input("", "", "", b"") }).map(|output| body(&output))
    }

    #[test]
    fn d208_exclusions_reach_only_their_owner_and_follow_amendments() {
        let mut tx = world();
        let owner = member("active");
        let value = format!("{GRANT}\n{EXCLUSIONS_LINE}ssn");
        tx.put(FORMAT, UNIT_KEY.to_vec(), "8");
        assert_eq!(detach(&mut tx, "old", "active_people", &value), value);
        assert_eq!(refused(read(&mut tx, &owner, "old")).0, 404);

        tx.put(FORMAT, UNIT_KEY.to_vec(), LEVEL_9.to_string());
        tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
        assert_eq!(detach(&mut tx, "old", "active_people", &value), GRANT);
        // Neither a grant without the line nor another kind of secret changes the record.
        for other in [GRANT.to_owned(), format!("hunter2\n{EXCLUSIONS_LINE}x")] {
            assert_eq!(detach(&mut tx, "c", "active_people", &other), other);
        }
        assert_eq!(read(&mut tx, &owner, "c").unwrap(), json!({ "value": "ssn" }));
        for (caller, contract) in [(member("accepted"), "c"), (user("u1"), "c"), (member("active"), "unrelated")] {
            assert_eq!(read(&mut tx, &caller, contract).unwrap(), json!({}));
        }
        detach(&mut tx, "c", "active_people", &format!("{GRANT}\n{EXCLUSIONS_LINE}name"));
        assert_eq!(read(&mut tx, &owner, "c").unwrap(), json!({ "value": "name" }));
    }
}
