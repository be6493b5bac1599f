//! Matches the clauses of a previous text with the clauses of a changed text. The matching depends only on the texts
//! and never on a timeout. It must be reproducible, because a user's decisions refer to merge conflicts by number and
//! are applied by running the merge a second time.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
};

use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices};

use super::Clause;
use crate::diff::common_ends;

/// Maximum number of clauses between two anchors (clauses that occur exactly once in both documents) for which a
/// minimal diff is computed. The cost is quadratic in this number.
const MAX_DIFFED_CLAUSES: usize = 200;

/// Maximum number of clause pairs in one changed region that are compared word by word.
const MAX_PAIRS: usize = 400;

/// The clauses of a changed document, indexed by their position in the base document.
#[derive(Debug, Default)]
pub(crate) struct ClauseAlignment<'a> {
    /// The current version of each base clause, or `None` if it was removed or moved.
    kept: Vec<Option<Clause<'a>>>,
    /// The current version of each base clause that was moved to another position.
    moved: Vec<Option<Clause<'a>>>,
    /// The clauses inserted before each base clause. The final entry holds those added at the end.
    added: Vec<Vec<InsertedClause<'a>>>,
}

/// A clause at a position where the base document has none.
#[derive(Debug)]
pub(crate) struct InsertedClause<'a> {
    pub(crate) clause: Clause<'a>,
    /// The clause's position in the base document, if it was moved here rather than newly written.
    pub(crate) source: Option<usize>,
}

impl<'a> ClauseAlignment<'a> {
    pub(crate) fn new(base: &[Clause<'_>], changed: &[Clause<'a>]) -> Self {
        let mut aligned = Self { kept: vec![None; base.len()], moved: vec![None; base.len()], added: Vec::new() };
        aligned.added.resize_with(base.len() + 1, Vec::new);
        let [old, new] = [base, changed].map(|clauses| clauses.iter().map(|clause| clause.text).collect::<Vec<_>>());
        let [old_counts, new_counts] = [&old, &new].map(|texts| count_occurrences(texts));
        let is_elsewhere = |text: &str, here: &HashMap<&str, usize>, there: &HashMap<&str, usize>| {
            there.get(text).is_some_and(|count| Some(count) >= here.get(text))
        };
        for DiffRun { old, new, are_equal } in diff_clauses(&old, &new) {
            let base = base.get(old.clone()).unwrap_or_default();
            let changed = changed.get(new).unwrap_or_default();
            // Check whether a clause was moved into or out of this run of the diff. A moved clause must not be mistaken
            // for an edited version of the clause at its position.
            let has_moved = base.iter().any(|clause| is_elsewhere(clause.text, &old_counts, &new_counts))
                || changed.iter().any(|clause| is_elsewhere(clause.text, &new_counts, &old_counts));
            if are_equal || (!has_moved && are_versions(base, changed)) {
                for (kept, clause) in aligned.kept.iter_mut().skip(old.start).zip(changed) {
                    *kept = Some(clause.clone());
                }
            } else {
                aligned.align_range(old, base, changed);
            }
        }
        aligned.find_moved(base);
        aligned.pair_single_replacements();
        aligned
    }

