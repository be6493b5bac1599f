//! Pairs the clauses of two versions of a document.

use std::time::{Duration, Instant};

use serde_json::Value;
use similar::{Algorithm, DiffOp, capture_diff_slices_deadline};

use crate::{Clause, clauses};

/// Time limit for the clause-level diff of two documents.
const TIMEOUT: Duration = Duration::from_millis(50);

/// Time budget shared by all diffs on one page or screen.
const PAGE_TIMEOUT: Duration = Duration::from_millis(400);

/// A deadline that several diffs share. Once it expires, diffs are still correct but may be longer than necessary.
#[derive(Debug, Clone, Copy)]
pub struct TimeLimit(pub Instant);

impl TimeLimit {
    pub fn start() -> Self {
        Self(Instant::now() + PAGE_TIMEOUT)
    }

    /// Returns the deadline for a single diff: `time` from now, or the shared deadline if that is sooner.
    pub fn within(self, time: Duration) -> Instant {
        self.0.min(Instant::now() + time)
    }
}

/// One row of a diff: the corresponding clauses from the old and new versions.
pub struct ClausePair<'a> {
    pub before: Option<Clause<'a>>,
    pub after: Option<Clause<'a>>,
    /// Index of the clause in the new version.
    pub at: Option<usize>,
    /// Whether the number has changed for another reason than a clause that was added or removed above it.
    pub is_renumbered: bool,
}

impl<'a> ClausePair<'a> {
    /// Returns the new version of the clause, or the old version if the clause was removed.
    pub fn clause(&self) -> Option<&Clause<'a>> {
        self.after.as_ref().or(self.before.as_ref())
    }

    pub fn is_same(&self) -> bool {
        let pair = self.before.as_ref().zip(self.after.as_ref());
        !self.is_renumbered && pair.is_some_and(|(before, after)| before.text == after.text)
    }

    /// Returns the old and the new text, with their numbers if those differ.
    pub fn texts(&self) -> [String; 2] {
        [&self.before, &self.after]
            .map(|clause| clause.as_ref().map(|clause| clause_text(clause, self.is_renumbered)).unwrap_or_default())
    }
}

/// Reports the clauses that count as unchanged although their numbers have shifted, because that redirects references.
pub fn describe_renumbering(before: &str, after: &str, limit: TimeLimit) -> Option<String> {
    let rows = pair_clauses(before, after, limit);
    let numbers = rows
        .iter()
        .filter(|row| !row.is_renumbered)
        .filter_map(|row| row.before.as_ref()?.own_number().zip(row.after.as_ref()?.own_number()));
    let mut shifted = numbers.filter(|(old, new)| old != new);
    let (old, new) = shifted.next()?;
    let more = match shifted.count() {
        0 => String::new(),
        count => format!(", and {count} more are renumbered"),
    };
    Some(format!("Clause {old} becomes {new}{more}, so check any references to them."))
}

/// Pairs up the corresponding clauses of two versions of a document.
pub fn pair_clauses<'a>(before: &'a str, after: &'a str, limit: TimeLimit) -> Vec<ClausePair<'a>> {
    let [before, after] = [before, after].map(clauses);
    let changes = compare(&before, &after, limit);
    let [mut old, mut new] =
        [before, after].map(|clauses| sequential_flags(&clauses).into_iter().zip(clauses).enumerate());
    let mut rows = Vec::new();
    for change in changes {
        let (removed, added) = (change.old_range().len(), change.new_range().len());
        for place in 0..removed.max(added) {
            let before = if place < removed { old.next().map(|(_, before)| before) } else { None };
            let (at, after) = if place < added { new.next().unzip() } else { (None, None) };
            let is_renumbered = match (&before, &after) {
                (Some((was_counted, before)), Some((is_counted, after))) => {
                    has_significant_number_change(before, after, *was_counted && *is_counted)
                }
                _ => false,
            };
            let [before, after] = [before, after].map(|side| side.map(|(_, clause)| clause));
            rows.push(ClausePair { before, after, at, is_renumbered });
        }
    }
    rows
}

/// Diffs clauses by their text alone, because inserting a clause shifts the numbers of later clauses.
fn compare<'a>(before: &[Clause<'a>], after: &[Clause<'a>], limit: TimeLimit) -> Vec<DiffOp> {
    let [before, after] = [before, after].map(|all| all.iter().map(|clause| clause.text).collect::<Vec<_>>());
    capture_diff_slices_deadline(Algorithm::Patience, &before, &after, Some(limit.within(TIMEOUT)))
}

