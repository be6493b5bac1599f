//! Records of the members' keys: whose a certificate is, and which spare key can sign.

use bytes::Bytes;
use crypto::Certificate;
use kv::Tx;
use ledger::tables;
use protocol::actions_in;
pub use protocol::tables::MEMBER_KEYS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    Result, signed_times,
    stored::{self, sorted_text},
    wait_counters,
};

/// Table of the certificates of members who have renewed theirs: fingerprint to member id, a JSON string. It has the earlier
/// ones too, so that none is used again.
pub const MEMBER_CERTIFICATES: &str = "public:cgs.member_certificates";

/// Name of the feature of a constitution that finds members by their present certificates.
pub const RENEWED_MEMBERS: &str = "renewedMembers";

/// Days after which a spare key takes the place of a lost one.
pub const SPARE_WAITS_DAYS: i64 = 30;

pub(super) const DAY: i64 = 86_400;

/// The key that signed a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub enum SigningRole {
    /// The member's signing key.
    Certificate,
    /// The spare key.
    Spare,
}

/// A record of [`MEMBER_KEYS`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyChange {
    /// The number of changes of this member, this one included.
    pub change: u64,
    /// Fingerprint of the member's certificate since this change.
    pub certificate: String,
    /// The successor of the spare key, which is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_spare_key: Option<NextSpareKey>,
    /// The spare key, PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spare_key: Option<String>,
    /// The key that signed the change.
    pub signed_by: SigningRole,
    /// The signed request, a COSE_Sign1 message in base64.
    pub request: String,
}

/// A spare key that replaces a lost spare key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct NextSpareKey {
    /// When the key takes effect if the service keeps running, in Unix seconds.
    pub from: i64,
    /// The PEM-encoded public key.
    pub spare_key: String,
}

/// Returns the member who authenticates with the certificate of this fingerprint. `get` reads a record.
pub fn member_with(fingerprint: &str, mut get: impl FnMut(&'static str, &[u8]) -> Option<Bytes>) -> Option<String> {
    let Some(owner) = get(MEMBER_CERTIFICATES, fingerprint.as_bytes()) else {
        return get(tables::MEMBERS_CERTS, fingerprint.as_bytes()).map(|_| fingerprint.to_owned());
    };
    // The members may have voted the certificate in as that of another member since.
    let owner: Option<String> = serde_json::from_slice(&owner).ok();
    let candidates = [Some(fingerprint.to_owned()), owner].into_iter().flatten();
    candidates.into_iter().find(|member| {
        let certificate = get(tables::MEMBERS_CERTS, member.as_bytes());
        certificate.is_some_and(|pem| fingerprint_of(&stored::lossy(&pem)).as_deref() == Some(fingerprint))
    })
}

/// Returns the member that a request names by its id, or by the fingerprint of a later certificate; the text itself if there is
/// none. Clients that do not know of renewals take the fingerprint of their certificate for their id.
pub fn named(tx: &mut Tx, name: &str) -> String {
    if !stored::is_id(name) || tx.has(tables::MEMBERS_CERTS, name.as_bytes()) {
        return name.to_owned();
    }
    let owner = tx.get(MEMBER_CERTIFICATES, name.as_bytes());
    owner
        .and_then(|owner| serde_json::from_slice(&owner).ok())
        .unwrap_or_else(|| name.to_owned())
}

/// Returns the member who has replaced the certificate of this fingerprint, if it is a member still.
///
/// # Errors
/// [`GovernanceError::Stored`](crate::GovernanceError::Stored)
pub fn replaced_by(tx: &mut Tx, fingerprint: &str) -> Result<Option<String>> {
    let owner: Option<String> = stored::json(tx, MEMBER_CERTIFICATES, fingerprint.as_bytes())?;
    let owner = owner.filter(|owner| tx.has(tables::MEMBERS_INFO, owner.as_bytes()));
    Ok(owner.filter(|_| member_with(fingerprint, |table, key| tx.get(table, key)).is_none()))
}

/// Returns whether a proposal sets a member who has renewed its certificate. Only a constitution with the feature
/// [`RENEWED_MEMBERS`] finds the member by its present certificate; others would add a second one.
#[must_use]
pub fn sets_renewed_member(tx: &mut Tx, proposal: &Value) -> bool {
    let set = actions_in(proposal).filter(|action| action.name == "set_member");
    let mut certificates = set.filter_map(|action| fingerprint_of(action.text("cert")?));
    certificates.any(|fingerprint| named(tx, &fingerprint) != fingerprint)
}

/// Returns the spare key (PEM) of a member.
pub(crate) fn spare_key(tx: &mut Tx, member_id: &str) -> Result<Option<String>> {
    spare_keys(tx, member_id).map(|keys| keys.present)
}

/// Returns whether a spare key is to take the place of a lost one, for which the service keeps the latest signed time.
pub(crate) fn awaits_date(tx: &mut Tx) -> Result<bool> {
    for (_, record) in tx.entries(MEMBER_KEYS) {
        if stored::parse::<KeyChange>(MEMBER_KEYS, &record)?
            .next_spare_key
            .is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The spare keys of a member.
#[derive(Default)]
pub(super) struct SpareKeys {
    /// The one that can sign, PEM.
    pub(super) present: Option<String>,
    /// Its successor, if it is lost.
    pub(super) next: Option<NextSpareKey>,
}

/// Reads the spare keys of a member. A vote that sets the member again voids them.
pub(super) fn spare_keys(tx: &mut Tx, member_id: &str) -> Result<SpareKeys> {
    let Some(last) = last_change(tx, member_id)? else {
        return Ok(SpareKeys::default());
    };
    let named = tx.written(MEMBER_KEYS, member_id.as_bytes());
    let voted = tx.written(tables::MEMBERS_CERTS, member_id.as_bytes());
    if named.map(|written| written.seqno) < voted.map(|written| written.seqno) {
        return Ok(SpareKeys::default());
    }
    match last.next_spare_key {
        Some(next) if has_taken_place(tx, member_id, &next)? => Ok(SpareKeys {
            present: Some(next.spare_key),
            next: None,
        }),
        next => Ok(SpareKeys {
            present: last.spare_key,
            next,
        }),
    }
}

/// Returns whether the successor of a lost spare key has waited for long enough.
fn has_taken_place(tx: &mut Tx, member_id: &str, next: &NextSpareKey) -> Result<bool> {
    Ok(match wait_counters::since(tx, member_id)? {
        Some(ran) => ran >= SPARE_WAITS_DAYS * DAY,
        None => signed_times::latest(tx)? >= next.from,
    })
}

/// Returns how long the successor of a member's spare key waits, in seconds; `None` if there is none.
pub(crate) fn successor_waits(tx: &mut Tx, member_id: &str) -> Result<Option<i64>> {
    let next = last_change(tx, member_id)?.and_then(|last| last.next_spare_key);
    Ok(next.map(|_| SPARE_WAITS_DAYS * DAY))
}

pub(super) fn last_change(tx: &mut Tx, member_id: &str) -> Result<Option<KeyChange>> {
    stored::json(tx, MEMBER_KEYS, member_id.as_bytes())
}

pub(super) fn put(tx: &mut Tx, member_id: &str, record: &KeyChange) {
    tx.put(MEMBER_KEYS, member_id.to_owned(), sorted_text(&json!(record)));
}

fn fingerprint_of(pem: &str) -> Option<String> {
    Certificate::from_pem(pem).ok().map(|certificate| certificate.id())
}
