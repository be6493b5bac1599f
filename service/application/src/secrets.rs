//! Secrets. Members, users and clean rooms can store them, and their IDs can be listed, but their values are released
//! only to clean rooms.
//!
//! A secret's ID is its owner's ID, an underscore and its name. Clients store secrets before they create the contract,
//! so the contract does not have to exist (D26).

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::Zeroizing;
use handler::{ApiError, Caller, CallerPolicy, Input, List, Output, Request, Result, is_truthy, to_js_text};
use kv::Tx;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, bodies::WithSignedData, is_clean_room,
        matching::DelegateName, release,
    },
    authorisation::{authorise, authorise_write},
    drafts,
    records::{self, DELETED_SECRETS, JsonFields},
    terms, unconfirmed_members,
    withdrawals::{Grant, Precondition},
};

/// Maximum length of a secret, in UTF-16 code units, matching Azure CGS.
pub(crate) const MAX_UTF16_UNITS: usize = 25_600;
/// The owner ID of secrets stored by clean rooms.
pub(crate) const CLEAN_ROOM: &str = "cleanroom";

/// The `encoding` value that marks a binary secret, in both records and requests.
pub(crate) const BASE64: &str = "base64";

/// A secret ID.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretId {
    /// The owner's ID and the secret's name, joined by an underscore.
    secret_id: String,
}

impl SecretId {
    pub(crate) fn new(secret_id: String) -> Self {
        Self { secret_id }
    }
}

/// A new secret. Members and users send it directly, whereas clean rooms send either form as signed data.
#[derive(JsonSchema)]
#[schemars(untagged)]
pub enum NewSecret {
    /// Stores the secret, replacing any existing value.
    Value {
        /// The secret value.
        #[schemars(length(min = 1, max = MAX_UTF16_UNITS))]
        value: String,
        /// If the value is base64-encoded, pods receive the decoded bytes. Other clean rooms always receive the value
        /// as stored.
        #[schemars(extend("enum" = [BASE64]))]
        encoding: Option<String>,
    },
    /// Stores the secret, but fails with 409 `SecretExists` if it already has a different value.
    ValueIfAbsent {
        /// The secret value.
        #[schemars(rename = "valueIfAbsent", length(min = 1, max = MAX_UTF16_UNITS))]
        value_if_absent: String,
        /// The encoding, with the same meaning as for `value`.
        #[schemars(extend("enum" = [BASE64]))]
        encoding: Option<String>,
    },
    /// A secret signed by a clean room.
    Signed(WithSignedData),
}

/// `PUT
/// /app/contracts/{contractId}/secrets/{secretName}`: stores a secret. `{value}` replaces any existing secret with the same ID. `{valueIfAbsent}`
/// never replaces a secret, and succeeds without a change if the stored value is the same. If `encoding` is `base64`,
/// pods receive the decoded bytes. Other clean rooms always receive the value as it was stored.
///
/// # Errors
/// Any error from [`authorise_write`]; for a caller without credentials, evidence and signature errors, 401 (D12) or
/// 400 `AttestationMissing`; 403 `SecretOwnerNotSupported` (D9), 400 `InvalidInput` (D4), `ValueMissing` (D26) or
/// `ValueTooLarge`; 409 `SecretExists`; 412 `PreconditionFailed` (D56).
pub fn put_secret(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, NewSecret>,
    context: &mut AttestedContext,
) -> AttestedResult<SecretId> {
    let contract = input.param("contractId");
    let (owner, body) = if is_clean_room(caller) {
        let request = AttestedRequest::read(caller, &input)?;
        request.verify(tx, context, contract, None)?;
        (CLEAN_ROOM, request.signed_data()?)
    } else {
        authorise_write(tx, caller)?;
        (owner(caller)?, records::read_body(&input)?)
    };
    let if_absent = body.get("valueIfAbsent");
    let value = value(if_absent.or(body.get("value")))?;
    let is_encoded = body.text("encoding") == Some(BASE64);
    let id = format!("{owner}_{}", input.param("secretName"));
    if if_absent.is_none() || !has_value(tx, contract, &id, (value, is_encoded))? {
        let record = if is_encoded {
            check_base64(value)?;
            json!({ "value": value, "encoding": BASE64 })
        } else {
            json!({ "value": value })
        };
        store(tx, &input, &id, &record)?;
    }
    Ok(Output::from_body(&SecretId::new(id))?.into())
}

