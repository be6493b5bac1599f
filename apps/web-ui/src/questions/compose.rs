//! Composes an analysis from the builder's form, or from a text that the author has written.

use std::collections::BTreeSet;

use itertools::Itertools;
use serde_json::{Map, Value, json};
use workflows::{
    analyses::{AvailableTables, Draft},
    answers::Language,
};

use super::{
    analysis::{Analysis, ValueRange},
    catalog::DescribedTable,
    parameters::{ASKER_CHOICE, Choices, ColumnRef, EACH, MAX_CONDITIONS, row_date},
    selection::{ColumnGrouping, FunnelStep, Scale, Selection},
};
use crate::text::list;

/// The names of the parameters with which an asker chooses each grouping.
const GROUP_PARAMETERS: [&str; 4] = ["group", "second_group", "third_group", "fourth_group"];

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

/// Builds an analysis from the author's choices, with a suggested title.
///
/// # Errors
/// Returns a user-facing message about what is missing or invalid.
pub(super) fn compose(choices: &Choices, tables: &AvailableTables) -> Result<Analysis, String> {
    let selection = Selection::new(choices, tables);
    let mut draft = AnalysisBuilder::default();
    write_lines(&mut draft, &selection)?;
    compose_text(choices, tables, draft.text, draft.parameters, Some(suggest_title(&selection)))
}

/// Builds an analysis from its text and the privacy settings in `choices`.
pub(super) fn compose_text(
    choices: &Choices,
    tables: &AvailableTables,
    text: String,
    parameters: Map<String, Value>,
    title: Option<String>,
) -> Result<Analysis, String> {
    tables.compose(Draft {
        text,
        parameters,
        title,
        amount: choices.value("amount"),
        smallest_group: choices.value("smallest"),
    })
}

fn table_names(tables: &[&DescribedTable]) -> String {
    list(&tables.iter().map(|table| table.name.clone()).collect::<Vec<_>>())
}

fn write_lines(draft: &mut AnalysisBuilder, selection: &Selection<'_>) -> Result<(), String> {
    let choices = selection.choices;
    let names: Vec<&str> = selection.chosen.iter().map(|table| table.name.as_str()).collect();
    match (names.as_slice(), selection.steps.is_empty()) {
        ([], _) => return Err("Select at least one table.".into()),
        ([_, _, ..], false) => {
            return Err(
                "A sequence of steps must start from a single table. Select only the table for the first step.".into(),
            );
        }
        _ => {}
    }
    let link = if selection.needs_all() { " and " } else { " or " };
    draft.push_line(&format!("people in {}", names.join(link)));
    for number in 1..=MAX_CONDITIONS {
        if let Some(column) = selection.column(&format!("where{number}")) {
            let values = condition(draft, selection, number, column)?;
            draft.push_line(&format!("with {} {values}", column.full_name()));
        }
    }
    for step in &selection.steps {
        draft.push_line(&step_line(step, selection.language)?);
    }
    for (number, parameter) in (1..=selection.max_groupings()).zip(GROUP_PARAMETERS) {
        if let Some(grouping) = grouping(draft, selection, number, parameter)? {
            draft.push_line(&format!("by {grouping}"));
        }
    }
    if let Some(column) = selection.column("sum") {
        draft.push_line(&sum_line(column, choices)?);
    }
    Ok(())
}

/// Checks that a field holds a decimal number, so that it cannot add words to a line. The query engine checks the
/// number's range.
fn number<'a>(typed: &'a str, field: &str) -> Result<&'a str, String> {
    let digits = typed.strip_prefix('-').unwrap_or(typed);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if digits.splitn(2, '.').all(is_digits) {
        return Ok(typed);
    }
    let typed: String = typed.chars().take(60).collect();
    Err(format!("{field}: “{typed}” is not a number. Use only digits and a decimal point, as in 6.5."))
}

fn step_line(step: &FunnelStep<'_>, language: Language) -> Result<String, String> {
    let table = &step.table.name;
    let most = number(&step.most, "Days between steps")?;
    if language == Language::People1 {
        return Ok(format!("then {table} within {most} days"));
    }
    let least = number(&step.least, "Days between steps")?;
    let mut previous = step.previous.name.clone();
    if !step.since.is_empty() && Some(step.since.as_str()) != row_date(step.previous) {
        previous += &format!(".{}", step.since);
    }
    Ok(format!("then {table} {least} to {most} days after {} {previous}", step.after))
}

