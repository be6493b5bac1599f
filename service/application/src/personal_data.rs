//! Erasable personal data in invitations and identities, such as names and email addresses.
//!
//! Signed proposals and public tables stay in the ledger permanently, so they contain a salted digest in place of each
//! personal value. Any constitution can store the digest like an ordinary string. The values are sent alongside the
//! signed request ([`PersonalData`]), checked against the digests, and stored in a private table. Callers that read
//! invitations and identities receive the values. [`forget_unused`] deletes them.
//!
//! **Invariant:** a value is in the state only while an Open proposal, an invitation or an identity contains its
//! digest.
//!
//! **Invariant:** decisions depend only on the digests, so they can be recomputed from the public tables.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::hmac_sha256;
use handler::{ApiError, Caller, Input, List, Output, Result};
use kv::{State, Tx, lossy};
use protocol::{action_names, actions_in, api::DigestOpening, codes};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    proposals,
    records::{
        self, ACCEPTANCES, FINALIZED, IDENTITIES, INVITATIONS, JsonFields, OPEN_PROPOSALS, PROPOSAL_BODIES, PROPOSALS,
        USER_IDENTITIES, invalid, invitation_claims,
    },
};

/// Private table that maps a digest to `{salt, value}`.
const PEOPLE: &str = "people";

/// Records are padded to a multiple of this many bytes, because the ledger reveals the length of private data.
const PADDING_BLOCK_BYTES: usize = 256;

/// The prefix of a personal data digest, which is followed by 64 hex digits.
const DIGEST_PREFIX: &str = "hmac-sha256:";

const DIGEST_LENGTH: usize = DIGEST_PREFIX.len() + 64;

/// Maximum number of digests in a proposal.
pub const MAX_VALUES: usize = 1000;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SaltedValue {
    /// 32 bytes, hex-encoded.
    salt: String,
    value: String,
}

impl SaltedValue {
    /// Looks up the stored value and salt for a digest.
    fn find(tx: &mut Tx, digest: &str) -> Result<Option<Self>> {
        let Some(record) = tx.get(PEOPLE, digest) else {
            return Ok(None);
        };
        // Discard the parser's error message, which could quote personal data from the record.
        serde_json::from_slice(&record).map(Some).map_err(|_| records::invalid_record(PEOPLE, "malformed JSON"))
    }

    fn put(&self, tx: &mut Tx, digest: &str) {
        let mut record = json!(self).to_string();
        record.extend(std::iter::repeat_n(' ', record.len().next_multiple_of(PADDING_BLOCK_BYTES) - record.len()));
        tx.put(PEOPLE, digest.to_owned(), record);
    }

    /// Returns whether `digest` is the digest of this value in `field`.
    fn matches_digest(&self, field: &Field<'_>, digest: &str) -> bool {
        let salt = hex::decode(&self.salt).ok().filter(|salt| salt.len() == 32);
        salt.is_some_and(|salt| field.digest(&salt, &self.value) == digest)
    }
}

/// Returns a field's content with each digest replaced by its personal value. Deleted values are omitted.
pub(crate) fn reveal(tx: &mut Tx, field: &Field<'_>, content: Value) -> Result<Option<Value>> {
    let mut reveal = |value: Value| match value.as_str().filter(|text| is_digest(text)) {
        None => Ok(Some(value)),
        Some(digest) => {
            let opening = SaltedValue::find(tx, digest)?.filter(|opening| opening.matches_digest(field, digest));
            Ok(opening.map(|opening| opening.value.into()))
        }
    };
    let Value::Array(items) = content else {
        return reveal(content);
    };
    let mut values = Vec::new();
    for item in items {
        // Remove duplicates, because an invitation can contain the same personal value twice, under digests with
        // different salts.
        values.extend(reveal(item)?.filter(|value| !values.contains(value)));
    }
    Ok(Some(values.into()))
}

/// `GET /gov/members/proposals/{proposalId}/personal-data`: returns the personal value and salt behind each digest in a
/// proposal. Deleted values are omitted.
///
/// # Errors
/// 404 `ProposalNotFound`.
pub fn get_proposal_personal_data(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output<List<DigestOpening>>> {
    let id = input.param("proposalId");
    let unknown = || ApiError::not_found(codes::PROPOSAL_NOT_FOUND, format!("Could not find proposal {id}."));
    let proposal = PROPOSAL_BODIES.get(tx, id)?.ok_or_else(unknown)?;
    let mut values = BTreeMap::new();
    for (_, digest) in personal_fields(&proposal) {
        if let Some(SaltedValue { salt, value }) = SaltedValue::find(tx, digest)? {
            let digest = digest.to_owned();
            values.insert(digest.clone(), DigestOpening { digest, salt, value });
        }
    }
    Output::from_body(&List { value: values.into_values().collect() })
}

// Digests that stand in for personal values.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PersonalRecord {
    Invitation,
    Identity,
}

