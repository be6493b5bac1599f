//! Announcing a result: its description, the contract's result terms, and the result key, which is split among the
//! reviewers.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Certificate, Digest, Zeroizing, hmac_sha256, hpke, sha256_hex, streaming_aead};
use handler::{ApiError, Caller, Request, Result, Table, to_js_text};
use kv::Tx;
use ledger::shares::{self, SHARE_LEN, Share};
use protocol::{INLINE_LOCATION, MAX_INLINE_BYTES, ResultTerms, codes, json_record};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    access::{require_result_terms, reviewer_missing},
    lock::{self, ResultLock},
    order,
    rejection::RejectionNotice,
    runner::RunDigests,
    store,
};
use crate::{
    attested::hold,
    attested::{
        AdmittedRequest, AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, bodies::WithSignedData,
        release,
    },
    authorisation::Principal,
    option_status::require_consent,
    records::{self, MEMBERS_CERTS, invalid, text},
    result_record::{Action, RecordedStep, ResultRecord, index::ResultIndex},
    run_consent::Removals,
    run_record, terms,
};

/// Maximum number of results per contract that can await review.
const MAX_PENDING: usize = 100;

const MAX_ID_LENGTH: usize = 64;

/// The string fields of a result description, each with its maximum length in bytes.
const STRING_FIELD_LIMITS: [(&str, usize); 3] = [("name", 255), ("summary", 8192), ("location", 2048)];

/// Maximum declared file size. JavaScript represents integers exactly only up to this value.
const MAX_SIZE: u64 = 1 << 53;

