//! Describes a proposal's attestation policies in plain language, highlighting the changes.

use askama::{Template, filters::Safe};
use client::{ClientError, Service, Write};
use protocol::{
    JsonFields as _,
    tables::{NEXT_POLICIES, POLICIES},
};
use serde_json::{Map, Value};

use super::{ChangeSection, key, mark_change, pair_up};
use crate::{
    assessment::warning,
    error_page::Result,
    policy::{self, EvidenceRequirements},
    proposals::details::ProposalDetails,
    text::escape,
};

pub(super) const ACTION: &str = "set_clean_room_policy";

/// A contract's attestation policy before and after a proposal.
pub(super) struct ChangedPolicy {
    contract: String,
    before: Map<String, Value>,
    after: Map<String, Value>,
    /// When the policy takes effect, if not immediately on acceptance.
    from: Option<String>,
}

/// One policy requirement in plain language with its underlying claim, both as HTML with changes highlighted.
struct RequirementLine {
    /// Whether the requirement is unchanged.
    is_same: bool,
    sentence: String,
    proof: String,
}

/// The requirements for one kind of evidence, with changes highlighted.
struct RequirementGroup {
    /// The group's heading, as HTML.
    title: String,
    lines: Vec<RequirementLine>,
}

#[derive(Template)]
#[template(path = "claims.html")]
struct PolicyChangeView {
    groups: Vec<RequirementGroup>,
    mistakes: Vec<String>,
}

/// Loads the attestation policies that a proposal changes.
pub(super) async fn load(details: &ProposalDetails, service: &Service) -> Result<Vec<ChangedPolicy>, ClientError> {
    let mut policies: Vec<ChangedPolicy> = Vec::new();
    for write in details.writes() {
        let next = key(write).filter(|_| write.table == NEXT_POLICIES && write.after.is_some());
        let Some(contract) = write.table.strip_prefix(POLICIES).or(next) else {
            continue;
        };
        if !policies.iter().any(|policy| policy.contract == contract) {
            let before = match service.policy(contract).await {
                // A contract that is proposed together with its policy has no current policy.
                Err(ClientError::Refused { .. }) => Map::new(),
                policy => policy?.claims,
            };
            policies.push(ChangedPolicy::new(contract, before.clone(), before));
        }
        if let Some(policy) = policies.iter_mut().find(|policy| policy.contract == contract) {
            policy.apply(write);
        }
    }
    Ok(policies)
}

/// Returns sections for the proposal's attestation policy actions that are not in `changed`, either because the
/// proposal is already decided or because they would currently change nothing. An action that changes nothing now still
/// matters: if another proposal removes its claims first, the action restores them.
pub(super) fn without_effect(details: &ProposalDetails, changed: &[ChangedPolicy]) -> Result<Vec<ChangeSection>> {
    let is_open = details.proposal.is_open();
    // If the service could not preview the open proposal's effect, the page shows its actions verbatim instead of these
    // sections.
    if is_open && details.known_effect().is_none() {
        return Ok(Vec::new());
    }
    let fails = details.known_effect().is_some_and(|effect| effect.failure.is_some());
    let mut parts = Vec::new();
    let changes = details.actions.iter().filter(|action| action.name == ACTION);
    for arguments in changes.filter_map(|action| action.args.as_ref()) {
        let text = |name: &str| arguments.text(name).unwrap_or_default();
        let contract = text("contractId");
        let is_shown = |policy: &ChangedPolicy| policy.contract == contract && policy.before != policy.after;
        if is_open && changed.iter().any(is_shown) {
            continue;
        }
        let none = Map::new();
        let claims = arguments.get("claims").and_then(Value::as_object).unwrap_or(&none);
        let note = match text("type") {
            _ if is_open && fails => format!("Requested for {contract}"),
            _ if is_open => format!("This does not change the current policy for {contract}"),
            "add" => format!("Added to the policy for {contract}"),
            "remove" => format!("Removed from the policy for {contract}"),
            _ => format!("Replaced the policy for {contract}"),
        };
        parts.push(ChangeSection::new("Attestation policy", note, policy::html(claims)?));
    }
    Ok(parts)
}

