//! Previews the effect of an open proposal by running it on the current state without committing.

use base64::prelude::*;
use bytes::Bytes;
use handler::{ApiError, Output, Result};
use kv::{Tx, UNIT_KEY};
use ledger::tables;
use protocol::{
    add_some,
    api::{MemberStatus, ProposalState, ScriptFailure},
    codes,
};
use sandbox::Effect;
use serde_json::{Map, Value, json};

use super::{
    ProposalInfo,
    resolve::{self, BallotResults, UndecidedProposal},
};
use crate::{
    ServiceContext, members,
    scripts::Scripts,
    stored::{self, json_response},
};

/// Maximum number of outstanding voters for which the preview works out whose votes are needed. Each voter costs one
/// call to `resolve`.
const MAX_EVALUATED_VOTERS: usize = 16;

/// The member requesting a preview, and the time of the request.
#[derive(Debug, Clone, Copy)]
pub struct Viewer<'a> {
    /// ID of the member that requests the preview. The queue of scripts waiting to run attributes the preview's scripts
    /// to this member.
    pub member_id: &'a str,
    /// The time that `Date` returns in scripts, in Unix seconds.
    pub now: i64,
}

struct Prediction {
    /// The proposal's state if every member that has not yet voted votes yes.
    would_be: ProposalState,
    /// Members whose votes are needed to accept the proposal, or `None` if there are too many outstanding voters to
    /// check.
    waiting_for: Option<Vec<String>>,
    /// The votes cast so far.
    cast: BallotResults,
}

/// The predicted result of running the constitution's `apply`.
#[derive(Default)]
struct Changes {
    writes: Vec<Value>,
    effects: Vec<String>,
    failure: Option<ScriptFailure>,
}

/// Handles `GET /gov/members/proposals/{proposalId}/effect`, which is not part of CCF. Runs the ballots, `resolve` and
/// `apply` for an open proposal as if all the required votes were yes, and returns the resulting writes. The
/// transaction must not be committed. The response remains valid for as long as the transaction's read set does.
///
/// `context` must contain dummy secrets and an issuer that does not use the service key, so that a preview cannot
/// create recovery shares or certificates without a vote. The response omits internal tables.
///
/// # Errors
/// - 400 `InvalidResourceName` or `ProposalNotOpen`.
/// - 404 `ProposalNotFound`.
/// - 500 if the constitution cannot resolve the proposal.
/// - 503 if no script host is available.
pub fn preview(
    tx: &mut Tx,
    proposal_id: &str,
    viewer: Viewer<'_>,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<Output> {
    stored::check("proposal", proposal_id)?;
    let info = ProposalInfo::existing(tx, proposal_id)?;
    info.check_open(proposal_id, "can be previewed")?;
    let request = (viewer.member_id, viewer.now);
    let mut proposal = UndecidedProposal::read(tx, proposal_id, info, request, scripts, context)?;
    let prediction = predict(tx, &mut proposal, viewer.now)?;
    accept(&mut proposal.info, &prediction);
    proposal.info.put(tx, proposal_id);
    let changes = apply(tx, &mut proposal, context)?;
    Ok(json_response(&describe(proposal_id, prediction, changes)).untyped())
}

