//! Renders the fields of the builder's form.

use askama::{Template, filters::Safe};
use strict_input::amount::Amount;
use workflows::{
    analyses::{DEFAULT_SMALLEST_GROUP, cost::amount_in_unit, default_amount},
    answers::Language,
    privacy::format_amount,
};

use super::{
    analysis::ValueRange,
    catalog::DescribedTable,
    parameters::{
        ASKER_CHOICE, Choices, ColumnRef, EACH, MAX_CONDITIONS, MAX_STEPS, SelectOption, input, leading_select,
        row_date, select,
    },
    selection::{FunnelStep, Scale, Selection, window_openers, window_starts},
    templates::histogram,
};

/// The charges per answer that are offered, in thousandths of epsilon and of rho.
const EPSILONS: [u64; 5] = [100, 250, 500, 1000, 2000];
const RHOS: [u64; 6] = [5, 10, 20, 50, 100, 200];

/// Maximum number of a column's values that are shown as individual checkboxes.
const MAX_CHECKBOXES: usize = 12;

/// The fields that define the query.
#[derive(Template)]
#[template(path = "questions/fields.html")]
pub(super) struct QueryFields {
    tables: Vec<CheckboxField>,
    /// The selector for whether to count people who are in all the tables or in any of them.
    link: Option<Safe<String>>,
    conditions: Vec<ConditionFields>,
    steps: Vec<StepFields>,
    groupings: Vec<GroupingFields>,
    /// The input for the number of groups in which one person can count.
    most_groups: Option<Safe<String>>,
    sum: Option<Safe<String>>,
    /// The bounds on each person's contribution to the sum.
    bounds: Option<BoundFields>,
}

/// The fields for the charge per answer and the minimum group size.
#[derive(Template)]
#[template(path = "questions/privacy_fields.html")]
pub(super) struct PrivacyFields {
    amount: Safe<String>,
    smallest: Safe<String>,
}

/// The form fields for the bounds of a sum.
struct BoundFields {
    is_total: bool,
    /// A warning about the per-row limits on the summed column.
    row_cuts: Option<String>,
    from: Safe<String>,
    to: Safe<String>,
    /// The query string for a histogram of the totals, if the language has one.
    histogram: Option<String>,
}

struct CheckboxField {
    value: String,
    is_on: bool,
}

struct ConditionFields {
    number: usize,
    column: Safe<String>,
    /// The inputs for a range's lower and upper bounds.
    range: Option<(Safe<String>, Safe<String>)>,
    /// The string values to choose from.
    texts: Vec<CheckboxField>,
    /// Whether there are too many values for checkboxes, so a list is shown instead.
    has_list: bool,
    is_open: bool,
}

struct StepFields {
    table: Safe<String>,
    window: Option<WindowFields>,
}

struct WindowFields {
    previous: String,
    most: Safe<String>,
    /// The first day of the window, and the rows that open it. `people_1` has neither choice.
    opening: Option<(Safe<String>, Safe<String>)>,
    /// The date column from which the window is measured, if the previous table has several.
    since: Option<Safe<String>>,
}

struct GroupingFields {
    number: usize,
    column: Safe<String>,
    /// The selector for how a person's rows are assigned to groups.
    pick: Option<Safe<String>>,
    period: Option<Safe<String>>,
    /// The inputs for the width of numeric bands, and for the start of the last band.
    width: Option<Safe<String>>,
    top: Option<Safe<String>>,
    /// Whether the bands are powers of two, or `None` if they cannot be.
    powers: Option<bool>,
    /// The groupings from which the asker can choose.
    among: Vec<CheckboxField>,
}

impl QueryFields {
    pub(super) fn new(selection: &Selection<'_>) -> Self {
        let choices = selection.choices;
        let link =
            [SelectOption::new("and", "all of these tables"), SelectOption::new("or", "at least one of these tables")];
        let sum = columns(&selection.columns, "No sum", |column| column.is_number());
        let summed = selection.column("sum").filter(|column| column.is_number());
        let numbers = || 1..=selection.max_groupings();
        let has_each = numbers().filter_map(|number| selection.grouping(number)).any(|by| by.pick == EACH);
        let tick = |table: &DescribedTable| CheckboxField {
            value: table.name.clone(),
            is_on: choices.has("table", &table.name),
        };
        Self {
            tables: selection.tables.all.iter().map(tick).collect(),
            link: (selection.chosen.len() > 1).then(|| select("join", "People to count", &link, choices.value("join"))),
            conditions: (1..=visible_field_count(choices, "where", MAX_CONDITIONS))
                .map(|number| ConditionFields::new(selection, number))
                .collect(),
            steps: steps(selection),
            groupings: (1..=visible_field_count(choices, "by", selection.max_groupings()))
                .map(|number| GroupingFields::new(selection, number))
                .collect(),
            most_groups: has_each
                .then(|| input("most_groups", "Maximum groups per person", "number", &selection.most_groups())),
            sum: (sum.len() > 1).then(|| leading_select("sum", "Column to add up", &sum, choices.value("sum"))),
            bounds: summed.map(|column| BoundFields::new(selection, column)),
        }
    }
}