/// Writes a secret's record, unless the secret was replaced or deleted after the caller last read the service state
/// (D56). The request succeeds if the same value is already stored, so that a client can retry after a lost response.
///
/// # Errors
/// 400 `InvalidInput` for a malformed precondition; 412 `PreconditionFailed`.
pub(crate) fn store(tx: &mut Tx, input: &Input, id: &str, record: &Value) -> Result {
    let precondition = Precondition::from_query(input)?;
    let contract = input.param("contractId");
    let mut last_change = None;
    // Reading the secret makes concurrent writes to it conflict, so only conditional writes read it.
    if precondition.is_given() {
        for contract in &terms::lineage(tx, contract)? {
            let stored = tx.written(&table(contract), id.as_bytes());
            let deleted = Grant::Secret { contract, id }.last_withdrawal(tx);
            last_change = last_change.max(stored).max(deleted);
        }
    }
    let table = table(contract);
    let record = to_js_text(record);
    if let Err(stale) = precondition.check(last_change, &format!("The secret '{id}' was stored or deleted")) {
        // Compare digests, so that timing reveals nothing about the stored value.
        let stored = tx.get(&table, id.as_bytes()).map(|stored| crypto::sha256(&stored));
        let is_repeated = stored == Some(crypto::sha256(record.as_bytes()));
        return if is_repeated { Ok(()) } else { Err(stale) };
    }
    tx.put(&table, id.to_owned(), record);
    Ok(())
}

/// Returns whether the owner has deleted a secret and not stored it again.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn is_deleted(tx: &mut Tx, contract: &str, id: &str) -> Result<bool> {
    let lineage = terms::lineage(tx, contract)?;
    let was_deleted = lineage
        .iter()
        .any(|contract| Grant::Secret { contract, id }.last_withdrawal(tx).is_some());
    Ok(was_deleted && !lineage.iter().any(|contract| tx.has(&table(contract), id.as_bytes())))
}

/// Returns whether the secret `id` is already stored with `value`, under this contract or a contract that it replaced.
/// If `value` is base64-encoded, a copy that was stored without its `encoding` field does not count, because pods would
/// receive different bytes.
///
/// # Errors
/// 409 `SecretExists` if the secret has a different value.
fn has_value(tx: &mut Tx, contract: &str, id: &str, (value, is_encoded): (&str, bool)) -> Result<bool> {
    for contract in terms::lineage(tx, contract)? {
        let Some(record) = records::get(tx, &table(&contract), id.as_bytes())? else {
            continue;
        };
        // Compare digests, so that timing reveals nothing about the stored value.
        let stored = record.text("value").unwrap_or_default();
        if crypto::sha256(stored.as_bytes()) == crypto::sha256(value.as_bytes()) {
            return Ok(!is_encoded || record.get("encoding").is_some());
        }
        let message = format!(
            "The secret '{id}' already has a different value. To overwrite it, the request must explicitly replace \
             it."
        );
        return Err(ApiError::new(409, "SecretExists", message));
    }
    Ok(false)
}

/// `POST /app/contracts/{contractId}/secrets/{secretId}`: releases a secret to a clean room that meets the contract's
/// policy or the policy of the `secrets/{secretId}` delegate.
///
/// # Errors
/// Evidence errors; 400 `EncryptionMissing`; 404 `SecretNotFound`; 403 `ContractDisabled` or `NotParty`; errors from
/// checking the contract's terms.
pub fn get_secret(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    // The path parameter is called `secretName` because this route shares its path with `PUT`, but here it holds the
    // full secret ID, including the owner.
    let contract = input.param("contractId");
    let id = input.param("secretName");
    let verified = request.verify(tx, context, contract, Some(DelegateName { kind: "secrets", id }))?;
    let (table, record) = find(tx, contract, id)?;
    let value = record.text("value");
    let value = value.ok_or_else(|| records::invalid_record(&table, "value is missing"))?;
    let value = Zeroizing::new(value.as_bytes().to_vec());
    let version = tx.written(&table, id.as_bytes()).unwrap_or_default();
    let item = ReleasedItem {
        kind: "secret",
        id,
        statements: &[],
        content: &format!("{table} {version} {id}"),
    };
    release(tx, context, &verified, item, move || Ok(value))
}