/// Applies a proposal as if every member that has not voted yet had voted yes. The transaction must not be committed,
/// and `context` has the same requirements as for [`preview`].
///
/// # Errors
/// - 400 `ProposalRejected` or `ProposalFailed` if the proposal would not take effect.
/// - The errors of [`preview`], except that an accepted proposal is not an error.
pub fn assume_accepted(
    tx: &mut Tx,
    proposal_id: &str,
    viewer: Viewer<'_>,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result {
    let failed = |failure: ScriptFailure| ApiError::bad_request(codes::PROPOSAL_FAILED, failure.reason);
    let rejected = || {
        let message = "The constitution would reject the proposal, even if all remaining members voted for it.";
        ApiError::bad_request(codes::PROPOSAL_REJECTED, message)
    };
    stored::check("proposal", proposal_id)?;
    let info = ProposalInfo::existing(tx, proposal_id)?;
    match (info.state, &info.failure) {
        (ProposalState::Accepted, _) => return Ok(()),
        (ProposalState::Rejected, _) => return Err(rejected()),
        (ProposalState::Failed, Some(failure)) => return Err(failed(failure.clone())),
        _ => info.check_open(proposal_id, "can be accepted")?,
    }
    let request = (viewer.member_id, viewer.now);
    let mut proposal = UndecidedProposal::read(tx, proposal_id, info, request, scripts, context)?;
    let missing = missing_voters(tx, &proposal.info)?;
    let cast = proposal.count_votes(tx, None)?;
    let would_be = proposal.resolve(tx, &cast.with_yes(&missing), viewer.now)?.state;
    if would_be == ProposalState::Rejected {
        return Err(rejected());
    }
    let prediction = Prediction { would_be, waiting_for: Some(missing), cast };
    accept(&mut proposal.info, &prediction);
    proposal.info.put(tx, proposal_id);
    let before = tx.writes().clone();
    let changes = apply(tx, &mut proposal, context)?;
    proposal.record_votes(tx, &before);
    changes.failure.map_or(Ok(()), |failure| Err(failed(failure)))
}

fn predict(tx: &mut Tx, proposal: &mut UndecidedProposal<'_, '_>, now: i64) -> Result<Prediction> {
    let mut cast = proposal.count_votes(tx, None)?;
    let mut missing = missing_voters(tx, &proposal.info)?;
    missing.extend(cast.suspend(tx, &proposal.id)?);
    let mut decide = |yes: &[&String]| {
        let votes = cast.with_yes(yes.iter().copied());
        proposal.resolve(tx, &votes, now).map(|resolved| resolved.state)
    };
    let all: Vec<&String> = missing.iter().collect();
    let would_be = decide(&all)?;
    let waiting_for = if would_be != ProposalState::Accepted {
        Some(missing)
    } else if missing.len() > MAX_EVALUATED_VOTERS {
        None
    } else {
        let mut needed = Vec::new();
        for member in &missing {
            let others: Vec<&String> = missing.iter().filter(|other| *other != member).collect();
            if decide(&others)? != ProposalState::Accepted {
                needed.push(member.clone());
            }
        }
        Some(needed)
    };
    Ok(Prediction { would_be, waiting_for, cast })
}

/// Returns the active members who have not voted.
fn missing_voters(tx: &mut Tx, info: &ProposalInfo) -> Result<Vec<String>> {
    let active = members::all(tx)?.into_iter().filter(|(_, member)| member.status == MemberStatus::Active);
    Ok(active.map(|(id, _)| id).filter(|id| !info.ballots.contains_key(id)).collect())
}

/// Marks the proposal record as accepted with the predicted votes, which is how `apply` would see it.
fn accept(info: &mut ProposalInfo, prediction: &Prediction) {
    let votes = prediction.cast.with_yes(prediction.waiting_for.iter().flatten());
    info.state = ProposalState::Accepted;
    info.final_votes = Some(votes.votes);
    info.vote_failures = Some(votes.failures);
}

fn apply(tx: &mut Tx, proposal: &mut UndecidedProposal<'_, '_>, context: &ServiceContext<'_>) -> Result<Changes> {
    let applied = proposal.run_apply(tx).and_then(|outcome| {
        let effects = outcome.effects.iter().map(effect_name).collect();
        resolve::carry_out(tx, outcome, &proposal.info, context)?;
        Ok(effects)
    });
    Ok(match applied {
        Ok(effects) => Changes { writes: writes(tx, proposal), effects, failure: None },
        Err(fault) => Changes { failure: Some(fault.into_failure("the constitution")?), ..Changes::default() },
    })
}

fn describe(proposal_id: &str, prediction: Prediction, changes: Changes) -> Value {
    let failed = changes.failure.is_some() && prediction.would_be == ProposalState::Accepted;
    let mut shown = Map::new();
    shown.insert("effects".into(), changes.effects.into());
    shown.extend(changes.failure.map(|failure| ("failure".to_owned(), json!(failure))));
    shown.insert("proposalId".into(), proposal_id.into());
    shown.insert("proposalState".into(), json!(ProposalState::Open));
    shown.insert("voteFailures".into(), json!(prediction.cast.failures));
    shown.insert("votes".into(), json!(prediction.cast.votes));
    add_some(&mut shown, "waitingFor", prediction.waiting_for);
    shown.insert("wouldBe".into(), json!(if failed { ProposalState::Failed } else { prediction.would_be }));
    shown.insert("writes".into(), changes.writes.into());
    Value::Object(shown)
}

