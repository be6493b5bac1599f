//! Reduces two versions of a document to the clauses that differ, and those that must be read with them.

use similar::ChangeTag;
use strict_input::visible::shorten;

use crate::{
    Clause, ClausePair, Role, TimeLimit,
    outline::{self, first_line, mark},
    pair_clauses,
    relevance::relevance,
    words::{mark_segments, segments},
};

/// The numbers of headings, and of characters in each, that locate a clause.
const MAX_HEADINGS: usize = 3;
const MAX_HEADING_CHARS: usize = 60;

/// A clause that has changed, or that now belongs to another section, with the unchanged text around it.
pub struct Excerpt<'a> {
    /// Empty except in the first excerpt. The others continue where the previous excerpt ends.
    pub above: Vec<Context<'a>>,
    /// The headings and the numbered clauses that it belongs to, if any, and those that it has left.
    pub place: String,
    pub change: ClausePair<'a>,
    pub below: Vec<Context<'a>>,
    /// The deadline for marking the changed words.
    pub limit: TimeLimit,
}

pub enum Context<'a> {
    Clause(Clause<'a>),
    /// The number of unchanged clauses that are left out here.
    Omitted(usize),
}

impl Excerpt<'_> {
    /// Returns the excerpt as plain text, with [marked words](crate::mark_words).
    pub fn into_marked(self) -> String {
        let [before, after] = self.change.texts();
        let mut segments = segments(&before, &after, self.limit);
        // Indentation decides what a list item belongs to, so a changed line break gets a sign.
        for (_, text) in segments.iter_mut().filter(|(tag, text)| *tag == ChangeTag::Insert && text.trim().is_empty()) {
            *text = text.replace('\n', "¶\n");
        }
        let above: String = self.above.iter().map(|context| context.text() + "\n\n").collect();
        let place = if self.place.is_empty() { String::new() } else { format!("In {}:\n", self.place) };
        let number = self.change.clause().filter(|_| !self.change.is_renumbered).map_or("", |clause| clause.mark);
        segments.insert(0, (ChangeTag::Equal, format!("{above}{place}{number}")));
        segments.extend(self.below.iter().map(|context| (ChangeTag::Equal, format!("\n\n{}", context.text()))));
        mark_segments(segments)
    }
}

impl Context<'_> {
    fn text(&self) -> String {
        match self {
            Self::Clause(clause) => [clause.mark, clause.text].concat(),
            Self::Omitted(1) => "… 1 unchanged clause".to_owned(),
            Self::Omitted(count) => format!("… {count} unchanged clauses"),
        }
    }
}

/// Returns an excerpt for each clause that differs, and the number of all clauses.
pub fn excerpts<'a>(before: &'a str, after: &'a str, limit: TimeLimit) -> (Vec<Excerpt<'a>>, usize) {
    let rows = pair_clauses(before, after, limit);
    let total = rows.len();
    let places = changed_places(&rows);
    let is_relevant = relevance(&rows, &places.iter().map(Option::is_some).collect::<Vec<_>>());
    let mut excerpts: Vec<Excerpt<'a>> = Vec::new();
    let mut above = Vec::new();
    let mut last = None;
    let shown = rows.into_iter().zip(places).zip(is_relevant).enumerate().filter(|(_, (_, is_relevant))| *is_relevant);
    for (at, ((change, place), _)) in shown {
        let context = excerpts.last_mut().map_or(&mut above, |previous| &mut previous.below);
        let omitted = last.replace(at).map_or(0, |last| at - last - 1);
        context.extend((omitted > 0).then_some(Context::Omitted(omitted)));
        match place {
            Some(place) => {
                excerpts.push(Excerpt { above: std::mem::take(&mut above), place, change, below: Vec::new(), limit });
            }
            None => context.extend(change.after.map(Context::Clause)),
        }
    }
    (excerpts, total)
}

