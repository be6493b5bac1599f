//! Three-way merge of texts, clause by clause.

use std::ops::Range;

use super::{Merge, either};
use crate::{
    Clause, clauses,
    clauses::{Added, Aligned},
};

/// A text before two changes, and both changes.
struct Versions<'a> {
    base: Vec<Clause<'a>>,
    mine: Aligned<'a>,
    theirs: Aligned<'a>,
    /// The clauses that both changes have rewritten, in their order.
    rewritten: Vec<Range<usize>>,
}

impl Merge<'_> {
    /// Merges three versions of a text.
    pub(super) fn text(&mut self, texts: [&str; 3]) -> String {
        let [base, mine, theirs] = texts.map(clauses);
        let versions = Versions::new(base, &mine, &theirs);
        let has_empty_lines = texts.iter().any(|text| text.trim().contains("\n\n"));
        self.gap = if has_empty_lines { "\n\n" } else { "\n" };
        let start = either(texts.map(|text| text.len() - text.trim_start_matches('\n').len()));
        let mut merged = "\n".repeat(start);
        let mut number = "";
        let mut at = 0;
        loop {
            let end = versions
                .rewritten_at(at)
                .filter(|places| places.start == at)
                .map(|places| places.end);
            let clauses = versions.base.get(at..end.unwrap_or(at + 1)).unwrap_or_default();
            let own_number = clauses
                .iter()
                .map(|clause| clause.number.as_str())
                .find(|own| !own.is_empty());
            if let Some(end) = end {
                number = own_number.unwrap_or(number);
                merged += &self.rewritten(number, &versions, at..end);
                at = end;
                continue;
            }
            merged += &self.added(number, &versions, at);
            let Some(before) = clauses.first() else { break };
            // A paragraph without a number belongs to the clause before it.
            number = own_number.unwrap_or(number);
            let has_moved = versions.mine.moved(at).is_some() || versions.theirs.moved(at).is_some();
            if !has_moved {
                merged += &self.changed(number, before, versions.mine.kept(at), versions.theirs.kept(at));
            }
            at += 1;
        }
        let end = either(texts.map(|text| text.get(text.trim_end().len()..).unwrap_or_default()));
        merged.trim_end().to_owned() + end
    }

    /// Merges the versions of a clause. Its number is merged by itself, since it changes with the clauses before it.
    fn changed(
        &mut self,
        number: &str,
        before: &Clause<'_>,
        mine: Option<&Clause<'_>>,
        theirs: Option<&Clause<'_>>,
    ) -> String {
        let versions = [Some(before), mine, theirs];
        let texts = versions.map(|clause| clause.map(|clause| clause.text.to_owned()));
        let Some(text) = self.decided(number, texts) else {
            return String::new();
        };
        let mark = either(versions.map(|clause| clause.unwrap_or(before).mark));
        [mark, &text, self.gap_after(versions.into_iter().flatten())].concat()
    }

    /// Merges the clauses that were put before an earlier one.
    fn added(&mut self, number: &str, versions: &Versions<'_>, at: usize) -> String {
        let [mine, theirs] = [&versions.mine, &versions.theirs].map(|change| change.added(at));
        if mine.is_empty() || theirs.is_empty() {
            let is_mine = theirs.is_empty();
            let clauses = mine.iter().chain(theirs);
            return clauses.map(|added| self.placed(versions, added, is_mine)).collect();
        }
        let usual = self.gap;
        let new = |added: &[Added<'_>]| {
            let new = added.iter().filter(|added| added.source.is_none());
            joined(new.map(|added| &added.clause), usual)
        };
        let last = [mine, theirs].map(|added| added.last().map(|added| &added.clause));
        let gap = self.gap_after(last.into_iter().flatten());
        let new = self.decided(number, [None, new(mine), new(theirs)]);
        new.map(|text| text + gap).unwrap_or_default() + &self.moved_to(versions, at..at + 1)
    }

    /// Merges clauses that one change has replaced by others, and that the other one has changed too. They are decided together:
    /// nobody knows which of the new ones stands for which.
    fn rewritten(&mut self, number: &str, versions: &Versions<'_>, places: Range<usize>) -> String {
        let before = versions.base.get(places.clone()).unwrap_or_default();
        let [mine, theirs] = [&versions.mine, &versions.theirs].map(|change| {
            let clauses = places.clone().flat_map(|at| {
                let new = change.added(at).iter().filter(|added| added.source.is_none());
                // A clause that was moved away comes back: nobody could decide on it in two places.
                let present = change.kept(at).or_else(|| change.moved(at));
                new.map(|added| &added.clause).chain(present)
            });
            clauses.collect::<Vec<_>>()
        });
        let last = [before.last(), mine.last().copied(), theirs.last().copied()];
        let gap = self.gap_after(last.into_iter().flatten());
        let texts = [
            joined(before.iter(), self.gap),
            joined(mine.into_iter(), self.gap),
            joined(theirs.into_iter(), self.gap),
        ];
        let text = self.decided(number, texts);
        text.map(|text| text + gap).unwrap_or_default() + &self.moved_to(versions, places)
    }

    /// Returns the clauses that were moved to places.
    fn moved_to(&mut self, versions: &Versions<'_>, places: Range<usize>) -> String {
        let mut merged = String::new();
        for (change, is_mine) in [(&versions.mine, true), (&versions.theirs, false)] {
            let added = places.clone().flat_map(|at| change.added(at));
            for added in added.filter(|added| added.source.is_some()) {
                merged += &self.placed(versions, added, is_mine);
            }
        }
        merged
    }

    /// Returns a clause where one change has put it. If it was only moved there, its words are merged with those of the other change.
    fn placed(&mut self, versions: &Versions<'_>, added: &Added<'_>, is_mine: bool) -> String {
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
            // Both have moved it, and one place counts.
            return String::new();
        }
        let Some(before) = versions.base.get(source) else {
            return String::new();
        };
        let own = Some(clause.text.to_owned());
        let others = other.kept(source).or_else(|| other.moved(source));
        let others = others.map(|clause| clause.text.to_owned());
        let [mine, theirs] = if is_mine { [own, others] } else { [others, own] };
        let text = self.decided(&before.number, [Some(before.text.to_owned()), mine, theirs]);
        text.map(|text| [clause.mark, &text, gap].concat()).unwrap_or_default()
    }

    /// Returns the widest gap after versions of a clause: that after the last clause of a text is smaller.
    fn gap_after<'a>(&self, clauses: impl Iterator<Item = &'a Clause<'a>>) -> &'a str {
        let widest = clauses
            .map(|clause| clause.gap)
            .max_by_key(|gap| gap.matches('\n').count());
        widest.filter(|gap| gap.contains('\n')).unwrap_or(self.gap)
    }
}