    /// Returns the current version of the base clause at index `at`, or `None` if it was removed or moved.
    pub(crate) fn kept(&self, at: usize) -> Option<&Clause<'a>> {
        self.kept.get(at)?.as_ref()
    }

    /// Returns the current version of the base clause at index `at` if it was moved to another position.
    pub(crate) fn moved(&self, at: usize) -> Option<&Clause<'a>> {
        self.moved.get(at)?.as_ref()
    }

    /// Returns the clauses inserted before the base clause at index `at`.
    pub(crate) fn added(&self, at: usize) -> &[InsertedClause<'a>] {
        self.added.get(at).map(Vec::as_slice).unwrap_or_default()
    }

    /// If a range of base clauses starting at `at` was replaced by new clauses, returns the end of that range.
    pub(crate) fn replaced_range_end(&self, at: usize) -> Option<usize> {
        let is_removed = |at: usize| at < self.kept.len() && self.kept(at).is_none() && self.moved(at).is_none();
        let has_new = self.added(at).iter().any(|added| added.source.is_none());
        if !has_new || !is_removed(at) {
            return None;
        }
        let rest = (at + 1..self.kept.len()).take_while(|next| is_removed(*next) && self.added(*next).is_empty());
        Some(at + 1 + rest.count())
    }

    /// Aligns the `new` clauses with the base clauses in `range` that they replace.
    fn align_range(&mut self, range: Range<usize>, old: &[Clause<'_>], new: &[Clause<'a>]) {
        let is_short = old.len() * new.len() <= MAX_PAIRS;
        let compared = if is_short { old } else { &[] };
        let old_words: Vec<_> = compared.iter().map(|clause| sorted_words(clause.text)).collect();
        let mut next = 0;
        for clause in new {
            let words = if is_short { sorted_words(clause.text) } else { Vec::new() };
            let rest = old_words.get(next..).unwrap_or_default();
            match rest.iter().position(|earlier| are_alike(earlier, &words)) {
                Some(skipped) => {
                    next += skipped + 1;
                    if let Some(kept) = self.kept.get_mut(range.start + next - 1) {
                        *kept = Some(clause.clone());
                    }
                }
                None => {
                    let added = InsertedClause { clause: clause.clone(), source: None };
                    if let Some(place) = self.added.get_mut(range.start + next) {
                        place.push(added);
                    }
                }
            }
        }
    }

    /// Where exactly one clause replaces exactly one base clause, treats it as an edit of that clause, however
    /// different the wording is.
    fn pair_single_replacements(&mut self) {
        for at in 0..self.kept.len() {
            if self.replaced_range_end(at) != Some(at + 1) || self.added(at).len() != 1 {
                continue;
            }
            let only = self.added.get_mut(at).and_then(Vec::pop);
            if let Some(kept) = self.kept.get_mut(at) {
                *kept = only.map(|added| added.clause);
            }
        }
    }

    /// Detects removed clauses that reappear elsewhere, either verbatim or with at least half of their words.
    fn find_moved(&mut self, base: &[Clause<'_>]) {
        let places = base.iter().enumerate().zip(&self.kept);
        let mut removed: Vec<(usize, &str)> =
            places.filter(|(_, kept)| kept.is_none()).map(|((at, clause), _)| (at, clause.text)).collect();
        let mut by_text: HashMap<&str, Vec<usize>> = HashMap::new();
        for (at, text) in removed.iter().rev() {
            by_text.entry(*text).or_default().push(*at);
        }
        for added in self.added.iter_mut().flatten() {
            added.source = by_text.get_mut(added.clause.text).and_then(Vec::pop);
        }
        let sources: HashSet<usize> = self.added.iter().flatten().filter_map(|added| added.source).collect();
        removed.retain(|(at, _)| !sources.contains(at));
        let new = self.added.iter().flatten().filter(|added| added.source.is_none()).count();
        if removed.len() * new <= MAX_PAIRS {
            let mut removed: Vec<_> = removed.into_iter().map(|(at, text)| (at, sorted_words(text))).collect();
            for added in self.added.iter_mut().flatten().filter(|added| added.source.is_none()) {
                let words = sorted_words(added.clause.text);
                let found = removed.iter().position(|(_, earlier)| are_alike(earlier, &words));
                added.source = found.map(|found| removed.remove(found).0);
            }
        }
        for added in self.added.iter().flatten() {
            if let Some(moved) = added.source.and_then(|source| self.moved.get_mut(source)) {
                *moved = Some(added.clause.clone());
            }
        }
    }
}

