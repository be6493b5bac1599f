//! Three-way merge by clause and JSON member, in which a person decides the conflicts.

mod text;

use diffy::{ConflictStyle, IncompleteHunkStyle, MergeOptions};
use serde_json::{Map, Value};
use strict_input::json::NotKept;

use crate::diff::{common_ends, editable};

/// A place that both changes touch.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// Names of the JSON members that lead to the place; empty for a plain text.
    pub path: Vec<String>,
    /// Number of the clause before both changes; for new clauses, that of the clause before them. `None` for JSON.
    pub clause: Option<String>,
    /// The text before both changes; `None` if it is new.
    pub before: Option<String>,
    /// The text of one change; `None` if it was removed.
    pub mine: Option<String>,
    /// The text of the other change; `None` if it was removed.
    pub theirs: Option<String>,
    /// The line breaks between two clauses of the text; empty for JSON.
    pub gap: &'static str,
}

/// Decision about a [`Conflict`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// One change.
    Mine,
    /// The other change.
    Theirs,
    /// Another text; an empty one removes the place. It must be JSON where the texts of the conflict are.
    Text(String),
}

/// Merges two changes of `base`, and asks `decide` about each place that both touch, in the order of the document.
///
/// # Errors
/// The fault of a [`Decision::Text`] that must be JSON, in words. `decide` was last called for its place.
pub fn combine(
    base: &Value,
    mine: &Value,
    theirs: &Value,
    decide: &mut dyn FnMut(&Conflict) -> Decision,
) -> Result<Value, String> {
    let merged = Merge {
        path: Vec::new(),
        effort: MAX_EFFORT,
        gap: "",
        decide,
    }
    .value([Some(base), Some(mine), Some(theirs)])?;
    Ok(merged.unwrap_or_default())
}

struct Merge<'a> {
    path: Vec<String>,
    /// Effort that is left for all texts of the document together.
    effort: usize,
    /// The line breaks between two clauses of the present text.
    gap: &'static str,
    decide: &'a mut dyn FnMut(&Conflict) -> Decision,
}

impl Merge<'_> {
    /// Merges a value. `None` is a missing one.
    fn value(&mut self, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        let [base, mine, theirs] = values;
        if mine == theirs || theirs == base {
            return Ok(mine.cloned());
        }
        if mine == base {
            return Ok(theirs.cloned());
        }
        match (base, mine, theirs) {
            (Some(Value::Object(base)), Some(Value::Object(mine)), Some(Value::Object(theirs))) => {
                self.object([base, mine, theirs]).map(Some)
            }
            (Some(Value::Array(base)), Some(Value::Array(mine)), Some(Value::Array(theirs)))
                if base.len() == mine.len() && mine.len() == theirs.len() =>
            {
                self.array([base, mine, theirs]).map(Some)
            }
            (Some(Value::String(base)), Some(Value::String(mine)), Some(Value::String(theirs)))
                if [base, mine, theirs].iter().all(|text| !text.trim().is_empty()) =>
            {
                Ok(Some(self.text([base, mine, theirs]).into()))
            }
            _ => self.choice(values),
        }
    }

    fn object(&mut self, [base, mine, theirs]: [&Map<String, Value>; 3]) -> Result<Value, String> {
        let added = theirs.keys().filter(|name| !mine.contains_key(*name));
        let mut merged = Map::new();
        for name in mine.keys().chain(added) {
            let value = self.member(name, [base.get(name), mine.get(name), theirs.get(name)])?;
            merged.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(merged.into())
    }

    fn array(&mut self, [base, mine, theirs]: [&[Value]; 3]) -> Result<Value, String> {
        let mut merged = Vec::new();
        for (at, ((base, mine), theirs)) in base.iter().zip(mine).zip(theirs).enumerate() {
            merged.extend(self.member(&(at + 1).to_string(), [Some(base), Some(mine), Some(theirs)])?);
        }
        Ok(merged.into())
    }

    fn member(&mut self, name: &str, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        self.path.push(name.to_owned());
        let value = self.value(values);
        self.path.pop();
        value
    }

    /// Asks about a whole value.
    fn choice(&mut self, values: [Option<&Value>; 3]) -> Result<Option<Value>, String> {
        let are_texts = values.iter().flatten().all(|value| value.is_string());
        let shown = |value: &Value| match value.as_str().filter(|_| are_texts) {
            Some(text) => text.to_owned(),
            None => serde_json::to_string_pretty(value).unwrap_or_default(),
        };
        let [_, my_value, their_value] = values;
        let [before, mine, theirs] = values.map(|value| value.map(shown));
        let conflict = Conflict {
            path: self.path.clone(),
            clause: None,
            before,
            mine,
            theirs,
            gap: "",
        };
        match (self.decide)(&conflict) {
            Decision::Mine => Ok(my_value.cloned()),
            Decision::Theirs => Ok(their_value.cloned()),
            Decision::Text(text) if text.trim().is_empty() => Ok(None),
            Decision::Text(text) if are_texts => Ok(Some(text.into())),
            Decision::Text(text) => strict_input::json::from_kept_json(text.as_bytes())
                .map(Some)
                .map_err(|why| match why {
                    NotKept::Json(why) => format!("the value is not valid JSON: {why}"),
                    NotKept::Number(number) => number.to_string(),
                }),
        }
    }

    /// Merges three versions of a text; `None` is a missing one.
    fn decided(&mut self, number: &str, texts: [Option<String>; 3]) -> Option<String> {
        let [before, mine, theirs] = &texts;
        if mine == theirs || mine == before || theirs == before {
            return either(texts);
        }
        if let [Some(before), Some(mine), Some(theirs)] = &texts
            && let Some((Ok(text), _)) = lines([before, mine, theirs], &mut self.effort)
        {
            return Some(text);
        }
        let [before, mine, theirs] = texts;
        let conflict = Conflict {
            path: self.path.clone(),
            clause: Some(number.to_owned()),
            before,
            mine,
            theirs,
            gap: self.gap,
        };
        match (self.decide)(&conflict) {
            Decision::Mine => conflict.mine,
            Decision::Theirs => conflict.theirs,
            Decision::Text(text) => Some(text.trim_end().to_owned()).filter(|text| !text.is_empty()),
        }
    }
}

