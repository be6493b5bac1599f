//! Three-way merge by clause and by JSON field, in which the user resolves the conflicts.

mod text;

use diffy::{ConflictStyle, IncompleteHunkStyle, MergeOptions};
use serde_json::{Map, Value};
use strict_input::json::StorableJsonError;

use crate::diff::{common_ends, editable};

/// A part of the document that both sides changed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// JSON field names that lead to the conflict. Empty for a plain text document.
    pub path: Vec<String>,
    /// The clause's [citation](crate::Clause::citation) in the base version. For new clauses, the preceding clause's
    /// citation. `None` for a conflict between JSON values.
    pub clause: Option<String>,
    /// The text in the base version, or `None` if the text is new.
    pub before: Option<String>,
    /// The text in the `mine` version, or `None` if that side removed it.
    pub mine: Option<String>,
    /// The text in the `theirs` version, or `None` if that side removed it.
    pub theirs: Option<String>,
    /// The line breaks that separate clauses in this document. Empty for JSON values.
    pub gap: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Keep the `mine` version.
    Mine,
    /// Keep the `theirs` version.
    Theirs,
    /// Use this text instead, or remove the conflicting part if the text is empty. Must be valid JSON if the
    /// conflicting versions are JSON.
    Text(String),
}

/// Merges two changed versions of `base`, and calls `decide` for each conflict in document order.
///
/// # Errors
/// Returns an error message if a [`Decision::Text`] must be JSON but is not. The error belongs to the last conflict
/// passed to `decide`.
pub fn combine(
    base: &Value,
    mine: &Value,
    theirs: &Value,
    decide: &mut dyn FnMut(&Conflict) -> Decision,
) -> Result<Value, String> {
    let merged = Merge { path: Vec::new(), effort: MAX_EFFORT, gap: "", decide }.merge_value([
        Some(base),
        Some(mine),
        Some(theirs),
    ])?;
    Ok(merged.unwrap_or_default())
}

struct Merge<'a> {
    path: Vec<String>,
    /// The CPU work still allowed for line-based merges, measured in squared counts of changed lines. All strings in
    /// the document share this allowance.
    effort: usize,
    /// The line breaks that separate clauses in the string being merged.
    gap: &'static str,
    decide: &'a mut dyn FnMut(&Conflict) -> Decision,
}