fn count_occurrences<'a>(clauses: &[&'a str]) -> HashMap<&'a str, usize> {
    let mut counts = HashMap::with_capacity(clauses.len());
    for text in clauses {
        *counts.entry(*text).or_default() += 1;
    }
    counts
}

/// Returns whether `new` is a one-to-one edit of `old`, meaning that each pair of clauses shares its number or at least
/// half of its words.
fn are_versions(old: &[Clause<'_>], new: &[Clause<'_>]) -> bool {
    let is_version = |(old, new): (&Clause<'_>, &Clause<'_>)| {
        let has_number = old.own_number().is_some() && old.own_number() == new.own_number();
        has_number || are_alike(&sorted_words(old.text), &sorted_words(new.text))
    };
    old.len() == new.len() && old.iter().zip(new).all(is_version)
}

/// A range of consecutive base clauses and the corresponding range in the changed document.
#[derive(Debug, PartialEq, Eq)]
struct DiffRun {
    old: Range<usize>,
    new: Range<usize>,
    are_equal: bool,
}

/// Diffs two lists of clauses in near-linear time. Clauses that occur exactly once in both lists serve as anchors, and
/// only short stretches between anchors get a full diff.
fn diff_clauses(old: &[&str], new: &[&str]) -> Vec<DiffRun> {
    let mut runs = Vec::new();
    let mut start = (0, 0);
    for end in anchors(old, new).into_iter().chain([(old.len(), new.len())]) {
        let old_part = old.get(start.0..end.0).unwrap_or_default();
        let new_part = new.get(start.1..end.1).unwrap_or_default();
        let part_runs = if old_part.len() + new_part.len() <= MAX_DIFFED_CLAUSES {
            minimal_diff(old_part, new_part)
        } else {
            coarse_diff(old_part, new_part)
        };
        runs.extend(part_runs.into_iter().map(|run| DiffRun {
            old: start.0 + run.old.start..start.0 + run.old.end,
            new: start.1 + run.new.start..start.1 + run.new.end,
            are_equal: run.are_equal,
        }));
        start = end;
    }
    runs
}

/// Returns the runs of a minimal (Myers) diff.
fn minimal_diff(old: &[&str], new: &[&str]) -> Vec<DiffRun> {
    let run = |operation: DiffOp| {
        let (tag, old, new) = operation.as_tag_tuple();
        DiffRun { old, new, are_equal: tag == DiffTag::Equal }
    };
    let operations = capture_diff_slices(Algorithm::Myers, old, new);
    operations.into_iter().map(run).collect()
}

/// Returns a coarse diff: the common prefix, one run for everything in between, and the common suffix.
fn coarse_diff(old: &[&str], new: &[&str]) -> Vec<DiffRun> {
    let (begin, end) = common_ends(old, new);
    let [old_end, new_end] = [old, new].map(|clauses| clauses.len() - end);
    [
        (0..begin, 0..begin, true),
        (begin..old_end, begin..new_end, false),
        (old_end..old.len(), new_end..new.len(), true),
    ]
    .map(|(old, new, are_equal)| DiffRun { old, new, are_equal })
    .into()
}

/// Returns the old and new positions of the anchor clauses. The anchors are the longest sequence of clauses that occur
/// exactly once in each document and in the same order in both.
fn anchors(old: &[&str], new: &[&str]) -> Vec<(usize, usize)> {
    let [old_places, new_places] = [old, new].map(unique_positions);
    let common = old.iter().filter_map(|text| {
        let old_place = old_places.get(text).copied().flatten()?;
        Some((old_place, new_places.get(text).copied().flatten()?))
    });
    // Find the anchors as the longest increasing subsequence of the unique clauses' new positions. Each item of
    // `entries` represents the longest sequence that ends with its clause, and `ends` holds the best final entry for
    // each length.
    let mut entries: Vec<((usize, usize), Option<usize>)> = Vec::new();
    let mut ends: Vec<(usize, usize)> = Vec::new();
    for (old_place, new_place) in common {
        let length = ends.partition_point(|(end, _)| *end < new_place);
        let before = length.checked_sub(1).and_then(|shorter| ends.get(shorter));
        let end = (new_place, entries.len());
        entries.push(((old_place, new_place), before.map(|(_, entry)| *entry)));
        match ends.get_mut(length) {
            Some(longer) => *longer = end,
            None => ends.push(end),
        }
    }
    let mut anchors = Vec::with_capacity(ends.len());
    let mut last = ends.last().map(|(_, entry)| *entry);
    while let Some((places, before)) = last.and_then(|entry| entries.get(entry)) {
        anchors.push(*places);
        last = *before;
    }
    anchors.reverse();
    anchors
}

