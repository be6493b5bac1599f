//! The announcement of a result: its description, the terms about results, and its key, which is split among the reviewers.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Certificate, Digest, Zeroizing, hmac_sha256, hpke, sha256};
use handler::{ApiError, Caller, Request, Result, to_js_text};
use kv::Tx;
use ledger::shares::{self, SHARE_LEN, Share};
use protocol::ResultTerms;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::access::{agreed, reviewer_missing};
use crate::{
    attested::{AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, bodies::WithSignedData, release},
    authorisation::Principal,
    option_status::require_consent,
    question_record,
    records::{self, JsonFields, MEMBERS_CERTS, invalid, text},
    result_record::{Action, RecordedStep, ResultRecord, ResultState, table},
    terms,
};

/// Results of a contract that wait for reviewers.
const MAX_PENDING: usize = 100;

const MAX_ID: usize = 64;

/// Texts of a description, each with its greatest length in bytes.
const TEXTS: [(&str, usize); 3] = [("name", 255), ("summary", 8192), ("location", 2048)];

/// Integers up to this one are exact in JavaScript.
const MAX_SIZE: u64 = 1 << 53;

/// `PUT /app/contracts/{contractId}/results/{resultId}`: announces a result, `{name, digest, size, summary, location?}`, signed
/// by a clean room that meets the policy of the contract. Responds with a fresh key of 32 bytes to encrypt the file with, followed
/// by the commitment, of 32 bytes too.
///
/// The same announcement can be repeated until a reviewer has decided, for example if the response was lost. Each one draws
/// another key, and only the last one is valid: that with the commitment of the result.
///
/// # Errors
/// Those of evidence and of the signature; 400 `EncryptionMissing`, `InvalidInput` that names the field; 403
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
    let description = Description::read(&request.signed_data()?, contract, id)?;
    require_consent(tx, contract, context.now())?;
    let terms = agreed(tx, contract)?;
    check_new(tx, contract, id, &description)?;
    let new = NewResult::record(tx, context, &terms, (contract, id), description)?;
    let released = Zeroizing::new([&new.key[..], &new.commitment].concat());
    let commitment = hex::encode(new.commitment);
    let item = ReleasedItem {
        kind: "result-key",
        id,
        statements: &[("commitment", commitment.as_str())],
        content: "",
    };
    release(tx, context, &verified, item, move || Ok(released))
}

/// A result that was just announced.
pub(super) struct NewResult {
    /// The key to encrypt its file with.
    pub(super) key: Zeroizing<[u8; 32]>,
    /// HMAC-SHA-256 of the description.
    commitment: Digest,
}

impl NewResult {
    /// Draws a key, splits it among the reviewers, and records the result with its first step.
    ///
    /// # Errors
    /// 403 `ReviewerMissing`; 500 if the terms of the contract are invalid.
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
        let record = ResultRecord::new(hex::encode(commitment));
        let split = SplitKey::new(tx, context, terms, (contract, id), &key)?;
        let private = PrivateRecord {
            description: description.0,
            salt: hex::encode(*salt),
            key: Some(split),
            reasons: Default::default(),
        };
        private.write(tx, contract, id);
        record.write(tx, contract, id);
        let time = terms::time(tx, contract, context.now())?;
        RecordedStep::new((contract, id), Action::Announced, None, &record, time).write(tx);
        Ok(Self { key, commitment })
    }
}

/// Checks the id of a result, or of a question.
///
/// # Errors
/// 400 `InvalidInput`
pub(crate) fn check_id(id: &str) -> Result {
    let is_plain = id
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if is_plain && (1..=MAX_ID).contains(&id.len()) {
        return Ok(());
    }
    Err(invalid(format!(
        "A result or question ID must be 1 to {MAX_ID} characters long and contain only letters, digits, '-' and '_'."
    )))
}

/// Refuses an id that is taken, except by the same description without decisions, and too many waiting results.
fn check_new(tx: &mut Tx, contract: &str, id: &str, description: &Description) -> Result {
    if let Some(earlier) = ResultRecord::find(tx, contract, id)? {
        if earlier.decisions.is_empty() && PrivateRecord::read(tx, contract, id)?.description == description.0 {
            return Ok(());
        }
        let message = format!("Contract {contract} already has a result with ID '{id}'. Choose a different ID.");
        return Err(ApiError::new(409, "ResultAlreadyAnnounced", message));
    }
    if question_record::is_asked(tx, contract, id) {
        let message = format!("Contract {contract} already has a question with ID '{id}'. Choose a different ID.");
        return Err(ApiError::new(409, "ResultAlreadyAnnounced", message));
    }
    check_pending(tx, contract)
}

