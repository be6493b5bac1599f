//! Secrets. Members, users and clean rooms can store them, and their IDs can be listed, but their values are released
//! only to clean rooms.
//!
//! A secret's ID is its owner's ID, an underscore and its name. Clients store secrets before they create the contract,
//! so the contract does not have to exist (D26).

pub(crate) mod grants;
pub(crate) mod history;
mod inputs;
pub(crate) mod pause;
pub(crate) mod tie;
mod value;
mod write;

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::Zeroizing;
use handler::{ApiError, Caller, CallerPolicy, Input, List, Output, Request, Result, Table, is_truthy};
use kv::{Tx, lossy};
use protocol::{
    SecretId, codes,
    consent::{ConsentAction, ConsentItem},
    locks::LockedValue,
    owner_access::excess_length,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, bodies::WithSignedData,
        is_clean_room, matching::DelegateName, release_secret,
    },
    authorisation::{authorise, authorise_write},
    countersigning,
    deposit_request::{ConditionalDeposit, DepositRequest, check_custody},
    drafts,
    format_level::{self, has_level_2},
    inbox::stops,
    records::{self, DELETED_SECRETS, SecretRecord, add_some},
    run_consent::{Removals, require_table_approval},
    signed_consent, terms, trusted_host, unconfirmed_members,
    withdrawals::Grant,
};
pub use inputs::{get_file, granted_input, list_inputs};
pub(crate) use inputs::{of_parties, require_party};
pub use pause::{pause_secret, resume_secret};
use tie::TiedRelease;
use value::LOCKED;
pub(crate) use value::{SecretValue, lost_lock};
use write::SecretWrite;

/// Maximum length of a secret, in UTF-16 code units, matching Azure CGS.
pub(crate) const MAX_UTF16_UNITS: usize = protocol::owner_access::MAX_SECRET_UTF16_UNITS;
/// The owner ID of secrets stored by clean rooms.
pub(crate) const CLEAN_ROOM: &str = "cleanroom";
/// The owner ID of secrets stored by trusted hosts, which must not replace the secrets of attested clean rooms. No user
/// can have this ID, because it contains an underscore ([`owner`]).
const TRUSTED_HOST: &str = "cleanroom_trusted-host";

/// The field with which an owner lets trusted hosts receive a secret, in both records and requests.
const ALLOW_TRUSTED_HOST: &str = "allowTrustedHost";

/// The `encoding` value that marks a binary secret, in both records and requests.
pub(crate) const BASE64: &str = "base64";

/// A secret ID.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "SecretId")]
pub struct SecretReference {
    /// The owner's ID and the secret's name, joined by an underscore.
    secret_id: String,
    /// Present if trusted hosts, which have no TEE, may also receive the secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    allow_trusted_host: Option<bool>,
    /// Present in a list while the owner has paused the secret to decide whether to remove it.
    #[serde(skip_serializing_if = "Option::is_none")]
    paused: Option<bool>,
    /// After a countersigner's deposit or deletion, the link that its key must sign before the change holds in every copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<protocol::countersigning::Position>,
}

impl SecretReference {
    pub(crate) fn new(secret_id: String) -> Self {
        Self::with_permission(secret_id, false)
    }

    fn with_permission(secret_id: String, allows_trusted_host: bool) -> Self {
        Self { secret_id, allow_trusted_host: allows_trusted_host.then_some(true), paused: None, link: None }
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
        /// Whether trusted hosts, which have no TEE, may also receive the secret. Defaults to false.
        #[schemars(rename = "allowTrustedHost")]
        allow_trusted_host: Option<bool>,
    },
    /// Stores the secret, but fails with 409 `SecretExists` if it already has a different value.
    ValueIfAbsent {
        /// The secret value.
        #[schemars(rename = "valueIfAbsent", length(min = 1, max = MAX_UTF16_UNITS))]
        value_if_absent: String,
        /// The encoding, with the same meaning as for `value`.
        #[schemars(extend("enum" = [BASE64]))]
        encoding: Option<String>,
        /// As for `value`. The choice takes effect even if the same value is already stored.
        #[schemars(rename = "allowTrustedHost")]
        allow_trusted_host: Option<bool>,
    },
    /// A secret signed by a clean room.
    Signed(WithSignedData),
    /// A secret that a member or user stores only under conditions.
    Conditional(Box<ConditionalDeposit>),
}

