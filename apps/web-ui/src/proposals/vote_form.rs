//! The form for voting on a proposal, and the checks made before a vote is signed.

use client::{MAX_REASON_CHARS, Member, sealed_commitment};
use protocol::JsonFields as _;
use serde::Deserialize;
use serde_json::Value;

use super::details::ProposalDetails;
use crate::{context::PageContext, form};

#[derive(Debug)]
pub(crate) struct VoteForm {
    /// Digest of the proposal's signed actions.
    pub(crate) seen: String,
    /// Digest of the state against which the proposal's effect was computed.
    pub(crate) basis: String,
    /// The name of the proposal's subject, used in the button labels.
    pub(crate) subject: String,
    /// The consequence of approving, or the reason why approval is not possible.
    pub(crate) approve: Result<String, String>,
    /// The consequence of rejecting.
    pub(crate) reject: &'static str,
    pub(crate) reason: Option<String>,
}

/// The input and error from a failed vote submission, used to refill the form.
#[derive(Debug, Default)]
pub(crate) struct VoteDraft {
    pub(crate) reason: String,
    pub(crate) error: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct VoteSubmission {
    pub(super) vote: Vote,
    #[serde(default)]
    pub(super) reason: String,
    pub(super) seen: String,
    #[serde(default)]
    basis: String,
    /// Digest of the risks that the voter accepts, if any.
    #[serde(default)]
    pub(super) accept: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Vote {
    Yes,
    No,
}

impl VoteForm {
    /// Creates the voting form. Returns `None` if the member has already voted or its vote is not needed.
    pub(crate) fn new(
        details: &ProposalDetails,
        visit: &PageContext,
        member: &Member,
        draft: &VoteDraft,
    ) -> Option<Self> {
        if !details.awaits(member) {
            return None;
        }
        let approve = match details.missing_voters() {
            Some(missing) if missing == [member.id.clone()] => {
                "Everyone else has signed, so the proposal takes effect immediately. You cannot undo your signature."
            }
            Some(_) => "The proposal takes effect once everyone has signed. You cannot undo your signature.",
            None => {
                "This service's custom rules determine whose signatures are required. You cannot undo your signature."
            }
        };
        let reject = match (visit.has_shipped_rules, workflows::ends_with_rejection(&details.actions)) {
            (false, _) => "This service's custom rules determine what happens next. You cannot undo your signature.",
            (true, true) => "This ends the vote for everyone.",
            (true, false) => "This prevents the proposal from being accepted. You cannot undo your signature.",
        };
        Some(Self {
            seen: form::seen(&details.signed_content()),
            basis: form::seen(&details.basis()),
            subject: subject(details),
            approve: details.personal_data_error().map_or_else(|| Ok(approve.to_owned()), Err),
            reject,
            reason: (!has_sealed_text(details)).then(|| draft.reason.clone()),
        })
    }
}

/// Returns the name of the single contract or document that a proposal concerns, or `this proposal`.
fn subject(details: &ProposalDetails) -> String {
    let mut texts = details.actions.iter().filter_map(|action| {
        let name = match action.name.as_str() {
            "set_contract" => "contractId",
            "set_member_document" => "documentId",
            _ => return None,
        };
        action.args.as_ref()?.text(name)
    });
    let first = texts.next().filter(|_| texts.next().is_none());
    first.unwrap_or("this proposal").to_owned()
}

/// Returns whether a proposal contains sealed text. If so, votes must not give a reason, because reasons are public.
fn has_sealed_text(details: &ProposalDetails) -> bool {
    let data = |action: &client::Action| action.args.as_ref()?.get("contract")?.get("data").cloned();
    details.actions.iter().filter_map(data).any(|data: Value| sealed_commitment(&data).is_some())
}

/// Returns the reason, if any, why a submitted vote cannot be signed.
pub(super) fn validation_error(details: &ProposalDetails, given: &VoteSubmission, reason: &str) -> Option<String> {
    let length = reason.chars().count();
    if length > MAX_REASON_CHARS {
        return Some(format!("The reason is {length} characters long, but the limit is {MAX_REASON_CHARS}."));
    }
    if !reason.is_empty() && has_sealed_text(details) {
        return Some("The text is sealed, but a reason would be visible to everyone. Leave the reason blank.".into());
    }
    if given.vote == Vote::No {
        return None;
    }
    if given.basis != form::seen(&details.basis()) {
        return Some(
            "Another decision has changed the effect of this proposal. Review it again before you sign.".into(),
        );
    }
    details.personal_data_error()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::proposals::details::tests::details;

    fn contract(data: Value) -> ProposalDetails {
        let contract = json!([{"name": "set_contract", "args": {"contractId": "trial", "contract": {"data": data}}}]);
        details(&contract, &json!({}), &[])
    }

    #[test]
    fn approval_requires_unchanged_effect() {
        let details = contract(json!("text"));
        let given = |vote, basis: &str| VoteSubmission {
            vote,
            reason: String::new(),
            seen: String::new(),
            basis: basis.into(),
            accept: String::new(),
        };
        let basis = form::seen(&details.basis());
        assert_eq!(validation_error(&details, &given(Vote::Yes, &basis), ""), None);
        assert!(validation_error(&details, &given(Vote::Yes, "other"), "").unwrap().contains("Review it again"));
        // A vote against the proposal is accepted even if the proposal's effect has changed since the page was shown.
        assert_eq!(validation_error(&details, &given(Vote::No, "other"), ""), None);
        let long = "ü".repeat(MAX_REASON_CHARS + 1);
        assert!(validation_error(&details, &given(Vote::No, ""), &long).unwrap().contains("1001 characters"));
    }

    #[test]
    fn vote_on_sealed_text_cannot_give_reason() {
        let details = contract(json!({"sealed": "ab".repeat(32)}));
        let given = VoteSubmission {
            vote: Vote::No,
            reason: String::new(),
            seen: String::new(),
            basis: String::new(),
            accept: String::new(),
        };
        assert!(
            validation_error(&details, &given, "since § 3 …").is_some()
                && validation_error(&details, &given, "").is_none()
        );
    }

    #[test]
    fn button_labels_name_single_contract() {
        assert_eq!(subject(&contract(json!(1))), "trial");
        let other = json!([{"name": "remove_member", "args": {"member_id": "m"}}]);
        assert_eq!(subject(&details(&other, &json!({}), &[])), "this proposal");
    }
}