/// Refuses another result while too many wait for their reviewers.
///
/// # Errors
/// 403 `ResultLimitReached`
pub(crate) fn check_pending(tx: &mut Tx, contract: &str) -> Result {
    let table = table(contract);
    let mut pending = 0;
    for (_, record) in tx.entries(&table) {
        pending += usize::from(ResultRecord::parse(&table, &record)?.state == ResultState::Pending);
    }
    if pending < MAX_PENDING {
        return Ok(());
    }
    let message = format!("Contract {contract} already has {MAX_PENDING} results awaiting review, which is the limit.");
    Err(ApiError::forbidden("ResultLimitReached", message))
}

// The key of a result between announcement and approval.
//
// A secret is split into shares, one for each reviewer, of which as many as the terms demand restore it (Shamir). It encrypts
// the key of the result. The shares are encrypted to the certificates of the reviewers, and the secret is forgotten.

/// Private record of a result.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrivateRecord {
    /// JSON text that the commitment is about.
    pub(super) description: String,
    /// Key of the commitment, in hexadecimal digits.
    pub(super) salt: String,
    /// `None` once the result is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<SplitKey>,
    /// Reasons of the reviewers, by member id.
    #[serde(default)]
    pub(super) reasons: BTreeMap<String, String>,
}

/// Key of a result that the shares of reviewers open.
#[derive(Serialize, Deserialize)]
pub(super) struct SplitKey {
    /// The key, encrypted with the secret, in base64.
    wrapped: String,
    /// Shares by member id.
    reviewers: BTreeMap<String, EncryptedShare>,
    /// Shares that came with approvals, in base64, by member id.
    #[serde(default)]
    submitted: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct EncryptedShare {
    /// SHA-256 of the share in hexadecimal digits, to refuse another one.
    digest: String,
    /// The share, and the key of the result for a reviewer who may read it at once, encrypted to the certificate of the
    /// reviewer, in base64.
    sealed: String,
}

impl PrivateRecord {
    /// Reads the record of a result that has a public one.
    ///
    /// # Errors
    /// 500 if it is missing or invalid.
    pub(super) fn read(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        let table = shares_table(contract);
        let record = tx
            .get(&table, id.as_bytes())
            .ok_or_else(|| records::invalid_record(&table, "it is missing"))?;
        // The text of the parser could quote the record.
        serde_json::from_slice(&record).map_err(|_| records::invalid_record(&table, "malformed JSON"))
    }

    pub(super) fn write(&self, tx: &mut Tx, contract: &str, id: &str) {
        tx.put(&shares_table(contract), id.to_owned(), to_js_text(&json!(self)));
    }
}

/// Returns the private table of the results of a contract.
fn shares_table(contract: &str) -> String {
    format!("results-{contract}")
}

/// Returns the purpose of an encrypted share, without which it cannot be decrypted.
fn purpose(contract: &str, id: &str) -> Vec<u8> {
    [b"cgs result share", &*records::composite_key(contract, id)].concat()
}

impl SplitKey {
    /// Splits a key among the reviewers.
    ///
    /// # Errors
    /// 403 `ReviewerMissing` if one of them is no member any more.
    pub(super) fn new(
        tx: &mut Tx,
        context: &AttestedContext,
        terms: &ResultTerms,
        (contract, id): (&str, &str),
        key: &Zeroizing<[u8; 32]>,
    ) -> Result<Self> {
        let failed = |why: &dyn std::fmt::Display| ApiError::internal(format!("failed to split the key: {why}"));
        let seed = context.random("shares of the key of a result");
        let split = shares::split(&seed, terms.needed(), terms.reviewers.len());
        let (secret, shares) = split.map_err(|why| failed(&why))?;
        let aes = AesKey::from_bytes(**key).map_err(|why| failed(&why))?;
        let wrapped = secret.wrap(&aes).map_err(|why| failed(&why))?;
        let mut reviewers = BTreeMap::new();
        for (member, share) in terms.reviewers.iter().zip(&shares) {
            let certificate = tx.get(MEMBERS_CERTS, member.as_bytes()).map(|pem| records::lossy(&pem));
            let certificate = certificate.ok_or_else(|| reviewer_missing(contract, member))?;
            let share = share.to_bytes();
            let may_read = terms.needs == 1 || terms.looks_early(&Principal::member(member));
            let secret = if may_read {
                [&share[..], &key[..]].concat()
            } else {
                share.to_vec()
            };
            let public = Certificate::from_pem(&certificate).and_then(|certificate| certificate.public_key());
            let sealed = public.and_then(|key| hpke::seal(&key, &purpose(contract, id), &Zeroizing::new(secret)));
            let sealed = STANDARD.encode(sealed.map_err(|why| failed(&why))?);
            reviewers.insert(
                member.clone(),
                EncryptedShare {
                    digest: hex::encode(sha256(&share)),
                    sealed,
                },
            );
        }
        Ok(Self {
            wrapped: STANDARD.encode(wrapped),
            reviewers,
            submitted: BTreeMap::new(),
        })
    }

