//! Resolves conflicts when two authors edit the same part of a draft.

use std::collections::HashMap;

use askama::{Template, filters::Safe};
use axum::response::Response;
use http::StatusCode;
use itertools::Itertools;
use serde_json::Value;
use tasks::{Seal, TextKind};
use text_diff::{Conflict, Decision, combine};

use super::merge::{EditConflict, EditedText, TextChange, merge, merge_base, parse};
use crate::{
    authors::TransactionAuthors,
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::{Refusal, Result},
    page::{PageLayout, Section, page_with},
    text::MAX_LISTED_NAMES,
    text_pages::TextPages as _,
};

#[derive(Template)]
#[template(path = "drafts/conflict.html")]
struct DraftsConflictPage<'a> {
    frame: PageLayout,
    kind: TextKind,
    id: &'a str,
    headline: String,
    /// Author of the conflicting version.
    other: Option<String>,
    /// Why the submitted resolution is incomplete.
    problem: Option<String>,
    places: Vec<ConflictView>,
    edit: EditedText,
    /// The conflicting version's ID, plus its text if the service keeps only the latest version.
    theirs: (&'a str, Option<String>),
    sides: Safe<String>,
}

struct ConflictView {
    /// The conflict's heading, such as `Clause 3` or `Place 1`.
    name: String,
    /// Path of the conflicting field in a JSON document.
    path: String,
    before: Option<String>,
    theirs: Safe<String>,
    yours: Safe<String>,
    /// Label and text of a third way to resolve the conflict, offered in addition to keeping the other author's text or
    /// the user's own.
    other: (&'static str, String),
    choice: String,
}

/// The conflict resolution form's fields, by name.
pub(super) type MergeFields = HashMap<String, String>;

/// Shows the conflicts between two edits for the user to resolve.
pub(super) async fn show_conflicts(visit: &PageContext, found: &EditConflict) -> Response {
    render_conflict_page(visit, found, &MergeFields::new(), None).await
}

/// The result of processing a conflict resolution form.
pub(super) enum MergeOutcome {
    /// The edits were merged and can be saved. `edit` refills the editor if saving fails.
    Saves { edit: EditedText, change: TextChange },
    /// Conflicts remain, so the conflict page is shown again.
    Asks(Response),
}

/// Merges two edits according to the choices in the form.
pub(super) async fn resolve_conflicts(
    kind: TextKind,
    visit: &PageContext,
    id: &str,
    fields: &MergeFields,
) -> Result<MergeOutcome> {
    let field = |name: &str| fields.get(name).map(String::as_str).unwrap_or_default();
    let is_json = field("json") == "true";
    let parsed = |name: &str| fields.get(name).and_then(|text| parse(text, is_json).ok());
    let incomplete = || Refusal::invalid("Not saved.", "The form is incomplete. Reload the page and try again.");
    let data = parsed("text").ok_or_else(incomplete)?;
    let mine = TextChange { data, version: field("version").into(), before: parsed("before") };
    let service = visit.service();
    let mut theirs = kind.read(service, id).await?;
    let base = match &mine.before {
        Some(before) => before.clone(),
        None => merge_base(service, &theirs, field("version")).await?,
    };
    if theirs.version != field("theirs") {
        // The user resolved the conflicts against the other author's version that the page showed, so merge with that
        // version first. Any later versions are merged afterwards.
        theirs.data = match parsed("their-text") {
            Some(text) => text,
            None => merge_base(service, &theirs, field("theirs")).await?,
        };
        field("theirs").clone_into(&mut theirs.version);
    }
    let mut number = 0;
    let mut is_open = false;
    let decided = combine(&base, &mine.data, &theirs.data, &mut |_| {
        number += 1;
        match field(&format!("choice-{number}")) {
            "yours" => Decision::Mine,
            "theirs" => Decision::Theirs,
            "other" => Decision::Text(field(&format!("other-{number}")).to_owned()),
            _ => {
                is_open = true;
                Decision::Mine
            }
        }
    });
    let problem = match &decided {
        _ if is_open => Some("Resolve each conflict below, then save.".to_owned()),
        Err(why) => Some(format!("Your wording for conflict {number} cannot be used: {why}.")),
        Ok(_) => None,
    };
    match decided {
        Ok(data) if problem.is_none() => {
            let (text, _) = text_diff::editable(&data);
            let change = TextChange { data, version: theirs.version.clone(), before: Some(theirs.data) };
            let before = change.before.as_ref().map(|before| text_diff::editable(before).0);
            let edit = EditedText { text, version: theirs.version, json: is_json, before, ..EditedText::default() };
            Ok(MergeOutcome::Saves { edit, change })
        }
        _ => {
            let (_, conflicts) = merge(&base, &mine.data, &theirs.data);
            let found = EditConflict { base, mine, theirs, conflicts };
            Ok(MergeOutcome::Asks(render_conflict_page(visit, &found, fields, problem).await))
        }
    }
}

async fn render_conflict_page(
    visit: &PageContext,
    found: &EditConflict,
    fields: &MergeFields,
    problem: Option<String>,
) -> Response {
    let EditConflict { base, mine, theirs, conflicts } = found;
    let written = theirs.current_draft_record(visit.service()).await;
    let other = TransactionAuthors::draft_author(visit, written.as_ref()).await;
    let is_sealed = theirs.seal != Seal::None;
    let kept = |data: &Value| is_sealed.then(|| text_diff::editable(data).0);
    let limit = TimeLimit::start();
    let places =
        (1..).zip(conflicts).map(|(number, conflict)| ConflictView::new(number, conflict, fields, limit)).collect();
    let (text, is_text) = text_diff::editable(&mine.data);
    let their_name = format!("{}, {}", other.as_deref().unwrap_or("Theirs"), theirs.version);
    let asking = DraftsConflictPage {
        frame: visit.frame(Section::Contracts),
        kind: theirs.kind,
        id: &theirs.id,
        headline: headline(conflicts),
        other,
        problem,
        places,
        edit: EditedText {
            text,
            version: mine.version.clone(),
            json: !is_text,
            before: kept(base),
            ..EditedText::default()
        },
        theirs: (&theirs.version, kept(&theirs.data)),
        sides: document_view::sides((&their_name, &theirs.data), ("Yours (unsaved)", &mine.data), limit),
    };
    page_with(StatusCode::CONFLICT, &asking)
}

impl ConflictView {
    fn new(number: usize, conflict: &Conflict, fields: &MergeFields, limit: TimeLimit) -> Self {
        let Conflict { path, clause, before, mine, theirs, gap, .. } = conflict;
        let name = match clause.as_deref().filter(|_| path.is_empty()) {
            Some(clause) if !clause.is_empty() && before.is_some() => format!("Clause {clause}"),
            Some(clause) if !clause.is_empty() => format!("After clause {clause}"),
            _ => format!("Conflict {number}"),
        };
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let changed = |after: &Option<String>| document_view::words(&text(before), &text(after), limit);
        let both = || [text(theirs), text(mine)].join(if gap.is_empty() { "\n" } else { gap });
        let proposed = if before.is_none() { ("Keep both", both()) } else { ("Other wording", text(mine)) };
        let written = fields.get(&format!("other-{number}")).cloned();
        Self {
            name,
            path: path.join(" › "),
            before: before.clone(),
            theirs: changed(theirs),
            yours: changed(mine),
            other: (proposed.0, written.unwrap_or(proposed.1)),
            choice: fields.get(&format!("choice-{number}")).cloned().unwrap_or_default(),
        }
    }
}

/// Returns a headline that summarises the conflicts.
fn headline(conflicts: &[Conflict]) -> String {
    let changed = |conflict: &Conflict| {
        let clause = conflict.clause.clone().filter(|clause| !clause.is_empty() && conflict.path.is_empty())?;
        conflict.before.is_some().then_some(clause)
    };
    let clauses: Option<Vec<String>> = conflicts.iter().map(changed).unique().collect();
    match (clauses.as_deref(), conflicts) {
        (Some([clause]), _) => format!("You both changed clause {clause}."),
        (Some(clauses), _) if clauses.len() > MAX_LISTED_NAMES => {
            format!("You both changed {} clauses.", clauses.len())
        }
        (Some(clauses), _) => format!("You both changed clauses {}.", crate::text::list(clauses)),
        (None, [one]) if one.before.is_none() => "You both added text in the same place.".into(),
        (None, [_]) => "You both changed the same passage.".into(),
        (None, many) => format!("You both changed the same {} passages.", many.len()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn headline_of(base: &Value, mine: &Value, theirs: &Value) -> String {
        headline(&merge(base, mine, theirs).1)
    }

    #[test]
    fn headline_lists_conflicting_clauses() {
        let text = |a: &str, b: &str| json!(format!("1. Purpose\n2. {a}\n3. Data\n4. {b}\n"));
        let base = text("five", "b");
        assert_eq!(headline_of(&base, &text("ten", "b"), &text("six", "b")), "You both changed clause 2.");
        assert_eq!(headline_of(&base, &text("ten", "c"), &text("six", "d")), "You both changed clauses 2 and 4.");
        let all = |word: &str| json!((1..=30).map(|at| format!("{at}. {word}\n")).collect::<String>());
        assert_eq!(headline_of(&all("a"), &all("b"), &all("c")), "You both changed 30 clauses.");
        let more = |clause: &str| json!(format!("a\n\nb\n\n{clause}"));
        assert_eq!(headline_of(&json!("a\n\nb"), &more("c"), &more("d")), "You both added text in the same place.");
        let of = |days: u32| json!({ "days": days });
        assert_eq!(headline_of(&of(1), &of(2), &of(3)), "You both changed the same passage.");
    }

    #[test]
    fn conflict_in_a_table_is_named_by_its_section() {
        let text =
            |fee: u32| json!(format!("## 2. Duties\n\n2. Rows stay.\n\n## 3. Fees\n\n| Fee |\n|-|\n| {fee} |\n"));
        assert_eq!(headline_of(&text(1), &text(2), &text(3)), "You both changed clause “3. Fees”.");
    }

    #[test]
    fn conflict_view_preserves_user_choice() {
        let (_, conflicts) = merge(&json!("a b c\n\nd"), &json!("a b <x>\n\nd"), &json!("a b y\n\nd"));
        let fields =
            MergeFields::from([("choice-1".into(), "other".into()), ("other-1".into(), "mine & theirs".into())]);
        let place = ConflictView::new(1, &conflicts[0], &fields, TimeLimit::start());
        assert_eq!((place.name.as_str(), place.choice.as_str()), ("Clause 1", "other"));
        assert_eq!(place.other, ("Other wording", "mine & theirs".into()));
        assert!(place.yours.0.contains("<ins>&#60;x&#62;</ins>"), "{}", place.yours.0);
    }
}
