//! Audits acknowledgements and member key changes.
//!
//! An acknowledgement is a member's signature over a Merkle root that the service has already signed. In a key change,
//! a member replaces its certificate or keys with its own signed request.

use std::collections::VecDeque;

use bytes::Bytes;
use governance::{
    envelope::MessageType,
    member_keys::{self, KeyChange, MEMBER_KEYS},
    state_digests,
};
use kv::WriteSet;
use ledger::{entry::Entry, tables};
use protocol::api::SigningRole;

use crate::{
    compare::{Difference, differences, key_text},
    decision::{self, ReplayBase},
    narrative::{Members, signed_at},
    records::{json, json_or_null, single_record, single_write, text, writes_to},
    report::{Fact, Kind},
    request::RecordedRequest,
    timeline::Description,
};

/// Maximum number of signed roots to remember. Members acknowledge the latest root or a recent root.
const MAX_ROOTS: usize = 1 << 16;

/// Recently signed Merkle roots (hex), each with the seqno of the last transaction that it covers.
#[derive(Debug, Default)]
pub(crate) struct SignedRoots(VecDeque<(String, u64)>);

impl SignedRoots {
    pub(crate) fn push(&mut self, root: String, last: u64) {
        if self.0.len() == MAX_ROOTS {
            self.0.pop_front();
        }
        self.0.push_back((root, last));
    }

    pub(crate) fn find(&self, root: &str) -> Option<u64> {
        self.0.iter().rev().find(|(known, _)| known == root).map(|(_, last)| *last)
    }
}

/// A member's acknowledgement of the service state, as recorded in the ledger.
pub(crate) struct Acknowledgement {
    pub(crate) request: RecordedRequest,
    /// The acknowledged Merkle root, hex-encoded.
    pub(crate) root: String,
    /// Seqno of the last transaction that the acknowledged root covers, or `None` if the service never signed that
    /// root.
    pub(crate) up_to: Option<u64>,
}

impl Acknowledgement {
    pub(crate) fn describe(&self, entry: &Entry<'_>, members: &Members) -> Description {
        let who = members.display_name(&self.request.member);
        let activated = entry.public.get(tables::MEMBERS_INFO, self.request.member.as_bytes()).is_some();
        let title = if activated {
            format!("{who} acknowledged the service state and became an active member.")
        } else {
            format!("{who} acknowledged the service state.")
        };
        let mut description = Description::new(Kind::Acknowledgement, title);
        description.facts = vec![Fact::new("Signed Merkle root", self.root.clone())];
        description.facts.extend(signed_at(&self.request));
        description
    }
}

/// Audits a transaction that writes to the acknowledgements table. Returns the acknowledgement, if any, and the
/// discrepancies found.
pub(crate) fn check(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    roots: &SignedRoots,
) -> (Option<Acknowledgement>, Vec<Difference>) {
    let Some((member, value)) = single_write(entry, tables::MEMBERS_ACKS) else {
        let found = Difference::new(tables::MEMBERS_ACKS, "a single member's record", "other writes");
        return (None, vec![found]);
    };
    let before = json_or_null(base.record(tables::MEMBERS_ACKS, member));
    let after = json(value);
    let [signed, root] = ["cose_sign1_req", "state_digest"].map(|name| text(&after, name).to_owned());
    let place = format!("state digest of member {}", key_text(member));
    let up_to = roots.find(&root);
    let unknown_root =
        up_to.is_none().then(|| Difference::new(place, "a Merkle root previously signed by the service", root.clone()));
    if signed == text(&before, "cose_sign1_req") {
        return (
            None,
            unknown_root.into_iter().chain(differences(&digest_request_writes(member, value), &entry.public)).collect(),
        );
    }
    match RecordedRequest::read(member, &signed) {
        Err(difference) => (None, vec![difference]),
        Ok(request) => {
            let found = unknown_root.into_iter().chain(replay_acknowledgement(base, entry, &request)).collect();
            (Some(Acknowledgement { request, root, up_to }), found)
        }
    }
}

/// Returns whether a transaction that is not a governance decision changes a member's keys.
pub(crate) fn is_key_change(entry: &Entry<'_>) -> bool {
    writes_to(entry, MEMBER_KEYS)
}

/// Describes a member's key change, and checks that the member signed it and that the writes follow from the signed
/// request.
///
/// # Errors
/// Fails if the transaction contains no readable request.
pub(crate) fn describe(base: ReplayBase<'_>, entry: &Entry<'_>, members: &Members) -> Result<Description, Difference> {
    let one = single_record::<KeyChange>(entry, MEMBER_KEYS);
    let (member, record) =
        one.ok_or_else(|| Difference::new(MEMBER_KEYS, "a single member's signed key change", "other writes"))?;
    let request = RecordedRequest::read(member, &record.request)?;
    let who = members.display_name(&request.member);
    let title = match request.kind {
        MessageType::SpareKey => format!("{who} registered a spare key."),
        _ => format!("{who} replaced its certificate."),
    };
    let mut description = Description::new(Kind::KeyChange, title);
    let key = match record.signed_by {
        SigningRole::Certificate => "the key of its previous certificate",
        SigningRole::Spare => "its spare key",
    };
    description.fact("Signed with", key);
    description.fact("Certificate", record.certificate);
    if writes_to(entry, tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS) {
        description.fact("Recovery", "new recovery key; shares were reissued to all holders");
    }
    description.facts.extend(signed_at(&request));
    description.differences =
        decision::replay_request(base, entry, &request, |tx, signed, context| match request.kind {
            MessageType::Certificate => member_keys::renew(tx, signed, &request.member, context).map(drop),
            _ => member_keys::set_spare_key(tx, signed, &request.member).map(drop),
        });
    description.confirm_if_consistent("The request is signed by both the member and the new key.");
    Ok(description)
}

/// Returns the writes expected when a member asks the service for a state digest to acknowledge: a single write to that
/// member's entry in the acknowledgements table.
fn digest_request_writes(member: &Bytes, value: &Bytes) -> WriteSet {
    let mut writes = WriteSet::default();
    writes.set(tables::MEMBERS_ACKS, member.clone(), Some(value.clone()));
    writes
}

/// Replays an acknowledgement and returns any differences from the recorded transaction.
fn replay_acknowledgement(base: ReplayBase<'_>, entry: &Entry<'_>, request: &RecordedRequest) -> Vec<Difference> {
    if request.kind != MessageType::Ack {
        return vec![Difference::new("signed request", "an acknowledgement", request.kind.as_str())];
    }
    decision::replay_request(base, entry, request, |tx, signed, context| {
        state_digests::acknowledge(tx, signed, &request.member, context)
    })
}

#[cfg(test)]
mod tests;