    /// Returns the encrypted share of a reviewer.
    pub(super) fn sealed(&self, member: &str) -> Option<&str> {
        self.reviewers.get(member).map(|share| share.sealed.as_str())
    }

    /// Keeps the share of a reviewer who approves.
    ///
    /// # Errors
    /// 400 `ShareInvalid` if it is not the share of this reviewer.
    pub(super) fn submit(&mut self, member: &str, share: &str) -> Result {
        self.check(member, share)?;
        self.submitted.insert(member.to_owned(), share.to_owned());
        Ok(())
    }

    fn check(&self, member: &str, share: &str) -> Result {
        let bytes = Zeroizing::new(STANDARD.decode(share).unwrap_or_default());
        let known = self.reviewers.get(member).map(|share| share.digest.as_str());
        if bytes.len() == SHARE_LEN && known == Some(hex::encode(sha256(&bytes)).as_str()) {
            return Ok(());
        }
        let message = "share does not match this reviewer's share. The clean room may have announced the result \
             again, so fetch the current share.";
        Err(ApiError::bad_request("ShareInvalid", message))
    }

    /// Restores the key from the submitted shares, and that of a reviewer whose approval is the only missing one.
    ///
    /// # Errors
    /// 400 `ShareInvalid`; 500 if the shares do not open the key.
    pub(super) fn restore(&self, own: Option<(&str, &str)>) -> Result<Zeroizing<Vec<u8>>> {
        let failed = |why: &dyn std::fmt::Display| ApiError::internal(format!("failed to reconstruct the key: {why}"));
        let mut shares = self.submitted.clone();
        if let Some((member, share)) = own {
            self.check(member, share)?;
            shares.insert(member.to_owned(), share.to_owned());
        }
        let parse = |share: &String| {
            let bytes = Zeroizing::new(STANDARD.decode(share).map_err(|why| failed(&why))?);
            Share::from_bytes(&bytes).map_err(|why| failed(&why))
        };
        let shares = shares.values().map(parse).collect::<Result<Vec<_>, _>>()?;
        let wrapped = STANDARD.decode(&self.wrapped).map_err(|why| failed(&why))?;
        let key = shares::combine(&shares)
            .and_then(|secret| secret.unwrap(&wrapped))
            .map_err(|why| failed(&why))?;
        Ok(Zeroizing::new(key.as_bytes().to_vec()))
    }
}

// Descriptions.

/// Description of a result by its clean room, as JSON text. It is private: the ledger has a commitment to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Description(pub(super) String);

impl Description {
    /// Reads `{name, digest, size, summary, location?}`, and adds the ids of contract and result.
    ///
    /// # Errors
    /// 400 `InvalidInput` that names the field.
    pub(super) fn read(data: &Value, contract: &str, id: &str) -> Result<Self> {
        let data = data.as_object().ok_or_else(|| invalid("data must be a JSON object."))?;
        let known = ["name", "digest", "size", "summary", "location"];
        if let Some(unknown) = data.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(invalid(format!(
                "data contains the unknown field {unknown:?}. Allowed fields: {}.",
                known.join(", ")
            )));
        }
        let mut all = Map::new();
        all.insert("contractId".into(), contract.into());
        all.insert("resultId".into(), id.into());
        for (name, longest) in TEXTS {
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
        let digest = data.text("digest").unwrap_or_default();
        if digest.len() != 64 || !digest.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(invalid(
                "digest must be the file's SHA-256 hash, written as 64 lowercase hexadecimal digits.",
            ));
        }
        all.insert("digest".into(), digest.into());
        let size = data.number("size").filter(|size| *size <= MAX_SIZE);
        let size = size.ok_or_else(|| invalid("size must be an integer that gives the file size in bytes."))?;
        all.insert("size".into(), size.into());
        Ok(Self(to_js_text(&all.into())))
    }

    /// Returns HMAC-SHA-256 of the text.
    pub(super) fn commitment(&self, salt: &[u8; 32]) -> Digest {
        hmac_sha256(salt, self.0.as_bytes())
    }

    /// Returns the name of the result.
    pub(super) fn name(text: &str) -> Option<String> {
        let description: Value = serde_json::from_str(text).ok()?;
        description.text("name").map(str::to_owned)
    }
}