/// Returns the table that holds a secret, and the secret's record. A contract inherits the secrets of the contracts
/// that it replaced, unless it has its own secret with the same ID.
///
/// # Errors
/// 404 `SecretNotFound`; 403 `NotParty` if the contract's terms withhold the secret from its clean rooms; 503
/// `ServiceResuming` if the secret's owner is being removed and has not confirmed the last restart.
pub(crate) fn find(tx: &mut Tx, contract: &str, id: &str) -> Result<(String, Value)> {
    for contract in terms::lineage(tx, contract)? {
        let table = table(&contract);
        if let Some(record) = records::get(tx, &table, id.as_bytes())? {
            terms::check_owner(tx, &contract, &table, id)?;
            return match owner_obstacle(tx, id)? {
                Some(why) => Err(why),
                None => Ok((table, record)),
            };
        }
    }
    Err(not_found(id))
}

/// Returns the error that blocks a secret's release if its owner is being removed and has not confirmed the last
/// restart, or `None` if nothing blocks it.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn owner_obstacle(tx: &mut Tx, id: &str) -> Result<Option<ApiError>> {
    let is_owner = |member: &str| id.strip_prefix(member).is_some_and(|name| name.starts_with('_'));
    unconfirmed_members::obstacle(tx, &format!("Secret '{id}'"), is_owner)
}

/// `GET /app/contracts/{contractId}/secrets`: lists the IDs of a contract's secrets, including the secrets inherited
/// from contracts that it replaced.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_secrets(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<SecretId>>> {
    authorise(tx, caller)?;
    let mut ids = BTreeSet::new();
    for contract in terms::lineage(tx, input.param("contractId"))? {
        ids.extend(tx.entries(&table(&contract)).into_iter().map(|(id, _)| id));
    }
    let id = |id: &Bytes| SecretId {
        secret_id: records::lossy(id),
    };
    Output::from_body(&List {
        value: ids.iter().map(id).collect(),
    })
}

