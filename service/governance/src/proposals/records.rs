//! Proposal records and the index of open proposals.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use bytes::Bytes;
use handler::{ApiError, Result};
use kv::{Tx, UNIT_KEY, lossy};
use ledger::tables;
use parking_lot::Mutex;
use protocol::{
    actions_in,
    api::{ProposalState, ScriptFailure},
    codes,
};
use sandbox::TableWrite;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    GovernanceError, OPEN_PROPOSALS,
    stored::{self, Table},
};

pub(super) const STATES: Table<ProposalInfo> = Table::plain(tables::PROPOSALS_INFO);

/// A proposal's record in `proposals_info`. The fields are in the same order as in CCF.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposalInfo {
    /// Ballot scripts, by member ID.
    #[serde(default)]
    pub ballots: BTreeMap<String, String>,
    /// The error from `apply`, if the proposal's state is Failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ScriptFailure>,
    /// Votes by member ID. Set once the proposal is resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<BTreeMap<String, bool>>,
    /// Ballots that exceeded a resource limit, by member ID. They count as failed and are not run again (D41). CCF has
    /// no such field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limited_ballots: BTreeMap<String, ScriptFailure>,
    pub proposer_id: String,
    pub state: ProposalState,
    /// Ballot failures by member ID. Set once the proposal is resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vote_failures: Option<BTreeMap<String, ScriptFailure>>,
}

impl ProposalInfo {
    /// Reads the record of a proposal that must exist.
    ///
    /// # Errors
    /// Returns 404 `ProposalNotFound` if there is no record, or 500 if the record is corrupt.
    pub(super) fn existing(tx: &mut Tx, proposal_id: &str) -> Result<Self> {
        Self::read(tx, proposal_id)?.ok_or_else(|| not_found(proposal_id))
    }

    /// Checks that the proposal is open. `what` completes the error message "only open proposals …".
    pub(super) fn check_open(&self, proposal_id: &str, what: &str) -> Result {
        if self.state == ProposalState::Open {
            return Ok(());
        }
        let message = format!(
            "Proposal {proposal_id} is currently in state {} - only open proposals {what}",
            self.state.lowercase_name()
        );
        Err(ApiError::bad_request(codes::PROPOSAL_NOT_OPEN, message))
    }

    pub(super) fn open(proposer_id: &str) -> Self {
        Self {
            ballots: BTreeMap::new(),
            failure: None,
            final_votes: None,
            limited_ballots: BTreeMap::new(),
            proposer_id: proposer_id.into(),
            state: ProposalState::Open,
            vote_failures: None,
        }
    }

    /// Reads a proposal's record, if there is one.
    pub fn read(tx: &mut Tx, proposal_id: &str) -> Result<Option<Self>, GovernanceError> {
        STATES.get(tx, proposal_id)
    }

    /// Writes the record if it has changed, and updates the index of open proposals.
    pub(super) fn put(&self, tx: &mut Tx, proposal_id: &str) {
        let text = STATES.serialise(self);
        if tx.get(tables::PROPOSALS_INFO, proposal_id).is_none_or(|stored| *stored != *text.as_bytes()) {
            tx.put(tables::PROPOSALS_INFO, proposal_id.as_bytes().to_vec(), text);
        }
        update_index(tx, proposal_id.as_bytes(), Some(self.state));
    }
}

// The index of open proposals, and members' quotas for open proposals.
//
// Resolved proposals are retained (D5), so without an index a scan for open proposals would grow without bound. Every
// write to a proposal record updates the index, either through `ProposalInfo::put` or, for writes made by `apply`,
// through `reindex`. Readers still check the state in the record itself.

/// Maximum number of open proposals per member.
pub(super) const MAX_OPEN: usize = 100;

/// Maximum total size of a member's open proposals, in bytes. This is twice the maximum request size.
pub(super) const MAX_OPEN_BYTES: usize = 2 << 20;

/// Maximum total JSON-encoded size of a member's ballots on open proposals, in bytes. Setting a new constitution drops
/// all open proposals, so a single script must be able to rewrite all their records.
const MAX_BALLOT_BYTES: usize = 1 << 20;

/// Adds a proposal to the index if it is open, and removes it otherwise. Writes only if the index changes.
fn update_index(tx: &mut Tx, proposal_id: &[u8], state: Option<ProposalState>) {
    let is_open = state == Some(ProposalState::Open);
    if tx.has(OPEN_PROPOSALS, proposal_id) == is_open {
        return;
    }
    match is_open {
        true => tx.put(OPEN_PROPOSALS, proposal_id.to_vec(), UNIT_KEY.to_vec()),
        false => tx.remove(OPEN_PROPOSALS, proposal_id.to_vec()),
    }
}