/// Returns the changed one of two versions; mine, if both have changed.
fn either<T: PartialEq>([before, mine, theirs]: [T; 3]) -> T {
    if mine == before { theirs } else { mine }
}

// Three-way merge of documents: of the version that two changes are based on, and both changes.

/// Most effort for the texts of a document: the sum of the squares of their changed lines, with which the time for a merge grows.
/// Other members choose them. One text can have 10,000 lines between the beginning and the end that all versions share.
const MAX_EFFORT: usize = 10_000 * 10_000;

/// Shortest marker of a conflict.
const MARKER_LENGTH: usize = 7;

/// The result of a merge.
#[derive(Debug, Clone, PartialEq)]
pub enum Merged {
    /// Both changes.
    Clean(Value),
    /// Both changes touch the same place, which the text shows between markers of this length. Without markers the text is
    /// malformed JSON.
    Conflict(String, usize),
    /// The texts differ too much.
    TooDifferent,
}

/// Merges two changes of `base`. `other` describes the origin of `theirs` in the markers of a conflict.
#[must_use]
pub fn merge(base: &Value, mine: &Value, theirs: &Value, other: &str) -> Merged {
    let mut effort = MAX_EFFORT;
    if let Some(Some(merged)) = by_member([Some(base), Some(mine), Some(theirs)], &mut effort) {
        return Merged::Clean(merged);
    }
    let [base, mine, theirs] = [base, mine, theirs].map(editable);
    let are_texts = [&base, &mine, &theirs].iter().all(|(_, is_text)| *is_text);
    let texts = [base.0, mine.0, theirs.0];
    effort = MAX_EFFORT;
    let Some((result, length)) = lines([&texts[0], &texts[1], &texts[2]], &mut effort) else {
        return Merged::TooDifferent;
    };
    match result {
        Ok(text) if are_texts => Merged::Clean(text.into()),
        Ok(text) => {
            strict_input::json::from_kept_json(text.as_bytes()).map_or(Merged::Conflict(text, length), Merged::Clean)
        }
        Err(text) => Merged::Conflict(name_sides(&text, length, other), length),
    }
}

/// Whether a text has a marker of a conflict.
#[must_use]
pub fn has_markers(text: &str, length: usize) -> bool {
    text.lines().any(|line| {
        ['<', '>']
            .iter()
            .any(|mark| line.starts_with(&mark.to_string().repeat(length)))
    })
}

/// Merges JSON member by member; `None` if both changes touch the same one. A missing member is `None`.
fn by_member(values: [Option<&Value>; 3], effort: &mut usize) -> Option<Option<Value>> {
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
                let value = by_member([base.get(name), mine.get(name), theirs.get(name)], effort)?;
                merged.extend(value.map(|value| (name.clone(), value)));
            }
            Some(Some(merged.into()))
        }
        (Value::String(base), Value::String(mine), Value::String(theirs)) => {
            let (merged, _) = lines([base, mine, theirs], effort)?;
            merged.ok().map(|text| Some(text.into()))
        }
        _ => None,
    }
}

/// Merges texts line by line. Returns the text, as an error if it has conflicts, with the length of their markers; `None` if
/// the texts differ too much for the effort that is left.
fn lines([base, mine, theirs]: [&str; 3], effort: &mut usize) -> Option<(Result<String, String>, usize)> {
    let changed = changed_lines(base, mine).max(changed_lines(base, theirs));
    *effort = effort.checked_sub(changed.saturating_mul(changed))?;
    let mut length = MARKER_LENGTH;
    while [base, mine, theirs].iter().any(|text| has_markers(text, length)) {
        length += MARKER_LENGTH;
    }
    let mut options = MergeOptions::new();
    options
        .set_conflict_style(ConflictStyle::Merge)
        .set_incomplete_hunk_style(IncompleteHunkStyle::Git);
    Some((
        options.set_conflict_marker_length(length).merge(base, mine, theirs),
        length,
    ))
}

/// Returns the number of lines between the common beginning and the common end of two texts.
fn changed_lines(one: &str, other: &str) -> usize {
    let [one, other] = [one, other].map(|text| text.lines().collect::<Vec<_>>());
    let (begin, end) = common_ends(&one, &other);
    one.len() + other.len() - 2 * (begin + end)
}

/// Names both sides in the markers.
fn name_sides(text: &str, length: usize, other: &str) -> String {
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