// JSON representation of writes and effects in a proposal preview.

/// Prefixes of the tables omitted from a preview. They hold the service's internal records, including recovery shares
/// and wrapped secrets.
const HIDDEN_TABLE_PREFIXES: [&str; 2] = ["public:ccf.internal.", "public:cgs."];

/// How a record's values are represented in a preview.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Format {
    /// JSON. Used only if reserialising the value yields exactly the stored bytes.
    Json,
    Text,
    Base64,
}

/// Returns the records that the proposal would change, excluding the proposal's own record. Each entry has the table,
/// the key (omitted for single-record tables), the values before and after (omitted if absent), and the format of those
/// values.
fn writes(tx: &Tx, proposal: &UndecidedProposal<'_, '_>) -> Vec<Value> {
    let own = |table: &str, key: &Bytes| table == tables::PROPOSALS_INFO && **key == *proposal.id.as_bytes();
    let mut shown = Vec::new();
    for (table, writes) in tx.writes().maps().filter(|(table, _)| is_shown(table)) {
        for (key, after) in writes.iter().filter(|(key, _)| !own(table, key)) {
            let before = tx.base().get(table, key).map(|versioned| &versioned.value);
            if before != after.as_ref() {
                shown.push(record(table, key, before, after.as_ref()));
            }
        }
    }
    shown
}

fn is_shown(table: &str) -> bool {
    kv::is_public(table) && !HIDDEN_TABLE_PREFIXES.iter().any(|prefix| table.starts_with(prefix))
}

fn record(table: &str, key: &Bytes, before: Option<&Bytes>, after: Option<&Bytes>) -> Value {
    let format = [before, after].into_iter().flatten().map(|value| Format::detect(value)).max().unwrap_or(Format::Json);
    let mut record = Map::new();
    record.extend(after.map(|value| ("after".to_owned(), format.show(value))));
    record.extend(before.map(|value| ("before".to_owned(), format.show(value))));
    let name = match format {
        Format::Json => "json",
        Format::Text => "text",
        Format::Base64 => "base64",
    };
    record.insert("format".into(), name.into());
    record.extend((**key != UNIT_KEY).then(|| ("key".to_owned(), name_of(key))));
    record.insert("table".into(), table.into());
    Value::Object(record)
}

fn name_of(key: &Bytes) -> Value {
    match std::str::from_utf8(key) {
        Ok(text) => text.into(),
        Err(_) => Value::Object(Map::from_iter([("base64".to_owned(), BASE64_STANDARD.encode(key).into())])),
    }
}

impl Format {
    fn detect(value: &[u8]) -> Self {
        let json = serde_json::from_slice::<Value>(value).ok();
        // Show a value as JSON only if reserialising it yields exactly the stored bytes, because parsing would hide
        // duplicate fields and differences in notation.
        if json.is_some_and(|json| *json.to_string().as_bytes() == *value) {
            Self::Json
        } else if std::str::from_utf8(value).is_ok() {
            Self::Text
        } else {
            Self::Base64
        }
    }

    fn show(self, value: &[u8]) -> Value {
        match self {
            Self::Json => serde_json::from_slice(value).unwrap_or_default(),
            Self::Text => String::from_utf8_lossy(value).into(),
            Self::Base64 => BASE64_STANDARD.encode(value).into(),
        }
    }
}

/// Returns the name of an effect, for example `rekeyLedger`.
fn effect_name(effect: &Effect) -> String {
    let value = serde_json::to_value(effect).unwrap_or_default();
    let name = value.as_str().or_else(|| value.as_object()?.keys().next().map(String::as_str)).unwrap_or("unknown");
    let mut letters = name.chars();
    letters.next().map(|first| first.to_lowercase().chain(letters).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests;
