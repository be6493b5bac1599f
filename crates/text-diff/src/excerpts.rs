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

/// A changed clause.
pub struct Excerpt {
    /// The headings and the numbered clauses that it belongs to, if any.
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
    let [mut old_places, mut new_places] = [&before, &after].map(|clauses| places(clauses).into_iter());
    let rows = pair_clauses(&before, &after, limit);
    let changed = rows.iter().filter_map(|row| {
        let old_place = row.before.and_then(|_| old_places.next());
        let place = row.after.and_then(|_| new_places.next()).or(old_place).filter(|_| !row.is_same())?;
        let number = row.clause().filter(|_| !row.is_renumbered).map_or("", |clause| clause.mark);
        let [before, after] = row.texts();
        let mut segments = omit_unchanged_items(segments(&before, &after, limit));
        segments.insert(0, (ChangeTag::Equal, number.to_owned()));
        Some(Excerpt { place, segments })
    });
    (changed.collect(), rows.len())
}

/// Returns the [place](Excerpt::place) of each clause.
fn places(clauses: &[Clause<'_>]) -> Vec<String> {
    // Every heading ranks above every numbered clause.
    let mut parents: Vec<([usize; 3], String)> = Vec::new();
    let place = |(clause, role): (&Clause<'_>, Role)| {
        let line = first_line(clause.text);
        let section = mark(line).filter(|mark| mark.level == 0).and_then(|mark| line.get(..mark.length));
        let rank = match role {
            _ if clause.own_number().or(section).is_some() => Some([1, clause.indent(), outline::level(clause)]),
            Role::Heading { level } => Some([0, level, 0]),
            _ => None,
        };
        parents.retain(|(above, _)| rank.is_none_or(|rank| *above < rank));
        let nearest = parents.iter().skip(parents.len().saturating_sub(MAX_HEADINGS));
        let place = nearest.map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(" › ");
        let words = match role {
            Role::Clause => section,
            _ => line.get(heading_mark(line).unwrap_or_default().1..),
        };
        let name = format!("{}{}", clause.mark, words.unwrap_or_default());
        parents.extend(rank.map(|rank| (rank, shorten(name.trim(), MAX_HEADING_CHARS))));
        place
    };
    clauses.iter().zip(roles(clauses)).map(place).collect()
}

/// Keeps the words that introduce a list, and each item that has changed or that introduces deeper items.
fn omit_unchanged_items(mut segments: Vec<DiffSegment>) -> Vec<DiffSegment> {
    let count = segments.len();
    for (at, (_, text)) in segments.iter_mut().enumerate().filter(|(_, (tag, _))| *tag == ChangeTag::Equal) {
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let items: Vec<&[&str]> = lines.chunk_by(|_, next| mark(next).is_none()).collect();
        let level = |item: &[&str]| item.first().and_then(|line| mark(line)).map(|mark| mark.level);
        let mut kept = String::new();
        for (index, item) in items.iter().enumerate() {
            let next = items.get(index + 1);
            let words = item.concat();
            let is_beside_change = index == 0 || (next.is_none() && at + 1 < count);
            if is_beside_change || words.trim_end().ends_with(':') || next.is_some_and(|next| level(next) > level(item))
            {
                kept += &words;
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

    /// Returns the excerpts for an amendment that replaces "must not" with "may".
    fn amended(before: &str) -> Vec<String> {
        let limit = TimeLimit(Instant::now() + Duration::from_secs(3600));
        let (changed, _) = excerpts(before, &before.replace("must not", "may"), limit);
        changed.into_iter().map(Excerpt::into_marked).collect()
    }

    #[test]
    fn only_changed_clauses_are_listed_with_their_words_marked() {
        let before = "1. Data stay here.\n\n2. The host must not sell the results.\n\n3. Swiss law.\n";
        assert_eq!(amended(before), ["2. The host [-must not-]{+may+} sell the results."]);
        let (changed, total) = excerpts(before, &format!("{before}\n4. No audits.\n"), TimeLimit::start());
        assert_eq!(
            (changed.into_iter().map(Excerpt::into_marked).collect::<String>(), total),
            ("4. {+No audits.+}".into(), 4)
        );
    }

    #[test]
    fn a_change_names_the_sections_that_contain_it() {
        for (before, place) in [
            ("# Lease\n\n## A. Law\n\n### 1. Court\n\n## B. Use\n\n### 1. Sale\n\n", "In B. Use › 1. Sale:\n"),
            ("1. Use\n\nIt is free.\n\n2. All sales are listed.\n    1. ", "In 2.:\n    1. "),
            ("1. Use\n\nIt is free.\n\n2. ", "2. "),
        ] {
            let shown = amended(&format!("{before}The host must not sell them.\n"));
            assert_eq!(shown, [format!("{place}The host [-must not-]{{+may+}} sell them.")]);
        }
    }

    #[test]
    fn unchanged_items_are_omitted_unless_they_introduce_others() {
        let before =
            "1. The host\n- keeps\n  records\n- pays\n- after May\n  - reports\n  - it must not sell\n  them\n- ends\n";
        assert_eq!(amended(before), ["1. The host\n…\n- after May\n…\n  - it [-must not-]{+may+} sell\n  them\n…\n"]);
    }
}
