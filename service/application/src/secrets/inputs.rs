//! Describes data grants to a contract's parties, who need each grant's version to propose and approve jobs.

use std::collections::BTreeSet;

use handler::{ApiError, Caller, CallerPolicy, Input, List, Output, Result};
use kv::Tx;
use protocol::{
    SecretId, codes,
    imported_tables::{COMPLETE_LINE, DescribedInput, is_imported, shared_columns, shared_shapes},
    jobs::GrantedInput,
    owner_access::{FILE_LINE, INPUT_LINE, SentFile, grant_line},
};
use serde::Deserialize;

use super::{
    CLEAN_ROOM,
    grants::{is_data_grant, output_location, owner_of},
    ids, is_withheld, locate, stored_value, table,
};
use crate::{
    attested::{AttestedContext, AttestedRequest, AttestedResult, matching::DelegateName},
    authorisation::authorise,
    records::ACCEPTED_CONTRACTS,
    terms,
};

/// Maximum length of a file extension, in bytes.
const MAX_FORMAT_BYTES: usize = 32;

/// Maximum length of a file's name, in bytes.
const MAX_FILE_BYTES: usize = 255;

/// The public fields of a grant's [`INPUT_LINE`]. The sidecar checks that the root belongs to the chunk digests.
#[derive(Deserialize)]
struct StatedVersion {
    root: String,
    length: u64,
    format: String,
}

impl StatedVersion {
    fn read(grant: &str) -> Option<Self> {
        let stated: Self = serde_json::from_str(grant_line(grant, INPUT_LINE)?).ok()?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.';
        let is_format = stated.format.len() <= MAX_FORMAT_BYTES && stated.format.bytes().all(is_allowed);
        (is_format && crypto::is_sha256(&stated.root)).then_some(stated)
    }
}

/// `GET /app/contracts/{contractId}/inputs`: lists the data sets that the parties have granted to a contract, including
/// the grants that it inherits.
///
/// # Errors
/// Any error from [`authorise`]; 404 `ContractNotFound`; 403 `NotParty`.
pub fn list_inputs(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<DescribedInput>>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    require_party(tx, caller, contract, "list the granted data")?;
    let mut value = Vec::new();
    for id in of_parties(tx, contract)? {
        value.extend(describe(tx, contract, &id)?);
    }
    Output::from_body(&List { value })
}

/// `POST /app/contracts/{contractId}/secrets/{secretName}/file`: tells a clean room the name of a grant's encrypted file,
/// so that it can find the file before it spends a key release (D193).
///
/// # Errors
/// Evidence errors, or 400 `AttestationMissing`.
pub fn get_file(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<SentFile> {
    let (contract, id) = (input.param("contractId"), input.param("secretName"));
    AttestedRequest::read(caller, input)?.verify(tx, context, contract, Some(DelegateName { kind: "secrets", id }))?;
    let name = describe(tx, contract, id)?.and_then(|described| described.file);
    Ok(Output::from_body(&SentFile { name })?.into())
}

/// Requires the caller to be a party to an accepted contract. `action` completes the sentence "The caller cannot …".
pub(crate) fn require_party(tx: &mut Tx, caller: &Caller, contract: &str, action: &str) -> Result {
    // Only the vote settles who the parties are.
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        let message = format!("Contract '{contract}' does not exist or has not been accepted yet.");
        return Err(ApiError::not_found(codes::CONTRACT_NOT_FOUND, message));
    }
    if caller.policy != CallerPolicy::MemberCert || !parties(tx, contract)?.contains(&caller.id) {
        return Err(terms::not_party(&caller.id, contract, action));
    }
    Ok(())
}

/// Returns the IDs of the parties' secrets, including those that the contract inherits.
pub(crate) fn of_parties(tx: &mut Tx, contract: &str) -> Result<BTreeSet<String>> {
    let parties = parties(tx, contract)?;
    let mut secrets = BTreeSet::new();
    for holder in terms::lineage(tx, contract)? {
        secrets.extend(ids(tx, &holder));
    }
    secrets.retain(|id| parties.iter().any(|party| party == owner_of(id)));
    Ok(secrets)
}

fn parties(tx: &mut Tx, contract: &str) -> Result<Vec<String>> {
    let in_force = terms::read_terms(tx, contract)?;
    terms::effective_parties(tx, &in_force)
}

/// Describes the grant `secret_id` without any key or credential. Returns `None` if the secret does not exist, is not a
/// data grant, or is withheld from the contract's clean rooms.
pub fn granted_input(tx: &mut Tx, contract: &str, secret_id: &str) -> Result<Option<GrantedInput>> {
    Ok(describe(tx, contract, secret_id)?.map(|described| described.input))
}