pub(super) fn ids(tx: &mut Tx) -> Result<Vec<String>, GovernanceError> {
    let mut ids = Vec::new();
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        if ProposalHead::read_if_open(tx, &id)?.is_some() {
            ids.push(lossy(&id));
        }
    }
    Ok(ids)
}

/// Returns the IDs of all open proposals in creation order. A membership change can make any of them decidable (D20).
pub fn open_ids(tx: &mut Tx) -> Result<Vec<String>, GovernanceError> {
    let mut ids = ids(tx)?;
    ids.sort_by_cached_key(|id| tx.written(tables::PROPOSALS, id).map(|written| written.seqno));
    Ok(ids)
}

/// Returns the IDs of the open proposals that contain an action about `subject`, which has the form `ACTION/FIELD/ID`.
pub(crate) fn open_ids_for_subject(tx: &mut Tx, subject: &str) -> Result<Vec<String>, GovernanceError> {
    let mut parts = subject.splitn(3, '/');
    let (Some(name), Some(field), Some(id)) = (parts.next(), parts.next(), parts.next()) else {
        return Ok(Vec::new());
    };
    let open = tx.entries(OPEN_PROPOSALS);
    let mut known = SUBJECT_CACHE.lock();
    known.make_room(open.len());
    let mut found = Vec::new();
    for (proposal, _) in open {
        let Some(text) = tx.get(tables::PROPOSALS, &proposal) else {
            continue;
        };
        // The cache compares only hashes of proposal subjects, which can collide, so confirm a match by parsing the
        // proposal.
        if known.may_be_about(&proposal, &text, (name, field, id))
            && subjects(&Table::new(tables::PROPOSALS).parse(&text)?).any(|own| own == (name, field, id))
            && ProposalHead::read_if_open(tx, &proposal)?.is_some()
        {
            found.push(lossy(&proposal));
        }
    }
    Ok(found)
}

/// What an action is about, as (action name, argument field, the field's string value).
type Subject<'a> = (&'a str, &'a str, &'a str);

/// Returns one subject for each string argument of each action in a proposal.
fn subjects(proposal: &Value) -> impl Iterator<Item = Subject<'_>> {
    actions_in(proposal).flat_map(|action| {
        let fields = action.arguments.as_object().into_iter().flatten();
        fields.filter_map(move |(field, value)| Some((action.name, field.as_str(), value.as_str()?)))
    })
}

/// Caches the subjects of proposals. Every decision about a contract searches all open proposals for that contract, and
/// their combined size can be many megabytes, so each proposal is parsed only once.
static SUBJECT_CACHE: Mutex<SubjectCache> = Mutex::new(SubjectCache(BTreeMap::new()));

/// Maps each proposal ID to the proposal's text and the sorted hashes of its subjects.
struct SubjectCache(BTreeMap<Bytes, (Bytes, Vec<u64>)>);

impl SubjectCache {
    /// Returns `false` if the proposal definitely has no action about `subject`. A `true` result can be a hash
    /// collision.
    fn may_be_about(&mut self, proposal: &Bytes, text: &Bytes, subject: Subject<'_>) -> bool {
        let hash = hash_of(subject);
        if let Some((parsed, hashes)) = self.0.get_mut(proposal)
            && stored::is_same(parsed, text)
        {
            // Replace the cached proposal text with the caller's identical buffer, so that the next comparison can
            // succeed by pointer equality.
            parsed.clone_from(text);
            return hashes.binary_search(&hash).is_ok();
        }
        // Only older versions of cgs accepted proposals that cannot be parsed. Treat such a proposal as having no
        // subjects.
        let parsed: Value = serde_json::from_slice(text).unwrap_or_default();
        let mut hashes: Vec<u64> = subjects(&parsed).map(hash_of).collect();
        hashes.sort_unstable();
        let is_found = hashes.binary_search(&hash).is_ok();
        self.0.insert(proposal.clone(), (text.clone(), hashes));
        is_found
    }

    /// Clears the subject cache once it holds many more proposals than the number that are currently `open`.
    fn make_room(&mut self, open: usize) {
        if self.0.len() > 2 * open + MAX_OPEN {
            self.0.clear();
        }
    }
}

fn hash_of(subject: Subject<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    subject.hash(&mut hasher);
    hasher.finish()
}

