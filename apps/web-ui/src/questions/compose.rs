//! Composes an analysis's text from the fields of the sentence builder.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use strict_input::amount::Amount;
use workflows::answers::AnalysisText;

use super::{
    analysis::{Analysis, LANGUAGE, ValueRange},
    catalog::DescribedTable,
    parameters::{ASKER_CHOICE, Choices, ColumnRef, MAX_CONDITIONS, MAX_GROUPINGS, MAX_STEPS},
};

/// The default epsilon charged per answer.
pub(super) const DEFAULT_AMOUNT: &str = "0.500";

pub(super) const DEFAULT_SMALLEST_GROUP: u64 = 10;

/// An analysis text under construction, with its parameters.
#[derive(Default)]
struct AnalysisBuilder {
    text: String,
    parameters: Map<String, Value>,
}

impl AnalysisBuilder {
    fn push_line(&mut self, line: &str) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.text += line;
    }

    /// Adds a parameter with a unique name based on `wanted`, and returns its `$name` reference.
    fn add_parameter(&mut self, wanted: &str, range: &ValueRange) -> String {
        let mut name = wanted.to_owned();
        let mut number = 2;
        while self.parameters.contains_key(&name) {
            name = format!("{wanted}_{number}");
            number += 1;
        }
        self.parameters.insert(name.clone(), json!(range));
        format!("${name}")
    }
}

/// Builds an analysis from the user's choices in the form.
///
/// # Errors
/// Returns a user-facing message about what is missing or invalid.
pub(super) fn compose(choices: &Choices, tables: &[DescribedTable]) -> Result<Analysis, String> {
    let chosen = chosen_tables(choices, tables);
    let typed = choices.value("text");
    let mut draft = AnalysisBuilder::default();
    if typed.is_empty() {
        write_sentence(&mut draft, choices, &chosen)?;
    } else {
        typed.clone_into(&mut draft.text);
        draft.parameters = parse_parameter_definitions(choices.value("parameters"))?;
    }
    AnalysisText::new(&draft.text, &draft.parameters).check_size()?;
    let amount = choices.value_or("amount", DEFAULT_AMOUNT);
    let amount = Amount::parse(&amount).filter(|amount| !amount.is_zero());
    let amount = amount.ok_or("The privacy budget for each answer must be a positive number, such as 0.5.")?;
    let smallest = choices.value_or("smallest", DEFAULT_SMALLEST_GROUP).parse::<u64>().ok();
    let smallest = smallest.filter(|smallest| *smallest > 0);
    let smallest = smallest.ok_or("The minimum group size must be a whole number of at least 1.")?;
    let named = tables.iter().filter(|table| mentions_table(&draft, &table.name));
    let amounts: BTreeMap<String, Amount> = named.map(|table| (table.table.budget.clone(), amount)).collect();
    Ok(Analysis {
        language: LANGUAGE.into(),
        text: draft.text,
        parameters: draft.parameters,
        smallest_group: Some(smallest),
        amounts,
        askers: None,
        until: None,
    })
}

/// Returns the selected tables. All tables are selected until the user has made any choice.
pub(super) fn chosen_tables<'a>(choices: &Choices, tables: &'a [DescribedTable]) -> Vec<&'a DescribedTable> {
    let is_chosen = |table: &&DescribedTable| choices.has("table", &table.name);
    let chosen: Vec<&DescribedTable> = tables.iter().filter(is_chosen).collect();
    if chosen.is_empty() && choices.0.is_empty() {
        // Default to all tables, because questions are usually about people who appear in several parties' data.
        return tables.iter().collect();
    }
    chosen
}