fn sum_line(column: ColumnRef<'_>, choices: &Choices) -> Result<String, String> {
    let name = column.full_name();
    if !column.is_number() {
        return Err("Only numeric columns can be added up.".into());
    }
    let (from, to) = column.sum_bounds(choices);
    if from.is_empty() || to.is_empty() {
        return Err(format!(
            "Enter a lower and an upper bound for each person's total of {name} across all their rows."
        ));
    }
    let pick = if column.is_total() { "total " } else { "" };
    Ok(format!("sum {pick}{name} {} to {}", number(&from, "Lower bound")?, number(&to, "Upper bound")?))
}

/// Returns the part of an analysis's condition line that gives the column's permitted values. If the author leaves the
/// choice to the asker, the values become the range of a new parameter.
fn condition(
    draft: &mut AnalysisBuilder,
    selection: &Selection<'_>,
    index: usize,
    column: ColumnRef<'_>,
) -> Result<String, String> {
    let choices = selection.choices;
    let is_open = !choices.value(&format!("open{index}")).is_empty();
    let name = column.name;
    let all = column.range();
    if let ValueRange::Text { choices: all } = all {
        let field = format!("value{index}");
        let ticked: BTreeSet<&str> = choices.all(&field).collect();
        let is_any = all.iter().all(|choice| !ticked.contains(choice.as_str()));
        let some = all.iter().filter(|choice| is_any || ticked.contains(choice.as_str()));
        if is_open {
            let choices = some.cloned().collect();
            return Ok(draft.add_parameter(name, &ValueRange::Text { choices }));
        }
        return Ok(some.map(|choice| quote_if_needed(choice, selection.language)).join(" or "));
    }
    let (least, most) = all.bounds();
    let from = choices.value_or(&format!("from{index}"), least);
    let to = choices.value_or(&format!("to{index}"), most);
    let full_name = column.full_name();
    if column.has_decimals() && !is_open {
        return Ok(format!("{} to {}", number(&from, &full_name)?, number(&to, &full_name)?));
    }
    let hint =
        if column.has_decimals() { " A filter that each query can narrow takes only whole numbers." } else { "" };
    let parse = |typed: &str| all.parse(typed).map_err(|why| format!("{full_name}: {why}.{hint}"));
    let range = all.between(&parse(&from)?, &parse(&to)?);
    let range = range.ok_or_else(|| format!("{full_name}: the start of the range must not be after its end."))?;
    if is_open {
        let from = draft.add_parameter(&format!("{name}_from"), &range);
        let to = draft.add_parameter(&format!("{name}_to"), &range);
        return Ok(format!("{from} to {to}"));
    }
    Ok(range.describe())
}

/// Returns the text that follows `by` in a grouping line, or `None` if no grouping is selected.
fn grouping(
    draft: &mut AnalysisBuilder,
    selection: &Selection<'_>,
    index: usize,
    parameter: &str,
) -> Result<Option<String>, String> {
    if let Some(grouping) = selection.grouping(index) {
        return grouping_text(&grouping, selection).map(Some);
    }
    // Grouping by a table splits people by whether they appear in that table.
    let tables = selection.presence_tables();
    let presence = |name: &str| tables.iter().any(|table| table.name == name).then(|| name.to_owned());
    let chosen = selection.choices.value(&format!("by{index}"));
    if chosen != ASKER_CHOICE {
        return Ok(presence(chosen));
    }
    let mut among = Vec::new();
    for name in selection.choices.all(&format!("among{index}")) {
        match ColumnRef::find(&selection.columns, name) {
            Some(column) => among.push(grouping_text(&selection.single_grouping(column), selection)?),
            None => among.extend(presence(name)),
        }
    }
    if among.is_empty() {
        return Err("Select the groupings that the person asking can choose from.".into());
    }
    Ok(Some(draft.add_parameter(parameter, &ValueRange::Text { choices: among })))
}