fn describe(tx: &mut Tx, contract: &str, secret_id: &str) -> Result<Option<DescribedInput>> {
    let Some(SecretId { owner, name: data }) = SecretId::parse(secret_id).filter(|id| id.owner != CLEAN_ROOM) else {
        return Ok(None);
    };
    let Some((holder, record)) = locate(tx, contract, secret_id)? else {
        return Ok(None);
    };
    let grant = stored_value(&table(&holder).name, &record)?;
    if !is_data_grant(secret_id, grant) || is_withheld(tx, contract, secret_id) {
        return Ok(None);
    }
    let stated = StatedVersion::read(grant);
    let input = GrantedInput {
        owner: owner.to_owned(),
        data: data.to_owned(),
        format: stated.as_ref().map(|stated| stated.format.clone()).unwrap_or_default(),
        size: stated.as_ref().map(|stated| stated.length),
        version: stated.map(|stated| stated.root),
        store: output_location(grant),
    };
    let columns = is_imported(&input.format).then(|| shared_columns(grant)).flatten();
    let complete = grant_line(grant, COMPLETE_LINE).filter(|_| columns.is_some());
    let mut described = DescribedInput::new(input, columns);
    described.complete = complete.and_then(|names| serde_json::from_str(names).ok()).unwrap_or_default();
    described.shape = shared_shapes(grant).into_values().next().filter(|_| !is_imported(&described.input.format));
    let is_name = |name: &&str| name.len() <= MAX_FILE_BYTES && name.bytes().all(|byte| byte.is_ascii_graphic());
    described.file = grant_line(grant, FILE_LINE).filter(is_name).map(str::to_owned);
    Ok(Some(described))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{body, input, member, refused, user, with_contract};

    const KEY: &str = "AGE-SECRET-KEY-1HUNTER2\n";

    fn store(tx: &mut Tx, contract: &str, id: &str, value: &str) {
        let table = crate::secrets::table(contract).name;
        tx.put(&table, id.to_owned(), json!({ "value": value }).to_string());
    }

    #[test]
    fn parties_see_versions_of_data_grants_and_nothing_else() {
        let mut tx = with_contract();
        tx.put(ACCEPTED_CONTRACTS, "c", r#"{"data":1}"#);
        let in_force = json!({ "terms": { "parties": ["active"], "replaces": "old" } });
        tx.put(terms::CONTRACT_TERMS, "c", in_force.to_string());
        let root = "a".repeat(64);
        let line = |root: &str| format!(r#"{INPUT_LINE}{{"root":"{root}","length":7,"format":"csv","digests":"AA"}}"#);
        let outputs = |url: &str| format!("# cgs-store: {}\n", json!({ "jobOutputs": url, "file": "a.age" }));
        let wrapped = "cgs-key: {\"audience\":\"vault\"}\n";
        let folder = "https://store.example/job-outputs";
        store(&mut tx, "old", "active_a_b", &format!("{wrapped}{}{}", outputs(folder), line(&root)));
        store(&mut tx, "old", "active_b", &format!("{KEY}{}", line(&root)));
        let signed = outputs("https://store.example/?sig=hunter2");
        store(&mut tx, "c", "active_b", &format!("{KEY}{signed}{}", line("hunter2")));
        store(&mut tx, "c", "active_password", &format!("hunter2\n{}", line(&root)));
        let columns = "# cgs-columns: [[\"ward\",\"text\"]]\n";
        let table = line(&root).replace("csv", "table.parquet");
        store(&mut tx, "c", "active_table", &format!("{KEY}{columns}{table}"));
        let complete = "# cgs-complete: [\"ward\"]\n";
        let shapes = "# cgs-shapes: {\"ward\":\"W99\"}\n";
        store(&mut tx, "c", "active_people", &format!("{KEY}{shapes}"));
        store(&mut tx, "c", "active_unshared", &format!("{KEY}{complete}{shapes}{table}"));
        store(&mut tx, "c", "active_wards", &format!("{KEY}{columns}{complete}{shapes}{table}"));
        store(&mut tx, "c", "accepted_visits", KEY);
        store(&mut tx, "c", "cleanroom_state", KEY);

        let request = input("contractId", "c", "", b"");
        let listed = body(&list_inputs(&mut tx, &member("active"), &request).unwrap());
        let expected = json!([
            { "owner": "active", "data": "a_b", "format": "csv", "version": root, "size": 7, "store": folder },
            { "owner": "active", "data": "b", "format": "" },
            { "owner": "active", "data": "people", "format": "", "shape": "W99" },
            {
                "owner": "active", "data": "table", "format": "table.parquet", "version": root, "size": 7,
                "columns": [{ "name": "ward", "type": "text" }],
            },
            { "owner": "active", "data": "unshared", "format": "table.parquet", "version": root, "size": 7 },
            {
                "owner": "active", "data": "wards", "format": "table.parquet", "version": root, "size": 7,
                "columns": [{ "name": "ward", "type": "text", "shape": "W99" }], "complete": ["ward"],
            },
        ]);
        assert_eq!(listed["value"], expected);
        assert_eq!(granted_input(&mut tx, "c", "cleanroom_state").unwrap(), None);
        for outsider in [member("accepted"), user("u1")] {
            assert_eq!(refused(list_inputs(&mut tx, &outsider, &request)), (403, "NotParty"));
        }
        let draft = input("contractId", "draft", "", b"");
        assert_eq!(refused(list_inputs(&mut tx, &member("active"), &draft)).0, 404);
    }
}