/// Checks that a new proposal of `text` bytes fits within the member's quota. Some scripts read all open proposals and
/// are subject to a read limit, so without a quota one member could block all decisions.
///
/// # Errors
/// Returns 400 `TooManyOpenProposals` if the quota is exceeded, or 500 if a record is corrupt.
pub(super) fn check_quota(tx: &mut Tx, member_id: &str, text: usize) -> Result {
    let mut count = 1;
    let mut bytes = text;
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        if ProposalHead::read_if_open(tx, &id)?.is_some_and(|head| head.proposer_id == member_id) {
            count += 1;
            bytes += tx.get(tables::PROPOSALS, &id).map_or(0, |text| text.len());
        }
    }
    if count <= MAX_OPEN && bytes <= MAX_OPEN_BYTES {
        return Ok(());
    }
    let message = format!(
        "Member m[{member_id}] would have {count} open proposals totalling {bytes} bytes, but the limit is \
         {MAX_OPEN} proposals and {MAX_OPEN_BYTES} bytes. Withdraw some proposals or wait until they are decided."
    );
    Err(ApiError::bad_request(codes::TOO_MANY_OPEN_PROPOSALS, message))
}

/// Checks that a new ballot, whose JSON encoding is `bytes` long, fits within the member's quota.
///
/// # Errors
/// Returns 400 `TooManyOpenProposals` if the quota is exceeded, or 500 if a record is corrupt.
pub(super) fn check_ballot_quota(tx: &mut Tx, member_id: &str, bytes: usize) -> Result {
    let earlier = open_proposals_involving(tx, member_id)?
        .into_iter()
        .filter_map(|info| info.ballots.get(member_id).map(|ballot| json_size(ballot)));
    let bytes = bytes + earlier.sum::<usize>();
    if bytes <= MAX_BALLOT_BYTES {
        return Ok(());
    }
    let message = format!(
        "The ballots that member m[{member_id}] has submitted on open proposals would total {bytes} bytes, but the \
         limit is {MAX_BALLOT_BYTES} bytes. Submit a shorter ballot or wait until some proposals are decided."
    );
    Err(ApiError::bad_request(codes::TOO_MANY_OPEN_PROPOSALS, message))
}

/// Returns the JSON-encoded length of a string, without the quotes. Escaping can expand one byte to six.
fn json_size(text: &str) -> usize {
    Value::from(text).to_string().len().saturating_sub(2)
}

/// Returns the records of the open proposals in which a member is the proposer or a voter.
fn open_proposals_involving(tx: &mut Tx, member_id: &str) -> Result<Vec<ProposalInfo>, GovernanceError> {
    // To save work, parse only the records that could contain the member ID, either literally or escaped.
    let may_name = |text: &str| text.contains(member_id) || text.contains("\\u");
    let mut found = Vec::new();
    for (id, _) in tx.entries(OPEN_PROPOSALS) {
        let Some(record) = tx.get(tables::PROPOSALS_INFO, &id) else {
            continue;
        };
        if std::str::from_utf8(&record).is_ok_and(|text| !may_name(text)) {
            continue;
        }
        let info = STATES.parse(&record)?;
        if info.state == ProposalState::Open {
            found.push(info);
        }
    }
    Ok(found)
}

/// Returns the keys of the proposal records that a script wrote or removed.
pub(super) fn written_by(writes: &[TableWrite]) -> Vec<Vec<u8>> {
    writes.iter().filter(|write| write.table == tables::PROPOSALS_INFO).map(|write| write.key.clone()).collect()
}

/// Updates the index of open proposals after a script has written the records in `ids`.
pub(super) fn reindex(tx: &mut Tx, ids: &[Vec<u8>]) -> Result<(), GovernanceError> {
    for id in ids {
        let info = STATES.get(tx, id)?;
        update_index(tx, id, info.map(|info| info.state));
    }
    Ok(())
}

/// The fields of a stored [`ProposalInfo`] whose size does not depend on the ballots.
#[derive(Deserialize)]
#[serde(rename = "Head")]
struct ProposalHead {
    proposer_id: String,
    state: ProposalState,
}

impl ProposalHead {
    /// Reads a proposal's proposer and state, returning `None` unless the proposal is open.
    fn read_if_open(tx: &mut Tx, proposal_id: &[u8]) -> Result<Option<Self>, GovernanceError> {
        let head = Table::<Self>::new(STATES.name).get(tx, proposal_id)?;
        Ok(head.filter(|head| head.state == ProposalState::Open))
    }
}

pub(super) fn not_found(proposal_id: &str) -> ApiError {
    ApiError::not_found(codes::PROPOSAL_NOT_FOUND, format!("Could not find proposal {proposal_id}."))
}
