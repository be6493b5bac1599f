//! Auditing of result steps: checks that the service was allowed to take a step, given the state before the step's
//! transaction.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{Result, Table};
use kv::Tx;
use protocol::{ResultTerms, api::ResultState};
use serde_json::Value;

use super::{order, retention::require_consent_to_open, review::DecisionSubject};
use crate::{
    authorisation::Principal,
    option_status::{self, EXECUTION},
    records::{JsonFields, MEMBERS, MemberRecord},
    result_record::{Action, Decision, ResultRecord, Verdict},
    signed_message, terms,
};

/// Checks a [`crate::RESULT_STEPS`] record, and the [`crate::RESULTS`] record written in the same transaction, against
/// the previous state. For an approval or rejection, this includes verifying the reviewer's signature. Returns a
/// description of the first inconsistency.
pub fn inconsistency(tx: &mut Tx, contract: &str, step: &Value, written: Option<&[u8]>) -> Result<Option<String>> {
    let (time, clock) = terms::recorded_time(step);
    if time != Some(terms::time(tx, contract, clock)?) {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    let text = |name: &str| step.text(name).unwrap_or_default();
    let id = text("resultId");
    let before = ResultRecord::find(tx, contract, id)?;
    let has_consent = match before.as_ref().filter(|_| text("step") == Action::Opened.name()) {
        Some(result) => match require_consent_to_open(tx, contract, result, clock) {
            Err(why) if why.status == 500 => return Err(why),
            checked => checked.is_ok(),
        },
        None => option_status::has_consent(tx, contract, EXECUTION, clock)?,
    };
    if !has_consent {
        return Ok(Some("execution of the contract did not have consent".into()));
    }
    let Some(agreed) = terms::read_terms(tx, contract)?.results else {
        return Ok(Some("the contract's terms do not cover results".into()));
    };
    let by = step.get("by").and_then(|by| Principal::from_record(by, "id", "idType"));
    let after = match written.map(|written| Table::<ResultRecord>::new("results").parse(written)).transpose() {
        Ok(after) => after,
        Err(why) => return Ok(Some(why.message)),
    };
    let fault = match (Action::from_name(text("step")), by) {
        (Some(Action::Announced), None) => {
            let requester = order::requester_of(tx, contract, id, &agreed)?;
            audit_announcement(before.as_ref(), after.as_ref(), requester.as_deref())
        }
        (Some(Action::Reviewed | Action::Opened), Some(by)) => {
            audit_read(&agreed, &by, before.as_ref(), after.as_ref(), text("step") == Action::Opened.name())
        }
        (Some(Action::Approved | Action::Rejected), Some(by)) => {
            audit_decision(tx, &agreed, (contract, id), (text("step"), &by), (before.clone(), after.as_ref()))?
        }
        _ => Some(format!("{step} is not a valid step for a result")),
    };
    let now = after.or(before);
    let is_same = now.is_some_and(|now| now.state.to_string() == text("state") && now.commitment == text("commitment"));
    Ok(fault.or_else(|| (!is_same).then(|| "the record's state or commitment does not match the result".into())))
}

fn audit_announcement(
    before: Option<&ResultRecord>,
    after: Option<&ResultRecord>,
    requester: Option<&str>,
) -> Option<String> {
    if after.is_some_and(|after| after.requester.as_deref() != requester) {
        return Some("the result does not record its requester as its last reader".into());
    }
    if before.is_some_and(|before| !before.decisions.is_empty()) {
        return Some("a result was announced again after a reviewer had decided on it".into());
    }
    let is_new = after.is_some_and(|after| after.decisions.is_empty() && after.state == ResultState::Pending);
    (!is_new).then(|| "a new result already has decisions or has no record".into())
}

/// Audits a read of a result. `opened` is `true` if the result key was released, and `false` if only a reviewer's share
/// was.
fn audit_read(
    terms: &ResultTerms,
    by: &Principal,
    before: Option<&ResultRecord>,
    after: Option<&ResultRecord>,
    opened: bool,
) -> Option<String> {
    let Some(before) = before.filter(|_| after.is_none()) else {
        return Some("the result does not exist or was changed by a reader".into());
    };
    let may = match before.state {
        ResultState::Rejected => false,
        ResultState::Pending if opened => before.awaits_only(terms, by),
        ResultState::Pending => terms.is_reviewer(by),
        ResultState::Approved => opened && (terms.is_reviewer(by) || terms.recipients.contains(by)),
    };
    (!may)
        .then(|| format!("{} {} was not allowed to read the result, which was {}", by.kind.name(), by.id, before.state))
}

fn audit_decision(
    tx: &mut Tx,
    terms: &ResultTerms,
    (contract, id): (&str, &str),
    (action, by): (&str, &Principal),
    (before, after): (Option<ResultRecord>, Option<&ResultRecord>),
) -> Result<Option<String>> {
    let (Some(mut expected), Some(after)) = (before, after) else {
        return Ok(Some("a decision refers to an unknown result or was not recorded".into()));
    };
    let Some(decision) = after.decisions.last().filter(|latest| by.is_member(&latest.member_id)) else {
        return Ok(Some(format!("the decision of {} is missing", by.id)));
    };
    let info = MEMBERS.get(tx, &by.id)?;
    let is_active = info.is_some_and(|info| MemberRecord::new(&info).is_active());
    if !terms.is_reviewer(by) || !is_active || expected.state != ResultState::Pending {
        return Ok(Some(format!("member {} was not allowed to decide on the result", by.id)));
    }
    let verdict = if action == Action::Approved.name() { Verdict::Approve } else { Verdict::Reject };
    let certificate = signed_message::member_certificate(tx, &by.id);
    let message = STANDARD.decode(&decision.request).unwrap_or_default();
    let subject = DecisionSubject { contract, id, commitment: &expected.commitment };
    if let Err(why) = subject.verify(&message, verdict, &by.id, &certificate) {
        return Ok(Some(format!("the decision attributed to member {} is forged: it {why}", by.id)));
    }
    expected.decide(Decision { decision: verdict, ..decision.clone() }, terms);
    Ok((expected != *after).then(|| "the result contains changes that this decision does not explain".into()))
}