impl Merge<'_> {
    /// Merges the base, mine and theirs versions of a value. `None` means that the value is absent.
    fn merge_value(&mut self, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        let [base, mine, theirs] = values;
        if mine == theirs || theirs == base {
            return Ok(mine.cloned());
        }
        if mine == base {
            return Ok(theirs.cloned());
        }
        match (base, mine, theirs) {
            (Some(Value::Object(base)), Some(Value::Object(mine)), Some(Value::Object(theirs))) => {
                self.merge_object([base, mine, theirs]).map(Some)
            }
            (Some(Value::Array(base)), Some(Value::Array(mine)), Some(Value::Array(theirs)))
                if base.len() == mine.len() && mine.len() == theirs.len() =>
            {
                self.merge_array([base, mine, theirs]).map(Some)
            }
            (Some(Value::String(base)), Some(Value::String(mine)), Some(Value::String(theirs)))
                if [base, mine, theirs].iter().all(|text| !text.trim().is_empty()) =>
            {
                Ok(Some(self.merge_text([base, mine, theirs]).into()))
            }
            _ => self.resolve_value_conflict(values),
        }
    }

    fn merge_object(&mut self, [base, mine, theirs]: [&Map<String, Value>; 3]) -> Result<Value, String> {
        let added = theirs.keys().filter(|name| !mine.contains_key(*name));
        let mut merged = Map::new();
        for name in mine.keys().chain(added) {
            let value = self.merge_field(name, [base.get(name), mine.get(name), theirs.get(name)])?;
            merged.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(merged.into())
    }

    fn merge_array(&mut self, [base, mine, theirs]: [&[Value]; 3]) -> Result<Value, String> {
        let mut merged = Vec::new();
        for (at, ((base, mine), theirs)) in base.iter().zip(mine).zip(theirs).enumerate() {
            merged.extend(self.merge_field(&(at + 1).to_string(), [Some(base), Some(mine), Some(theirs)])?);
        }
        Ok(merged.into())
    }

    fn merge_field(&mut self, name: &str, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        self.path.push(name.to_owned());
        let value = self.merge_value(values);
        self.path.pop();
        value
    }

    /// Asks `decide` to resolve a conflict over an entire value.
    fn resolve_value_conflict(&mut self, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        let are_texts = values.iter().flatten().all(|value| value.is_string());
        let shown = |value: &Value| match value.as_str().filter(|_| are_texts) {
            Some(text) => text.to_owned(),
            None => serde_json::to_string_pretty(value).unwrap_or_default(),
        };
        let [_, my_value, their_value] = values;
        let [before, mine, theirs] = values.map(|value| value.map(shown));
        let conflict = Conflict { path: self.path.clone(), clause: None, before, mine, theirs, gap: "" };
        match (self.decide)(&conflict) {
            Decision::Mine => Ok(my_value.cloned()),
            Decision::Theirs => Ok(their_value.cloned()),
            Decision::Text(text) if text.trim().is_empty() => Ok(None),
            Decision::Text(text) if are_texts => Ok(Some(text.into())),
            Decision::Text(text) => {
                strict_input::json::from_storable_json(text.as_bytes()).map(Some).map_err(|why| match why {
                    StorableJsonError::Json(why) => format!("the value is not valid JSON: {why}"),
                    StorableJsonError::Number(number) => number.to_string(),
                })
            }
        }
    }

    /// Merges three versions of a clause, and asks `decide` if they conflict. `None` means that the clause is absent.
    fn merge_or_resolve(&mut self, number: &str, texts: [Option<String>; 3]) -> Option<String> {
        let [before, mine, theirs] = &texts;
        if mine == theirs || mine == before || theirs == before {
            return pick_changed(texts);
        }
        if let [Some(before), Some(mine), Some(theirs)] = &texts
            && let Some((Ok(text), _)) = merge_lines([before, mine, theirs], &mut self.effort)
        {
            return Some(text);
        }
        let [before, mine, theirs] = texts;
        let conflict =
            Conflict { path: self.path.clone(), clause: Some(number.to_owned()), before, mine, theirs, gap: self.gap };
        match (self.decide)(&conflict) {
            Decision::Mine => conflict.mine,
            Decision::Theirs => conflict.theirs,
            Decision::Text(text) => Some(text.trim_end().to_owned()).filter(|text| !text.is_empty()),
        }
    }
}

/// Returns the version that differs from the base, preferring `mine` if both do.
fn pick_changed<T: PartialEq>([before, mine, theirs]: [T; 3]) -> T {
    if mine == before { theirs } else { mine }
}

// Three-way merge of documents: a base version and two changed versions derived from it.

/// Work budget for merging all strings in a document, measured as the sum of the squares of their changed line counts.
/// Merge time grows with this sum, and other members control the input. The budget allows a single string to have
/// 10,000 lines between the prefix and suffix that all versions share.
const MAX_EFFORT: usize = 10_000 * 10_000;

/// Minimum length of a conflict marker.
const MIN_MARKER_LENGTH: usize = 7;

#[derive(Debug, Clone, PartialEq)]
pub enum MergeOutcome {
    /// The merged document, containing both changes.
    Clean(Value),
    /// The changes conflict. Holds the text with conflict markers, and the length of those markers. If the text
    /// contains no markers, the merge produced malformed JSON.
    Conflict(String, usize),
    /// The versions differ too much to be merged within the work budget.
    TooDifferent,
}