/// Returns, for each row, whether a view of the changes must show it. These are the clauses in the [`excerpts`].
pub fn relevant_clauses(rows: &[ClausePair<'_>]) -> Vec<bool> {
    relevance(rows, &changed_places(rows).iter().map(Option::is_some).collect::<Vec<_>>())
}

/// Returns the [place](Excerpt::place) of each row that has changed, or that now belongs to another section.
fn changed_places(rows: &[ClausePair<'_>]) -> Vec<Option<String>> {
    let (mut old, mut new) = (Outline::default(), Outline::default());
    let places = rows.iter().enumerate().map(|(at, row)| {
        let before = row.before.as_ref().map(|clause| old.enter(clause, at));
        match (before, row.after.as_ref().map(|clause| new.enter(clause, at))) {
            (Some((from, left)), Some((to, place))) if from != to => {
                Some(format!("{} (moved from {})", or_top(place), or_top(left)))
            }
            (old, new) => new.or(old).filter(|_| !row.is_same()).map(|(_, place)| place),
        }
    });
    places.collect()
}

fn or_top(place: String) -> String {
    if place.is_empty() { "the top level".to_owned() } else { place }
}

/// Follows the nesting of one version's clauses, which must be entered in order.
#[derive(Default)]
struct Outline {
    parents: Vec<Parent>,
}

struct Parent {
    /// A lower rank contains a higher one. Every heading contains every numbered clause.
    rank: [usize; 3],
    name: String,
    /// The row of the comparison, which stays the same if a parent is reworded or renumbered.
    row: usize,
}

impl Outline {
    /// Returns the row of the clause's nearest parent, and its [place](Excerpt::place).
    fn enter(&mut self, clause: &Clause<'_>, row: usize) -> (Option<usize>, String) {
        let line = first_line(clause.text);
        let section = mark(line).filter(|mark| mark.level == 0).and_then(|mark| line.get(..mark.length));
        let rank = match clause.role {
            _ if clause.own_number().or(section).is_some() => Some([1, clause.indent(), outline::level(clause)]),
            Role::Heading { level } => Some([0, level, 0]),
            _ => None,
        };
        self.parents.retain(|parent| rank.is_none_or(|rank| parent.rank < rank));
        let nearest = self.parents.iter().skip(self.parents.len().saturating_sub(MAX_HEADINGS));
        let names: Vec<&str> = nearest.map(|parent| parent.name.as_str()).collect();
        let place = (self.parents.last().map(|parent| parent.row), names.join(" › "));
        if let Some(rank) = rank {
            let words = if clause.role == Role::Clause { section.unwrap_or_default().into() } else { clause.opening() };
            let name = shorten(format!("{}{words}", clause.mark).trim(), MAX_HEADING_CHARS);
            self.parents.push(Parent { rank, name, row });
        }
        place
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    fn patient() -> TimeLimit {
        TimeLimit(Instant::now() + Duration::from_secs(3600))
    }

    /// Returns the changed clauses without their context.
    fn changes(before: &str, after: &str) -> Vec<String> {
        let changed = excerpts(before, after, patient()).0.into_iter();
        changed.map(|excerpt| Excerpt { above: Vec::new(), below: Vec::new(), ..excerpt }.into_marked()).collect()
    }

    fn shown(before: &str, after: &str) -> String {
        let marked: Vec<String> = excerpts(before, after, patient()).0.into_iter().map(Excerpt::into_marked).collect();
        marked.join("\n\n")
    }

    /// Returns nine items, with `line` before the item at index `at`.
    fn list(marker: fn(usize) -> String, gap: &str, line: &str, at: usize) -> String {
        let mut lines: Vec<String> = (1..=9).map(|item| format!("{}use {item}.", marker(item))).collect();
        lines.insert(at, line.to_owned());
        format!("Ada may:\n\n{}", lines.join(gap))
    }

    fn amended(before: &str) -> Vec<String> {
        changes(before, &before.replace("must not", "may"))
    }

    #[test]
    fn only_changed_clauses_are_listed_with_their_words_marked() {
        let before = "1. Data stay here.\n\n2. The host must not sell the results.\n\n3. Swiss law.\n";
        assert_eq!(amended(before), ["2. The host [-must not-]{+may+} sell the results."]);
        assert_eq!(changes(before, &format!("{before}\n4. No audits.\n")), ["4. {+No audits.+}"]);
    }

    #[test]
    fn a_change_names_the_sections_that_contain_it() {
        for (before, place) in [
            ("# Lease\n\n## A. Law\n\n### 1. Court\n\n## B. Use\n\n### 1. Sale\n\n", "In B. Use › 1. Sale:\n"),
            ("1. Use\n\nIt is free.\n\n2. All sales are listed.\n    1. ", "In 2.:\n    1. "),
            ("1. Use\n\nIt is free.\n\n2. ", "2. "),
            ("# Lease\n\n## Permitted\n1. Research.\n## Forbidden\n2. ", "In Forbidden:\n2. "),
        ] {
            let shown = amended(&format!("{before}The host must not sell them.\n"));
            assert_eq!(shown, [format!("{place}The host [-must not-]{{+may+}} sell them.")]);
        }
    }

    #[test]
    fn a_change_has_one_clause_of_context_and_omissions_are_counted() {
        let before: String = (1..=12).map(|number| format!("{number}. Ada keeps row {number}.\n")).collect();
        assert_eq!(
            shown(&before, &before.replace("keeps row 3", "sells row 3").replace("keeps row 12", "sells row 12")),
            "2. Ada keeps row 2.\n\n3. Ada [-keeps-]{+sells+} row 3.\n\n4. Ada keeps row 4.\n\n\
             … 6 unchanged clauses\n\n11. Ada keeps row 11.\n\n12. Ada [-keeps-]{+sells+} row 12."
        );
    }

    #[test]
    fn a_moved_line_shows_every_clause_that_it_passes() {
        let markers: [fn(usize) -> String; 3] = [|_| "- ".into(), |item| format!("{item}. "), |_| String::new()];
        for (marker, gap) in markers.into_iter().flat_map(|marker| [(marker, "\n"), (marker, "\n\n")]) {
            for (old, new) in [
                ("Ada must not:", "Ada must not:"),
                ("Ada must not:", "It is forbidden to:"),
                ("Forbidden uses", "Forbidden uses"),
                ("The rest is forbidden.", "The rest is forbidden."),
            ] {
                let shown = shown(&list(marker, gap, old, 1), &list(marker, gap, new, 8));
                assert!((2..=8).all(|item| shown.contains(&format!("use {item}."))), "{shown}");
            }
        }
    }

    #[test]
    fn a_moved_and_reworded_clause_shows_every_clause_that_it_passes() {
        let text = |line: &str, at: usize| list(|_| String::new(), "\n\n", line, at);
        let shown = shown(&text("The rest is forbidden.", 1), &text("The rest is not allowed.", 8));
        assert!(shown.contains("use 5."), "{shown}");
    }

    #[test]
    fn a_changed_lead_in_shows_what_it_introduces_and_a_changed_item_shows_its_lead_in() {
        let text = |line: &str| list(|_| "- ".into(), "\n\n", line, 1);
        let before = text("Ada must not:");
        for after in [text("Ada can:"), text("")] {
            assert!(shown(&before, &after).contains("use 9."), "{after}");
        }
        let shown = shown(&before, &before.replace("use 9", "sell 9"));
        assert!(shown.starts_with("Ada must not:\n\n… 6 unchanged clauses\n\n- use 8."), "{shown}");
    }

    #[test]
    fn a_clause_that_leaves_its_section_is_listed() {
        let text = |order: [&str; 3]| {
            format!("# Lease\n\n## Permitted\n\nResearch.\n\n{}\n\nTracking.\n\nResale.", order.join("\n\n"))
        };
        let before = text(["## Forbidden", "Sale.", "Profiling."]);
        let shown = changes(&before, &text(["Sale.", "Profiling.", "## Forbidden"]));
        assert!(shown.contains(&"In Permitted (moved from Forbidden):\nSale.".to_owned()), "{shown:?}");
        assert_eq!(changes(&before, &before.replace("Forbidden", "Banned")).len(), 1);

        let nested = "1. In emergencies:\n   1. Copying\n   2. Sale";
        assert_eq!(changes(nested, &nested.replace("   2.", "2.")), ["In the top level (moved from 1.):\n2. Sale"]);
        assert_eq!(
            changes("1. It may\n- copy\n  - sell", "1. It may\n- copy\n- sell"),
            ["1. It may\n- copy{+¶\n+}- sell"]
        );
    }
}
