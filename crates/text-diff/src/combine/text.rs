//! Three-way merge of plain text, clause by clause.

use std::ops::Range;

use super::{Merge, pick_changed};
use crate::{
    Clause, clauses,
    clauses::{ClauseAlignment, InsertedClause},
};

/// The clauses of the base version, and both changed versions aligned to them.
struct AlignedVersions<'a> {
    base: Vec<Clause<'a>>,
    mine: ClauseAlignment<'a>,
    theirs: ClauseAlignment<'a>,
    /// Ranges of base clauses that both sides have rewritten, in document order.
    rewritten: Vec<Range<usize>>,
}

impl Merge<'_> {
    /// Merges the base, mine and theirs versions of a string.
    pub(super) fn merge_text(&mut self, texts: [&str; 3]) -> String {
        let [base, mine, theirs] = texts.map(clauses);
        let versions = AlignedVersions::new(base, &mine, &theirs);
        let has_empty_lines = texts.iter().any(|text| text.trim().contains("\n\n"));
        self.gap = if has_empty_lines { "\n\n" } else { "\n" };
        let start = pick_changed(texts.map(|text| text.len() - text.trim_start_matches('\n').len()));
        let mut merged = "\n".repeat(start);
        let mut number = "";
        let mut at = 0;
        loop {
            let end = versions.rewritten_at(at).filter(|places| places.start == at).map(|places| places.end);
            let clauses = versions.base.get(at..end.unwrap_or(at + 1)).unwrap_or_default();
            let own_number = clauses.iter().map(|clause| clause.citation.as_str()).find(|own| !own.is_empty());
            if let Some(end) = end {
                number = own_number.unwrap_or(number);
                merged += &self.merge_rewritten_range(number, &versions, at..end);
                at = end;
                continue;
            }
            merged += &self.merge_insertions(number, &versions, at);
            let Some(before) = clauses.first() else { break };
            number = own_number.unwrap_or(number);
            let has_moved = versions.mine.moved(at).is_some() || versions.theirs.moved(at).is_some();
            if !has_moved {
                merged += &self.merge_clause(number, before, versions.mine.kept(at), versions.theirs.kept(at));
            }
            at += 1;
        }
        let end = pick_changed(texts.map(|text| text.get(text.trim_end().len()..).unwrap_or_default()));
        merged.trim_end().to_owned() + end
    }

    /// Merges the versions of a clause. The clause number is merged separately from the text, because it shifts when
    /// preceding clauses are added or removed.
    fn merge_clause(
        &mut self,
        number: &str,
        before: &Clause<'_>,
        mine: Option<&Clause<'_>>,
        theirs: Option<&Clause<'_>>,
    ) -> String {
        let versions = [Some(before), mine, theirs];
        let texts = versions.map(|clause| clause.map(|clause| clause.text.to_owned()));
        let Some(text) = self.merge_or_resolve(number, texts) else {
            return String::new();
        };
        let mark = pick_changed(versions.map(|clause| clause.unwrap_or(before).mark));
        [mark, &text, self.gap_after(versions.into_iter().flatten())].concat()
    }

    /// Merges the clauses that either side inserted before the base clause at index `at`.
    fn merge_insertions(&mut self, number: &str, versions: &AlignedVersions<'_>, at: usize) -> String {
        let [mine, theirs] = [&versions.mine, &versions.theirs].map(|change| change.added(at));
        if mine.is_empty() || theirs.is_empty() {
            let is_mine = theirs.is_empty();
            let clauses = mine.iter().chain(theirs);
            return clauses.map(|added| self.render_inserted_clause(versions, added, is_mine)).collect();
        }
        let usual = self.gap;
        let new = |added: &[InsertedClause<'_>]| {
            let new = added.iter().filter(|added| added.source.is_none());
            join_clauses(new.map(|added| &added.clause), usual)
        };
        let last = [mine, theirs].map(|added| added.last().map(|added| &added.clause));
        let gap = self.gap_after(last.into_iter().flatten());
        let new = self.merge_or_resolve(number, [None, new(mine), new(theirs)]);
        new.map(|text| text + gap).unwrap_or_default() + &self.render_moved_clauses(versions, at..at + 1)
    }

    /// Merges a range of clauses that one side replaced and the other side also changed. The range is resolved as a
    /// whole, because the new clauses cannot be matched to individual base clauses.
    fn merge_rewritten_range(&mut self, number: &str, versions: &AlignedVersions<'_>, places: Range<usize>) -> String {
        let before = versions.base.get(places.clone()).unwrap_or_default();
        let [mine, theirs] = [&versions.mine, &versions.theirs].map(|change| {
            let clauses = places.clone().flat_map(|at| {
                let new = change.added(at).iter().filter(|added| added.source.is_none());
                // Include clauses that were moved out of the rewritten range, so that the conflict is resolved here as
                // a whole and not in two places.
                let present = change.kept(at).or_else(|| change.moved(at));
                new.map(|added| &added.clause).chain(present)
            });
            clauses.collect::<Vec<_>>()
        });
        let last = [before.last(), mine.last().copied(), theirs.last().copied()];
        let gap = self.gap_after(last.into_iter().flatten());
        let texts = [
            join_clauses(before.iter(), self.gap),
            join_clauses(mine.into_iter(), self.gap),
            join_clauses(theirs.into_iter(), self.gap),
        ];
        let text = self.merge_or_resolve(number, texts);
        text.map(|text| text + gap).unwrap_or_default() + &self.render_moved_clauses(versions, places)
    }

    /// Renders the clauses that either side moved to the given positions.
    fn render_moved_clauses(&mut self, versions: &AlignedVersions<'_>, places: Range<usize>) -> String {
        let mut merged = String::new();
        for (change, is_mine) in [(&versions.mine, true), (&versions.theirs, false)] {
            let added = places.clone().flat_map(|at| change.added(at));
            for added in added.filter(|added| added.source.is_some()) {
                merged += &self.render_inserted_clause(versions, added, is_mine);
            }
        }
        merged
    }

    /// Renders a clause at the position where one side inserted it. If the clause was moved there, its text is merged
    /// with the other side's edits.
    fn render_inserted_clause(
        &mut self,
        versions: &AlignedVersions<'_>,
        added: &InsertedClause<'_>,
        is_mine: bool,
    ) -> String {
        let clause = &added.clause;
        let gap = self.gap_after([clause].into_iter());
        let Some(source) = added.source else {
            return [clause.mark, clause.text, gap].concat();
        };
        if versions.rewritten_at(source).is_some() {
            return String::new();
        }
        let other = if is_mine { &versions.theirs } else { &versions.mine };
        if !is_mine && other.moved(source).is_some() {
            // Both sides moved this clause, and the position in `mine` wins.
            return String::new();
        }
        let Some(before) = versions.base.get(source) else {
            return String::new();
        };
        let own = Some(clause.text.to_owned());
        let others = other.kept(source).or_else(|| other.moved(source));
        let others = others.map(|clause| clause.text.to_owned());
        let [mine, theirs] = if is_mine { [own, others] } else { [others, own] };
        let text = self.merge_or_resolve(&before.citation, [Some(before.text.to_owned()), mine, theirs]);
        text.map(|text| [clause.mark, &text, gap].concat()).unwrap_or_default()
    }

    /// Returns the widest trailing whitespace among the versions of a clause. The versions can differ because a
    /// document's last clause is followed by fewer line breaks.
    fn gap_after<'a>(&self, clauses: impl Iterator<Item = &'a Clause<'a>>) -> &'a str {
        let widest = clauses.map(|clause| clause.gap).max_by_key(|gap| gap.matches('\n').count());
        widest.filter(|gap| gap.contains('\n')).unwrap_or(self.gap)
    }
}