/// Returns a section that describes the difference between two policies for a contract, with lint warnings for the new
/// policy. Returns `None` if they are identical.
pub(crate) fn policy_part(
    contract: &str,
    before: Map<String, Value>,
    after: Map<String, Value>,
) -> Option<ChangeSection> {
    let mistakes = workflows::policy_lint::check_policy(&after);
    ChangedPolicy::new(contract, before, after).part(&mistakes)
}

/// Like [`policy_part`], but without lint warnings, for pages that already show the findings for the whole proposal.
pub(crate) fn proposed_policy_part(
    contract: &str,
    before: Map<String, Value>,
    after: Map<String, Value>,
) -> Option<ChangeSection> {
    ChangedPolicy::new(contract, before, after).part(&[])
}

impl ChangedPolicy {
    fn new(contract: &str, before: Map<String, Value>, after: Map<String, Value>) -> Self {
        Self { contract: contract.to_owned(), before, after, from: None }
    }

    fn apply(&mut self, write: &Write) {
        match (&write.after, key(write)) {
            (Some(next), _) if write.table == NEXT_POLICIES => {
                self.after = next.get("claims").and_then(Value::as_object).cloned().unwrap_or_default();
                self.from = next.text("from").map(str::to_owned);
            }
            (Some(values), Some(claim)) => drop(self.after.insert(claim.to_owned(), values.clone())),
            (None, Some(claim)) => drop(self.after.shift_remove(claim)),
            _ => {}
        }
    }

    /// Returns a section that describes the policy change in plain language, or `None` if nothing changes.
    pub(super) fn part(&self, mistakes: &[String]) -> Option<ChangeSection> {
        if self.before == self.after {
            return None;
        }
        let is_first = self.before.is_empty();
        let new = policy::alternatives(&self.after);
        let kept = new.len();
        let pairs = pair_up(policy::alternatives(&self.before), new, |old, new| old.title == new.title);
        let groups: Vec<RequirementGroup> = pairs
            .iter()
            .map(|(before, after)| RequirementGroup::new(before.as_ref(), after.as_ref(), is_first))
            .collect();
        let lines = || groups.iter().flat_map(|group| &group.lines);
        let changes = lines().filter(|line| !line.is_same).count();
        let count = match changes {
            _ if is_first => String::new(),
            1 => format!("This changes 1 of {} requirements. ", lines().count()),
            changes => format!("This changes {changes} of {} requirements. ", lines().count()),
        };
        let from = self.from.as_deref().and_then(crate::text::parse);
        let from =
            from.map(|from| format!("The policy takes effect on {}. ", crate::text::in_full(from))).unwrap_or_default();
        let contract = &self.contract;
        let rule = match kept {
            0 => format!("Clean rooms for {contract} will no longer receive keys."),
            1 => {
                format!("A clean room for {contract} receives keys only if it proves that it meets every requirement.")
            }
            _ => format!(
                "A clean room for {contract} receives keys only if it meets every requirement in at least one of \
                 these {kept} lists."
            ),
        };
        let mistakes = mistakes.iter().map(|mistake| warning(mistake)).collect();
        // Rendering this template cannot fail.
        let body = PolicyChangeView { groups, mistakes }.render().unwrap_or_default();
        Some(ChangeSection::new("Attestation policy", format!("{from}{count}{rule}"), Safe(body)))
    }

    /// Returns whether a ledger write in the proposal's preview changes this contract's attestation policy or schedules
    /// its replacement.
    pub(super) fn covers(&self, write: &Write) -> bool {
        write.table.strip_prefix(POLICIES) == Some(&self.contract)
            || (write.table == NEXT_POLICIES && write.after.is_some() && key(write) == Some(&self.contract))
    }
}

