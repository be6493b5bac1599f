//! The inputs of the analysis builder: the values of its form, and the tables and columns to which they refer.
//!
//! The choices are held in the query string, so the page can be reloaded and works without JavaScript.

use askama::filters::Safe;
use tabular::{Column, Rows};
use workflows::answers::{Language, RowLimits};

use super::{analysis::ValueRange, catalog::DescribedTable};
use crate::{
    form::value_of,
    text::{escape, value},
};

/// Maximum number of conditions in the form, which also limits groupings and steps. Hand-written analyses can have
/// more.
pub(super) const MAX_CONDITIONS: usize = 4;
pub(super) const MAX_STEPS: usize = 4;

/// The option value that leaves a choice to the asker.
pub(super) const ASKER_CHOICE: &str = "?";

/// The keyword with which a person counts in a group for each of the person's values.
pub(super) const EACH: &str = "each";

/// Each drop-down list, with the fields whose values are meaningful only for its current selection.
const DEPENDENT_FIELDS: [(&str, &[&str]); 4] = [
    ("sum", &["sum_from", "sum_to"]),
    ("where", &["from", "to", "value", "open"]),
    ("then", &["least"]),
    ("by", &["pick", "each", "top", "period", "powers"]),
];

/// Dates that span more years than this are grouped by year by default.
const MAX_YEARS_BY_MONTH: i32 = 5;

/// The field values from a query string or form.
#[derive(Debug, Clone, Default)]
pub(super) struct Choices(pub(super) Vec<(String, String)>);

impl Choices {
    pub(super) fn new(fields: &[(&str, &str)]) -> Self {
        let fields = fields.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        Self(fields.collect())
    }

    /// Adds a field unless its value is empty.
    pub(super) fn add(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.0.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Reads the choices from a query string, normalising the CRLF line breaks that browsers send.
    ///
    /// After the author selects a different column, the form still submits the values that were entered for the
    /// previous column. The hidden field `NAME_of` holds the previous selection, so that those values can be dropped.
    pub(super) fn from_query(query: Vec<(String, String)>) -> Self {
        let fields = query.into_iter().map(|(name, value)| (name, value.replace("\r\n", "\n")));
        let mut choices = Self(fields.collect());
        let numbers = (1..=MAX_CONDITIONS).map(|number| number.to_string());
        for number in numbers.chain([String::new()]) {
            for (list, dependent) in DEPENDENT_FIELDS {
                let previous = choices.value(&format!("{list}{number}_of"));
                if !previous.is_empty() && previous != choices.value(&format!("{list}{number}")) {
                    let is_stale =
                        |name: &str| name.strip_suffix(&number).is_some_and(|name| dependent.contains(&name));
                    choices.0.retain(|(name, _)| !is_stale(name));
                }
            }
        }
        choices
    }

    /// Returns a field's trimmed value, or an empty string if it is missing.
    pub(super) fn value(&self, name: &str) -> &str {
        value_of(&self.0, name).unwrap_or_default().trim()
    }

    /// Returns all values of a multi-select field.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let found = self.0.iter().filter(move |(one, _)| one == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.all(name).any(|selected| selected == value)
    }

    /// Returns a field's value, or the default `usual` if it is empty.
    pub(super) fn value_or(&self, name: &str, usual: impl ToString) -> String {
        match self.value(name) {
            "" => usual.to_string(),
            chosen => chosen.to_owned(),
        }
    }

    /// Returns a field's value if it is among the `options`, and otherwise the first option.
    pub(super) fn one_of(&self, name: &str, options: &[SelectOption]) -> String {
        let chosen = options.iter().find(|option| option.value == self.value(name));
        chosen.or(options.first()).map(|option| option.value.clone()).unwrap_or_default()
    }

    pub(super) fn to_query(&self) -> String {
        serde_urlencoded::to_string(&self.0).unwrap_or_default()
    }
}

/// Returns the date column that says when a row of the table happened, which a funnel step needs.
pub(super) fn row_date(table: &DescribedTable) -> Option<&str> {
    match (&table.table.rows, date_columns(table).as_slice()) {
        (Rows::Several(order), _) => order.as_deref(),
        (Rows::One, [only]) => Some(only),
        (Rows::One, _) => None,
    }
}

