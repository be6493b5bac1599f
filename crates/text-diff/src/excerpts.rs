//! Reduces two versions of a document to the clauses that differ.

use similar::ChangeTag;
use strict_input::visible::shorten;

use crate::{
    Clause, DiffSegment, Role, TimeLimit, clauses, first_line, heading_mark, mark, outline, pair_clauses, roles,
    words::{mark_segments, segments},
};

/// The numbers of headings, and of characters in each, that locate a clause.
const MAX_HEADINGS: usize = 3;
const MAX_HEADING_CHARS: usize = 60;

/// Stands for unchanged list items.
const OMISSION: &str = "…\n";

/// A clause that has changed, or that now belongs to another section.
pub struct Excerpt {
    /// The headings and the numbered clauses that it belongs to, if any, and those that it has left.
    pub place: String,
    pub segments: Vec<DiffSegment>,
}

impl Excerpt {
    /// Returns the place and the clause as plain text, with [marked words](crate::mark_words).
    pub fn into_marked(mut self) -> String {
        if !self.place.is_empty() {
            self.segments.insert(0, (ChangeTag::Equal, format!("In {}:\n", self.place)));
        }
        mark_segments(self.segments)
    }
}

/// Returns the clauses that differ, and the number of all clauses.
pub fn excerpts(before: &str, after: &str, limit: TimeLimit) -> (Vec<Excerpt>, usize) {
    let [before, after] = [before, after].map(clauses);
    let [mut old, mut new] =
        [&before, &after].map(|clauses| Outline { roles: roles(clauses).into_iter(), parents: Vec::new() });
    let rows = pair_clauses(&before, &after, limit);
    let changed = rows.iter().enumerate().filter_map(|(at, row)| {
        let places = (row.before.map(|clause| old.enter(clause, at)), row.after.map(|clause| new.enter(clause, at)));
        let place = match places {
            (Some((from, left)), Some((to, place))) if from != to => {
                format!("{} (moved from {})", or_top(place), or_top(left))
            }
            (old, new) => new.or(old).filter(|_| !row.is_same())?.1,
        };
        let number = row.clause().filter(|_| !row.is_renumbered).map_or("", |clause| clause.mark);
        let [before, after] = row.texts();
        let mut segments = omit_unchanged_items(segments(&before, &after, limit));
        // Indentation decides what a list item belongs to, so a changed line break gets a sign.
        for (_, text) in segments.iter_mut().filter(|(tag, text)| *tag == ChangeTag::Insert && text.trim().is_empty()) {
            *text = text.replace('\n', "¶\n");
        }
        segments.insert(0, (ChangeTag::Equal, number.to_owned()));
        Some(Excerpt { place, segments })
    });
    (changed.collect(), rows.len())
}

fn or_top(place: String) -> String {
    if place.is_empty() { "the top level".to_owned() } else { place }
}

/// Follows the nesting of one version's clauses, which must be entered in order.
struct Outline {
    roles: std::vec::IntoIter<Role>,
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
        let role = self.roles.next().unwrap_or(Role::Clause);
        let line = first_line(clause.text);
        let section = mark(line).filter(|mark| mark.level == 0).and_then(|mark| line.get(..mark.length));
        let words = if role == Role::Clause { section.unwrap_or_default() } else { line };
        let rank = match role {
            _ if clause.own_number().or(section).is_some() => Some([1, clause.indent(), outline::level(clause)]),
            Role::Heading { level } => Some([0, level, 0]),
            _ => None,
        };
        self.parents.retain(|parent| rank.is_none_or(|rank| parent.rank < rank));
        let nearest = self.parents.iter().skip(self.parents.len().saturating_sub(MAX_HEADINGS));
        let names: Vec<&str> = nearest.map(|parent| parent.name.as_str()).collect();
        let place = (self.parents.last().map(|parent| parent.row), names.join(" › "));
        rank.into_iter().for_each(|rank| self.open(rank, &format!("{}{words}", clause.mark), row));
        // A Markdown heading needs no empty line above it.
        for line in clause.text.lines().skip(1) {
            heading_mark(line).into_iter().for_each(|(signs, _)| self.open([0, signs - 1, 0], line, row));
        }
        place
    }

    fn open(&mut self, rank: [usize; 3], name: &str, row: usize) {
        self.parents.retain(|parent| parent.rank < rank);
        self.parents.push(Parent { rank, name: shorten(name.trim_start_matches('#').trim(), MAX_HEADING_CHARS), row });
    }
}

/// Omits the unchanged list items that cannot introduce others: each is one line, and is followed by a sibling.
fn omit_unchanged_items(mut segments: Vec<DiffSegment>) -> Vec<DiffSegment> {
    let kind = |line: &str| {
        let mark = mark(line)?;
        let sign = line.get(..mark.length)?;
        let has = |class: fn(char) -> bool| sign.contains(class);
        Some((mark.level, sign.replace(char::is_alphanumeric, ""), has(char::is_lowercase), has(char::is_uppercase)))
    };
    let count = segments.len();
    for (at, (_, text)) in segments.iter_mut().enumerate().filter(|(_, (tag, _))| *tag == ChangeTag::Equal) {
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let mut kept = String::new();
        // The first line introduces the list or continues a change.
        for (index, line) in lines.iter().enumerate() {
            let has_sibling = lines.get(index + 1).map_or(at + 1 == count, |next| kind(next) == kind(line));
            if index == 0 || kind(line).is_none() || !has_sibling || line.trim_end().ends_with(':') {
                kept += line;
            } else if !kept.ends_with(OMISSION) {
                kept += OMISSION;
            }
        }
        *text = kept;
    }
    segments
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    fn changes(before: &str, after: &str) -> Vec<String> {
        let (changed, _) = excerpts(before, after, TimeLimit(Instant::now() + Duration::from_secs(3600)));
        changed.into_iter().map(Excerpt::into_marked).collect()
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
    fn unchanged_items_are_omitted_unless_they_can_introduce_others() {
        for lead_in in ["- copy\nAfter May\n", "- after May:\n", "(a) after May\n", "  - after May\n"] {
            let items = |items: [&str; 3]| items.map(|item| format!("    - {item}\n")).concat();
            let before = format!("1. The host\n{lead_in}{}", items(["pays", "it must not sell", "ends"]));
            assert_eq!(
                amended(&before),
                [format!("1. The host\n{lead_in}…\n    - it [-must not-]{{+may+}} sell\n…\n")]
            );
        }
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