/// Identifies the field that holds a personal value. It is included in the digest, so that a digest cannot be reused in
/// another field or record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Field<'a> {
    pub(crate) kind: PersonalRecord,
    /// ID of the invitation or identity.
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
}

impl Field<'_> {
    /// Computes a personal value's digest: the HMAC-SHA-256, keyed with the salt, of the compact JSON
    /// `["invitation" or "identity", id, name, value]`.
    fn digest(&self, salt: &[u8], value: &str) -> String {
        let kind = match self.kind {
            PersonalRecord::Invitation => "invitation",
            PersonalRecord::Identity => "identity",
        };
        let message = json!([kind, self.id, self.name, value]).to_string();
        format!("{DIGEST_PREFIX}{}", hex::encode(hmac_sha256(salt, message.as_bytes())))
    }
}

/// Returns whether a record contains any personal data digests.
pub(crate) fn has_digest(record: &[u8]) -> bool {
    find_digests(record).next().is_some()
}

fn is_digest(text: &str) -> bool {
    text.strip_prefix(DIGEST_PREFIX).is_some_and(|digits| crypto::is_lower_hex(digits, 64))
}

/// Finds the personal data digests in UTF-8 text, regardless of its format.
fn find_digests(text: &[u8]) -> impl Iterator<Item = &str> {
    let text = std::str::from_utf8(text).unwrap_or_default();
    text.match_indices(DIGEST_PREFIX)
        .filter_map(|(at, _)| text.get(at..at + DIGEST_LENGTH))
        .filter(|digest| is_digest(digest))
}

/// Returns the digests in the personal fields of a proposal.
fn personal_fields(proposal: &Value) -> Vec<(Field<'_>, &str)> {
    let mut found = Vec::new();
    for action in actions_in(proposal) {
        let (kind, id, fields) = match action.name {
            action_names::SET_USER_INVITATION_BY_JWT_CLAIMS => (PersonalRecord::Invitation, "invitationId", "claims"),
            action_names::SET_USER_IDENTITY => (PersonalRecord::Identity, "id", "data"),
            _ => continue,
        };
        let Some(id) = action.text(id) else { continue };
        let fields = action.arguments.get(fields).and_then(Value::as_object);
        for (name, content) in fields.into_iter().flatten() {
            let values = strict_input::json::as_list(content);
            let digests = values.iter().filter_map(Value::as_str).filter(|text| is_digest(text));
            found.extend(digests.map(|digest| (Field { kind, id, name }, digest)));
        }
    }
    found
}

// Deleting unused values.

/// Returns the sequence number of the last transaction that may have made a personal value unnecessary, or `None` if no
/// values are stored. Invitations and identities change only when a proposal is decided, which either removes an open
/// proposal or accepts a new one.
pub fn last_change(state: &State) -> Option<u64> {
    let changed = [PROPOSALS, OPEN_PROPOSALS].map(|table| state.changed(table).seqno);
    changed.into_iter().max().filter(|_| !state.is_empty(PEOPLE))
}

/// Returns whether [`forget_unused`] would delete any value.
pub fn has_unused(state: State) -> Result<bool> {
    let mut tx = Tx::new(state);
    forget_unused(&mut tx)?;
    Ok(!tx.is_read_only())
}

/// Deletes the personal values that are no longer needed. These come from removed invitations and identities, replaced
/// claims and data, proposals that were not accepted, and invitations whose user was removed. Writes nothing if there
/// is nothing to delete.
pub fn forget_unused(tx: &mut Tx) -> Result<Output> {
    let stored = tx.entries(PEOPLE);
    if !stored.is_empty() {
        let used = digests_in_use(tx)?;
        for (digest, _) in stored {
            if !used.contains(&lossy(&digest)) {
                tx.remove(PEOPLE, digest);
            }
        }
    }
    Ok(Output::empty())
}

fn digests_in_use(tx: &mut Tx) -> Result<BTreeSet<String>> {
    let mut used = BTreeSet::new();
    let mut add = |text: &[u8]| used.extend(find_digests(text).map(str::to_owned));
    proposals::open_texts(tx)?.iter().for_each(|text| add(text));
    let mut users = BTreeSet::new();
    let mut answered = BTreeSet::new();
    for (id, record) in tx.entries(USER_IDENTITIES) {
        add(&record);
        let record = IDENTITIES.parse(&record)?;
        answered.extend(record.text("invitationId").map(str::to_owned));
        users.insert(lossy(&id));
    }
    for id in tx.text_keys(INVITATIONS.name) {
        let accepted = ACCEPTANCES.get(tx, &id)?;
        let accepted_by = accepted.as_ref().and_then(|accepted| accepted.pointer("/userInfo/userId")?.as_str());
        let has_user = answered.contains(&id) || accepted_by.is_some_and(|user| users.contains(user));
        // If the user who accepted an invitation has been removed, the invitation remains only to record that it was
        // finalised. Its personal values then no longer count as in use.
        if has_user || !tx.has(FINALIZED, &id) {
            tx.entries(&invitation_claims(&id).name).iter().for_each(|(_, values)| add(values));
        }
    }
    Ok(used)
}