/// `PUT
/// /app/contracts/{contractId}/secrets/{secretName}`: stores a secret. `{value}` replaces any existing secret with the same ID. `{valueIfAbsent}`
/// never replaces a secret, and succeeds without a change if the stored value is the same. If `encoding` is `base64`,
/// pods receive the decoded bytes. Other clean rooms always receive the value as it was stored. Trusted hosts receive
/// the secret only if the latest request set `allowTrustedHost`, or if a trusted host stored the secret.
///
/// With conditions, the body is `{deposit, conditions, request?}`. Each request that writes the secret decides anew
/// whether the secret is tied to a policy.
///
/// # Errors
/// Any error from [`authorise_write`]; for a caller without credentials, evidence and signature errors, 401 (D12) or
/// 400 `AttestationMissing`; 403 `SecretOwnerNotSupported` (D9), 400 `InvalidInput` (D4), `ValueMissing` (D26),
/// `ValueTooLarge` or `TrustedHostNotSupported`; 409 `SecretExists`; 412 `PreconditionFailed` (D56); 503
/// `RekeyPending`. For a conditional deposit: 400 `UpgradeIncomplete` or `ConsentInvalid`, 409 `ConsentReplayed`, 412
/// `CustodyChanged` or `PolicyChanged`.
pub fn put_secret(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, NewSecret>,
    context: &mut AttestedContext,
) -> AttestedResult<SecretReference> {
    let contract = input.param("contractId");
    let (owner, deposit) = if is_clean_room(caller) {
        let request = AttestedRequest::read(caller, &input)?;
        let verified = request.verify(tx, context, contract, None)?;
        let owner = verified.trusted_host_operator().map_or(CLEAN_ROOM, |_| TRUSTED_HOST);
        (owner, DepositRequest::unconditional(request.signed_data()?))
    } else {
        authorise_write(tx, caller)?;
        (owner(caller)?, DepositRequest::read(tx, &input, &["value", "valueIfAbsent"])?)
    };
    let name = input.param("secretName");
    let signed = deposit.signature(tx, caller, &input, ConsentItem::Secret { name: name.to_owned() })?;
    let nomination = match &deposit.countersigner {
        Some(nomination) => {
            Some(countersigning::nominate(tx, caller, contract, (nomination, deposit.lock.as_ref()), context)?)
        }
        None => None,
    };
    let DepositRequest { body, conditions, lock, .. } = deposit;
    let if_absent = body.get("valueIfAbsent");
    let value = value(if_absent.or(body.get("value")))?;
    let requested = Attributes {
        is_encoded: SecretRecord::new(&body).encoding.is_some_and(|encoding| encoding == BASE64),
        allows_trusted_host: requested_permission(tx, &body)? || owner == TRUSTED_HOST,
    };
    let id = SecretId::new(owner, name).to_string();
    let value = crate::exclusions::detach(tx, contract, &id, value);
    let stored = match if_absent {
        Some(_) => attributes_of_value(tx, contract, &id, value, lock.is_some())?,
        None => None,
    };
    // Repeating a value without its encoding must not change the bytes that pods receive.
    let wanted =
        Attributes { is_encoded: requested.is_encoded || stored.is_some_and(|stored| stored.is_encoded), ..requested };
    let request = SecretWrite { conditions, signed, is_countersigned: nomination.is_some(), clock: context.now() };
    if stored != Some(wanted) || request.renews(tx, contract, &id) {
        request.apply(tx, &input, &id, &wanted.record(value, lock.map(|lock| lock.value))?)?;
    } else {
        check_custody(tx, &request.conditions)?;
    }
    let link = nomination.map(|nomination| nomination.complete(tx)).transpose()?;
    let reference = SecretReference { link, ..SecretReference::with_permission(id, wanted.allows_trusted_host) };
    Ok(Output::from_body(&reference)?.into())
}

/// The fields of a secret's record other than its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Attributes {
    is_encoded: bool,
    allows_trusted_host: bool,
}