/// Merges two changed versions of `base`. `other` labels the `theirs` side in conflict markers.
#[must_use]
pub fn merge(base: &Value, mine: &Value, theirs: &Value, other: &str) -> MergeOutcome {
    let mut effort = MAX_EFFORT;
    if let Some(Some(merged)) = merge_by_field([Some(base), Some(mine), Some(theirs)], &mut effort) {
        return MergeOutcome::Clean(merged);
    }
    let [base, mine, theirs] = [base, mine, theirs].map(editable);
    let are_texts = [&base, &mine, &theirs].iter().all(|(_, is_text)| *is_text);
    let texts = [base.0, mine.0, theirs.0];
    effort = MAX_EFFORT;
    let Some((result, length)) = merge_lines([&texts[0], &texts[1], &texts[2]], &mut effort) else {
        return MergeOutcome::TooDifferent;
    };
    match result {
        Ok(text) if are_texts => MergeOutcome::Clean(text.into()),
        Ok(text) => strict_input::json::from_storable_json(text.as_bytes())
            .map_or(MergeOutcome::Conflict(text, length), MergeOutcome::Clean),
        Err(text) => MergeOutcome::Conflict(label_markers(&text, length, other), length),
    }
}

/// Returns whether `text` contains a conflict marker of the given length.
pub fn has_markers(text: &str, length: usize) -> bool {
    text.lines().any(|line| ['<', '>'].iter().any(|mark| line.starts_with(&mark.to_string().repeat(length))))
}

/// Merges JSON values field by field, and returns `None` if the changes conflict. The inner `None` represents an absent
/// field.
fn merge_by_field(values: [Option<&Value>; 3], effort: &mut usize) -> Option<Option<Value>> {
    let [base, mine, theirs] = values;
    if mine == theirs || theirs == base {
        return Some(mine.cloned());
    }
    if mine == base {
        return Some(theirs.cloned());
    }
    match (base?, mine?, theirs?) {
        (Value::Object(base), Value::Object(mine), Value::Object(theirs)) => {
            let added = theirs.keys().filter(|name| !mine.contains_key(*name));
            let mut merged = Map::new();
            for name in mine.keys().chain(added) {
                let value = merge_by_field([base.get(name), mine.get(name), theirs.get(name)], effort)?;
                merged.extend(value.map(|value| (name.clone(), value)));
            }
            Some(Some(merged.into()))
        }
        (Value::String(base), Value::String(mine), Value::String(theirs)) => {
            let (merged, _) = merge_lines([base, mine, theirs], effort)?;
            merged.ok().map(|text| Some(text.into()))
        }
        _ => None,
    }
}

/// Merges strings line by line. Returns the merged text (as `Err` if it contains conflicts) and the conflict marker
/// length. Returns `None` if the merge would exceed the remaining `effort`.
fn merge_lines([base, mine, theirs]: [&str; 3], effort: &mut usize) -> Option<(Result<String, String>, usize)> {
    let changed = changed_lines(base, mine).max(changed_lines(base, theirs));
    *effort = effort.checked_sub(changed.saturating_mul(changed))?;
    let mut length = MIN_MARKER_LENGTH;
    while [base, mine, theirs].iter().any(|text| has_markers(text, length)) {
        length += MIN_MARKER_LENGTH;
    }
    let mut options = MergeOptions::new();
    options.set_conflict_style(ConflictStyle::Merge).set_incomplete_hunk_style(IncompleteHunkStyle::Git);
    Some((options.set_conflict_marker_length(length).merge(base, mine, theirs), length))
}

/// Returns the total number of lines in both strings, excluding their common prefix and suffix.
fn changed_lines(one: &str, other: &str) -> usize {
    let [one, other] = [one, other].map(|text| text.lines().collect::<Vec<_>>());
    let (begin, end) = common_ends(&one, &other);
    one.len() + other.len() - 2 * (begin + end)
}

/// Replaces the `ours` and `theirs` labels in conflict markers with readable descriptions.
fn label_markers(text: &str, length: usize, other: &str) -> String {
    let [mine, theirs] = ['<', '>'].map(|mark| mark.to_string().repeat(length));
    let name = |line: &str| match line.trim_end_matches('\n') {
        marker if marker == format!("{mine} ours") => format!("{mine} your change\n"),
        marker if marker == format!("{theirs} theirs") => format!("{theirs} {other}\n"),
        _ => line.to_owned(),
    };
    text.split_inclusive('\n').map(name).collect()
}

#[cfg(test)]
mod tests;