/// Returns `true` if the clause's number changed in a way that the user must see. If both numbers are sequential
/// (`are_counted`), the change only means that a preceding clause was added or removed, and is ignored. However, a line
/// can also start with a price or a number of days, and a change to such a number must be shown. So must a
/// change of depth or indentation, which moves a clause below another.
fn has_significant_number_change(before: &Clause<'_>, after: &Clause<'_>, are_counted: bool) -> bool {
    match (before.own_number(), after.own_number()) {
        (None, None) => false,
        (Some(old), Some(new)) => {
            let depth = |clause: &Clause<'_>| (clause.number.matches('.').count(), clause.indent());
            (old != new && !are_counted) || depth(before) != depth(after)
        }
        _ => true,
    }
}

/// Returns, for each clause, whether its number directly follows the previous clause number.
fn sequential_flags(clauses: &[Clause<'_>]) -> Vec<bool> {
    let mut last: Option<Vec<usize>> = None;
    let is_counted = |clause: &Clause<'_>| {
        let Some(number) = clause.own_number() else {
            return false;
        };
        let digits = number.trim_start_matches(|c: char| !c.is_ascii_digit());
        let parts: Vec<usize> = digits.split('.').filter_map(|part| part.parse().ok()).collect();
        let is_next = is_next(last.as_deref().unwrap_or_default(), &parts);
        last = Some(parts);
        is_next
    };
    clauses.iter().map(is_counted).collect()
}

/// Returns `true` if `number` directly follows `before`. For example, `4.2`, `5` and `4.1.1` all follow `4.1`.
/// Numbering starts at `1`.
fn is_next(before: &[usize], number: &[usize]) -> bool {
    let Some((last, section)) = number.split_last() else {
        return false;
    };
    let earlier = before.get(section.len()).copied().unwrap_or_default();
    before.get(..section.len()) == Some(section) && earlier.checked_add(1) == Some(*last)
}

/// Returns an identifying string for each clause, used to record which clauses the user has read. The string is the
/// clause text, prefixed by its number if that number is not sequential.
pub fn identities(data: &Value) -> Vec<String> {
    let Value::String(text) = data else {
        return vec![data.to_string()];
    };
    let clauses = clauses(text);
    let counted = sequential_flags(&clauses);
    let clauses = clauses.iter().zip(counted);
    clauses.map(|(clause, is_counted)| clause_text(clause, !is_counted)).collect()
}

/// Returns the clause text, prefixed by the clause's own number if `has_number` is set.
fn clause_text(clause: &Clause<'_>, has_number: bool) -> String {
    match clause.own_number().filter(|_| has_number) {
        Some(number) => format!("{number}. {}", clause.text),
        None => clause.text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_follow_each_other_within_their_section() {
        for (before, number, expected) in [
            (vec![], vec![1], true),
            (vec![4, 1], vec![4, 2], true),
            (vec![4, 1], vec![5], true),
            (vec![4, 1], vec![4, 1, 1], true),
            (vec![4], vec![4, 2], false),
            (vec![1], vec![30], false),
            (vec![4, 1], vec![5, 2], false),
        ] {
            assert_eq!(is_next(&before, &number), expected, "{before:?} {number:?}");
        }
    }

    #[test]
    fn moving_a_clause_below_another_changes_it() {
        for moved in ["1. Use\n   2. Sale\n", "1. Use\n1.1. Sale\n"] {
            let rows = pair_clauses("1. Use\n2. Sale\n", moved, TimeLimit::start());
            assert_eq!(rows.iter().map(ClausePair::is_same).collect::<Vec<_>>(), [true, false]);
        }
    }

    #[test]
    fn shifted_numbers_are_reported() {
        let describe = |after| describe_renumbering("1. Use\n2. Sale\n3. Law\n", after, TimeLimit::start());
        assert!(describe("1. Use\n2. New\n3. Sale\n4. Law\n").unwrap().starts_with("Clause 2 becomes 3, and 1 more"));
        assert_eq!(describe("1. Use\n2. Sale\n3. Law\n4. New\n"), None);
    }
}
