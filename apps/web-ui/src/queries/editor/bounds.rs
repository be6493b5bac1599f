//! The fields for what SQL cannot say: the bounds on each person's contribution, and the units of the measures.

use std::collections::BTreeMap;

use askama::Template;
use tasks::queries::{Bound, BoundKind, Translation};

use crate::queries::parameters::Choices;

/// The start of each field's name. The name of a bound or a measure follows.
const LEAST: &str = "least.";
const MOST: &str = "most.";
const LIMIT: &str = "limit.";
const UNIT: &str = "unit.";

#[derive(Template)]
#[template(path = "queries/sql_fields.html")]
pub(super) struct SqlFields<'a> {
    bounds: Vec<BoundFields<'a>>,
    /// Each measure's name and unit.
    units: Vec<(String, &'a str)>,
    hidden: Vec<&'a (String, String)>,
}

struct BoundFields<'a> {
    bound: Bound,
    /// Both ends of a range, or a single limit.
    inputs: Vec<NumberInput<'a>>,
}

struct NumberInput<'a> {
    name: String,
    /// The words before the input.
    words: &'static str,
    typed: &'a str,
    /// The value that follows from the table descriptions, or empty if the author must choose one.
    default: String,
}

impl<'a> SqlFields<'a> {
    /// Keeps the entered values while the query cannot be translated.
    pub(super) fn hidden(choices: &'a Choices) -> Self {
        let is_ours = |name: &str| [LEAST, MOST, LIMIT, UNIT].iter().any(|start| name.starts_with(start));
        Self {
            bounds: Vec::new(),
            units: Vec::new(),
            hidden: choices.0.iter().filter(|(name, _)| is_ours(name)).collect(),
        }
    }

    /// Returns the fields for a query, given its translation without bounds.
    pub(super) fn new(translation: &Translation, choices: &'a Choices) -> Self {
        // Sums and means have a range, and counts need no unit.
        let has_range = |column: &&String| {
            translation.bounds.iter().any(|bound| bound.name == **column && bound.kind == BoundKind::Range)
        };
        let unit = |column: &String| (column.clone(), choices.value(&format!("{UNIT}{column}")));
        Self {
            bounds: translation.bounds.iter().map(|bound| BoundFields::new(bound, choices)).collect(),
            units: translation.columns.iter().filter(has_range).map(unit).collect(),
            hidden: Vec::new(),
        }
    }

    /// Returns the bounds that the author has entered, or `None` if a required bound is missing.
    pub(super) fn bounds(&self) -> Option<BTreeMap<String, String>> {
        let mut entered = BTreeMap::new();
        for BoundFields { bound, inputs } in &self.bounds {
            let values: Vec<&str> = inputs.iter().map(NumberInput::value).collect::<Option<_>>()?;
            if inputs.iter().any(|input| !input.typed.is_empty()) {
                entered.insert(bound.name.clone(), values.join(".."));
            }
        }
        Some(entered)
    }

    pub(super) fn units(&self) -> BTreeMap<String, String> {
        let entered = self.units.iter().filter(|(_, unit)| !unit.is_empty());
        entered.map(|(column, unit)| (column.clone(), (*unit).to_owned())).collect()
    }
}

impl<'a> BoundFields<'a> {
    fn new(bound: &Bound, choices: &'a Choices) -> Self {
        let input = |start: &str, words, default: &str| {
            let name = format!("{start}{}", bound.name);
            NumberInput { typed: choices.value(&name), name, words, default: default.to_owned() }
        };
        let default = bound.value.as_deref().unwrap_or_default();
        let inputs = match bound.kind {
            BoundKind::Range => {
                let (least, most) = default.split_once("..").unwrap_or_default();
                vec![input(LEAST, "from", least), input(MOST, "to", most)]
            }
            BoundKind::Groups | BoundKind::Rows => vec![input(LIMIT, "at most", default)],
        };
        Self { bound: bound.clone(), inputs }
    }
}

impl NumberInput<'_> {
    fn value(&self) -> Option<&str> {
        [self.typed, &self.default].into_iter().find(|value| !value.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bounds_are_never_guessed_and_belong_to_the_current_query() {
        let bound =
            |name, value: Option<&str>| json!({"name": name, "kind": "range", "label": "", "hint": "", "value": value});
        let bounds = [bound("spend", None), bound("age", Some("0..99"))];
        let translation = json!({"text": null, "bounds": bounds, "columns": ["spend"], "notes": []});
        let translation = serde_json::from_value(translation).unwrap();
        let mut choices = Choices::new(&[("most.spend", "500"), ("limit.groups", "3"), ("unit.gone", "EUR")]);
        assert_eq!(SqlFields::new(&translation, &choices).bounds(), None);
        choices.add("least.spend", "-0.5");
        choices.add("least.age", "18");
        let fields = SqlFields::new(&translation, &choices);
        assert_eq!(json!(fields.bounds()), json!({"spend": "-0.5..500", "age": "18..99"}));
        assert!(fields.units().is_empty());
    }
}
