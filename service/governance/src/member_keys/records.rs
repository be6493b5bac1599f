//! Member key records, which track who owns each certificate and which spare key can sign.

use bytes::Bytes;
use crypto::Certificate;
use kv::{Tx, lossy};
use ledger::tables;
pub use protocol::tables::MEMBER_KEYS;
use protocol::{
    action_names, actions_in,
    api::{NextSpareKey, SigningRole},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    Result, signed_times,
    stored::{self, Table},
    wait_counters,
};

/// Table that maps certificate fingerprints to member IDs (as JSON strings), for members that have renewed their
/// certificates. Replaced certificates stay in the table so that they cannot be reused.
pub const MEMBER_CERTIFICATES: &str = "public:cgs.member_certificates";

pub(super) const CERTIFICATE_OWNERS: Table<String> = Table::plain(MEMBER_CERTIFICATES);
const KEY_CHANGES: Table<KeyChange> = Table::sorted(MEMBER_KEYS);

/// Name of the feature that a constitution declares if it looks members up by their current certificates.
pub const RENEWED_MEMBERS: &str = "renewedMembers";

/// Waiting period, in days, before a new spare key replaces a lost spare key.
pub const SPARE_KEY_WAIT_DAYS: i64 = 30;

pub(super) const DAY: i64 = 86_400;

/// A member's latest key change, as stored in [`MEMBER_KEYS`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyChange {
    /// The number of key changes that the member has made, including this one.
    pub change: u64,
    /// Fingerprint of the member's certificate after this change.
    pub certificate: String,
    /// The pending successor, if the spare key has been declared lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_spare_key: Option<NextSpareKey>,
    /// The spare public key, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spare_key: Option<String>,
    pub signed_by: SigningRole,
    /// The signed request, as a base64-encoded COSE_Sign1 message.
    pub request: String,
}