impl PrivacyFields {
    pub(super) fn new(choices: &Choices, language: Language) -> Self {
        let offered: &[u64] = match language {
            Language::People1 => &EPSILONS,
            Language::People2 | Language::People3 => &RHOS,
        };
        let mut amounts: Vec<Amount> = offered.iter().copied().map(Amount::from_thousandths).collect();
        // Always offer the current amount, so that the list shows what the analysis charges.
        let chosen = Amount::parse(&choices.value_or("amount", default_amount(language)));
        amounts.extend(chosen.filter(|chosen| !amounts.contains(chosen)));
        let label = |amount: &Amount| match language {
            Language::People1 => amount_in_unit(*amount, language),
            Language::People2 | Language::People3 => format_amount(*amount),
        };
        let option = |amount: &Amount| SelectOption::new(amount.to_string(), label(amount));
        let options: Vec<SelectOption> = amounts.iter().map(option).collect();
        let chosen = chosen.map(|amount| amount.to_string()).unwrap_or_default();
        let smallest = choices.value_or("smallest", DEFAULT_SMALLEST_GROUP);
        Self {
            amount: select("amount", "Privacy budget used by each answer", &options, &chosen),
            smallest: input("smallest", "Minimum group size", "number", &smallest),
        }
    }
}

impl BoundFields {
    fn new(selection: &Selection<'_>, column: ColumnRef<'_>) -> Self {
        let (from, to) = column.sum_bounds(selection.choices);
        let has_histogram = column.is_total() && selection.language != Language::People1;
        Self {
            is_total: column.is_total(),
            row_cuts: column.row_cuts().warning(),
            from: input("sum_from", "Lower bound per person", "number", &from),
            to: input("sum_to", "Upper bound per person", "number", &to),
            histogram: has_histogram.then(|| histogram(column).to_query()),
        }
    }
}

/// Returns the column options, preceded by an empty option labelled `none`.
fn columns(all: &[ColumnRef<'_>], none: &str, is_wanted: impl Fn(ColumnRef<'_>) -> bool) -> Vec<SelectOption> {
    let wanted = all.iter().filter(|column| is_wanted(**column));
    let names = wanted.map(|column| SelectOption::new(column.full_name(), column.full_name()));
    std::iter::once(SelectOption::new("", none)).chain(names).collect()
}

/// Returns how many fields of a kind to show: all that are filled in, plus one empty field.
fn visible_field_count(choices: &Choices, name: &str, most: usize) -> usize {
    let is_chosen = |number: &usize| !choices.value(&format!("{name}{number}")).is_empty();
    let last = (1..=most).rev().find(is_chosen).unwrap_or_default();
    (last + 1).min(most)
}

impl ConditionFields {
    fn new(selection: &Selection<'_>, number: usize) -> Self {
        let choices = selection.choices;
        let field = format!("where{number}");
        let range = selection.column(&field).map(ColumnRef::range);
        let value = format!("value{number}");
        let (ends, texts) = match &range {
            Some(ValueRange::Text { choices: all }) => (None, all.as_slice()),
            Some(range) => (Some(range.bounds()), &[][..]),
            None => (None, &[][..]),
        };
        let kind = if matches!(range, Some(ValueRange::Date { .. })) { "date" } else { "number" };
        let end = |name: &str, label: &str, usual: &str| {
            let field = format!("{name}{number}");
            input(&field, label, kind, &choices.value_or(&field, usual))
        };
        let is_any = texts.iter().all(|text| !choices.has(&value, text));
        let tick = |text: &String| CheckboxField { value: text.clone(), is_on: is_any || choices.has(&value, text) };
        let none = if number == 1 { "No filter" } else { "No further filter" };
        let options = columns(&selection.columns, none, |_| true);
        Self {
            column: leading_select(&field, "Column to filter by", &options, choices.value(&field)),
            range: ends.map(|(least, most)| (end("from", "From", &least), end("to", "To", &most))),
            has_list: texts.len() > MAX_CHECKBOXES,
            texts: texts.iter().map(tick).collect(),
            is_open: !choices.value(&format!("open{number}")).is_empty(),
            number,
        }
    }
}