impl RequirementGroup {
    /// Compares the previous and new requirements for one kind of evidence.
    fn new(before: Option<&EvidenceRequirements>, after: Option<&EvidenceRequirements>, is_first: bool) -> Self {
        let old = before.map(sentences).unwrap_or_default();
        let new = after.map(sentences).unwrap_or_default();
        let lines = pair_up(old, new, |old, new| old.claim == new.claim)
            .iter()
            .map(|(before, after)| RequirementLine::new(before.as_ref(), after.as_ref(), is_first))
            .collect();
        let title = after.or(before).map(|alternative| escape(&alternative.title)).unwrap_or_default();
        let title = match (before, after) {
            (None, Some(_)) if !is_first => format!("<ins>{title}</ins>"),
            (Some(_), None) => format!("<del>{title}</del>"),
            _ => title,
        };
        Self { title, lines }
    }
}

impl RequirementLine {
    fn new(before: Option<&Sentence>, after: Option<&Sentence>, is_new: bool) -> Self {
        let is_same = before == after;
        let both = |part: fn(&Sentence) -> &String| match (before.map(part), after.map(part)) {
            (Some(before), Some(after)) if before == after => after.clone(),
            (None, Some(after)) if is_new => after.clone(),
            (before, after) => mark_change(before.map(String::as_str), after.map(String::as_str)),
        };
        Self { is_same, sentence: both(|policy| &policy.words), proof: both(|policy| &policy.proof) }
    }
}

/// A requirement's plain-language sentence and its underlying claims, both as HTML.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Sentence {
    /// Name of the policy claim that the sentence describes, used to match sentences between the old and new policies.
    claim: String,
    words: String,
    proof: String,
}

fn sentences(alternative: &EvidenceRequirements) -> Vec<Sentence> {
    let claims = alternative.claims.iter();
    claims
        .map(|claim| Sentence {
            claim: claim.name.clone(),
            words: escape(&claim.sentence),
            proof: claim.proof.0.clone(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn part(before: &Value, after: &Value) -> Option<ChangeSection> {
        let claims = |value: &Value| value.as_object().unwrap().clone();
        policy_part("trial", claims(before), claims(after))
    }

    #[test]
    fn changed_claim_is_marked_in_its_line() {
        let [one, other] = ["ab", "cd"].map(|digits| json!([digits.repeat(32)]));
        let claims =
            |host_data: &Value| json!({"x-ms-sevsnpvm-hostdata": host_data, "x-ms-sevsnpvm-is-debuggable": false});
        let changed = part(&claims(&one), &claims(&other)).unwrap();
        assert!(changed.note.starts_with("This changes 1 of 2 requirements."), "{}", changed.note);
        let count = |mark: &str| changed.body.0.matches(mark).count();
        assert_eq!((count("<del>"), count("<ins>"), count("class=\"same\"")), (1, 1, 1));
        assert!(part(&claims(&one), &claims(&one)).is_none());
    }

    #[test]
    fn first_policy_is_unmarked_and_removed_claim_is_marked() {
        let claims = json!({"x-ms-sevsnpvm-is-debuggable": false});
        let first = part(&json!({}), &claims).unwrap();
        assert!(!first.body.0.contains("<ins>") && first.note.starts_with("A clean room for trial"), "{}", first.note);
        let last = part(&claims, &json!({})).unwrap();
        assert!(
            last.body.0.contains("<del>") && last.note.ends_with("Clean rooms for trial will no longer receive keys.")
        );
    }

    #[test]
    fn added_evidence_kind_is_shown_as_alternative() {
        let before = json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]});
        let mut after = before.clone();
        after["oid"] = json!(["u"]);
        let part = part(&before, &after).unwrap();
        assert!(part.note.contains("at least one of these 2 lists"), "{}", part.note);
        assert!(part.body.0.contains("a token must meet these requirements</ins>"), "{}", part.body.0);
    }
}