// Personal values submitted with a proposal.

/// Personal values submitted alongside a signed proposal.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
// Prints only the number of values, to avoid exposing personal data.
#[debug("PersonalData({})", self.values.len())]
pub struct PersonalData {
    /// The values and their salts, keyed by digest.
    values: BTreeMap<String, SaltedValue>,
}

impl PersonalData {
    /// Parses a request body of the form `{proposal, personalData: [{digest, salt, value}]}`, and returns the signed
    /// message and the personal values.
    ///
    /// # Errors
    /// 401 `InvalidAuthenticationInfo` if the signed proposal is missing; 400 `InvalidInput`.
    pub fn read(input: &Input) -> Result<(Vec<u8>, Self)> {
        let body = records::read_body(input)?;
        let Some(message) = body.text("proposal") else {
            let message =
                "proposal is missing. It must contain the signed proposal as a base64-encoded COSE_Sign1 message.";
            return Err(ApiError::new(401, codes::INVALID_AUTHENTICATION_INFO, message));
        };
        let message =
            STANDARD.decode(message).map_err(|why| invalid(format!("proposal is not valid base64: {why}.")))?;
        let mut values = BTreeMap::new();
        let sent = match body.get("personalData") {
            None => &[][..],
            Some(Value::Array(sent)) => sent,
            Some(_) => return Err(invalid("personalData must be an array.")),
        };
        for (at, value) in sent.iter().enumerate() {
            let text = |name: &str| {
                let text = value.text(name).map(str::to_owned);
                text.ok_or_else(|| invalid(format!("personalData[{at}].{name} must be a string.")))
            };
            let digest = text("digest")?;
            let opening = SaltedValue { salt: text("salt")?, value: text("value")? };
            let (length, max) = (opening.value.len(), DigestOpening::MAX_VALUE_BYTES);
            if length > max {
                let message = format!("personalData[{at}].value is {length} bytes long, but the limit is {max} bytes.");
                return Err(invalid(message));
            }
            if values.insert(digest, opening).is_some() {
                return Err(invalid(format!("personalData[{at}].digest duplicates the digest of an earlier entry.")));
            }
        }
        Ok((message, Self { values }))
    }

    /// Stores the personal values after [`check_proposal`] has validated them.
    pub fn store(&self, tx: &mut Tx) {
        self.values.iter().for_each(|(digest, opening)| opening.put(tx, digest));
    }
}

/// Checks that every digest in a new proposal's personal fields has a value, either sent with the proposal or already
/// stored for the same field of the same record. Without the value, no user could accept the invitation. `payload` is
/// the proposal's raw text.
///
/// Audits do not repeat this check, because it reads a private table.
///
/// # Errors
/// 400 `PersonalDataMissing`, `PersonalDataMismatch` or `InvalidInput`.
pub fn check_proposal(tx: &mut Tx, payload: &[u8], proposal: &Value, sent: &PersonalData) -> Result {
    let literal: BTreeSet<&str> = find_digests(payload).collect();
    let fields = personal_fields(proposal);
    if fields.len() > MAX_VALUES {
        let message = format!("The proposal contains {} digests, but the limit is {MAX_VALUES}.", fields.len());
        return Err(invalid(message));
    }
    let mut unused: BTreeSet<&str> = sent.values.keys().map(String::as_str).collect();
    for (field, digest) in fields {
        unused.remove(digest);
        let id = field.id;
        let name = field.name;
        if name == "tenantId" {
            let message =
                format!("data.tenantId of {id:?} cannot be a digest because it is compared with token claims.");
            return Err(invalid(message));
        }
        // The digest must appear in the proposal without JSON escapes. The cleanup of unused personal values scans the
        // raw text for digests, and would otherwise miss this one and delete its value.
        if !literal.contains(digest) {
            return Err(invalid(format!("The digest in {name} of {id:?} must not contain escape sequences.")));
        }
        let opening = match sent.values.get(digest) {
            Some(opening) => Some(opening.clone()),
            None => SaltedValue::find(tx, digest)?,
        };
        let refuse = |code, why: &str| Err(ApiError::bad_request(code, format!("{name} of {id:?}: {why}")));
        match opening {
            None => {
                return refuse(
                    codes::PERSONAL_DATA_MISSING,
                    "the proposal contains a digest, but the request does not include its value.",
                );
            }
            Some(opening) if !opening.matches_digest(&field, digest) => {
                return refuse(
                    codes::PERSONAL_DATA_MISMATCH,
                    "the digest does not match the value for this field and ID.",
                );
            }
            Some(_) => {}
        }
    }
    match unused.first() {
        None => Ok(()),
        Some(digest) => Err(invalid(format!(
            "personalData contains a value for digest {digest:?}, which does not appear in the proposal."
        ))),
    }
}

#[cfg(test)]
mod tests;