impl Attributes {
    fn of(record: &Value) -> Self {
        Self {
            is_encoded: SecretRecord::new(record).encoding.is_some(),
            allows_trusted_host: record.get(ALLOW_TRUSTED_HOST) == Some(&Value::Bool(true)),
        }
    }

    fn record(self, value: &str, locked: Option<LockedValue>) -> Result<Value> {
        if self.is_encoded && locked.is_none() {
            check_base64(value)?;
        }
        let mut record = Map::from_iter([("value".to_owned(), value.into())]);
        add_some(&mut record, "encoding", self.is_encoded.then_some(BASE64));
        add_some(&mut record, ALLOW_TRUSTED_HOST, self.allows_trusted_host.then_some(true));
        add_some(&mut record, LOCKED, locked.map(|locked| json!(locked)));
        Ok(record.into())
    }
}

fn requested_permission(tx: &mut Tx, body: &Value) -> Result<bool> {
    match body.get(ALLOW_TRUSTED_HOST) {
        None | Some(Value::Null) => Ok(false),
        // An older node would acknowledge a request that withdraws the permission, without withdrawing it.
        Some(Value::Bool(true)) if !has_level_2(tx) => Err(ApiError::bad_request(
            codes::TRUSTED_HOST_NOT_SUPPORTED,
            "Nothing was stored, because a node still runs a cgs version that does not support trusted hosts. Upgrade \
             all nodes, then store the secret again.",
        )),
        Some(Value::Bool(allows)) => Ok(*allows),
        Some(_) => Err(records::invalid("allowTrustedHost must be true or false.")),
    }
}

/// Writes a secret's record without conditions.
///
/// # Errors
/// See [`SecretWrite::apply`].
pub(crate) fn store(tx: &mut Tx, input: &Input, id: &str, record: &Value) -> Result {
    SecretWrite::default().apply(tx, input, id, record)
}

/// Returns whether the secret `id` exists and is a data grant.
pub(crate) fn is_data(tx: &mut Tx, contract: &str, id: &str) -> Result<bool> {
    Ok(locate(tx, contract, id)?.is_some_and(|(_, record)| is_data_record(id, &record)))
}

fn is_data_record(id: &str, record: &Value) -> bool {
    SecretRecord::new(record).value.is_some_and(|value| grants::is_data_grant(id, value))
}

/// Returns whether the owner has deleted a secret and not stored it again.
pub(crate) fn is_deleted(tx: &mut Tx, contract: &str, id: &str) -> Result<bool> {
    let lineage = terms::lineage(tx, contract)?;
    let was_deleted = lineage.iter().any(|contract| Grant::Secret { contract, id }.last_withdrawal(tx).is_some());
    Ok(was_deleted && !lineage.iter().any(|contract| table(contract).has(tx, id)))
}

/// Returns the attributes of the secret `id` if it is already stored with `value`, under this contract or a contract
/// that it replaced.
///
/// # Errors
/// 409 `SecretExists` if the secret has a different value.
fn attributes_of_value(
    tx: &mut Tx,
    contract: &str,
    id: &str,
    value: &str,
    is_locked: bool,
) -> Result<Option<Attributes>> {
    for contract in terms::lineage(tx, contract)? {
        let Some(record) = table(&contract).get(tx, id)? else {
            continue;
        };
        // Compare digests, so that timing reveals nothing about the stored value.
        let stored = stored_value(&table(&contract).name, &record)?;
        if crypto::sha256(stored.as_bytes()) == crypto::sha256(value.as_bytes()) {
            return Ok(Some(Attributes::of(&record)));
        }
        let what = if is_locked || record.get(LOCKED).is_some() { "value or lock" } else { "value" };
        let message = format!(
            "The secret '{id}' already has a different {what}. To overwrite it, the request must explicitly replace \
             it."
        );
        return Err(ApiError::new(409, codes::SECRET_EXISTS, message));
    }
    Ok(None)
}