fn grouping_text(grouping: &ColumnGrouping<'_>, selection: &Selection<'_>) -> Result<String, String> {
    let mut text = format!("{} {}", grouping.pick, grouping.column.full_name());
    match &grouping.scale {
        Scale::Fixed => {}
        Scale::Period(period) => text += &format!(" each {period}"),
        Scale::PowersOfTwo => text += " in powers of two",
        Scale::Bands { width, top } => {
            text += &format!(" each {}", number(width, "Group width")?);
            if let Some(top) = top {
                text += &format!(" to {}", number(top, "Start of the last group")?);
            }
        }
    }
    if grouping.pick == EACH {
        text += &format!(", up to {}", number(&selection.most_groups(), "Groups per person")?);
    }
    Ok(text.trim_start().to_owned())
}

/// Formats a column value for use in an analysis line, quoting it if it could be mistaken for syntax.
fn quote_if_needed(text: &str, language: Language) -> String {
    let is_word = |word: &str| !["", "or", "not"].contains(&word) && !word.starts_with(['$', '"']);
    // `people_3` gives a meaning to parentheses and to many more words.
    if language != Language::People3 && text.split(' ').all(is_word) && !text.contains(',') {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// Suggests a title that says what the form selects.
pub(super) fn suggest_title(selection: &Selection<'_>) -> String {
    let people = table_names(&selection.chosen);
    let numbers = 1..=selection.max_groupings();
    let columns: Vec<ColumnGrouping<'_>> = numbers.filter_map(|number| selection.grouping(number)).collect();
    let names: Vec<String> = columns.iter().map(|by| by.column.name.replace('_', " ")).collect();
    let by = if names.is_empty() { String::new() } else { format!(" by {}", list(&names)) };
    if let Some(last) = selection.steps.last() {
        return match selection.steps.as_slice() {
            [only] if only.table.name == people => format!("Readmission to {people} within {} days{by}", only.most),
            _ => format!("Conversion from {people} to {}{by}", last.table.name),
        };
    }
    if let Some(column) = selection.column("sum") {
        return format!("Total {} in {}{by}", column.name.replace('_', " "), column.table.name);
    }
    let mut others = selection.presence_tables().into_iter();
    let other = others.find(|table| table.name == selection.choices.value("by1"));
    match (columns.as_slice(), other) {
        (_, Some(other)) => format!("Overlap of {people} with {}{by}", other.name),
        ([only], None) if matches!(only.scale, Scale::PowersOfTwo) => {
            format!("Distribution of {} per person", only.column.full_name())
        }
        _ if selection.needs_all() => format!("People in {people}{by}"),
        _ => format!("People in any of {people}{by}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::parameters::sample_tables, *};

    fn composed_in(language: Language, query: &str) -> Result<Analysis, String> {
        let choices = Choices::from_query(serde_urlencoded::from_str(query).unwrap());
        compose(&choices, &sample_tables(language, &["patients", "claims", "stays"]))
    }

    fn composed(query: &str) -> Result<Analysis, String> {
        composed_in(Language::People1, query)
    }

    #[test]
    fn budget_unit_decides_language_and_default_charge() {
        let query = "table=patients&table=claims&where1=patients.age&from1=60&where2=patients.ward\
                     &value2=lungs+or+heart&value2=not+known&by1=patients.ward&by2=claims.day\
                     &sum=claims.amount&sum_to=20000";
        for (language, by_day, amount) in [
            (Language::People1, "first claims.day", 500),
            (Language::People2, "each claims.day each month, up to 3", 20),
            (Language::People3, "each claims.day each month, up to 3", 20),
        ] {
            let text = format!(
                "people in patients and claims\nwith patients.age 60 to 99\n\
                 with patients.ward \"lungs or heart\" or \"not known\"\nby patients.ward\nby {by_day}\n\
                 sum total claims.amount 0 to 20000"
            );
            let expected = json!({
                "title": "Total amount in claims by ward and day", "language": language, "text": text,
                "smallestGroup": 10, "amounts": {"privacy": amount},
            });
            assert_eq!(json!(composed_in(language, query).unwrap()), expected);
        }
    }

    #[test]
    fn people_2_fields_become_lines() {
        for (query, lines) in [
            ("table=claims&then1=stays&after1=first&days1=7", "then stays 0 to 7 days after first claims"),
            ("table=claims&by1=claims.kind&pick1=last", "by last claims.kind"),
            ("table=claims&by1=claims.kind&most_groups=2", "by each claims.kind, up to 2"),
            ("table=claims&by1=claims.day&pick1=first&period1=year", "by first claims.day each year"),
            ("table=claims&by1=claims.amount&top1=9000", "by total claims.amount each 1000 to 9000"),
            ("table=patients&by1=patients.hba1c&each1=0.5", "by patients.hba1c each 0.5"),
            ("table=patients&by1=patients.age&by1_of=patients.hba1c&each1=0.5", "by patients.age each 10"),
            ("table=patients&where1=patients.hba1c&from1=6.5", "with patients.hba1c 6.5 to 20"),
        ] {
            let text = composed_in(Language::People2, query).unwrap().text;
            assert_eq!(text.split_once('\n').unwrap().1, lines, "{query}");
        }
    }

    #[test]
    fn typed_text_charges_only_its_tables_in_one_unit() {
        let mut tables = sample_tables(Language::People2, &["patients", "claims"]);
        tables.all[0].table.budget = "older".into();
        let typed = |text: &str| compose_text(&Choices::default(), &tables, text.into(), Map::new(), None);
        let analysis = typed("people in claims\ncount claims, up to 5").unwrap();
        assert_eq!(analysis.language, Language::People2);
        assert_eq!(json!(analysis.amounts), json!({"privacy": 20}));
        let why = typed("people in patients\ncount claims, up to 5").unwrap_err();
        assert!(why.contains("in rho for claims, but in epsilon for patients"), "{why}");
        let why = typed("people in patient").unwrap_err();
        assert!(why.contains("tables, which are claims and patients"), "{why}");
    }

    #[test]
    fn per_person_total_requires_explicit_bounds() {
        for query in [
            "table=claims&sum=claims.amount",
            "table=claims&sum=claims.amount&sum_from=0&sum_to=",
            "table=claims&table=patients&sum=claims.amount&sum_of=patients.age&sum_from=0&sum_to=99",
        ] {
            let why = composed(query).unwrap_err();
            assert!(why.starts_with("Enter a lower and an upper bound for each person's total"), "{query}: {why}");
        }
        let single = composed("table=patients&sum=patients.age").unwrap();
        assert_eq!(single.text, "people in patients\nsum patients.age 0 to 99");
    }

    #[test]
    fn open_conditions_become_bounded_parameters() {
        let query = "table=patients&where1=patients.age&from1=40&to1=70&open1=on&by1=%3F&among1=patients.ward\
                     &among1=patients.age";
        let analysis = composed(query).unwrap();
        assert_eq!(analysis.text, "people in patients\nwith patients.age $age_from to $age_to\nby $group");
        let range = json!({"type": "integer", "least": 40, "most": 70});
        let group = json!({"type": "text", "choices": ["patients.ward", "patients.age each 10"]});
        assert_eq!(Value::from(analysis.parameters), json!({"age_from": range, "age_to": range, "group": group}));
    }

    #[test]
    fn invalid_choices_are_explained() {
        for (query, why) in [
            ("join=and", "Select at least one table"),
            (
                "table=patients&where1=patients.age&from1=120",
                "patients.age: “120” is not a whole number between 0 and 99.",
            ),
            ("table=patients&where1=patients.age&from1=70&to1=40", "the start of the range must not be after its end"),
            ("table=patients&where1=patients.hba1c&from1=6.5&open1=on", "takes only whole numbers"),
            ("table=claims&sum=claims.amount&sum_to=5%0Aby+stays", "Upper bound: “5\nby stays” is not a number"),
            ("table=patients&table=claims&then1=claims", "A sequence of steps must start from a single table"),
            ("table=patients&amount=0", "The privacy budget for each answer"),
        ] {
            let refused = composed(query).unwrap_err();
            assert!(refused.contains(why), "{query}: {refused}");
        }
    }
}
