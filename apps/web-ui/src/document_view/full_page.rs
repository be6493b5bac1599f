//! The full-page view of a document. Unchanged clauses are collapsed, each change links to the next, and the page
//! includes a table of contents and comments on clauses. The view needs no JavaScript.

use std::collections::BTreeMap;

use askama::filters::Safe;
use serde_json::Value;
use text_diff::{ClausePair, Role, clauses as split, pair_clauses};

use super::{
    SheetFrame, TimeLimit,
    clauses::{ClauseItem, list_with_frame, marked_item, visible_clauses},
    identities, json, with_signatures,
};
use crate::{signatures::Signature, text::escape};

/// Maximum number of headings in the table of contents. If there are more, only the main headings are listed.
const MAX_HEADINGS: usize = 80;

/// Maximum length of a heading in the table of contents, in characters.
const MAX_HEADING_CHARS: usize = 80;

/// The baseline against which changes are marked: how much of the document the user has already read.
pub(crate) enum ComparisonBaseline<'a> {
    /// The user has read either all of the document or none of it, so no changes are marked.
    Nothing,
    /// The user has read this previous version. The string completes the sentence "3 of 299 clauses have changed …".
    Version(&'a Value, String),
    /// The user has read a previous version, of which only the clause digests are known. The string summarises the
    /// changes since that version.
    Clauses(&'a dyn Fn(&str) -> bool, String),
}

/// Comments and comment links displayed with a document's clauses.
#[derive(Debug, Default)]
pub(crate) struct ClauseAnnotations {
    /// URL of the page for commenting on a clause, or `None` if the user cannot comment.
    pub(crate) comments_at: Option<String>,
    /// HTML to show below a clause, keyed by clause index.
    pub(crate) below: BTreeMap<usize, String>,
}

pub(crate) struct DocumentView {
    pub(crate) html: Safe<String>,
    /// Table of contents as a list of links, or `None` if the document has fewer than two headings.
    pub(crate) headings: Option<Safe<String>>,
}

impl DocumentView {
    /// Renders a document with its signatures. Changes since the user last read it are shown first, and one click
    /// expands the rest.
    pub(crate) fn new(
        data: &Value,
        since: &ComparisonBaseline<'_>,
        beside: &ClauseAnnotations,
        signatures: &[Signature],
    ) -> Self {
        let limit = TimeLimit::start();
        let Value::String(text) = data else {
            return Self { html: render_json_document(data, since, signatures, limit), headings: None };
        };
        let (shown, words): (Vec<ShownClause>, _) = match since {
            ComparisonBaseline::Version(before, words) => {
                let (before, _) = text_diff::editable(before);
                let rows = pair_clauses(&before, text, limit);
                (compared_clauses(&rows, |row| ClauseItem::inline(row, limit)), words.as_str())
            }
            _ => {
                let is_new = |at: usize, identities: &[String]| match since {
                    ComparisonBaseline::Clauses(is_new, _) => {
                        identities.get(at).is_some_and(|identity| is_new(identity))
                    }
                    _ => false,
                };
                let identities = identities(data);
                // Without the previous text, it is unknown which clauses a change affects, so none is collapsed.
                let shown = split(text).into_iter().enumerate().map(|(at, clause)| {
                    let is_changed = is_new(at, &identities);
                    ShownClause { is_changed, is_relevant: true, at: Some(at), item: marked_item(&clause, is_changed) }
                });
                (shown.collect(), "")
            }
        };
        let changes = shown.iter().filter(|shown| shown.is_changed).count();
        let note = match since {
            ComparisonBaseline::Clauses(_, note) => note.clone(),
            _ if changes == 0 => String::new(),
            _ => format!("{} {words}", format_change_count(changes, shown.len(), "clauses")),
        };
        let folded = FoldedDocument::new(text, shown, beside, &note, SheetFrame::for_signatures(signatures));
        Self {
            html: Safe(folded.note + &with_signatures(Safe(folded.sheet), signatures).0),
            headings: headings(text, ""),
        }
    }
}

/// Formats a change count, such as `1 of 299 clauses has changed`.
pub(crate) fn format_change_count(changes: usize, total: usize, units: &str) -> String {
    let have = if changes == 1 { "has" } else { "have" };
    format!("{changes} of {total} {units} {have} changed")
}

/// Renders a structured JSON document, as opposed to plain text.
fn render_json_document(
    data: &Value,
    since: &ComparisonBaseline<'_>,
    signatures: &[Signature],
    limit: TimeLimit,
) -> Safe<String> {
    let frame = SheetFrame::for_signatures(signatures);
    let whole = || with_signatures(Safe(json::sheet_with_frame(data, frame)), signatures).0;
    let note = |note: &str| format!(r#"<p class="changes">{}.</p>"#, escape(note));
    match since {
        ComparisonBaseline::Version(before, words) => {
            let difference = json::difference(Some(before), Some(data), limit);
            if difference.changes == 0 {
                return Safe(whole());
            }
            let changed = format_change_count(difference.changes, difference.total, "lines");
            Safe(format!(
                "{}{}<details><summary>Show the full text</summary>{}</details>",
                note(&format!("{changed} {words}")),
                difference.changed.0,
                whole()
            ))
        }
        ComparisonBaseline::Clauses(_, words) if !words.is_empty() => Safe(note(words) + &whole()),
        _ => Safe(whole()),
    }
}

/// Renders two labelled documents side by side, using one column where they agree and two where they differ.
pub(super) fn sides(left: (&str, &str), right: (&str, &str), limit: TimeLimit) -> String {
    let rows = pair_clauses(left.1, right.1, limit);
    let shown = compared_clauses(&rows, |row| ClauseItem::sides(row, (left.0, right.0), limit));
    let changes = shown.iter().filter(|shown| shown.is_changed).count();
    let differ = if changes == 1 { "differs" } else { "differ" };
    let note = match changes {
        0 => String::new(),
        changes => format!("{changes} of {} clauses {differ}", shown.len()),
    };
    let folded = FoldedDocument::new(right.1, shown, &ClauseAnnotations::default(), &note, SheetFrame::Own);
    folded.note + &folded.sheet
}

/// A clause as displayed in the full-page view.
struct ShownClause {
    item: ClauseItem,
    /// Index of the clause in the document, or `None` if the clause was removed.
    at: Option<usize>,
    is_changed: bool,
    /// Whether the clause has changed, or must be read with a change.
    is_relevant: bool,
}

fn compared_clauses(
    rows: &[ClausePair<'_>],
    render: impl Fn(&ClausePair<'_>) -> Option<ClauseItem>,
) -> Vec<ShownClause> {
    let shown = rows.iter().zip(visible_clauses(rows)).filter_map(|(row, is_relevant)| {
        Some(ShownClause { item: render(row)?, at: row.at, is_changed: !row.is_same(), is_relevant })
    });
    shown.collect()
}

/// A document in which only the changed clauses, their context and their headings are initially expanded.
struct FoldedDocument {
    /// HTML shown above the document: a summary of the changes, a link to the first change, and the toggle for the
    /// collapsed clauses.
    note: String,
    sheet: String,
}

impl FoldedDocument {
    /// Collapses the unchanged clauses of a document. `note` summarises the changes, and is empty if there are none.
    fn new(text: &str, shown: Vec<ShownClause>, beside: &ClauseAnnotations, note: &str, frame: SheetFrame) -> Self {
        let is_open = expanded_clauses(&shown, beside);
        let ids = anchor_ids(&shown);
        let changed: Vec<String> =
            ids.iter().zip(&shown).filter(|(_, one)| one.is_changed).map(|(id, _)| id.clone()).collect();
        let mut next = changed.iter().cycle().skip(1);
        let mut items = Vec::with_capacity(shown.len());
        let mut hidden = 0;
        for ((one, id), is_open) in shown.into_iter().zip(ids).zip(&is_open) {
            if *is_open && hidden > 0 {
                items.push(ClauseItem::gap(hidden, "gap"));
                hidden = 0;
            }
            let mut item = one.item;
            if !is_open {
                hidden += 1;
                item.class.push("far");
            }
            if one.is_changed
                && changed.len() > 1
                && let Some(next) = next.next()
            {
                let is_last = changed.last() == Some(&id);
                let words = if is_last { "First change" } else { "Next change" };
                item.beside = format!(r##"<a class="next" href="#{next}">{words}</a>"##);
            }
            item.beside += &render_comments(one.at, item.citation.as_deref(), beside);
            item.id = Some(id);
            items.push(item);
        }
        if hidden > 0 {
            items.push(ClauseItem::gap(hidden, "gap"));
        }
        Self {
            note: render_change_summary(note, &changed, is_open.contains(&false)),
            sheet: list_with_frame(text, items.into_iter(), frame),
        }
    }
}

/// Renders the change summary, with a link to the first change and the toggle for the unchanged clauses.
fn render_change_summary(note: &str, changed: &[String], is_folded: bool) -> String {
    if note.is_empty() {
        return String::new();
    }
    let link = match changed {
        [] => String::new(),
        [only] => format!(r##" <a href="#{only}">Go to the change</a>"##),
        [first, ..] => format!(r##" <a href="#{first}">Go to the first change</a>"##),
    };
    let fold = if is_folded {
        r#"<details class="fold"><summary><span>Show the full text</span><span>Show only the changes</span></summary></details>"#
    } else {
        ""
    };
    format!(r#"<p class="changes">{}.{link}</p>{fold}"#, escape(note))
}

/// Returns, for each clause, whether it is initially expanded. This applies to changed clauses, their context, the
/// headings above them, and clauses with comments. If nothing changed, all clauses are expanded.
fn expanded_clauses(shown: &[ShownClause], beside: &ClauseAnnotations) -> Vec<bool> {
    if !shown.iter().any(|clause| clause.is_changed) {
        return vec![true; shown.len()];
    }
    let mut is_open: Vec<bool> = shown.iter().map(|clause| clause.is_relevant).collect();
    let mut heading = None;
    for (place, one) in shown.iter().enumerate() {
        if matches!(one.item.role, Role::Title | Role::Heading { .. }) {
            heading = Some(place);
        }
        let has_comments = one.at.is_some_and(|at| beside.below.contains_key(&at));
        if let Some(open) = is_open.get_mut(place) {
            *open |= has_comments;
        }
        if let Some(open) = heading.filter(|_| one.is_changed).and_then(|heading| is_open.get_mut(heading)) {
            *open = true;
        }
    }
    is_open
}

/// Returns the HTML anchor ID of each clause. Removed clauses are numbered separately.
fn anchor_ids(shown: &[ShownClause]) -> Vec<String> {
    let mut gone = 0;
    let id = |clause: &ShownClause| match clause.at {
        Some(at) => clause_id(at),
        None => {
            gone += 1;
            format!("gone-{gone}")
        }
    };
    shown.iter().map(id).collect()
}

/// Returns the HTML anchor ID of the clause at index `at`.
pub(crate) fn clause_id(at: usize) -> String {
    format!("clause-{at}")
}

/// Renders the link for commenting on a clause, followed by the clause's existing comments.
fn render_comments(at: Option<usize>, citation: Option<&str>, beside: &ClauseAnnotations) -> String {
    let Some(at) = at else { return String::new() };
    let link = |address: &String| {
        let number = citation.map_or_else(|| "this clause".to_owned(), |name| format!("clause {}", escape(name)));
        let id = clause_id(at);
        format!(
            r##"<a class="say" href="{address}?on={at}#{id}"><span>Comment</span><span class="unseen"> on {number}</span></a>"##
        )
    };
    let link = beside.comments_at.as_ref().map(link).unwrap_or_default();
    link + beside.below.get(&at).map(String::as_str).unwrap_or_default()
}

/// Renders a table of contents, or returns `None` if the document has fewer than two headings. `page` is the URL of the
/// page that shows the document, or empty for the current page.
pub(crate) fn headings(text: &str, page: &str) -> Option<Safe<String>> {
    let clauses = split(text);
    let found = clauses.iter().enumerate();
    let mut found: Vec<(usize, usize, String)> = found
        .filter_map(|(at, clause)| match clause.role {
            Role::Heading { level } => {
                let number = clause.own_number().map(|number| format!("{number} ")).unwrap_or_default();
                Some((at, level, number + &clause.opening()))
            }
            _ => None,
        })
        .collect();
    if found.len() > MAX_HEADINGS {
        found.retain(|(_, level, _)| *level < 2);
        found.truncate(MAX_HEADINGS);
    }
    let item = |(at, level, words): &(usize, usize, String)| {
        let class = if *level > 1 { r#" class="sub""# } else { "" };
        let words: String = words.chars().take(MAX_HEADING_CHARS).collect();
        let id = clause_id(*at);
        format!(r##"<li{class}><a href="{page}#{id}">{}</a></li>"##, escape(&words))
    };
    let items: String = found.iter().map(item).collect();
    let list = format!(r#"<ol class="headings"{}>{items}</ol>"#, super::language::attributes(text));
    (found.len() > 1).then_some(Safe(list))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Creates a document of 200 clauses, in which the clauses listed in `changed` contain `word`.
    fn text(changed: &[usize], word: &str) -> Value {
        let clause = |number: usize| {
            let word = if changed.contains(&number) { word } else { "has" };
            format!("{number}. Clause {number} {word} some words.\n\n")
        };
        (1..=200).map(clause).collect::<String>().into()
    }

    fn since_version(before: &Value, after: &Value, beside: &ClauseAnnotations) -> String {
        let since = ComparisonBaseline::Version(before, "since you read version 2.3".into());
        DocumentView::new(after, &since, beside, &[]).html.0
    }

    #[test]
    fn change_in_long_document_is_counted_and_linked() {
        let html = since_version(&text(&[], ""), &text(&[150], "lacks"), &ClauseAnnotations::default());
        let note = r##"<p class="changes">1 of 200 clauses has changed since you read version 2.3. <a href="#clause-149">Go to the change</a></p>"##;
        assert!(html.starts_with(note), "{}", html.get(..300).unwrap_or_default());
        assert!(html.contains(
            r#"<li data-n="150" id="clause-149"><p>Clause 150 <del>has</del> <ins>lacks</ins> some words.</p></li>"#
        ));
        // The unchanged clauses are collapsed but still present, in their original order.
        assert_eq!((html.matches("<li data-n").count(), html.matches(r#"class="far""#).count()), (202, 197));
        assert!(html.contains(
            r#"<li data-n="" class="gap"><p>148 unchanged clauses</p></li><li data-n="149" id="clause-148">"#
        ));
    }

    #[test]
    fn each_change_links_to_next_change() {
        let html = since_version(&text(&[], ""), &text(&[7, 90, 150], "lacks"), &ClauseAnnotations::default());
        let links: Vec<&str> =
            html.split(r#"class="next" href=""#).skip(1).filter_map(|rest| rest.split('<').next()).collect();
        assert_eq!(
            links,
            [r##"#clause-89">Next change"##, r##"#clause-149">Next change"##, r##"#clause-6">First change"##]
        );
    }

    #[test]
    fn unchanged_document_is_not_folded() {
        let same = text(&[], "");
        let html = since_version(&same, &same, &ClauseAnnotations::default());
        assert!(html.starts_with("<ol") && !html.contains("far") && !html.contains("gap"));
    }

    #[test]
    fn clause_shows_its_comments() {
        let beside = ClauseAnnotations {
            comments_at: Some("/ui/contracts/trial".into()),
            below: BTreeMap::from([(20, "<b>Why?</b>".to_owned())]),
        };
        let html = since_version(&text(&[], ""), &text(&[150], "lacks"), &beside);
        // A clause with comments is expanded even though it is unchanged.
        let clause = html.split(r#"<li data-n="21" id="clause-20">"#).nth(1).unwrap();
        let link = r##"<a class="say" href="/ui/contracts/trial?on=20#clause-20"><span>Comment</span><span class="unseen"> on clause 21</span></a><b>Why?</b></li>"##;
        assert!(clause.split("</p>").nth(1).unwrap().starts_with(link), "{clause:.300}");
    }

    #[test]
    fn side_by_side_view_folds_unchanged_clauses() {
        let [one, other] = [text(&[], ""), text(&[3, 150], "lacks")];
        let html = sides(("2.1", one.as_str().unwrap()), ("2.2", other.as_str().unwrap()), TimeLimit::start());
        assert!(html.contains("2 of 200 clauses differ. ") && html.contains(r#"class="same far""#), "{html:.400}");
        let html = sides(("Theirs", "Same\n\nMore"), ("Yours <b>", "Same"), TimeLimit::start());
        assert!(html.contains("Not in this version") && html.contains("Yours &#60;b&#62;"), "{html}");
        assert!(html.contains(r#"<li data-n="" class="same" id="clause-0"><p>Same</p></li>"#), "{html}");
    }

    #[test]
    fn headings_link_to_their_clauses() {
        let text = "Lease\n\n1. Data <b>\n\nThey stay.\n\n1.1 Fields\n\nAll.\n\n2. Law\n\nSwiss law.";
        let found = headings(text, "").unwrap().0;
        assert!(
            found.contains(
                r##"<li><a href="#clause-1">1 Data &#60;b&#62;</a></li><li class="sub"><a href="#clause-3">1.1 Fields"##
            ),
            "{found}"
        );
        assert!(headings("Lease\n\n1. Data\n\nThey stay.", "").is_none());
        assert!(
            DocumentView::new(&json!({"a": 1}), &ComparisonBaseline::Nothing, &ClauseAnnotations::default(), &[])
                .headings
                .is_none()
        );
    }
}