/// `POST /app/contracts/{contractId}/secrets/{secretId}`: releases a secret to a clean room that meets the contract's
/// policy or the policy of the `secrets/{secretId}` delegate.
///
/// # Errors
/// Evidence errors; 400 `EncryptionMissing`; 404 `SecretNotFound`; 403 `ContractDisabled`, `NotParty`,
/// `OwnerLeft`, `PolicyNotApproved` or `TrustedHostNotAllowed`; errors from checking the contract's terms.
pub fn get_secret(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    // The path parameter is called `secretName` because this route shares its path with `PUT`, but here it holds the
    // full secret ID, including the owner.
    let contract = input.param("contractId");
    let id = input.param("secretName");
    let verified = request.verify(tx, context, contract, Some(DelegateName { kind: "secrets", id }))?;
    let (table, record) = find(tx, &verified, id)?;
    let value = SecretValue::read(&table, id, &record)?;
    grants::require_plain_secret(id, value.lines())?;
    let item = ReleasedItem { kind: "secret", id, statements: &[], content: &version_of(tx, &table, id) };
    release_secret(tx, context, &verified, (item, value), |_, value| Ok(Zeroizing::new(value.as_bytes().to_vec())))
}

/// Returns a string that identifies the stored version of a secret without revealing its value.
pub(crate) fn version_of(tx: &mut Tx, table: &str, id: &str) -> String {
    let version = tx.written(table, id).unwrap_or_default();
    format!("{table} {version} {id}")
}

/// Returns the table that holds a secret, and the secret's record, if the clean room may receive the secret.
///
/// # Errors
/// 404 `SecretNotFound`; 403 `NotParty` if the contract's terms withhold the secret from its clean rooms; 503
/// `ServiceResuming` if the secret's owner is being removed and has not confirmed the last restart; 403
/// `TrustedHostNotAllowed` for a trusted host, unless the owner has allowed it; 403 `OwnerLeft` or
/// `PolicyNotApproved`; 403 `UserDocumentRuntimeOptionDisabled` if the owner has paused the data or not carried it over.
pub(crate) fn find(tx: &mut Tx, request: &AdmittedRequest, id: &str) -> Result<(String, Value)> {
    countersigning::require_no_departure(tx, request.contract(), Some(grants::owner_of(id)))?;
    let (holder, record) = locate(tx, request.contract(), id)?.ok_or_else(|| not_found(id))?;
    let table = table(&holder).name;
    terms::check_owner(tx, &holder, &table, id)?;
    countersigning::require_nomination(tx, request.contract(), grants::owner_of(id))?;
    if let Some(why) = owner_obstacle(tx, id)? {
        return Err(why);
    }
    if format_level::has_level(tx, protocol::LEVEL_9) {
        pause::require_unpaused(tx, request.contract(), id)?;
        if is_data_record(id, &record) {
            require_table_approval(tx, request.contract(), &holder, id)?;
        }
    }
    let release = TiedRelease {
        id,
        holder: &holder,
        contract: request.contract(),
        is_delegated: request.is_delegated(),
        clock: request.clock(),
    };
    if let Some(why) = tie::obstacle(tx, release)? {
        return Err(why);
    }
    if let Some(signers) = request.anchor_signers() {
        signers.check_secret(id, &[CLEAN_ROOM, TRUSTED_HOST])?;
    }
    if request.trusted_host_operator().is_some() && !Attributes::of(&record).allows_trusted_host {
        return Err(trusted_host::not_allowed(format!(
            "The owner of secret '{id}' has not allowed its release to a trusted host, where no hardware protects the \
             data. To allow it, the owner must store the secret again, and allow the trusted host."
        )));
    }
    Ok((table, record))
}

/// Returns the contract under which a secret is stored, and the secret's record. A contract inherits the secrets of the
/// contracts that it replaced, unless it has its own secret with the same ID.
pub(crate) fn locate(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<(String, Value)>> {
    for contract in terms::lineage(tx, contract)? {
        if let Some(record) = table(&contract).get(tx, id)? {
            return Ok(Some((contract, record)));
        }
    }
    Ok(None)
}

/// Returns the ID of each locked secret that a contract has or inherits, with the ID of its lock.
pub(crate) fn locks(tx: &mut Tx, contract: &str) -> Result<Vec<(String, String)>> {
    let mut locks = BTreeMap::new();
    for holder in terms::lineage(tx, contract)?.iter().rev() {
        let table = table(holder);
        for (id, record) in table.all::<Vec<_>>(tx)? {
            let lock = SecretValue::read(&table.name, &id, &record)?.lock().map(str::to_owned);
            locks.insert(id, lock);
        }
    }
    Ok(locks.into_iter().filter_map(|(id, lock)| Some((id, lock?))).collect())
}

/// Returns the value in a secret's record from `table`, or the outline of a locked value.
///
/// # Errors
/// 500 if the record has no value.
pub(crate) fn stored_value<'a>(table: &str, record: &'a Value) -> Result<&'a str> {
    let value = SecretRecord::new(record).value;
    value.ok_or_else(|| records::invalid_record(table, "value is missing"))
}

