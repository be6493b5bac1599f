//! The fields that define the allowed values of each `$name` in a query.

use askama::{Template, filters::Safe};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tasks::{
    parameters::{Parameter, ParameterText},
    queries::{parameter_uses, parse_parameters},
};

use crate::queries::parameters::{Choices, SelectOption, select};

/// Limits the size of the page. An analysis cannot use parameters more often than this.
const MAX_FIELDS: usize = 256;

#[derive(Template)]
#[template(path = "queries/parameter_fields.html")]
pub(super) struct ParameterFields<'a> {
    /// The definitions with which a link opened the editor.
    linked: Result<Map<String, Value>, String>,
    rows: Vec<(&'a str, Inputs)>,
}

/// The contents of one parameter's fields.
#[derive(Default, PartialEq)]
struct Inputs {
    kind: String,
    least: String,
    most: String,
    /// One choice per line.
    choices: String,
}

impl<'a> ParameterFields<'a> {
    pub(super) fn new(text: &'a str, choices: &Choices) -> Self {
        let linked = parse_parameters(choices.value("parameters"));
        let mut rows: Vec<(&str, Inputs)> = Vec::new();
        for (_, name) in parameter_uses::in_query(text) {
            if rows.len() < MAX_FIELDS && rows.iter().all(|(known, _)| *known != name) {
                let from_link = || Inputs::from_definition(linked.as_ref().ok()?.get(name)?);
                rows.push((name, Inputs::from_form(name, choices).or_else(from_link).unwrap_or_default()));
            }
        }
        Self { linked, rows }
    }

    /// Returns the `parameters` of the analysis, or a message about the first field that is empty or invalid.
    pub(super) fn definitions(&self) -> Result<Map<String, Value>, String> {
        let linked = self.linked.as_ref()?;
        let mut definitions = Map::new();
        for (name, inputs) in &self.rows {
            let definition = match linked.get(*name) {
                // The fields cannot represent every definition, such as a choice that is empty.
                Some(unchanged) if Inputs::from_definition(unchanged).as_ref() == Some(inputs) => unchanged.clone(),
                _ => json!(inputs.range().map_err(|what| format!("Enter {what} for the parameter `${name}`."))?),
            };
            definitions.insert((*name).to_owned(), definition);
        }
        Ok(definitions)
    }

    fn linked_json(&self) -> Option<String> {
        let linked = self.linked.as_ref().ok().filter(|linked| !linked.is_empty())?;
        Some(json!(linked).to_string())
    }
}

impl Inputs {
    fn from_form(name: &str, choices: &Choices) -> Option<Self> {
        let field = |part: &str| choices.value(&format!("parameter-{name}-{part}")).to_owned();
        let kind = field("type");
        (!kind.is_empty()).then(|| Self {
            // Each type has fields of its own, so that a number is not taken for a date after the type has changed.
            least: field(&format!("least-{kind}")),
            most: field(&format!("most-{kind}")),
            choices: field("choices"),
            kind,
        })
    }

    fn from_definition(definition: &Value) -> Option<Self> {
        let range = Parameter::deserialize(definition).ok()?;
        let (least, most) = range.bounds();
        let (kind, choices) = match range {
            Parameter::Integer { .. } => ("integer", String::new()),
            Parameter::Date { .. } => ("date", String::new()),
            Parameter::Text { choices } => ("text", choices.join("\n").trim().to_owned()),
        };
        Some(Self { kind: kind.to_owned(), least, most, choices })
    }

    /// Returns the allowed values, or says what must be entered.
    fn range(&self) -> Result<Parameter, &'static str> {
        match self.kind.as_str() {
            "text" if self.choices.is_empty() => Err("at least one choice"),
            "text" => {
                let lines = self.choices.lines().map(str::trim).filter(|line| !line.is_empty());
                Ok(Parameter::Text { choices: lines.map(str::to_owned).collect() })
            }
            "date" => match (self.least.parse::<jiff::civil::Date>(), self.most.parse::<jiff::civil::Date>()) {
                (Ok(least), Ok(most)) if least <= most => {
                    Ok(Parameter::Date { least: least.to_string(), most: most.to_string() })
                }
                _ => Err("the earliest and then the latest date"),
            },
            _ => match (self.least.parse::<i64>(), self.most.parse::<i64>()) {
                (Ok(least), Ok(most)) if least <= most => Ok(Parameter::Integer { least, most }),
                _ => Err("the lowest and then the highest whole number"),
            },
        }
    }

    fn type_selector(&self, name: &str) -> Safe<String> {
        let kinds = [("integer", "a whole number"), ("date", "a date"), ("text", "one of these choices")];
        let options = kinds.map(|(kind, words)| SelectOption::new(kind, words));
        select(&format!("parameter-{name}-type"), &format!("Type of {name}"), &options, &self.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definitions(query: &str) -> Result<Value, String> {
        let choices = Choices::from_query(serde_urlencoded::from_str(&query.replace('~', "parameter-a-")).unwrap());
        ParameterFields::new("by $a\nby $a", &choices).definitions().map(Value::from)
    }

    #[test]
    fn fields_replace_a_linked_definition_only_when_changed() {
        let linked = json!({"a": {"type": "text", "choices": ["x, y", ""]}});
        for (fields, expected) in [
            ("", linked.clone()),
            ("~type=text&~choices=x, y", linked.clone()),
            ("~type=text&~choices=x, y%0D%0A%0D%0A z", json!({"a": {"type": "text", "choices": ["x, y", "z"]}})),
            (
                "~type=integer&~least-integer=-1&~most-integer=7",
                json!({"a": {"type": "integer", "least": -1, "most": 7}}),
            ),
        ] {
            assert_eq!(definitions(&format!("parameters={linked}&{fields}")), Ok(expected));
        }
    }

    #[test]
    fn incomplete_definitions_are_explained() {
        for (query, why) in [
            ("", "whole number for the parameter `$a`"),
            ("~type=integer&~least-integer=7&~most-integer=1", "the lowest and then the highest"),
            ("~type=date&~least-date=2025-01-01&~most-date=2025-02-30", "the latest date"),
            ("~type=text", "at least one choice"),
            ("parameters={\"a\":7}", "parameter a"),
        ] {
            let refused = definitions(query).unwrap_err();
            assert!(refused.contains(why), "{query}: {refused}");
        }
    }
}
