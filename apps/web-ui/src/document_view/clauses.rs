//! Renders plain text as numbered clauses, and diffs two versions clause by clause.

use askama::filters::Safe;
use serde_json::Value;
use text_diff::{
    Clause, ClausePair, Context, Excerpt, Role, clauses as split, identities, pair_clauses, relevant_clauses,
};

use super::{
    Difference, SheetFrame, TimeLimit, json,
    language::attributes,
    typeset::{typeset, typeset_change},
    word_diff::side_by_side,
};
use crate::text::escape;

/// If a diff has at most this many unchanged clauses, they are shown with the changed clauses instead of in a separate
/// list.
pub(super) const MAX_INLINE_UNCHANGED: usize = 4;

/// A clause prepared for rendering as an HTML list item.
pub(super) struct ClauseItem {
    /// The number that the author has given the clause, if any.
    number: String,
    /// How a reader would cite the clause, if it has a number.
    pub(super) citation: Option<String>,
    /// Whether the clause is written from right to left, or `None` if it inherits the document's direction, as a clause
    /// without letters does.
    is_right_to_left: Option<bool>,
    pub(super) class: Vec<&'static str>,
    pub(super) id: Option<String>,
    pub(super) role: Role,
    /// The clause text as HTML, possibly with changes marked.
    words: String,
    /// Two versions of the clause side by side, as HTML. If set, this is shown instead of `words`, without the layout
    /// of sub-clauses and tables.
    sides: Option<String>,
    /// HTML appended after the clause text.
    pub(super) beside: String,
}

impl ClauseItem {
    fn new(clause: &Clause<'_>, words: String) -> Self {
        Self {
            number: clause.own_number().unwrap_or_default().to_owned(),
            citation: clause.is_numbered().then(|| clause.citation.clone()),
            is_right_to_left: text_diff::is_right_to_left(clause.text),
            class: match clause.indent() {
                0..2 => Vec::new(),
                2..6 => vec!["deep"],
                _ => vec!["deeper"],
            },
            id: None,
            role: clause.role,
            words,
            sides: None,
            beside: String::new(),
        }
    }

    fn mark_unchanged(mut self) -> Self {
        self.class.push("same");
        self
    }

    /// Creates a placeholder for a run of unchanged clauses that are not shown.
    pub(super) fn gap(clauses: usize, class: &'static str) -> Self {
        match clauses {
            1 => Self::remark("1 unchanged clause", class),
            clauses => Self::remark(&format!("{clauses} unchanged clauses"), class),
        }
    }

    /// Creates an item that is no part of the text.
    fn remark(text: &str, class: &'static str) -> Self {
        Self {
            number: String::new(),
            citation: None,
            is_right_to_left: None,
            class: vec![class],
            id: None,
            role: Role::Clause,
            words: escape(text),
            sides: None,
            beside: String::new(),
        }
    }