impl<'a> AlignedVersions<'a> {
    fn new(base: Vec<Clause<'a>>, mine: &[Clause<'a>], theirs: &[Clause<'a>]) -> Self {
        let mut versions = Self {
            mine: ClauseAlignment::new(&base, mine),
            theirs: ClauseAlignment::new(&base, theirs),
            base,
            rewritten: Vec::new(),
        };
        let mut at = 0;
        while at < versions.base.len() {
            let end = versions.rewritten_by_both(at);
            versions.rewritten.extend(end.map(|end| at..end));
            at = end.unwrap_or(at + 1);
        }
        versions
    }

    /// Returns the range rewritten by both sides that contains the base clause at index `at`, if any.
    fn rewritten_at(&self, at: usize) -> Option<&Range<usize>> {
        let next = self.rewritten.partition_point(|places| places.end <= at);
        self.rewritten.get(next).filter(|places| places.contains(&at))
    }

    /// If one side replaced a range of clauses starting at `at` and the other side also changed that range, returns the
    /// end of the range.
    fn rewritten_by_both(&self, at: usize) -> Option<usize> {
        let changes = [&self.mine, &self.theirs];
        let furthest = |places: Range<usize>| {
            let ends = places.flat_map(|at| changes.map(|change| change.replaced_range_end(at)));
            ends.flatten().max()
        };
        let mut end = furthest(at..at + 1)?;
        let mut seen = at + 1;
        while seen < end {
            let further = furthest(seen..end);
            seen = end;
            end = end.max(further.unwrap_or(end));
        }
        let touches = |change: &ClauseAlignment<'_>| {
            (at..end).any(|place| {
                let present = change.kept(place).or_else(|| change.moved(place));
                let before = self.base.get(place).map(|clause| clause.text);
                let has_new = change.added(place).iter().any(|added| added.source.is_none());
                has_new || present.map(|clause| clause.text) != before
            })
        };
        changes.into_iter().all(touches).then_some(end)
    }
}

/// Joins clauses and trims trailing whitespace. Returns `None` if there are no clauses. `gap` is inserted after any
/// clause that was the last in its document.
fn join_clauses<'a>(clauses: impl Iterator<Item = &'a Clause<'a>>, gap: &str) -> Option<String> {
    let text: String = clauses
        .map(|clause| {
            let after = Some(clause.gap).filter(|own| own.contains('\n'));
            [clause.mark, clause.text, after.unwrap_or(gap)].concat()
        })
        .collect();
    Some(text.trim_end().to_owned()).filter(|text| !text.is_empty())
}