/// Parses the JSON parameter definitions for a hand-written analysis.
fn parse_parameter_definitions(typed: &str) -> Result<Map<String, Value>, String> {
    if typed.is_empty() {
        return Ok(Map::new());
    }
    match strict_input::json::from_storable_json(typed.as_bytes()) {
        Ok(Value::Object(parameters)) => Ok(parameters),
        Ok(_) => Err(r#"The parameters must be a JSON object, such as {"youngest": {"type": "integer", "least": 40, "most": 70}}."#.into()),
        Err(why) => Err(format!("The parameters are not valid JSON: {why}.")),
    }
}

/// Returns whether the analysis text or any parameter's choices mention `table`.
fn mentions_table(draft: &AnalysisBuilder, table: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let has = |text: &str| text.split(|c: char| !is_part(c)).any(|word| word == table);
    let mut places = draft.parameters.values().filter_map(|place| place.get("choices"));
    has(&draft.text)
        || places.any(|choices| {
            choices
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .any(has)
        })
}

fn write_sentence(draft: &mut AnalysisBuilder, choices: &Choices, chosen: &[&DescribedTable]) -> Result<(), String> {
    let names: Vec<&str> = chosen.iter().map(|table| table.name.as_str()).collect();
    let steps = steps(choices);
    let sources = ColumnRef::all(chosen);
    let of = |name: &str| sources.iter().copied().find(|source| source.full_name() == name);
    match (names.as_slice(), steps.is_empty()) {
        ([], _) => return Err("Select at least one table.".into()),
        ([_, _, ..], false) => {
            return Err(
                "A sequence of steps must start from a single table. Select only the table for the first step.".into(),
            );
        }
        _ => {}
    }
    let link = if choices.value("join") == "or" { " or " } else { " and " };
    draft.push_line(&format!("people in {}", names.join(link)));
    for number in 1..=MAX_CONDITIONS {
        if let Some(source) = of(choices.value(&format!("where{number}"))) {
            let values = condition(draft, choices, number, source)?;
            draft.push_line(&format!("with {} {values}", source.full_name()));
        }
    }
    for (table, days) in steps {
        draft.push_line(&format!("then {table} within {days} days"));
    }
    for number in 1..=MAX_GROUPINGS {
        if let Some(grouping) = grouping(draft, choices, number, &sources)? {
            draft.push_line(&format!("by {grouping}"));
        }
    }
    let Some(source) = of(choices.value("sum")) else {
        return Ok(());
    };
    let (from, to) = source.sum_bounds(choices);
    let line = source
        .sum((&from, &to))
        .ok_or("Only numeric columns can be added up.")?;
    if from.is_empty() || to.is_empty() {
        let name = source.full_name();
        return Err(format!(
            "Enter a lower and an upper bound for each person's total of {name} across all their rows."
        ));
    }
    draft.push_line(&line);
    Ok(())
}

/// Returns the steps of a funnel query that follow the first table, as `(table, days)` pairs selected in the form.
fn steps(choices: &Choices) -> Vec<(&str, String)> {
    let step = |number: usize| {
        let table = choices.value(&format!("then{number}"));
        (!table.is_empty()).then(|| (table, choices.value_or(&format!("days{number}"), 30)))
    };
    (1..=MAX_STEPS).filter_map(step).collect()
}

/// Returns the part of an analysis's condition line that gives the column's permitted values. If the author leaves the
/// choice to the asker, the values become the range of a new parameter.
fn condition(
    draft: &mut AnalysisBuilder,
    choices: &Choices,
    number: usize,
    source: ColumnRef<'_>,
) -> Result<String, String> {
    let is_open = !choices.value(&format!("open{number}")).is_empty();
    let name = source.name;
    let typed = |end: &str, usual: &str| choices.value_or(&format!("{end}{number}"), usual);
    match source.range() {
        ValueRange::Text { choices: all } => {
            let field = format!("value{number}");
            let mut some: Vec<String> = all
                .iter()
                .filter(|choice| choices.has(&field, choice))
                .cloned()
                .collect();
            if some.is_empty() {
                some = all;
            }
            if is_open {
                return Ok(draft.add_parameter(name, &ValueRange::Text { choices: some }));
            }
            Ok(some
                .iter()
                .map(|choice| quote_if_needed(choice))
                .collect::<Vec<_>>()
                .join(" or "))
        }
        all @ (ValueRange::Integer { .. } | ValueRange::Date { .. }) => {
            let (least, most) = all.bounds();
            let from = all.parse(&typed("from", &least)).map_err(|why| problem(source, &why))?;
            let to = all.parse(&typed("to", &most)).map_err(|why| problem(source, &why))?;
            let range = all
                .between(&from, &to)
                .ok_or_else(|| problem(source, "the start of the range must not be after its end"))?;
            if is_open {
                let from = draft.add_parameter(&format!("{name}_from"), &range);
                let to = draft.add_parameter(&format!("{name}_to"), &range);
                return Ok(format!("{from} to {to}"));
            }
            let (from, to) = range.bounds();
            Ok(format!("{from} to {to}"))
        }
    }
}

fn problem(source: ColumnRef<'_>, why: &str) -> String {
    format!("{}: {why}.", source.full_name())
}

/// Returns the text that follows `by` in a grouping line, or `None` if no grouping is selected.
fn grouping(
    draft: &mut AnalysisBuilder,
    choices: &Choices,
    number: usize,
    sources: &[ColumnRef<'_>],
) -> Result<Option<String>, String> {
    let chosen = choices.value(&format!("by{number}"));
    let width = choices.value(&format!("each{number}")).parse::<i64>().ok();
    let width = width.filter(|width| *width > 0);
    let of = |name: &str, width: Option<i64>| {
        let source = sources.iter().copied().find(|source| source.full_name() == name);
        match source {
            Some(source) => source.grouping(width),
            // The name is a table rather than a column. Grouping by a table splits people by whether they appear in
            // that table.
            None => name.to_owned(),
        }
    };
    match chosen {
        "" => Ok(None),
        ASKER_CHOICE => {
            let field = format!("among{number}");
            let among: Vec<String> = choices.all(&field).map(|name| of(name, None)).collect();
            if among.is_empty() {
                return Err("Select the groupings that the person asking can choose from.".into());
            }
            let name = if number == 1 { "group" } else { "second_group" };
            Ok(Some(draft.add_parameter(name, &ValueRange::Text { choices: among })))
        }
        name => Ok(Some(of(name, width))),
    }
}

/// Formats a column value for use in an analysis line, quoting it if it could be mistaken for syntax.
fn quote_if_needed(text: &str) -> String {
    let is_word = |word: &str| !word.is_empty() && word != "or" && !word.starts_with(['$', '"']);
    if text.split(' ').all(is_word) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tables() -> Vec<DescribedTable> {
        let patients = json!({
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"}, "rows": "one",
            "columns": {"ward": {"type": "text", "choices": ["heart", "lungs or heart"]},
                        "age": {"type": "integer", "least": 0, "most": 99}},
        });
        let claims = json!({
            "data": "birch/claims", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": {"several": "day"},
            "columns": {"day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
                        "amount": {"type": "integer", "least": 0, "most": 5000}},
        });
        let described = |name: &str, table: Value| DescribedTable {
            name: name.into(),
            document: format!("trial.{name}"),
            owner: "m".into(),
            time: None,
            is_allowed: true,
            table: serde_json::from_value(table).unwrap(),
        };
        vec![described("patients", patients), described("claims", claims)]
    }

    fn composed(query: &str) -> Result<Analysis, String> {
        let choices = Choices(serde_urlencoded::from_str(query).unwrap());
        compose(&choices, &tables())
    }

    #[test]
    fn form_fields_become_analysis_lines() {
        let query = "table=patients&table=claims&where1=patients.age&from1=60&where2=patients.ward&value2=lungs+or+heart\
                     &by1=patients.ward&by2=claims.day&sum=claims.amount&sum_to=20000";
        let analysis = composed(query).unwrap();
        assert_eq!(
            analysis.text,
            "people in patients and claims\nwith patients.age 60 to 99\nwith patients.ward \"lungs or heart\"\n\
             by patients.ward\nby first claims.day\nsum total claims.amount 0 to 20000"
        );
        assert_eq!(json!(analysis.amounts), json!({"privacy": 500}));
        assert!(analysis.parameters.is_empty());
    }

    #[test]
    fn per_person_total_requires_explicit_bounds() {
        for query in [
            "table=claims&sum=claims.amount",
            "table=claims&sum=claims.amount&sum_from=0&sum_to=",
            "table=claims&table=patients&sum=claims.amount&sum_of=patients.age&sum_from=0&sum_to=99",
        ] {
            let why = composed(query).unwrap_err();
            assert!(
                why.starts_with("Enter a lower and an upper bound for each person's total"),
                "{query}: {why}"
            );
        }
        let single = composed("table=patients&sum=patients.age").unwrap();
        assert_eq!(single.text, "people in patients\nsum patients.age 0 to 99");
    }

    #[test]
    fn open_conditions_become_bounded_parameters() {
        let query = "table=patients&where1=patients.age&from1=40&to1=70&open1=on&by1=%3F&among1=patients.ward&among1=patients.age";
        let analysis = composed(query).unwrap();
        assert_eq!(
            analysis.text,
            "people in patients\nwith patients.age $age_from to $age_to\nby $group"
        );
        let range = json!({"type": "integer", "least": 40, "most": 70});
        let group = json!({"type": "text", "choices": ["patients.ward", "patients.age each 10"]});
        assert_eq!(
            Value::from(analysis.parameters),
            json!({"age_from": range, "age_to": range, "group": group})
        );
    }

    #[test]
    fn invalid_choices_are_explained() {
        for (query, why) in [
            ("join=and", "Select at least one table"),
            (
                "table=patients&where1=patients.age&from1=120",
                "patients.age: “120” is not a whole number between 0 and 99.",
            ),
            (
                "table=patients&where1=patients.age&from1=70&to1=40",
                "the start of the range must not be after its end",
            ),
            (
                "table=patients&table=claims&then1=claims",
                "A sequence of steps must start from a single table",
            ),
            ("table=patients&amount=0", "The privacy budget for each answer"),
            (
                "text=people+in+patients&parameters=7",
                "The parameters must be a JSON object",
            ),
        ] {
            let refused = composed(query).unwrap_err();
            assert!(refused.contains(why), "{query}: {refused}");
        }
    }
}