pub(super) fn date_columns(table: &DescribedTable) -> Vec<&str> {
    let columns = table.table.columns.iter();
    let dates = columns.filter(|(_, column)| matches!(column, Column::Date { .. }));
    dates.map(|(name, _)| name.as_str()).collect()
}

/// A table column that an analysis line can refer to.
#[derive(Debug, Clone, Copy)]
pub(super) struct ColumnRef<'a> {
    pub(super) table: &'a DescribedTable,
    pub(super) name: &'a str,
    pub(super) column: &'a Column,
}

impl<'a> ColumnRef<'a> {
    /// Returns all columns of the given tables, in order.
    pub(super) fn all(tables: &[&'a DescribedTable]) -> Vec<Self> {
        let columns = tables.iter().flat_map(|&table| {
            let columns = table.table.columns.iter();
            columns.map(move |(name, column)| Self { table, name, column })
        });
        columns.collect()
    }

    pub(super) fn find(columns: &[Self], full_name: &str) -> Option<Self> {
        columns.iter().copied().find(|column| column.full_name() == full_name)
    }

    /// Returns the column's qualified name, `table.column`.
    pub(super) fn full_name(self) -> String {
        format!("{}.{}", self.table.name, self.name)
    }

    /// Returns the column's allowed values.
    pub(super) fn range(self) -> ValueRange {
        match self.column {
            Column::Date { least, most, .. } => ValueRange::Date { least: least.clone(), most: most.clone() },
            Column::Integer { least, most, .. } => ValueRange::Integer { least: *least, most: *most },
            Column::Text { choices, .. } => ValueRange::Text { choices: choices.clone() },
        }
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self.column, Column::Integer { .. })
    }

    pub(super) fn has_decimals(self) -> bool {
        matches!(self.column, Column::Integer { decimals: 1.., .. })
    }

    /// Returns whether a person's value in a sum is the total of several rows.
    pub(super) fn is_total(self) -> bool {
        self.is_number() && self.table.table.rows != Rows::One
    }

    /// Returns the ways to assign a person with several rows to groups, starting with the default. The result is empty
    /// if the table has one row per person.
    pub(super) fn picks(self, language: Language) -> Vec<SelectOption> {
        let Rows::Several(order) = &self.table.table.rows else {
            return Vec::new();
        };
        let picks = [
            ("total", "the total of the person's rows", self.is_number()),
            (EACH, "every value that the person has", language != Language::People1),
            ("first", "the person's earliest row", order.is_some()),
            ("last", "the person's latest row", order.is_some()),
            ("least", "the person's lowest value", true),
            ("most", "the person's highest value", true),
        ];
        let possible = picks.into_iter().filter(|(.., is_possible)| *is_possible);
        possible.map(|(word, words, _)| SelectOption::new(word, words)).collect()
    }

    /// Returns the calendar periods by which the column can be grouped, starting with the default. The result is empty
    /// if there is no choice.
    pub(super) fn periods(self, language: Language) -> Vec<SelectOption> {
        let (Column::Date { least, most, .. }, Language::People2 | Language::People3) = (self.column, language) else {
            return Vec::new();
        };
        let year = |day: &str| day.parse::<jiff::civil::Date>().map_or(0, |day| i32::from(day.year()));
        let periods = if year(most) - year(least) > MAX_YEARS_BY_MONTH {
            ["year", "quarter", "month", "week", "day"]
        } else {
            ["month", "year", "quarter", "week", "day"]
        };
        periods.map(|period| SelectOption::new(period, period)).into()
    }

    /// Returns a round band width that divides the column's range into at most about ten bands.
    pub(super) fn usual_width(self) -> String {
        let Column::Integer { least, most, .. } = *self.column else {
            return String::new();
        };
        // A person without rows has a total of 0.
        let range = most.saturating_sub(if self.is_total() { least.min(0) } else { least });
        if self.has_decimals() && range < 5 {
            return if range > 1 { "0.5" } else { "0.1" }.to_owned();
        }
        let mut width = 1_i64;
        while range / width >= 10 {
            width = width.saturating_mul(10);
        }
        width.to_string()
    }

    /// Returns the per-row limits that can bias a sum of this column.
    pub(super) fn row_cuts(self) -> RowLimits {
        let mut cuts = RowLimits::default();
        cuts.add_bounds(&self.full_name(), self.column);
        cuts.add_limit(&self.table.name, &self.table.table);
        cuts
    }