/// Returns the fields for the steps of a funnel that follow the first table. The result is empty unless exactly one
/// table is selected, and both it and a possible next step have dated rows.
fn steps(selection: &Selection<'_>) -> Vec<StepFields> {
    let [first] = selection.chosen.as_slice() else {
        return Vec::new();
    };
    let can_follow = |table: &&DescribedTable| {
        let can_repeat = selection.language != Language::People1 && table.table.rows != tabular::Rows::One;
        row_date(table).is_some() && selection.tables.can_join(first, table) && (table.name != first.name || can_repeat)
    };
    let others: Vec<&DescribedTable> = selection.tables.all.iter().filter(can_follow).collect();
    if row_date(first).is_none() || others.is_empty() {
        return Vec::new();
    }
    let fields = |number: usize| {
        let step = selection.steps.get(number - 1);
        let none = if number == 1 { "No next step" } else { "No further step" };
        let names = others.iter().map(|table| SelectOption::new(&table.name, &table.name));
        let names: Vec<SelectOption> = std::iter::once(SelectOption::new("", none)).chain(names).collect();
        let chosen = step.map_or("", |step| &step.table.name);
        StepFields {
            table: leading_select(&format!("then{number}"), "Next step", &names, chosen),
            window: step.map(|step| WindowFields::new(step, selection.language)),
        }
    };
    (1..=(selection.steps.len() + 1).min(MAX_STEPS)).map(fields).collect()
}

impl WindowFields {
    fn new(step: &FunnelStep<'_>, language: Language) -> Self {
        let field = |name: &str| format!("{name}{}", step.number);
        let has_choices = language != Language::People1;
        let starts = window_starts(step.previous);
        Self {
            previous: step.previous.name.clone(),
            most: input(&field("days"), "Maximum number of days between steps", "number", &step.most),
            opening: has_choices.then(|| {
                (
                    input(&field("least"), "Minimum number of days between steps", "number", &step.least),
                    select(&field("after"), "Rows that start the window", &window_openers(), &step.after),
                )
            }),
            since: (has_choices && starts.len() > 1)
                .then(|| select(&field("since"), "Date that starts the window", &starts, &step.since)),
        }
    }
}

impl GroupingFields {
    fn new(selection: &Selection<'_>, number: usize) -> Self {
        let field = |name: &str| format!("{name}{number}");
        let (none, label) =
            if number == 1 { ("No grouping", "Group by") } else { ("No further grouping", "Then group by") };
        let mut options = columns(&selection.columns, none, |_| true);
        let tables = selection.presence_tables().into_iter();
        options.extend(tables.map(|table| SelectOption::new(&table.name, format!("in {} or not", table.name))));
        let chosen = selection.choices.value(&field("by"));
        let tick = |option: &SelectOption| CheckboxField {
            value: option.value.clone(),
            is_on: selection.choices.has(&field("among"), &option.value),
        };
        let among = options.iter().skip(1).filter(|_| chosen == ASKER_CHOICE).map(tick).collect();
        options.push(SelectOption::new(ASKER_CHOICE, "a column chosen when asking"));
        let mut fields = Self {
            number,
            column: leading_select(&field("by"), label, &options, chosen),
            among,
            pick: None,
            period: None,
            width: None,
            top: None,
            powers: None,
        };
        let Some(grouping) = selection.grouping(number) else {
            return fields;
        };
        let picks = grouping.column.picks(selection.language);
        fields.pick = (!picks.is_empty()).then(|| select(&field("pick"), "Value to use", &picks, &grouping.pick));
        match &grouping.scale {
            Scale::Fixed => {}
            Scale::Period(period) => {
                let periods = grouping.column.periods(selection.language);
                fields.period = Some(select(&field("period"), "Period", &periods, period));
            }
            Scale::PowersOfTwo => fields.powers = Some(true),
            Scale::Bands { width, top } => {
                fields.width = Some(input(&field("each"), "Group width", "number", width));
                fields.top = top.as_ref().map(|top| input(&field("top"), "Start of the last group", "number", top));
                fields.powers = (selection.language != Language::People1).then_some(false);
            }
        }
        fields
    }
}
