//! The fields of the sentence builder with which parties draft an analysis: their current values and available options.
//!
//! The choices are held in the query string, so the page can be reloaded and works without JavaScript.

use askama::filters::Safe;
use tabular::{Column, Rows};
use workflows::answers::RowLimits;

use super::{analysis::ValueRange, catalog::DescribedTable};
use crate::text::{escape, value};

/// Maximum number of conditions in the sentence builder, which also limits groupings and steps. Hand-written analyses
/// can have more.
pub(super) const MAX_CONDITIONS: usize = 4;
pub(super) const MAX_GROUPINGS: usize = 2;
pub(super) const MAX_STEPS: usize = 4;

/// The option value that leaves a choice to the asker.
pub(super) const ASKER_CHOICE: &str = "?";

/// The field values from a query string or form.
#[derive(Debug, Clone, Default)]
pub(super) struct Choices(pub(super) Vec<(String, String)>);

impl Choices {
    /// Reads the choices from a query string, normalising the CRLF line breaks that browsers send.
    pub(super) fn from_query(query: Vec<(String, String)>) -> Self {
        let choices = query.into_iter();
        Self(
            choices
                .map(|(name, value)| (name, value.replace("\r\n", "\n")))
                .collect(),
        )
    }

    /// Returns a field's trimmed value, or an empty string if it is missing.
    pub(super) fn value(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(one, _)| one == name);
        found.map_or("", |(_, value)| value.trim())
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

    /// Returns the column's qualified name, `table.column`.
    pub(super) fn full_name(self) -> String {
        format!("{}.{}", self.table.name, self.name)
    }

    /// Returns the column's allowed values.
    pub(super) fn range(self) -> ValueRange {
        match self.column {
            Column::Date { least, most, .. } => ValueRange::Date {
                least: least.clone(),
                most: most.clone(),
            },
            Column::Integer { least, most, .. } => ValueRange::Integer {
                least: *least,
                most: *most,
            },
            Column::Text { choices, .. } => ValueRange::Text {
                choices: choices.clone(),
            },
        }
    }

    /// Returns the qualified name, prefixed with the aggregate that selects one value per person (`total`, `first` or
    /// `least`).
    fn per_person_name(self) -> String {
        let word = match (&self.table.table.rows, self.column) {
            (Rows::One, _) => "",
            (_, Column::Integer { .. }) => "total ",
            (Rows::Several(Some(_)), _) => "first ",
            (Rows::Several(None), _) => "least ",
        };
        format!("{word}{}", self.full_name())
    }

    /// Returns the text that follows `by` when grouping by this column. Numbers are grouped into bands, about ten by
    /// default.
    pub(super) fn grouping(self, width: Option<i64>) -> String {
        let name = self.per_person_name();
        let Column::Integer { least, most, .. } = self.column else {
            return name;
        };
        let width = width.unwrap_or_else(|| round_width(*least, *most));
        match self.table.table.rows {
            Rows::One => format!("{name} each {width}"),
            // With several rows per person, a person's total can exceed the column's maximum, so the line states
            // explicitly where the bands end.
            Rows::Several(_) => format!("{name} each {width} to {most}"),
        }
    }

    /// Returns the `sum` line for this column, or `None` if the column is not numeric.
    pub(super) fn sum(self, bounds: (&str, &str)) -> Option<String> {
        let (from, to) = bounds;
        matches!(self.column, Column::Integer { .. }).then(|| format!("sum {} {from} to {to}", self.per_person_name()))
    }

    /// Returns whether a person's value is the total of several rows.
    pub(super) fn is_total(self) -> bool {
        matches!(
            (self.column, &self.table.table.rows),
            (Column::Integer { .. }, Rows::Several(_))
        )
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
        let (least, most) = match self.bounds() {
            Some((least, most)) if !self.is_total() => (least.to_string(), most.to_string()),
            Some((0, _)) => ("0".to_owned(), String::new()),
            _ => (String::new(), String::new()),
        };
        // Ignore bounds that were entered for another column. After the author selects a different column to sum, the
        // form still submits the previous column's bounds.
        let entered_for = choices.value("sum_of");
        if !entered_for.is_empty() && entered_for != self.full_name() {
            return (least, most);
        }
        (choices.value_or("sum_from", least), choices.value_or("sum_to", most))
    }

    /// Returns the column's minimum and maximum, or `None` if it is not numeric.
    pub(super) fn bounds(self) -> Option<(i64, i64)> {
        match (self.column, &self.table.table.rows) {
            (Column::Integer { least, most, .. }, Rows::One) => Some((*least, *most)),
            // Extend the range down to 0, which is the total of a person who has no rows.
            (Column::Integer { least, most, .. }, Rows::Several(_)) => Some(((*least).min(0), *most)),
            _ => None,
        }
    }
}

/// Returns a round band width that divides the range into about ten bands.
pub(super) fn round_width(least: i64, most: i64) -> i64 {
    let range = most.saturating_sub(least);
    let mut width = 1_i64;
    while range / width >= 10 {
        width = width.saturating_mul(10);
    }
    width
}

#[derive(Debug, Clone)]
pub(super) struct SelectOption {
    pub(super) value: String,
    pub(super) words: String,
}

impl SelectOption {
    pub(super) fn new(value: impl Into<String>, words: impl Into<String>) -> Self {
        Self {
            value: value.into(),
            words: words.into(),
        }
    }
}

/// Renders a drop-down list. `label` is for screen reader users, who cannot see the field's position in the sentence.
pub(super) fn select(name: &str, label: &str, choices: &[SelectOption], chosen: &str) -> Safe<String> {
    let options = choices.iter().map(|choice| {
        let selected = if choice.value == chosen { " selected" } else { "" };
        format!(
            r#"<option value="{}"{selected}>{}</option>"#,
            value(&choice.value).0,
            escape(&choice.words)
        )
    });
    let options: String = options.collect();
    let label = escape(label);
    Safe(format!(
        r#"<select class="gap" id="{name}" name="{name}" aria-label="{label}">{options}</select>"#
    ))
}

/// Renders an input for a number, date or word.
pub(super) fn input(name: &str, label: &str, kind: &str, typed: &str) -> Safe<String> {
    let label = escape(label);
    let typed = value(typed).0;
    Safe(format!(
        r#"<input class="gap" id="{name}" name="{name}" type="{kind}" value="{typed}" aria-label="{label}">"#
    ))
}
