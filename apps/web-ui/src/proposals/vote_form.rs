//! The form for voting on a proposal, and the checks made before a vote is signed.

use std::collections::BTreeMap;

use client::Member;
use itertools::Itertools;
use serde::Deserialize;
use tasks::voting::decisions::{ProposalDecision, ProposalDetails};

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
    /// Whether each item is carried over, by its digest.
    pub(crate) chosen: BTreeMap<String, bool>,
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
    /// The remaining fields, which include one for each item that can be carried over.
    #[serde(flatten)]
    pub(super) others: BTreeMap<String, String>,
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
        decision: &ProposalDecision,
        visit: &PageContext,
        member: &Member,
        draft: &VoteDraft,
    ) -> Option<Self> {
        let details = &decision.details;
        if !details.awaits(member) {
            return None;
        }
        let approve = match details.missing_voters() {
            _ if details.known_effect().is_some_and(|effect| effect.failure.is_some()) => {
                "If accepted now, the proposal fails and changes nothing. You cannot undo your signature."
            }
            _ if details.is_majority_enough() => {
                "The proposal takes effect once enough members have signed. You cannot undo your signature."
            }
            Some(missing) if missing == [member.id.clone()] => {
                "Everyone else has signed, so the proposal takes effect immediately. You cannot undo your signature."
            }
            Some(_) => "The proposal takes effect once everyone has signed. You cannot undo your signature.",
            None => {
                "This service's custom rules determine whose signatures are required. You cannot undo your signature."
            }
        };
        let reject = match (visit.has_shipped_rules, tasks::ends_with_rejection(&details.actions)) {
            (false, _) => "This service's custom rules determine what happens next. You cannot undo your signature.",
            (true, true) => "This ends the vote for everyone.",
            (true, false) => "This prevents the proposal from being accepted. You cannot undo your signature.",
        };
        Some(Self {
            seen: form::seen(&details.signed_content()),
            basis: form::seen(&details.basis()),
            subject: decision.texts().exactly_one().map_or("this proposal", |text| &text.id).to_owned(),
            approve: decision.obstacle().map_or_else(|| Ok(approve.to_owned()), |why| Err(text_diff::sentence(&why))),
            reject,
            reason: decision.sealed_contract.is_none().then(|| draft.reason.clone()),
        })
    }
}

/// Returns the reason, if any, why a submitted vote cannot be signed.
pub(super) fn validation_error(details: &ProposalDetails, given: &VoteSubmission, reason: &str) -> Option<String> {
    let is_outdated = given.vote == Vote::Yes && given.basis != form::seen(&details.basis());
    let why = "Another decision has changed the effect of this proposal. Review it again before you sign.";
    form::reason_length_error(reason).or_else(|| is_outdated.then(|| why.into()))
}

#[cfg(test)]
mod tests {
    use client::MAX_REASON_CHARS;

    use super::*;
    use crate::proposals::tests::open_proposal;

    #[test]
    fn approval_requires_unchanged_effect() {
        let details = open_proposal();
        let given = |vote, basis: &str| VoteSubmission {
            vote,
            reason: String::new(),
            seen: String::new(),
            basis: basis.into(),
            accept: String::new(),
            others: BTreeMap::new(),
        };
        let basis = form::seen(&details.basis());
        assert_eq!(validation_error(&details, &given(Vote::Yes, &basis), ""), None);
        assert!(validation_error(&details, &given(Vote::Yes, "other"), "").unwrap().contains("Review it again"));
        // A vote against the proposal is accepted even if the proposal's effect has changed since the page was shown.
        assert_eq!(validation_error(&details, &given(Vote::No, "other"), ""), None);
        let long = "ü".repeat(MAX_REASON_CHARS + 1);
        assert!(validation_error(&details, &given(Vote::No, ""), &long).unwrap().contains("1001 characters"));
    }
}