    /// Returns the bounds to which each person's value is clamped in a sum: those entered in the form, or else defaults
    /// that clamp no one. A bound is empty if there is no such default, because a column's description does not limit a
    /// person's total over several rows.
    pub(super) fn sum_bounds(self, choices: &Choices) -> (String, String) {
        let (least, most) = match *self.column {
            Column::Integer { least, most, .. } if !self.is_total() => (least.to_string(), most.to_string()),
            Column::Integer { least: 0.., .. } => ("0".to_owned(), String::new()),
            _ => (String::new(), String::new()),
        };
        (choices.value_or("sum_from", least), choices.value_or("sum_to", most))
    }
}

#[derive(Debug, Clone)]
pub(super) struct SelectOption {
    pub(super) value: String,
    pub(super) words: String,
}

impl SelectOption {
    pub(super) fn new(value: impl Into<String>, words: impl Into<String>) -> Self {
        Self { value: value.into(), words: words.into() }
    }
}

/// Renders a drop-down list. `label` is for screen reader users, who cannot see the field's position in the sentence.
pub(super) fn select(name: &str, label: &str, choices: &[SelectOption], chosen: &str) -> Safe<String> {
    let options = choices.iter().map(|choice| {
        let selected = if choice.value == chosen { " selected" } else { "" };
        format!(r#"<option value="{}"{selected}>{}</option>"#, value(&choice.value).0, escape(&choice.words))
    });
    let options: String = options.collect();
    let label = escape(label);
    Safe(format!(r#"<select class="gap" id="{name}" name="{name}" aria-label="{label}">{options}</select>"#))
}

/// Renders a drop-down list on which other fields depend. See [`Choices::from_query`].
pub(super) fn leading_select(name: &str, label: &str, choices: &[SelectOption], chosen: &str) -> Safe<String> {
    let list = select(name, label, choices, chosen).0;
    let chosen = value(chosen).0;
    Safe(format!(r#"{list}<input type="hidden" name="{name}_of" value="{chosen}">"#))
}

/// Renders an input for a number or date.
pub(super) fn input(name: &str, label: &str, kind: &str, typed: &str) -> Safe<String> {
    let label = escape(label);
    let typed = value(typed).0;
    // Without this attribute, browsers reject numbers with decimals.
    let step = if kind == "number" { r#" step="any""# } else { "" };
    Safe(format!(
        r#"<input class="gap" id="{name}" name="{name}" type="{kind}"{step} value="{typed}" aria-label="{label}">"#
    ))
}

/// Returns tables for tests, with all of them on a budget in rho or all on a budget in epsilon.
#[cfg(test)]
pub(super) fn sample_tables(language: Language, names: &[&str]) -> workflows::analyses::AvailableTables {
    use serde_json::json;

    let day = json!({"type": "date", "least": "2025-01-01", "most": "2025-12-31"});
    let described = |name: &&str| {
        let (rows, columns) = match *name {
            "patients" => (
                json!("one"),
                json!({"ward": {"type": "text", "choices": ["heart", "lungs or heart", "not known"]},
                       "age": {"type": "integer", "least": 0, "most": 99},
                       "hba1c": {"type": "integer", "least": 0, "most": 20, "decimals": 1}}),
            ),
            "claims" => (
                json!({"several": "day"}),
                json!({"day": day, "amount": {"type": "integer", "least": 0, "most": 5000},
                       "kind": {"type": "text", "choices": ["drug", "device"]}}),
            ),
            _ => (json!({"several": "admitted"}), json!({"admitted": day, "discharged": day})),
        };
        let kind = if *name == "calls" { "phone" } else { "email" };
        let table = json!({
            "data": format!("ada/{name}"), "budget": "privacy", "person": {"column": "person", "kind": kind},
            "rows": rows, "columns": columns,
        });
        DescribedTable {
            name: (*name).into(),
            document: format!("trial.{name}"),
            owner: "m".into(),
            time: None,
            is_allowed: true,
            has_key: true,
            table: serde_json::from_value(table).unwrap(),
            versions: Vec::new(),
        }
    };
    workflows::analyses::AvailableTables {
        lacks_show_lines: false,
        rho_language: if language == Language::People2 { language } else { Language::People3 },
        all: names.iter().map(described).collect(),
        rho_budgets: (language != Language::People1).then(|| "privacy".to_owned()).into_iter().collect(),
    }
}
