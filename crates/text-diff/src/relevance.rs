//! Selects the unchanged clauses that must be read with a change, because it can alter their meaning.

use std::collections::{HashMap, HashSet};

use crate::{
    Clause, ClausePair, Role,
    clauses::{are_alike, sorted_words},
    outline::{self, mark},
};

/// Maximum number of clause pairs that are compared to find a clause that was both moved and reworded. Beyond that,
/// everything between the first and the last change is relevant.
const MAX_PAIRS: usize = 2500;

/// Maximum nesting of [scopes](Scope) that is followed. Beyond that, every clause is relevant.
const MAX_DEPTH: usize = 32;

/// Punctuation after which a line introduces nothing.
const CLOSING_PUNCTUATION: [char; 8] = ['.', ',', ';', '!', '?', '|', '。', '؟'];

/// Returns, for each row, whether it has changed, is next to a change, lies between a moved clause's old and new
/// places, is governed by a changed clause, or introduces a changed clause.
pub(crate) fn relevance(rows: &[ClausePair<'_>], is_changed: &[bool]) -> Vec<bool> {
    let mut reach = 0;
    let is_near = |(at, end): (usize, usize)| {
        reach = reach.max(end);
        let around = is_changed.get(at.saturating_sub(1)..is_changed.len().min(at + 2));
        at < reach || around.unwrap_or_default().contains(&true)
    };
    let mut is_relevant: Vec<bool> = move_ends(rows).into_iter().enumerate().map(is_near).collect();
    let before = rows.iter().enumerate().filter_map(|(at, row)| Some((at, row.before.as_ref()?)));
    let after = rows.iter().enumerate().filter_map(|(at, row)| Some((at, row.after.as_ref()?)));
    for version in [before.collect::<Vec<_>>(), after.collect()] {
        for at in related_rows(&version, is_changed) {
            is_relevant.get_mut(at).into_iter().for_each(|is_relevant| *is_relevant = true);
        }
    }
    is_relevant
}

/// Returns, for each row, the furthest later row to or from which a line or a reworded clause has moved, or else 0.
fn move_ends(rows: &[ClausePair<'_>]) -> Vec<usize> {
    let mut ends = vec![0; rows.len()];
    let mut connect = |one: usize, other: usize| {
        ends.get_mut(one.min(other)).into_iter().for_each(|end| *end = one.max(other).max(*end));
    };
    let mut first_rows: HashMap<&str, usize> = HashMap::new();
    let (mut removed, mut added) = (Vec::new(), Vec::new());
    for (at, row) in rows.iter().enumerate().filter(|(_, row)| !row.is_same()) {
        let texts = [&row.before, &row.after].map(|clause| clause.as_ref().map_or("", |clause| clause.text));
        let [old, new] = texts.map(|text| text.lines().map(str::trim).collect::<HashSet<_>>());
        for line in old.symmetric_difference(&new).filter(|line| line.contains(char::is_alphanumeric)) {
            connect(*first_rows.entry(*line).or_insert(at), at);
        }
        let [old, new] = texts.map(sorted_words);
        let is_edit = are_alike(&old, &new);
        removed.extend(row.before.is_some().then_some((at, is_edit, old)));
        added.extend(row.after.is_some().then_some((at, is_edit, new)));
    }
    if removed.len() * added.len() > MAX_PAIRS {
        let changed = || removed.iter().chain(&added).map(|(at, ..)| *at);
        connect(changed().min().unwrap_or_default(), changed().max().unwrap_or_default());
        return ends;
    }
    for (from, is_edit, old) in &removed {
        let targets =
            added.iter().filter(|(_, is_other_edit, new)| !(*is_edit && *is_other_edit) && are_alike(old, new));
        targets.for_each(|(to, ..)| connect(*from, *to));
    }
    ends
}

/// The clauses that another clause governs. Each scope has a depth, and lasts until one that is no deeper.
#[derive(Clone, Copy)]
enum Scope {
    Heading(usize),
    Numbered([usize; 2]),
    /// A line such as `Ada must not:`, or one without closing punctuation, which can be a heading.
    LeadIn {
        is_certain: bool,
        depth: [usize; 2],
    },
}

impl Scope {
    fn of_start(clause: &Clause<'_>) -> Option<Self> {
        match clause.role {
            _ if clause.own_number().is_some() => Some(Self::Numbered([clause.indent(), outline::level(clause)])),
            Role::Heading { level } => Some(Self::Heading(level)),
            _ => clause.is_numbered().then(|| Self::Numbered([0, outline::level(clause)])),
        }
    }

    fn of_last_line(clause: &Clause<'_>, next: Option<&Clause<'_>>) -> Option<Self> {
        let is_plain = clause.role == Role::Clause && !clause.is_numbered();
        let line = clause.text.lines().next_back().filter(|_| is_plain || clause.text.contains('\n'))?;
        let words = line.trim_end_matches(['*', '_', '`', '"', '”', ')']);
        let level = |text: &str| mark(text).map_or(0, |mark| mark.level);
        let starts_list = is_plain && level(clause.text) == 0 && next.is_some_and(|next| level(next.text) > 0);
        let is_certain = words.ends_with([':', '：']) || starts_list;
        let is_open = level(line) == 0 && !words.ends_with(CLOSING_PUNCTUATION) && words.contains(char::is_alphabetic);
        (is_certain || is_open).then(|| Self::LeadIn { is_certain, depth: [outline::indent(line), level(line)] })
    }

    fn is_ended_by(self, next: Self) -> bool {
        match (self, next) {
            (Self::Heading(level), Self::Heading(next)) => next <= level,
            (_, Self::Heading(_)) => true,
            (Self::Numbered(depth), Self::Numbered(next)) => next <= depth,
            (Self::LeadIn { is_certain, depth }, Self::LeadIn { is_certain: is_next_certain, depth: next }) => {
                is_certain == is_next_certain && next <= depth
            }
            _ => false,
        }
    }
}

/// Returns the rows of one version that a changed clause governs, and the lead-ins that govern a changed clause.
fn related_rows(version: &[(usize, &Clause<'_>)], is_changed: &[bool]) -> HashSet<usize> {
    let is_changed = |row: usize| is_changed.get(row) == Some(&true);
    let mut related = HashSet::new();
    let mut open: Vec<(Scope, usize)> = Vec::new();
    let enter = |open: &mut Vec<(Scope, usize)>, scope: Option<Scope>, row: usize| {
        if let Some(scope) = scope {
            open.retain(|(outer, _)| !outer.is_ended_by(scope));
            open.push((scope, row));
        }
    };
    for (at, &(row, clause)) in version.iter().enumerate() {
        if open.len() > MAX_DEPTH {
            return version.iter().map(|(row, _)| *row).collect();
        }
        enter(&mut open, Scope::of_start(clause), row);
        related.extend(open.iter().any(|(_, row)| is_changed(*row)).then_some(row));
        if is_changed(row) {
            related.extend(open.iter().filter(|(scope, _)| matches!(scope, Scope::LeadIn { .. })).map(|(_, row)| *row));
        }
        enter(&mut open, Scope::of_last_line(clause, version.get(at + 1).map(|(_, next)| *next)), row);
    }
    related
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excessive_nesting_makes_every_clause_relevant() {
        let related = |depth: usize| {
            let lead_ins: Vec<String> = (0..depth).map(|at| format!("Fees.\n{}Ada must:", " ".repeat(at))).collect();
            let text = lead_ins.join("\n\n");
            let clauses = crate::clauses(&text);
            related_rows(&clauses.iter().enumerate().collect::<Vec<_>>(), &[]).len()
        };
        assert_eq!([related(MAX_DEPTH), related(MAX_DEPTH + 2)], [0, MAX_DEPTH + 2]);
    }
}