    fn html(&self) -> String {
        let beside = &self.beside;
        let direction = self.is_right_to_left.map_or("", direction);
        let words = match &self.sides {
            Some(sides) => sides.clone(),
            None => format!("<p>{}</p>", self.words),
        };
        let number = escape(&self.number);
        let class = match self.class.as_slice() {
            [] => String::new(),
            classes => format!(r#" class="{}""#, classes.join(" ")),
        };
        let id = self.id.as_ref().map(|id| format!(r#" id="{id}""#)).unwrap_or_default();
        format!(r#"<li data-n="{number}"{class}{direction}{id}>{words}{beside}</li>"#)
    }
}

/// Renders plain text as an HTML list of numbered clauses.
pub(super) fn sheet(text: &str) -> String {
    list(text, split(text).iter().map(|clause| marked_item(clause, false)))
}

/// Renders clauses as a list with the overall writing direction of `text`. Clauses without letters inherit that
/// direction.
pub(super) fn list(text: &str, items: impl Iterator<Item = ClauseItem>) -> String {
    list_with_frame(text, items, SheetFrame::Own)
}

/// Like [`list`], but `frame` selects whether the list itself or an enclosing element is styled as a sheet of paper.
pub(super) fn list_with_frame(text: &str, items: impl Iterator<Item = ClauseItem>, frame: SheetFrame) -> String {
    let is_right_to_left = text_diff::is_right_to_left(text) == Some(true);
    let render = |mut item: ClauseItem| {
        // Left to right is the direction of the page, so it only has to be stated within a right-to-left text.
        if !is_right_to_left && item.is_right_to_left == Some(false) {
            item.is_right_to_left = None;
        }
        item.html()
    };
    let items: String = items.map(render).collect();
    let language = attributes(text);
    let direction = if is_right_to_left { direction(true) } else { "" };
    let class = match frame {
        SheetFrame::Own => "sheet clauses",
        SheetFrame::Shared => "clauses",
    };
    format!(r#"<ol class="{class}"{language}{direction}>{items}</ol>"#)
}

/// Returns the `dir` attribute for a writing direction.
fn direction(is_right_to_left: bool) -> &'static str {
    if is_right_to_left { r#" dir="rtl""# } else { r#" dir="ltr""# }
}

/// A fully rendered document in which the changes since another version are marked.
pub(crate) struct MarkedDocument {
    pub(crate) html: Safe<String>,
    /// Number of changed clauses, or of changed lines for a JSON document.
    pub(crate) changes: usize,
}

impl ClauseItem {
    /// Returns the clause as a list item with its changes marked inline.
    pub(super) fn inline(pair: &ClausePair<'_>, limit: TimeLimit) -> Option<Self> {
        let words = match (&pair.before, &pair.after) {
            (Some(_), Some(after)) if pair.is_same() => typeset(after, None),
            (Some(before), Some(after)) => {
                let numbers = [("del", before), ("ins", after)].into_iter().filter(|_| pair.is_renumbered);
                let numbers = numbers
                    .filter_map(|(tag, clause)| Some(format!("<{tag}>{}.</{tag}> ", escape(clause.own_number()?))));
                numbers.collect::<String>() + &typeset_change(before, after, limit)
            }
            (before, _) => typeset(pair.clause()?, Some(if before.is_some() { "del" } else { "ins" })),
        };
        Some(Self::new(pair.clause()?, words))
    }

    /// Returns a list item that shows both versions of the clause side by side if they differ. `left` and `right` label
    /// the versions.
    pub(super) fn sides(pair: &ClausePair<'_>, (left, right): (&str, &str), limit: TimeLimit) -> Option<Self> {
        if pair.is_same() {
            return Self::inline(pair, limit).map(Self::mark_unchanged);
        }
        let [before, after] = pair.texts();
        let [one, other] = side_by_side(&before, &after, limit);
        let side = |name: &str, html: &str| {
            let html = if html.is_empty() { r#"<span class="same">Not in this version</span>"# } else { html };
            format!("<p><small>{}</small>{html}</p>", escape(name))
        };
        let both = side(left, &one) + &side(right, &other);
        Some(Self {
            sides: Some(format!(r#"<div class="sides">{both}</div>"#)),
            role: Role::Clause,
            ..Self::new(pair.clause()?, String::new())
        })
    }
}

/// Renders a document, marking in full each clause whose [identity](identities) is new.
pub(crate) fn mark_new_clauses(data: &Value, is_new: impl Fn(&str) -> bool) -> MarkedDocument {
    let identities = identities(data);
    let changes = identities.iter().filter(|identity| is_new(identity)).count();
    let Value::String(text) = data else {
        return MarkedDocument { html: Safe(json::sheet(data)), changes };
    };
    let clauses = split(text);
    let items = clauses.iter().zip(&identities).map(|(clause, identity)| marked_item(clause, is_new(identity)));
    MarkedDocument { html: Safe(list(text, items)), changes }
}

/// Returns a list item for a clause, marked in full as an insertion if `is_new` is set.
pub(super) fn marked_item(clause: &Clause<'_>, is_new: bool) -> ClauseItem {
    ClauseItem::new(clause, typeset(clause, is_new.then_some("ins")))
}

/// Renders a clause-by-clause diff of two plain-text documents.
pub(super) fn difference(before: &str, after: &str, limit: TimeLimit) -> Difference {
    let rows = pair_clauses(before, after, limit);
    let changes = rows.iter().filter(|row| !row.is_same()).count();
    let is_shown = visible_clauses(&rows);
    let mut items = Vec::new();
    let mut omitted = 0;
    for (row, is_shown) in rows.iter().zip(&is_shown) {
        if !is_shown {
            omitted += 1;
            continue;
        }
        items.extend((omitted > 0 && !items.is_empty()).then(|| ClauseItem::gap(omitted, "remark")));
        omitted = 0;
        let item = ClauseItem::inline(row, limit);
        items.extend(if row.is_same() { item.map(ClauseItem::mark_unchanged) } else { item });
    }
    let changed = Safe(list(if after.is_empty() { before } else { after }, items.into_iter()));
    Difference { changed, is_partial: is_shown.contains(&false), changes, total: rows.len() }
}

/// Renders the changed clauses of `text`, each below its place and within its context.
pub(crate) fn excerpt_list(text: &str, excerpts: Vec<Excerpt<'_>>) -> String {
    let context = |context: &Context<'_>| match context {
        Context::Clause(clause) => marked_item(clause, false).mark_unchanged(),
        Context::Omitted(count) => ClauseItem::gap(*count, "remark"),
    };
    let mut items = Vec::new();
    for Excerpt { above, place, change, below, limit } in excerpts {
        items.extend(above.iter().map(context));
        items.extend((!place.is_empty()).then(|| ClauseItem::remark(&format!("In {place}"), "remark")));
        items.extend(ClauseItem::inline(&change, limit));
        items.extend(below.iter().map(context));
    }
    list(text, items.into_iter())
}

/// Returns, for each row, whether it is initially visible. If only a few clauses are unchanged, all are visible.
pub(super) fn visible_clauses(rows: &[ClausePair<'_>]) -> Vec<bool> {
    let shows_all = rows.iter().filter(|row| row.is_same()).count() <= MAX_INLINE_UNCHANGED;
    if shows_all { vec![true; rows.len()] } else { relevant_clauses(rows) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use nix::time::ClockId;
    use serde_json::json;

    use super::*;

    fn difference(before: &str, after: &str) -> Difference {
        super::difference(before, after, TimeLimit::start())
    }

    #[test]
    fn each_clause_has_own_writing_direction() {
        let html = sheet("Ada Hospital تدفع 10,000 EUR إذا خالفت هذا العقد.\n\nYes.\n\n10,000");
        assert!(
            html.starts_with(r#"<ol class="sheet clauses" lang="" translate="no" dir="rtl"><li data-n="" dir="rtl">"#),
            "{html}"
        );
        assert!(html.contains(r#"<li data-n="" dir="ltr">"#) && html.contains(r#"<li data-n=""><p>"#), "{html}");
    }

    #[test]
    fn only_the_authors_numbers_are_shown() {
        let html = sheet("# Lease\n\n## 1. Data\n\n1.1 They stay.\n\n7. Law\n    1. Swiss law.");
        let numbers: Vec<&str> = html.split("data-n=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!(numbers, ["", "", "", "7", "1"]);
        assert!(html.contains(r#"data-n="1" class="deep""#), "{html}");
    }

    #[test]
    fn changed_clause_is_shown_with_neighbours() {
        let text = |program: &str| {
            (1..=8)
                .map(|n| format!("{n}. Clause {n} of the text runs {}.\n", if n == 4 { program } else { "on" }))
                .collect()
        };
        let before: String = text("1.4");
        let after: String = text("1.5");
        let found = difference(&before, &after);
        assert_eq!((found.changes, found.total), (1, 8));
        let changed = found.changed.0;
        assert!(
            changed.contains(r#"<li data-n="4"><p>Clause 4 of the text runs <del>1.4.</del> <ins>1.5.</ins></p></li>"#),
            "{changed}"
        );
        assert!(changed.contains(r#"<li data-n="3" class="same">"#) && !changed.contains("Clause 2"), "{changed}");
        assert!(found.is_partial);
    }

    #[test]
    fn every_view_of_a_moved_clause_shows_the_clauses_that_it_passes() {
        let items: String = (1..=9).map(|item| format!("- use {item}\n\n")).collect();
        let before = format!("Ada may:\n\n- count\n\nAda must not:\n\n{items}- keep");
        let after = format!("Ada may:\n\n- count\n\n{items}Ada must not:\n\n- keep");
        let amendment = excerpt_list(&after, text_diff::excerpts(&before, &after, TimeLimit::start()).0);
        for html in [amendment, difference(&before, &after).changed.0] {
            assert!(html.contains("use 5") && html.contains("<ins>Ada must not:</ins>"), "{html}");
        }
        let beside = super::super::full_page::sides(("", &before), ("", &after), TimeLimit::start());
        assert!(!beside.contains("far"), "{beside}");
    }

    #[test]
    fn changed_leading_number_is_marked() {
        let text = |days: &str| format!("1. Notice in days:\n{days}. The parties agree.\n");
        let found = difference(&text("30"), &text("3"));
        assert_eq!((found.changes, found.total), (1, 2));
        let changed = found.changed.0;
        assert!(changed.contains("<del>30.</del> <ins>3.</ins> The parties agree."), "{changed}");
        // A change to the number that starts a line is marked even if clauses are also inserted before that line.
        let longer = "1. Purpose\n2. Law\n3. Notice in days:\n28. The parties agree.\n";
        let changed = difference(&text("30"), longer).changed.0;
        assert!(changed.contains("<del>30.</del> <ins>28.</ins>"), "{changed}");
    }

    #[test]
    fn unread_clauses_are_marked_in_full() {
        let text = |days: &str| json!(format!("1. Purpose\n2. Data stay {days} days.\n3. Law\n"));
        let known = identities(&text("30"));
        let found = mark_new_clauses(&text("3"), |clause| !known.iter().any(|identity| identity == clause));
        assert_eq!(found.changes, 1);
        assert!(found.html.0.contains("<ins>Data stay 3 days.</ins>"), "{}", found.html.0);
        // Inserting a clause does not mark the later, renumbered clauses as new.
        let longer = json!("1. New\n2. Purpose\n3. Data stay 30 days.\n4. Law\n");
        let found = mark_new_clauses(&longer, |clause| !known.iter().any(|identity| identity == clause));
        assert_eq!(found.changes, 1);
    }

    #[test]
    fn inserted_clause_leaves_later_clauses_unchanged() {
        let found = difference("1. One two three\n2. Four five\n", "1. One two three\n2. New\n3. Four five\n");
        assert_eq!((found.changes, found.total), (1, 3));
        assert!(found.changed.0.contains(r#"<li data-n="2"><p><ins>New</ins></p></li>"#), "{}", found.changed.0);
    }

    #[test]
    fn long_unrelated_documents_diff_in_bounded_time() {
        let text = |step: usize| (0..20_000).map(|n| format!("{}\n\n", n * step % 20_011)).collect::<String>();
        let one = text(7);
        let other = text(8_611);
        let cpu_time = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap();
        let started = cpu_time();
        assert!(difference(&one, &other).changes > 10_000);
        let spent = Duration::from(cpu_time() - started);
        assert!(spent < Duration::from_secs(20), "{spent:?}");
    }
}