/// `PUT /app/contracts/{contractId}/results/{resultId}`: announces a result. The data,
/// `{name, digest, size, summary, location?}`, is signed by a clean room that meets the contract's policy. The response
/// is a fresh 32-byte key for encrypting the file, followed by the 32-byte commitment. With `{name, summary, text}`, the
/// service encrypts and stores the text itself.
///
/// The same announcement can be repeated until a reviewer has decided, for example if the response was lost. Each
/// announcement generates a new key. Only the latest key is valid, which is the one returned with the result's current
/// commitment.
///
/// # Errors
/// Evidence and signature errors; 400 `EncryptionMissing`; 400 `InvalidInput`, identifying the field; 403
/// `ContractNotAccepted`, `ContractDisabled`, `ResultTermsMissing`, `ReviewerMissing` or `ResultLimitReached`; 409
/// `ResultAlreadyAnnounced`.
pub fn announce(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult {
    let request = AttestedRequest::read(caller, &input)?;
    request.require_encryption_key()?;
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let verified = request.verify(tx, context, contract, None)?;
    check_id(id)?;
    let mut data = request.signed_data()?;
    let inline = take_inline_text(&mut data)?;
    let description = Description::read(&data, &verified, id, None)?;
    require_consent(tx, contract, context.now())?;
    let terms = require_result_terms(tx, contract)?;
    check_new(tx, context, (contract, id), &description)?;
    let new = NewResult::record(tx, context, &terms, (contract, id), description)?;
    if let Some(text) = inline {
        new.store_content(tx, context, (contract, id), text.as_bytes())?;
    }
    let released = Zeroizing::new([&new.key[..], &new.commitment].concat());
    let commitment = hex::encode(new.commitment);
    let item =
        ReleasedItem { kind: release::RESULT_KEY, id, statements: &[("commitment", commitment.as_str())], content: "" };
    release(tx, context, &verified, item, move || Ok(released))
}

/// Replaces an inline result's `text` with the fields that describe it as a file, and returns the text.
fn take_inline_text(data: &mut Value) -> Result<Option<String>> {
    let Some(fields) = data.as_object_mut() else {
        return Ok(None);
    };
    let text = match fields.shift_remove("text") {
        None => return Ok(None),
        Some(Value::String(text)) if (1..=MAX_INLINE_BYTES).contains(&text.len()) => text,
        Some(_) => {
            return Err(invalid(format!("text must be a string of 1 to {MAX_INLINE_BYTES} bytes.")));
        }
    };
    for (name, value) in
        [("digest", json!(sha256_hex(&text))), ("size", json!(text.len())), ("location", json!(INLINE_LOCATION))]
    {
        if fields.insert(name.into(), value).is_some() {
            return Err(invalid(format!("data cannot have both text and {name}.")));
        }
    }
    Ok(Some(text))
}

pub(super) struct NewResult {
    /// The key for encrypting the result's file.
    pub(super) key: Zeroizing<[u8; 32]>,
    /// HMAC-SHA-256 of the result's description.
    commitment: Digest,
}

impl NewResult {
    /// Generates a result key, splits it among the reviewers, and records the result with its first step.
    ///
    /// # Errors
    /// 403 `ReviewerMissing`; 500 if the contract's terms are invalid.
    pub(super) fn record(
        tx: &mut Tx,
        context: &AttestedContext,
        terms: &ResultTerms,
        (contract, id): (&str, &str),
        description: Description,
    ) -> Result<Self> {
        let key = context.random("key of a result");
        let salt = context.random("salt of a result");
        let commitment = description.commitment(&salt);
        let requester = order::requester_of(tx, contract, id, terms)?;
        let split = SplitKey::new(tx, context, &terms.with_last_reader(requester.as_deref()), (contract, id), &key)?;
        let record = ResultRecord { requester, ..ResultRecord::new(hex::encode(commitment)) };
        let private = PrivateRecord {
            description: description.0,
            salt: hex::encode(*salt),
            key: Some(split),
            reasons: Default::default(),
            rejection: None,
        };
        record.write(tx, contract, id);
        let link = hold::withhold_result(tx, context, contract, id)?;
        lock::store(tx, context, (contract, id), link, &private)?;
        let time = terms::time(tx, contract, context.now())?;
        RecordedStep::new((contract, id), Action::Announced, None, &record, time).write(tx);
        Ok(Self { key, commitment })
    }

    /// Encrypts the result's file with its key, and stores it.
    pub(super) fn store_content(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        (contract, id): (&str, &str),
        content: &[u8],
    ) -> Result {
        let salt = context.random("salt of the content of a result");
        let mut encrypted = Vec::new();
        streaming_aead::encrypt_once(&self.key, &salt, content, &mut encrypted)
            .map_err(|why| ApiError::internal(format!("failed to encrypt the result: {why}")))?;
        store::put(tx, contract, id, encrypted.into());
        Ok(())
    }
}

/// Validates the format of a result or question ID.
///
/// # Errors
/// 400 `InvalidInput`
pub(crate) fn check_id(id: &str) -> Result {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if is_plain && (1..=MAX_ID_LENGTH).contains(&id.len()) {
        return Ok(());
    }
    Err(invalid(format!(
        "A result or query ID must be 1 to {MAX_ID_LENGTH} characters long and contain only letters, digits, '-' and '_'."
    )))
}

/// Rejects an announcement if its ID is already taken or too many results await review. Repeating an identical
/// announcement is allowed until a reviewer has decided.
fn check_new(
    tx: &mut Tx,
    context: &AttestedContext,
    (contract, id): (&str, &str),
    description: &Description,
) -> Result {
    if let Some(earlier) = ResultRecord::find(tx, contract, id)? {
        let is_same = match ResultLock::read(tx, contract, id)? {
            Some(lock) => lock.description == context.fingerprint(&description.0),
            None => PrivateRecord::read(tx, contract, id)?.description == description.0,
        };
        if earlier.decisions.is_empty() && is_same {
            return Ok(());
        }
        let message = format!("Contract {contract} already has a result with ID '{id}'. Choose a different ID.");
        return Err(ApiError::new(409, codes::RESULT_ALREADY_ANNOUNCED, message));
    }
    if run_record::is_asked(tx, contract, id) {
        let message = format!("Contract {contract} already has a query with ID '{id}'. Choose a different ID.");
        return Err(ApiError::new(409, codes::RESULT_ALREADY_ANNOUNCED, message));
    }
    check_pending(tx, contract)
}

/// Rejects a new result if too many results already await review. A closed result awaits nobody.
///
/// # Errors
/// 403 `ResultLimitReached`
pub(crate) fn check_pending(tx: &mut Tx, contract: &str) -> Result {
    let mut removals = Removals::new(contract);
    let mut awaiting = 0;
    for id in ResultIndex::read(tx, contract).pending() {
        awaiting += usize::from(removals.closure(tx, &id)?.is_none());
    }
    if awaiting < MAX_PENDING {
        return Ok(());
    }
    let message = format!("Contract {contract} already has {MAX_PENDING} results awaiting review, which is the limit.");
    Err(ApiError::forbidden(codes::RESULT_LIMIT_REACHED, message))
}

// Protection of a result's key between announcement and approval.
//
// A secret encrypts the result key, and is split with Shamir's scheme into one share per reviewer. The threshold is the
// number of approvals that the terms require. Each share is encrypted to its reviewer's certificate, and the secret is
// then discarded.

/// The part of a result's record that is stored in a private table. It is empty while the result is [locked](lock).
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrivateRecord {
    /// The result's description: the exact JSON text that the commitment covers.
    pub(super) description: String,
    /// The commitment's HMAC key, hex-encoded.
    pub(super) salt: String,
    /// The split result key, or `None` once the result has been rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<SplitKey>,
    /// The reviewers' reasons, keyed by member ID.
    #[serde(default)]
    pub(super) reasons: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rejection: Option<RejectionNotice>,
}

/// A result key that can be recovered only from the reviewers' shares.
#[derive(Serialize, Deserialize)]
pub(super) struct SplitKey {
    /// The result key in base64, encrypted with the secret that was split into the reviewers' shares.
    wrapped: String,
    /// Each reviewer's encrypted share, keyed by member ID.
    reviewers: BTreeMap<String, EncryptedShare>,
    /// The shares submitted with approvals, in base64, keyed by member ID.
    #[serde(default)]
    submitted: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct EncryptedShare {
    /// Hex-encoded SHA-256 of the share, used to verify the share when it is submitted.
    digest: String,
    /// The share, encrypted to the reviewer's certificate, in base64. For a reviewer with early access, it also
    /// contains the result key.
    sealed: String,
}

impl PrivateRecord {
    /// Reads a result's private record, which must exist if the public record does.
    ///
    /// # Errors
    /// 500 if the record is missing or invalid.
    pub(super) fn read(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        let table = shares_table(contract);
        let record = tx.get(&table.name, id).ok_or_else(|| table.invalid("it is missing"))?;
        // Discard the parser's error message, which could quote private data from the record.
        table.parse(&record).map_err(|_| table.invalid("malformed JSON"))
    }

    pub(super) fn write(&self, tx: &mut Tx, contract: &str, id: &str) {
        shares_table(contract).put(tx, id, self);
    }
}

/// Returns the name of the private table for a contract's results.
fn shares_table(contract: &str) -> Table<PrivateRecord, String> {
    Table::new(format!("results-{contract}"))
}

/// Returns the encryption context that binds a reviewer's key share to its contract and result. The share cannot be
/// decrypted without it.
fn share_context(contract: &str, id: &str) -> Vec<u8> {
    [b"cgs result share", &*records::composite_key(contract, id)].concat()
}

impl SplitKey {
    /// Splits a result key among the reviewers.
    ///
    /// # Errors
    /// 403 `ReviewerMissing` if a reviewer is no longer a member.
    pub(super) fn new(
        tx: &mut Tx,
        context: &AttestedContext,
        terms: &ResultTerms,
        (contract, id): (&str, &str),
        key: &Zeroizing<[u8; 32]>,
    ) -> Result<Self> {
        fn failed(why: impl std::fmt::Display) -> ApiError {
            ApiError::internal(format!("failed to split the key: {why}"))
        }

        let seed = context.random("shares of the key of a result");
        let split = shares::split(&seed, terms.needed(), terms.reviewers.len());
        let (secret, shares) = split.map_err(failed)?;
        let aes = AesKey::from_bytes(**key).map_err(failed)?;
        let wrapped = secret.wrap(&aes).map_err(failed)?;
        let mut reviewers = BTreeMap::new();
        for (member, share) in terms.reviewers.iter().zip(&shares) {
            let certificate = tx.text(MEMBERS_CERTS, member);
            let certificate = certificate.ok_or_else(|| reviewer_missing(contract, member))?;
            let share = share.to_bytes();
            let may_read = terms.needs == 1 || terms.looks_early(&Principal::member(member));
            let secret = if may_read { [&share[..], &key[..]].concat() } else { share.to_vec() };
            let public = Certificate::from_pem(&certificate).and_then(|certificate| certificate.public_key());
            let sealed = public.and_then(|key| hpke::seal(&key, &share_context(contract, id), &Zeroizing::new(secret)));
            let sealed = STANDARD.encode(sealed.map_err(failed)?);
            reviewers.insert(member.clone(), EncryptedShare { digest: sha256_hex(&share), sealed });
        }
        Ok(Self { wrapped: STANDARD.encode(wrapped), reviewers, submitted: BTreeMap::new() })
    }

    /// Returns a reviewer's encrypted share.
    pub(super) fn sealed(&self, member: &str) -> Option<&str> {
        self.reviewers.get(member).map(|share| share.sealed.as_str())
    }

    /// Verifies and stores the share that a reviewer submits with its approval.
    ///
    /// # Errors
    /// 400 `ShareInvalid` if the share is not this reviewer's share.
    pub(super) fn submit(&mut self, member: &str, share: &str) -> Result {
        self.check(member, share)?;
        self.submitted.insert(member.to_owned(), share.to_owned());
        Ok(())
    }

    fn check(&self, member: &str, share: &str) -> Result {
        let bytes = Zeroizing::new(STANDARD.decode(share).unwrap_or_default());
        let known = self.reviewers.get(member).map(|share| share.digest.as_str());
        if bytes.len() == SHARE_LEN && known == Some(sha256_hex(&bytes).as_str()) {
            return Ok(());
        }
        let message = "share does not match this reviewer's share. The clean room may have announced the result \
             again, so fetch the current share.";
        Err(ApiError::bad_request(codes::SHARE_INVALID, message))
    }

    /// Reconstructs the result key from the submitted shares. `own` adds the member ID and share of a reviewer whose
    /// approval is the only one missing.
    ///
    /// # Errors
    /// 400 `ShareInvalid`; 500 if the shares do not decrypt the key.
    pub(super) fn restore(&self, own: Option<(&str, &str)>) -> Result<Zeroizing<Vec<u8>>> {
        fn failed(why: impl std::fmt::Display) -> ApiError {
            ApiError::internal(format!("failed to reconstruct the key: {why}"))
        }

        let mut shares = self.submitted.clone();
        if let Some((member, share)) = own {
            self.check(member, share)?;
            shares.insert(member.to_owned(), share.to_owned());
        }
        let parse = |share: &String| {
            let bytes = Zeroizing::new(STANDARD.decode(share).map_err(failed)?);
            Share::from_bytes(&bytes).map_err(failed)
        };
        let shares = shares.values().map(parse).collect::<Result<Vec<_>, _>>()?;
        let wrapped = STANDARD.decode(&self.wrapped).map_err(failed)?;
        let key = shares::combine(&shares).and_then(|secret| secret.unwrap(&wrapped)).map_err(failed)?;
        Ok(Zeroizing::new(key.as_bytes().to_vec()))
    }
}

// Result descriptions.

/// A clean room's description of its result, as JSON text. The description is private, and only a commitment to it is
/// public.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Description(pub(super) String);

json_record! {
    /// The fields of a result's description that identify its file.
    struct FileDescription<'a> {
        name: Option<&'a str> = "name",
        /// The hex-encoded SHA-256 of the file.
        digest: Option<&'a str> = "digest",
        /// The size in bytes.
        size: Option<u64> = "size",
    }
}

impl Description {
    /// Parses `{name, digest, size, summary, location?}` and adds the contract and result IDs. For a trusted host, it
    /// also adds the operator's name, so that reviewers and recipients know that no attested software made the result.
    /// `run` is not part of `data`, so that no other result can pass for the output of a job.
    ///
    /// # Errors
    /// 400 `InvalidInput`, identifying the field.
    pub(super) fn read(data: &Value, request: &AdmittedRequest, id: &str, run: Option<RunDigests>) -> Result<Self> {
        let data = data.as_object().ok_or_else(|| invalid("data must be a JSON object."))?;
        let known = ["name", "digest", "size", "summary", "location"];
        if let Some(unknown) = data.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(invalid(format!(
                "data contains the unknown field {unknown:?}. Allowed fields: {}.",
                known.join(", ")
            )));
        }
        let mut all = Map::new();
        all.insert("contractId".into(), request.contract().into());
        all.insert("resultId".into(), id.into());
        for (name, longest) in STRING_FIELD_LIMITS {
            let Some(value) = data.get(name).filter(|value| !value.is_null()) else {
                if name == "location" {
                    continue;
                }
                return Err(invalid(format!("data is missing the field {name}.")));
            };
            let value = text(value, name)?;
            if value.len() > longest || (name == "name" && value.is_empty()) {
                return Err(invalid(format!(
                    "{name} must be 1 to {longest} bytes long, but is {} bytes.",
                    value.len()
                )));
            }
            all.insert(name.into(), value.into());
        }
        let file = FileDescription::new(data);
        let digest = file.digest.unwrap_or_default();
        if !crypto::is_lower_hex(digest, 64) {
            return Err(invalid("digest must be the file's SHA-256 hash, written as 64 lowercase hexadecimal digits."));
        }
        all.insert("digest".into(), digest.into());
        let size = file.size.filter(|size| *size <= MAX_SIZE);
        let size = size.ok_or_else(|| invalid("size must be an integer that gives the file size in bytes."))?;
        all.insert("size".into(), size.into());
        if let Some(run) = run {
            run.add_to_description(&mut all, request);
        }
        records::add_some(&mut all, "trustedHost", request.trusted_host_operator());
        Ok(Self(to_js_text(&all.into())))
    }

    /// Returns the HMAC-SHA-256 of the description, keyed with `salt`.
    pub(super) fn commitment(&self, salt: &[u8; 32]) -> Digest {
        hmac_sha256(salt, self.0.as_bytes())
    }

    /// Extracts the file's digest from a description's JSON text.
    pub(super) fn digest(text: &str) -> Result<String> {
        let description: Value =
            serde_json::from_str(text).map_err(|why| records::invalid_record("a result's description", why))?;
        Ok(FileDescription::new(&description).digest.unwrap_or_default().to_owned())
    }

    /// Extracts the result's name from a description's JSON text.
    pub(super) fn name(text: &str) -> Option<String> {
        let description: Value = serde_json::from_str(text).ok()?;
        FileDescription::new(&description).name.map(str::to_owned)
    }
}