/// Returns the ID of the member whose current certificate has this fingerprint. `get` reads a record by table and key.
pub fn member_for_fingerprint(
    fingerprint: &str,
    mut get: impl FnMut(&'static str, &[u8]) -> Option<Bytes>,
) -> Option<String> {
    let Some(owner) = get(MEMBER_CERTIFICATES, fingerprint.as_bytes()) else {
        return get(tables::MEMBERS_CERTS, fingerprint.as_bytes()).map(|_| fingerprint.to_owned());
    };
    // The fingerprint is either a member's ID or the fingerprint of a renewed certificate. A later vote may have
    // assigned the certificate to a different member, so check which of the two members currently has it.
    let owner = CERTIFICATE_OWNERS.parse(&owner).ok();
    let candidates = [Some(fingerprint.to_owned()), owner].into_iter().flatten();
    candidates.into_iter().find(|member| {
        let certificate = get(tables::MEMBERS_CERTS, member.as_bytes());
        certificate.is_some_and(|pem| fingerprint_of(&lossy(&pem)).as_deref() == Some(fingerprint))
    })
}

/// Resolves a member ID or the fingerprint of a renewed certificate to the member ID, returning `name` unchanged if it
/// matches no member. Clients that are unaware of renewals use their certificate's fingerprint as their ID.
pub fn resolve_member_id(tx: &mut Tx, name: &str) -> String {
    if !stored::is_id(name) || tx.has(tables::MEMBERS_CERTS, name) {
        return name.to_owned();
    }
    CERTIFICATE_OWNERS.get(tx, name).ok().flatten().unwrap_or_else(|| name.to_owned())
}

/// Returns the member that replaced the certificate with this fingerprint, provided that it is still a member.
pub fn replaced_by(tx: &mut Tx, fingerprint: &str) -> Result<Option<String>> {
    let owner = CERTIFICATE_OWNERS.get(tx, fingerprint)?;
    let owner = owner.filter(|owner| tx.has(tables::MEMBERS_INFO, owner));
    Ok(owner.filter(|_| member_for_fingerprint(fingerprint, |table, key| tx.get(table, key)).is_none()))
}

/// Returns whether a proposal contains a `set_member` action for a member that has renewed its certificate. Only a
/// constitution with the [`RENEWED_MEMBERS`] feature recognises the member by its current certificate. Other
/// constitutions would add a duplicate member.
pub fn sets_renewed_member(tx: &mut Tx, proposal: &Value) -> bool {
    let set = actions_in(proposal).filter(|action| action.name == action_names::SET_MEMBER);
    let mut certificates = set.filter_map(|action| fingerprint_of(action.text("cert")?));
    certificates.any(|fingerprint| resolve_member_id(tx, &fingerprint) != fingerprint)
}

/// Returns a member's current spare key, in PEM.
pub(crate) fn spare_key(tx: &mut Tx, member_id: &str) -> Result<Option<String>> {
    spare_keys(tx, member_id).map(|keys| keys.present)
}

/// Returns a member's current spare key, in PEM, unless its records are invalid.
pub fn find_spare_key(tx: &mut Tx, member_id: &str) -> Option<String> {
    spare_key(tx, member_id).ok()?
}

/// Returns whether any member has a pending replacement for a lost spare key. While a replacement is pending, the
/// service must track the latest signing time in members' requests.
pub(crate) fn has_pending_spare_key(tx: &mut Tx) -> Result<bool> {
    for (_, record) in KEY_CHANGES.iter(tx) {
        if record?.next_spare_key.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

#[derive(Default)]
pub(super) struct SpareKeys {
    /// The spare key that can currently sign, in PEM.
    pub(super) present: Option<String>,
    /// The pending successor, if the current spare key has been declared lost.
    pub(super) next: Option<NextSpareKey>,
}

/// Reads a member's current spare key and its pending successor. Both are void if a vote has set the member's
/// certificate since the member's last key change.
pub(super) fn spare_keys(tx: &mut Tx, member_id: &str) -> Result<SpareKeys> {
    let Some(last) = last_change(tx, member_id)? else {
        return Ok(SpareKeys::default());
    };
    let named = KEY_CHANGES.written(tx, member_id);
    let voted = tx.written(tables::MEMBERS_CERTS, member_id);
    if named.map(|written| written.seqno) < voted.map(|written| written.seqno) {
        return Ok(SpareKeys::default());
    }
    match last.next_spare_key {
        Some(next) if has_wait_elapsed(tx, member_id, &next)? => {
            Ok(SpareKeys { present: Some(next.spare_key), next: None })
        }
        next => Ok(SpareKeys { present: last.spare_key, next }),
    }
}

/// Returns whether the waiting period for a lost spare key's successor has elapsed.
fn has_wait_elapsed(tx: &mut Tx, member_id: &str, next: &NextSpareKey) -> Result<bool> {
    Ok(match wait_counters::since(tx, member_id)? {
        Some(ran) => ran >= SPARE_KEY_WAIT_DAYS * DAY,
        None => signed_times::latest(tx)? >= next.from,
    })
}

/// Returns the length of the waiting period for a member's pending spare key, in seconds, or `None` if no replacement
/// is pending.
pub(crate) fn successor_wait_seconds(tx: &mut Tx, member_id: &str) -> Result<Option<i64>> {
    let next = last_change(tx, member_id)?.and_then(|last| last.next_spare_key);
    Ok(next.map(|_| SPARE_KEY_WAIT_DAYS * DAY))
}

pub(super) fn last_change(tx: &mut Tx, member_id: &str) -> Result<Option<KeyChange>> {
    KEY_CHANGES.get(tx, member_id)
}

pub(super) fn put(tx: &mut Tx, member_id: &str, record: &KeyChange) {
    KEY_CHANGES.put(tx, member_id, record);
}

pub(super) fn fingerprint_of(pem: &str) -> Option<String> {
    Certificate::from_pem(pem).ok().map(|certificate| certificate.id())
}
