//! Shows a diff for each changed ledger record that has no plain-language description.

use askama::{Template, filters::Safe};
use client::{Action, Names, Write};
use protocol::tables::CONTRACT_TERMS;
use serde_json::Value;
use workflows::RecordDescriber;

use super::{
    ChangeSection,
    policies::{self, ChangedPolicy},
    text::{ProposedText, has_text},
};
use crate::{
    document_view::{self, TimeLimit},
    error_page::Result,
    proposals::details::ProposalDetails,
    text::{escape, name, phrase, short},
};

/// Maximum size of a diff that is shown expanded.
const MAX_BYTES: usize = 6000;
/// Maximum size of a record that is shown in full next to its diff. Larger records can be read in the signed request.
const MAX_WHOLE_BYTES: usize = 30_000;

struct RecordDiff {
    title: Safe<String>,
    sheet: Safe<String>,
    is_long: bool,
    /// The full record, if the diff omits parts of it.
    whole: Option<Safe<String>>,
    remarks: Vec<String>,
}

#[derive(Template)]
#[template(path = "records.html")]
struct RecordsView {
    items: Vec<RecordDiff>,
    /// The proposal's effects other than record changes.
    effects: Vec<String>,
}

/// Returns a section for the changed records that no other section covers. It is collapsed if the page already explains
/// them in plain language.
pub(super) fn part(
    details: &ProposalDetails,
    texts: &[ProposedText],
    policies: &[ChangedPolicy],
    names: &Names,
    (is_first, is_explained): (bool, bool),
    limit: TimeLimit,
) -> Result<Option<ChangeSection>> {
    let items = match details.known_effect() {
        Some(effect) => {
            let records = RecordDescriber::new(names, effect);
            let is_shown = |write: &&Write| {
                write.table == CONTRACT_TERMS
                    || is_personal(write, details)
                    || texts.iter().any(|text| text.covers(write))
                    || policies.iter().any(|policy| policy.covers(write))
            };
            let ended = effect.writes.iter().filter(|write| drops_other_proposal(write)).count();
            let writes = effect.writes.iter().filter(|write| !is_shown(write) && !drops_other_proposal(write));
            let mut effects: Vec<String> =
                effect.effects.iter().map(|name| workflows::describe_effect(name).to_owned()).collect();
            match ended {
                0 => {}
                1 => effects.push("the other open proposal is dropped without a decision".into()),
                more => effects.push(format!("the {more} other open proposals are dropped without a decision")),
            }
            RecordsView { items: writes.map(|write| item_for_write(write, &records, limit)).collect(), effects }
        }
        // Omit this section for a decided proposal that is already described in plain language. The description says
        // what was signed, and there is no effect left to preview.
        None if is_explained && !details.proposal.is_open() => return Ok(None),
        None => {
            let is_past_policy = |action: &Action| !details.proposal.is_open() && action.name == policies::ACTION;
            let is_other = |action: &&Action| !has_text(action) && !is_past_policy(action);
            let others = details.actions.iter().filter(is_other);
            RecordsView { items: others.map(|action| item_for_action(action, names)).collect(), effects: Vec::new() }
        }
    };
    if items.items.is_empty() && items.effects.is_empty() {
        return Ok(None);
    }
    let count = match items.items.len() {
        0 => String::new(),
        1 => "1 record".to_owned(),
        more => format!("{more} records"),
    };
    let html = Safe(items.render()?);
    if is_explained {
        // The page already explains these ledger changes in plain language, so collapse them. They remain available for
        // technical review.
        let summary = ("Show each changed record".to_owned(), html);
        return Ok(Some(ChangeSection {
            rest: Some(summary),
            ..ChangeSection::new("Ledger changes", count, Safe(String::new()))
        }));
    }
    let title = if is_first { "The change" } else { "Other changes" };
    Ok(Some(ChangeSection::new(title, count, html)))
}

/// Returns whether a write drops another open proposal.
fn drops_other_proposal(write: &Write) -> bool {
    let state = write.after.as_ref().and_then(|after| after.get("state"));
    write.table == "public:ccf.gov.proposals_info" && state.is_some_and(|state| state == "Dropped")
}

/// Returns whether a ledger write adds a claim to a user invitation, and all its values are digests of personal data
/// that the page already shows.
fn is_personal(write: &Write, details: &ProposalDetails) -> bool {
    let values = write.after.as_ref().and_then(Value::as_array);
    let is_known = |value: &Value| details.personal.iter().any(|personal| value == personal.digest.as_str());
    write.table.starts_with("public:ccf.gov.user_invitations-")
        && write.before.is_none()
        && values.is_some_and(|values| values.iter().all(is_known))
}

fn item_for_write(write: &Write, records: &RecordDescriber<'_>, limit: TimeLimit) -> RecordDiff {
    let record = records.describe(write);
    let subject = match (&record.member, &record.key) {
        (Some(member), _) => format!(" {}", name(member)),
        (None, Some(key)) => format!(" {}", name(if crypto::is_sha256(key) { short(key) } else { key })),
        (None, None) => String::new(),
    };
    let change = match record.change {
        "new" => "New",
        "removed" => "Removed",
        _ => "Changed",
    };
    let title = Safe(format!("{change}: {}{subject}", escape(record.kind)));
    let difference = document_view::difference(write.before.as_ref(), write.after.as_ref(), limit);
    let whole = difference.rest.filter(|whole| whole.0.len() <= MAX_WHOLE_BYTES);
    RecordDiff { whole, ..RecordDiff::new(title, difference.changed, workflows::remarks(write)) }
}

/// Shows an action with its arguments. This is used for decided proposals, whose effect can no longer be previewed.
fn item_for_action(action: &Action, names: &Names) -> RecordDiff {
    let request = workflows::request(std::slice::from_ref(action), names).capitalized();
    let sheet = action.args.as_ref().map_or_else(|| Safe(String::new()), document_view::document);
    RecordDiff::new(phrase(&request), sheet, Vec::new())
}

impl RecordDiff {
    fn new(title: Safe<String>, sheet: Safe<String>, remarks: Vec<String>) -> Self {
        Self { is_long: sheet.0.len() > MAX_BYTES, title, sheet, whole: None, remarks }
    }
}