/// Maps each clause to its position, or to `None` if it occurs more than once.
fn unique_positions<'a>(clauses: &[&'a str]) -> HashMap<&'a str, Option<usize>> {
    let mut places = HashMap::with_capacity(clauses.len());
    for (place, text) in clauses.iter().enumerate() {
        places.entry(*text).and_modify(|first| *first = None).or_insert(Some(place));
    }
    places
}

pub(crate) fn sorted_words(text: &str) -> Vec<&str> {
    let mut words: Vec<_> = text.split_whitespace().collect();
    words.sort_unstable();
    words
}

/// Returns whether two clauses share at least half of their words, in which case one is treated as an edit of the
/// other. Takes sorted word lists and ignores word order, because a longest common subsequence would take quadratic
/// time.
pub(crate) fn are_alike(one: &[&str], other: &[&str]) -> bool {
    let is_enough = |common: usize| 4 * common >= one.len() + other.len();
    if !is_enough(one.len().min(other.len())) {
        return false;
    }
    let mut common = 0;
    let mut rest = other.iter().peekable();
    for word in one {
        while rest.next_if(|next| *next < word).is_some() {}
        common += usize::from(rest.next_if_eq(&word).is_some());
    }
    is_enough(common)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of clauses that [`diff_clauses`] reports as unchanged.
    fn equal_clauses(old: &[&str], new: &[&str]) -> usize {
        let mut next = (0, 0);
        let mut equal = 0;
        for run in diff_clauses(old, new) {
            assert_eq!((run.old.start, run.new.start), next);
            next = (run.old.end, run.new.end);
            if run.are_equal {
                assert_eq!(old[run.old.clone()], new[run.new]);
                equal += run.old.len();
            }
        }
        assert_eq!(next, (old.len(), new.len()));
        equal
    }

    #[test]
    fn diff_finds_equal_clauses_in_long_documents() {
        let clauses: Vec<String> = (0..100_000).map(|number| format!("clause {number}")).collect();
        let old: Vec<&str> = clauses.iter().map(String::as_str).collect();
        let moved = [&["new"], &old[3..70_000], &["x", "y"], &old[70_001..], &old[..2]].concat();
        assert_eq!(equal_clauses(&old, &moved), 99_996);
        let reversed: Vec<&str> = old.iter().rev().copied().collect();
        assert_eq!(equal_clauses(&old, &reversed), 1);
        // Every clause occurs twice, so the diff has no unique clause to use as an anchor.
        let twice = [&old[..300], &old[..300]].concat();
        assert_eq!(equal_clauses(&twice, &twice[..599]), 599);
        assert_eq!(equal_clauses(&["a", "b", "a"], &["a", "a"]), 2);
        assert_eq!(equal_clauses(&[], &["a"]), 0);
    }

    #[test]
    fn clauses_sharing_half_their_words_are_alike() {
        let are_alike = |first, other| are_alike(&sorted_words(first), &sorted_words(other));
        assert!(are_alike("the data stay here", "here the data go") && are_alike("a b", "b c"));
        assert!(!are_alike("a a b c", "a x y z") && !are_alike("a", "a b c d"));
    }
}