impl<'a> Versions<'a> {
    fn new(base: Vec<Clause<'a>>, mine: &[Clause<'a>], theirs: &[Clause<'a>]) -> Self {
        let mut versions = Self {
            mine: Aligned::new(&base, mine),
            theirs: Aligned::new(&base, theirs),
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

    /// Returns the clauses with this one that both changes have rewritten; `None` if it is none of them.
    fn rewritten_at(&self, at: usize) -> Option<&Range<usize>> {
        let next = self.rewritten.partition_point(|places| places.end <= at);
        self.rewritten.get(next).filter(|places| places.contains(&at))
    }

    /// Returns the end of the clauses from `at` on that one change has replaced by others, if the other change touches them too.
    fn rewritten_by_both(&self, at: usize) -> Option<usize> {
        let changes = [&self.mine, &self.theirs];
        let furthest = |places: Range<usize>| {
            let ends = places.flat_map(|at| changes.map(|change| change.replaced(at)));
            ends.flatten().max()
        };
        let mut end = furthest(at..at + 1)?;
        let mut seen = at + 1;
        while seen < end {
            let further = furthest(seen..end);
            seen = end;
            end = end.max(further.unwrap_or(end));
        }
        let touches = |change: &Aligned<'_>| {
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

/// Joins clauses without the blanks at their end; `None` if there are none. `gap` follows those that ended their text.
fn joined<'a>(clauses: impl Iterator<Item = &'a Clause<'a>>, gap: &str) -> Option<String> {
    let text: String = clauses
        .map(|clause| {
            let after = Some(clause.gap).filter(|own| own.contains('\n'));
            [clause.mark, clause.text, after.unwrap_or(gap)].concat()
        })
        .collect();
    Some(text.trim_end().to_owned()).filter(|text| !text.is_empty())
}
