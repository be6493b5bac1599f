//! The inputs of the editor: the values of its fields, and the tables and columns to which they refer.
//!
//! The choices are held in the query string, so the page can be reloaded and works without JavaScript.

use askama::filters::Safe;
use tabular::{Column, Rows};
use tasks::parameters::Parameter;

use super::catalog::DescribedTable;
use crate::{
    form::value_of,
    text::{escape, value},
};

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
    pub(super) fn from_query(query: Vec<(String, String)>) -> Self {
        Self(query.into_iter().map(|(name, value)| (name, value.replace("\r\n", "\n"))).collect())
    }

    /// Returns a field's trimmed value, or an empty string if it is missing.
    pub(super) fn value(&self, name: &str) -> &str {
        value_of(&self.0, name).unwrap_or_default().trim()
    }

    pub(super) fn untrimmed(&self, name: &str) -> Option<&str> {
        value_of(&self.0, name)
    }

    /// Returns a field's value, or the default `usual` if it is empty.
    pub(super) fn value_or(&self, name: &str, usual: impl ToString) -> String {
        match self.value(name) {
            "" => usual.to_string(),
            chosen => chosen.to_owned(),
        }
    }

    pub(super) fn to_query(&self) -> String {
        serde_urlencoded::to_string(&self.0).unwrap_or_default()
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
    pub(super) fn range(self) -> Parameter {
        match self.column {
            Column::Date { least, most, .. } => Parameter::Date { least: least.clone(), most: most.clone() },
            Column::Integer { least, most, .. } => Parameter::Integer { least: *least, most: *most },
            Column::Text { choices, .. } => Parameter::Text { choices: choices.clone() },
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