/// Returns whether a secret exists, but the contract's terms or its owner's departure withhold it from all clean rooms.
pub(crate) fn is_withheld(tx: &mut Tx, contract: &str, id: &str) -> bool {
    let Ok(Some((holder, _))) = locate(tx, contract, id) else {
        return false;
    };
    terms::check_owner(tx, &holder, &table(&holder).name, id)
        .is_err_and(|why| [codes::NOT_PARTY, codes::OWNER_LEFT].contains(&why.code))
}

/// Returns whether a secret's owner allows trusted hosts to receive it, or `None` if the secret does not exist.
pub(crate) fn allows_trusted_host(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<bool>> {
    Ok(locate(tx, contract, id)?.map(|(_, record)| Attributes::of(&record).allows_trusted_host))
}

/// Returns the error that blocks a secret's release if its owner has not confirmed the last restart or
/// recovery, or `None` if nothing blocks it.
pub(crate) fn owner_obstacle(tx: &mut Tx, id: &str) -> Result<Option<ApiError>> {
    let is_owner = |member: &str| SecretId::belongs_to(id, member);
    unconfirmed_members::obstacle(tx, &format!("Secret '{id}'"), is_owner)
}

/// `GET /app/contracts/{contractId}/secrets`: lists the IDs of a contract's secrets, including the secrets inherited
/// from contracts that it replaced.
///
/// # Errors
/// Any error from [`authorise`]; 500 if a record is invalid.
pub fn list_secrets(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<SecretReference>>> {
    authorise(tx, caller)?;
    let mut listed = BTreeMap::new();
    let paused = pause::paused(tx, input.param("contractId"))?;
    for contract in terms::lineage(tx, input.param("contractId"))? {
        let table = table(&contract);
        for (id, record) in tx.entries(&table.name) {
            // A secret hides any secret with the same ID in the contracts that were replaced.
            if let Entry::Vacant(entry) = listed.entry(id) {
                let allows_trusted_host = Attributes::of(&table.parse(&record)?).allows_trusted_host;
                let id = lossy(entry.key());
                let paused = paused.contains(&id).then_some(true);
                entry.insert(SecretReference { paused, ..SecretReference::with_permission(id, allows_trusted_host) });
            }
        }
    }
    Output::from_body(&List { value: listed.into_values().collect() })
}

/// `POST /app/contracts/{contractId}/secrets/{secretName}/delete`: deletes one of the caller's secrets. The secret is
/// also deleted from the contracts that this contract replaced, because it would otherwise be inherited from them. The
/// deletion is recorded in a public table, with the caller's signature if the body is `{request}`. From format level
/// 8, deleting a data key closes the queries and runs that have read the data, and their results, for good. From level 9, it
/// also ends the approval of the jobs that read the data, and closes every other result that follows a release of the key.
///
/// # Errors
/// Any error from [`authorise_write`]; 403 `SecretOwnerNotSupported` (D9), 404 `SecretNotFound`.
pub fn delete_secret(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<SecretReference>> {
    authorise_write(tx, caller)?;
    let contract = input.param("contractId");
    let name = input.param("secretName");
    let id = SecretId::new(owner(caller)?, name).to_string();
    // A record that cannot be read must not prevent its deletion.
    let was_data = is_data(tx, contract, &id).unwrap_or(true);
    let mut is_found = false;
    let lineage = terms::lineage(tx, contract)?;
    for contract in &lineage {
        is_found |= erase(tx, contract, &id)?;
    }
    let item = ConsentItem::Secret { name: name.to_owned() };
    let link = countersigning::note_withdrawal(tx, caller, contract)?;
    // A countersigner repeats a deletion until its key has signed it, and any owner can repeat one to make it final.
    let is_repeatable = link.is_some() || Removals::is_unrecorded(tx, contract, &id);
    if !(is_found || (is_repeatable && is_deleted(tx, contract, &id)?)) {
        return Err(not_found(&id));
    }
    // Record the deletion as a withdrawal under the replaced contracts too. Otherwise a delayed request could store the
    // secret again under one of them, and this contract would inherit it.
    for contract in &lineage {
        Grant::Secret { contract, id: &id }.record_withdrawal(tx);
    }
    Removals::record(tx, contract, &id, was_data)?;
    stops::record(tx, contract, Some(&id), input.now);
    signed_consent::record_withdrawal(tx, caller, input, item, ConsentAction::Delete);
    let by = caller.principal();
    let record = json!({ "secretId": id, "id": by.id, "idType": by.kind.name() });
    Table::<Value>::new(DELETED_SECRETS).put(tx, contract, &record);
    Output::from_body(&SecretReference { link, ..SecretReference::new(id) })
}

/// Removes a secret from one contract, and returns whether it was there.
pub(crate) fn erase(tx: &mut Tx, contract: &str, id: &str) -> Result<bool> {
    history::record_change(tx, contract, id, None, &BTreeSet::new())?;
    let is_found = table(contract).has(tx, id);
    if is_found {
        tie::set(tx, contract, id, None);
        table(contract).remove(tx, id);
    }
    Ok(is_found)
}

/// Returns the IDs of a contract's own secrets, excluding secrets inherited from replaced contracts.
pub(crate) fn ids(tx: &mut Tx, contract: &str) -> BTreeSet<String> {
    drafts::ids(tx, &table(contract).name)
}

/// Returns the contract IDs under which secrets have been stored. These contracts do not have to exist (D26).
pub(crate) fn contracts(tx: &Tx) -> Vec<String> {
    let prefix = table("").name;
    let contracts = tx.base().map_names().filter_map(|name| name.strip_prefix(&prefix));
    contracts.map(str::to_owned).collect()
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(codes::SECRET_NOT_FOUND, format!("A secret with the specified id '{id}' was not found."))
}

/// Returns the name of the private table for a contract's secrets. The suffix is the full contract ID and the key is
/// the full secret ID, so secrets cannot collide (D9).
pub(crate) fn table(contract: &str) -> Table<Value, String> {
    Table::new(format!("secrets-{contract}"))
}

/// Returns the owner prefix for the IDs of the caller's secrets. Token issuers choose their users' IDs, so a user ID
/// that could imitate another owner's prefix is rejected (D9, D15).
pub(crate) fn owner(caller: &Caller) -> Result<&str> {
    let id = caller.id.as_str();
    let is_distinct = SecretId::is_valid_owner(id) && id != CLEAN_ROOM && !crypto::is_sha256(id);
    if caller.policy != CallerPolicy::Jwt || is_distinct {
        return Ok(id);
    }
    let message = format!(
        "User {id} cannot store secrets because the user ID contains an underscore or could be mistaken for a \
         certificate or clean room ID."
    );
    Err(ApiError::forbidden(codes::SECRET_OWNER_NOT_SUPPORTED, message))
}

fn check_base64(value: &str) -> Result {
    let decoded = STANDARD.decode(value).map(drop);
    decoded.map_err(|why| {
        records::invalid(format!("The encoding is set to base64, but the value is not valid base64: {why}."))
    })
}

fn value(value: Option<&Value>) -> Result<&str> {
    let missing = |message: &str| ApiError::bad_request(codes::VALUE_MISSING, message);
    let given = value.filter(|value| is_truthy(value)).ok_or_else(|| missing("Value must be supplied."))?;
    let text = given.as_str().ok_or_else(|| missing("Value must be supplied as a string in the 'value' field."))?;
    excess_length(text).map_or(Ok(text), |message| Err(ApiError::bad_request(codes::VALUE_TOO_LARGE, message)))
}

#[cfg(test)]
mod tests;