/// `POST /app/contracts/{contractId}/secrets/{secretName}/delete`: deletes one of the caller's secrets. The secret is
/// also deleted from the contracts that this contract replaced, because it would otherwise be inherited from them. The
/// deletion is recorded in a public table.
///
/// # Errors
/// Any error from [`authorise_write`]; 403 `SecretOwnerNotSupported` (D9), 404 `SecretNotFound`.
pub fn delete_secret(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<SecretId>> {
    authorise_write(tx, caller)?;
    let contract = input.param("contractId");
    let id = format!("{}_{}", owner(caller)?, input.param("secretName"));
    let mut is_found = false;
    let lineage = terms::lineage(tx, contract)?;
    for contract in &lineage {
        let table = table(contract);
        if tx.has(&table, id.as_bytes()) {
            tx.remove(&table, id.clone());
            is_found = true;
        }
    }
    if !is_found {
        return Err(not_found(&id));
    }
    // Record the deletion as a withdrawal under the replaced contracts too. Otherwise a delayed request could store the
    // secret again under one of them, and this contract would inherit it.
    for contract in &lineage {
        Grant::Secret { contract, id: &id }.record_withdrawal(tx);
    }
    let by = caller.principal();
    let record = json!({ "secretId": id, "id": by.id, "idType": by.kind.name() });
    tx.put(DELETED_SECRETS, contract.to_owned(), to_js_text(&record));
    Output::from_body(&SecretId::new(id))
}

/// Returns the IDs of a contract's own secrets, excluding secrets inherited from replaced contracts.
pub(crate) fn ids(tx: &mut Tx, contract: &str) -> BTreeSet<String> {
    drafts::ids(tx, &table(contract))
}

/// Returns the contract IDs under which secrets have been stored. These contracts do not have to exist (D26).
pub(crate) fn contracts(tx: &Tx) -> Vec<String> {
    let prefix = table("");
    let contracts = tx.base().map_names().filter_map(|name| name.strip_prefix(&prefix));
    contracts.map(str::to_owned).collect()
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(
        "SecretNotFound",
        format!("A secret with the specified id '{id}' was not found."),
    )
}

/// Returns the name of the private table for a contract's secrets. The suffix is the full contract ID and the key is
/// the full secret ID, so secrets cannot collide (D9).
pub(crate) fn table(contract: &str) -> String {
    format!("secrets-{contract}")
}

/// Returns the owner prefix for the IDs of the caller's secrets. Token issuers choose their users' IDs, so a user ID
/// that could imitate another owner's prefix is rejected (D9, D15).
pub(crate) fn owner(caller: &Caller) -> Result<&str> {
    let id = caller.id.as_str();
    if caller.policy != CallerPolicy::Jwt || !(id.contains('_') || id == CLEAN_ROOM || crypto::is_sha256(id)) {
        return Ok(id);
    }
    let message = format!(
        "User {id} cannot store secrets because the user ID contains an underscore or could be mistaken for a \
         certificate or clean room ID."
    );
    Err(ApiError::forbidden("SecretOwnerNotSupported", message))
}

fn check_base64(value: &str) -> Result {
    let decoded = STANDARD.decode(value).map(drop);
    decoded.map_err(|why| {
        records::invalid(format!(
            "The encoding is set to base64, but the value is not valid base64: {why}."
        ))
    })
}

fn value(value: Option<&Value>) -> Result<&str> {
    let missing = |message: &str| ApiError::bad_request("ValueMissing", message);
    let given = value
        .filter(|value| is_truthy(value))
        .ok_or_else(|| missing("Value must be supplied."))?;
    let text = given
        .as_str()
        .ok_or_else(|| missing("Value must be supplied as a string in the 'value' field."))?;
    let units = text.encode_utf16().count();
    if units <= MAX_UTF16_UNITS {
        return Ok(text);
    }
    let message =
        format!("Length of the value should not exceed {MAX_UTF16_UNITS} characters. Input is {units} characters.");
    Err(ApiError::bad_request("ValueTooLarge", message))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{container, input, member, refused, run_attested, text, token, user, with_policy, world};

    fn request(contract: &str, name: &str, body: &str) -> Input {
        let params = vec![("contractId", contract.into()), ("secretName", name.into())];
        Input {
            params,
            ..input("", "", "", body.as_bytes())
        }
    }

    fn put(tx: &mut Tx, caller: &Caller, name: &str, body: &str) -> Result<String> {
        let input = request("c", name, body);
        run_attested(tx, |tx, context| put_secret(tx, caller, (&input).into(), context))
            .map(|outcome| text(outcome.output()).to_owned())
    }

    fn list(tx: &mut Tx, contract: &str) -> String {
        text(&list_secrets(tx, &member("accepted"), &request(contract, "", "")).unwrap()).to_owned()
    }

    #[test]
    fn secrets_are_listed_by_id_and_stored_in_private_table() {
        let mut tx = world();
        assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
        let stored = put(&mut tx, &member("active"), "s1", r#"{"value":"very secret"}"#).unwrap();
        assert_eq!(stored, r#"{"secretId":"active_s1"}"#);
        put(&mut tx, &user("u1"), "s1", r#"{"value":"another"}"#).unwrap();
        put(&mut tx, &user("u1"), "s1", r#"{"value":"overwritten"}"#).unwrap();
        assert_eq!(
            list(&mut tx, "c"),
            r#"{"value":[{"secretId":"active_s1"},{"secretId":"u1_s1"}]}"#
        );
        assert_eq!(list(&mut tx, "other"), r#"{"value":[]}"#);
        assert_eq!(tx.get("secrets-c", b"u1_s1").unwrap(), r#"{"value":"overwritten"}"#);
        let maps: Vec<&str> = tx.writes().maps().map(|(map, _)| map).collect();
        assert_eq!(maps, ["secrets-c"]);
    }

    #[test]
    fn unconditional_writes_to_one_secret_do_not_conflict() {
        let [mut first, mut second] = [world(), world()];
        put(&mut first, &member("active"), "s", r#"{"value":"first"}"#).unwrap();
        put(&mut second, &member("active"), "s", r#"{"value":"second"}"#).unwrap();
        let after_first = crate::testing::commit(first);
        second.into_parts().0.check(after_first.base()).unwrap();
    }

    #[test]
    fn value_if_absent_never_replaces_existing_secret() {
        let mut tx = world();
        tx.put("secrets-old", "active_before", r#"{"value":"old"}"#);
        tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
        let mut store = |name: &str, value: &str| {
            put(
                &mut tx,
                &member("active"),
                name,
                &json!({ "valueIfAbsent": value }).to_string(),
            )
        };
        for name in ["s", "before"] {
            store(name, "old").unwrap();
            store(name, "old").unwrap();
            assert_eq!(refused(store(name, "new")), (409, "SecretExists"));
        }
        assert_eq!(refused(store("s", "")), (400, "ValueMissing"));
        put(&mut tx, &member("active"), "s", r#"{"value":"new"}"#).unwrap();
        assert_eq!(tx.get("secrets-c", b"active_s").unwrap(), r#"{"value":"new"}"#);
        assert_eq!(
            tx.get("secrets-c", b"active_before"),
            None,
            "a value that is there is not stored again"
        );
    }

    #[test]
    fn deleted_secret_is_not_released_and_deletion_is_public() {
        let mut tx = with_policy();
        let clean_room = container();
        put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
        let mut tx = crate::testing::commit(tx);
        let mut delete = |caller: &Caller, name: &str| delete_secret(&mut tx, caller, &request("c", name, ""));
        assert_eq!(
            refused(delete(&user("u1"), "s")),
            (404, "SecretNotFound"),
            "of another owner"
        );
        assert_eq!(refused(delete(&member("accepted"), "s")), (403, "CallerNotAuthorized"));
        assert_eq!(
            text(&delete(&member("active"), "s").unwrap()),
            r#"{"secretId":"active_s"}"#
        );
        let record = tx.get(DELETED_SECRETS, b"c").unwrap();
        assert_eq!(record, r#"{"secretId":"active_s","id":"active","idType":"member"}"#);
        let mut tx = crate::testing::commit(tx);
        assert_eq!(
            refused(get(&mut tx, "active_s", &clean_room.request())),
            (404, "SecretNotFound")
        );
        assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
    }

    /// A contract's clean rooms also receive the secrets of the contracts that it replaced, so deleting a secret must
    /// remove it from those contracts too.
    #[test]
    fn deleted_secret_is_not_inherited_from_replaced_contract() {
        let mut tx = world();
        put(&mut tx, &member("active"), "s", r#"{"value":"new"}"#).unwrap();
        tx.put("secrets-old", "active_s", r#"{"value":"old"}"#);
        tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
        delete_secret(&mut tx, &member("active"), &request("c", "s", "")).unwrap();
        assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
    }

    #[test]
    fn d26_secret_value_must_be_non_empty_string_within_limit() {
        for (body, code, named) in [
            ("", "InvalidInput", "body"),
            ("{}", "ValueMissing", "Value must be supplied."),
            (r#"{"value":""}"#, "ValueMissing", "Value must be supplied."),
            (r#"{"value":{"a":1}}"#, "ValueMissing", "value"),
            (r#"{"value":5}"#, "ValueMissing", "value"),
        ] {
            let error = put(&mut world(), &member("active"), "s", body).unwrap_err();
            assert_eq!((error.status, error.code), (400, code), "{body}");
            assert!(error.message.contains(named), "{error}");
        }
        let long = |text: &str, times: usize| format!(r#"{{"value":"{}"}}"#, text.repeat(times));
        let error = put(&mut world(), &member("active"), "s", &long("x", MAX_UTF16_UNITS + 1)).unwrap_err();
        assert_eq!((error.status, error.code), (400, "ValueTooLarge"));
        assert_eq!(
            error.message,
            "Length of the value should not exceed 25600 characters. Input is 25601 characters."
        );
        assert!(put(&mut world(), &member("active"), "s", &long("é", MAX_UTF16_UNITS)).is_ok());
        assert_eq!(
            refused(put(&mut world(), &member("active"), "s", &long("😀", 12_801))).1,
            "ValueTooLarge"
        );
    }

    #[test]
    fn secret_encoding_is_stored() {
        let mut tx = world();
        let body = r#"{"value":"_w==","encoding":"base64"}"#;
        assert_eq!(
            refused(put(&mut tx, &member("active"), "s", body)),
            (400, "InvalidInput")
        );
        let body = r#"{"valueIfAbsent":"/w==","encoding":"base64"}"#;
        put(&mut tx, &member("active"), "s", body).unwrap();
        assert_eq!(
            tx.get("secrets-c", b"active_s").unwrap(),
            r#"{"value":"/w==","encoding":"base64"}"#
        );
        // Older versions of cgs stored only the value, without its encoding.
        tx.put("secrets-c", "active_s", r#"{"value":"/w=="}"#);
        put(&mut tx, &member("active"), "s", body).unwrap();
        let stored = tx.get("secrets-c", b"active_s").unwrap();
        assert_eq!(stored, r#"{"value":"/w==","encoding":"base64"}"#);
    }

    #[test]
    fn d17_accepted_members_cannot_store_secrets() {
        let answer = put(&mut world(), &member("accepted"), "s", r#"{"value":"x"}"#);
        assert_eq!(refused(answer), (403, "CallerNotAuthorized"));
    }

    #[test]
    fn d12_clean_room_must_present_evidence_to_store_secret() {
        assert_eq!(
            refused(put(&mut world(), &Caller::anonymous(), "s", "{}")),
            (400, "AttestationMissing")
        );
    }

    #[test]
    fn d09_token_users_cannot_imitate_other_owners_of_secrets() {
        let mut tx = world();
        let fingerprint = "a".repeat(64);
        let ids = ["cleanroom", "cleanroom_x", "a_b", fingerprint.as_str()];
        for id in ids.into_iter().chain(["0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f"]) {
            tx.put(
                "public:ccf.gov.user_identities",
                id.to_owned(),
                r#"{"data":{"tenantId":"t"}}"#,
            );
        }
        let mut by = |id: &str| {
            put(
                &mut tx,
                &token(&json!({"oid": id, "tid": "t"})),
                "s",
                r#"{"value":"x"}"#,
            )
        };
        for id in ids {
            assert_eq!(refused(by(id)), (403, "SecretOwnerNotSupported"), "{id}");
        }
        let stored = by("0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f").unwrap();
        assert_eq!(stored, r#"{"secretId":"0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f_s"}"#);
    }

    fn get(tx: &mut Tx, id: &str, body: &Value) -> Result<crate::AttestedOutput> {
        let input = request("c", id, &body.to_string());
        run_attested(tx, |tx, context| get_secret(tx, &Caller::anonymous(), &input, context))
    }

    #[test]
    fn d33_secret_is_released_to_clean_room_and_recorded() {
        let mut tx = with_policy();
        let clean_room = container();
        put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
        let outcome = get(&mut tx, "active_s", &clean_room.request()).unwrap();
        let record = tx.get("public:cgs.releases", b"c").unwrap();
        assert_eq!(outcome.output().claims_digest, crypto::sha256(&record));
        let record: Value = serde_json::from_slice(&record).unwrap();
        assert_eq!(
            (&record["kind"], &record["item"]),
            (&json!("secret"), &json!("active_s"))
        );
        assert_eq!(record["policy"], "contract");
        for name in ["evidenceDigest", "policyVersion"] {
            assert_eq!(record[name].as_str().unwrap().len(), 64, "{name}");
        }
        assert!(!record.to_string().contains("very secret"));
        assert!(!format!("{outcome:?}").contains("very secret"));
        assert_eq!(clean_room.unwrap_response(outcome), "very secret");
    }

    #[test]
    fn d26_secret_release_requires_policy_and_consent() {
        let mut tx = with_policy();
        let clean_room = container();
        put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
        assert_eq!(
            refused(get(&mut tx, "active_x", &clean_room.request())),
            (404, "SecretNotFound")
        );
        let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
        tx.put("public:contracts_execution_status", "c", off);
        let why = get(&mut tx, "active_s", &clean_room.request()).unwrap_err();
        assert_eq!((why.status, why.code), (403, "ContractDisabled"));
        assert!(why.message.contains("m[active]"), "{why}");
        assert_eq!(tx.get("public:cgs.releases", b"c"), None);
        let input = request("other", "active_s", &clean_room.request().to_string());
        let other = run_attested(&mut tx, |tx, context| {
            get_secret(tx, &Caller::anonymous(), &input, context)
        })
        .unwrap_err();
        assert_eq!(
            other.message,
            "The clean room policy is missing. Please propose a new clean room policy."
        );
    }

    #[test]
    fn clean_room_must_sign_secrets_it_stores() {
        let mut tx = with_policy();
        let clean_room = container();
        let stored = put(
            &mut tx,
            &Caller::anonymous(),
            "s",
            &clean_room.signed_request(r#"{"value":"v"}"#).to_string(),
        )
        .unwrap();
        assert_eq!(stored, r#"{"secretId":"cleanroom_s"}"#);
        let mut other = clean_room.signed_request(r#"{"value":"v"}"#);
        other["data"] = clean_room.signed_request(r#"{"value":"w"}"#)["data"].clone();
        let answer = put(&mut tx, &Caller::anonymous(), "s", &other.to_string());
        assert_eq!(refused(answer), (400, "SignatureMismatch"));
        assert_eq!(
            refused(put(
                &mut tx,
                &Caller::anonymous(),
                "s",
                &clean_room.request().to_string()
            )),
            (400, "InvalidInput")
        );
    }

    proptest! {
        #[test]
        fn d09_secret_storage_keys_do_not_collide(
            one in ("[a-c_-]{0,4}", "[a-c]{1,2}", "[a-c_-]{0,4}"),
            two in ("[a-c_-]{0,4}", "[a-c]{1,2}", "[a-c_-]{0,4}"),
        ) {
            let place = |(contract, owner, name): &(String, String, String)| (table(contract), format!("{owner}_{name}"));
            prop_assert_eq!(place(&one) == place(&two), one == two);
        }
    }
}
