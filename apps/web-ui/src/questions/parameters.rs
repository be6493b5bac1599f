//! The gaps of the sentence that parties agree on: what stands in each, and what can be chosen for it.
//!
//! A query has the choices, so a page can be loaded again, and works without scripts.

use askama::filters::Safe;
use tabular::{Column, Rows};
use workflows::answers::RowCuts;

use super::{analysis::ValueRange, catalog::Described};
use crate::text::{escape, value};

/// Most lines of a kind that the sentence has. The text itself can have more.
pub(super) const MAX_CONDITIONS: usize = 4;
pub(super) const MAX_GROUPINGS: usize = 2;
pub(super) const MAX_STEPS: usize = 4;

/// Stands for what an asker chooses.
pub(super) const ASKER: &str = "?";

/// The choices in a query or form.
#[derive(Debug, Clone, Default)]
pub(super) struct Choices(pub(super) Vec<(String, String)>);

impl Choices {
    /// Takes the choices of a query. Browsers send the lines of a text with CR and LF.
    pub(super) fn of_query(query: Vec<(String, String)>) -> Self {
        let choices = query.into_iter();
        Self(
            choices
                .map(|(name, value)| (name, value.replace("\r\n", "\n")))
                .collect(),
        )
    }

    /// Returns a choice; an empty text if there is none.
    pub(super) fn one(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(one, _)| one == name);
        found.map_or("", |(_, value)| value.trim())
    }

    /// Returns the choices of a gap that takes several.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let found = self.0.iter().filter(move |(one, _)| one == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.all(name).any(|one| one == value)
    }

    /// Returns a choice, or what stands there as long as nobody has chosen.
    pub(super) fn or(&self, name: &str, usual: impl ToString) -> String {
        match self.one(name) {
            "" => usual.to_string(),
            chosen => chosen.to_owned(),
        }
    }
}

/// A column that a line can name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) table: &'a Described,
    pub(super) name: &'a str,
    pub(super) column: &'a Column,
}

impl<'a> Source<'a> {
    /// Returns all columns of some tables, in their order.
    pub(super) fn all(tables: &[&'a Described]) -> Vec<Self> {
        let columns = tables.iter().flat_map(|&table| {
            let columns = table.table.columns.iter();
            columns.map(move |(name, column)| Self { table, name, column })
        });
        columns.collect()
    }

    /// Returns its name in lines.
    pub(super) fn full_name(self) -> String {
        format!("{}.{}", self.table.name, self.name)
    }

    /// Returns its values.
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

    /// Returns its name with the word that says which value of a person counts.
    fn of_person(self) -> String {
        let word = match (&self.table.table.rows, self.column) {
            (Rows::One, _) => "",
            (_, Column::Integer { .. }) => "total ",
            (Rows::Several(Some(_)), _) => "first ",
            (Rows::Several(None), _) => "least ",
        };
        format!("{word}{}", self.full_name())
    }

    /// Returns what stands after `by`. Numbers are in bands, by default about ten.
    pub(super) fn grouping(self, width: Option<i64>) -> String {
        let name = self.of_person();
        let Column::Integer { least, most, .. } = self.column else {
            return name;
        };
        let width = width.unwrap_or_else(|| round_width(*least, *most));
        match self.table.table.rows {
            Rows::One => format!("{name} each {width}"),
            // A total can be above the largest single value.
            Rows::Several(_) => format!("{name} each {width} to {most}"),
        }
    }

    /// Returns the line with a sum; `None` for a column without numbers.
    pub(super) fn sum(self, bounds: (&str, &str)) -> Option<String> {
        let (from, to) = bounds;
        matches!(self.column, Column::Integer { .. }).then(|| format!("sum {} {from} to {to}", self.of_person()))
    }

    /// Returns whether a person's value is the total of several rows.
    pub(super) fn is_total(self) -> bool {
        matches!(
            (self.column, &self.table.table.rows),
            (Column::Integer { .. }, Rows::Several(_))
        )
    }

    /// Returns the limits on rows that bias a sum of this column.
    pub(super) fn row_cuts(self) -> RowCuts {
        let mut cuts = RowCuts::default();
        cuts.add_bounds(&self.full_name(), self.column);
        cuts.add_limit(&self.table.name, &self.table.table);
        cuts
    }

    /// Returns the bounds of a sum as the author has entered them, or else those that cut nobody. A bound is empty if there is none:
    /// the description of a column says nothing about the total of a person.
    pub(super) fn sum_bounds(self, choices: &Choices) -> (String, String) {
        let (least, most) = match self.bounds() {
            Some((least, most)) if !self.is_total() => (least.to_string(), most.to_string()),
            Some((0, _)) => ("0".to_owned(), String::new()),
            _ => (String::new(), String::new()),
        };
        // After the author has changed the column, the form still sends the bounds of the previous one.
        let entered_for = choices.one("sum_of");
        if !entered_for.is_empty() && entered_for != self.full_name() {
            return (least, most);
        }
        (choices.or("sum_from", least), choices.or("sum_to", most))
    }

    /// Returns least and largest number; `None` for a column without numbers.
    pub(super) fn bounds(self) -> Option<(i64, i64)> {
        match (self.column, &self.table.table.rows) {
            (Column::Integer { least, most, .. }, Rows::One) => Some((*least, *most)),
            // Who has no row has the total 0.
            (Column::Integer { least, most, .. }, Rows::Several(_)) => Some(((*least).min(0), *most)),
            _ => None,
        }
    }
}

/// Returns a round width for about ten bands.
pub(super) fn round_width(least: i64, most: i64) -> i64 {
    let range = most.saturating_sub(least);
    let mut width = 1_i64;
    while range / width >= 10 {
        width = width.saturating_mul(10);
    }
    width
}

/// An option of a list.
#[derive(Debug, Clone)]
pub(super) struct Choice {
    pub(super) value: String,
    pub(super) words: String,
}

impl Choice {
    pub(super) fn new(value: impl Into<String>, words: impl Into<String>) -> Self {
        Self {
            value: value.into(),
            words: words.into(),
        }
    }
}

/// Returns a list to choose from, as HTML. `label` is for those who do not see its place in the sentence.
pub(super) fn select(name: &str, label: &str, choices: &[Choice], chosen: &str) -> Safe<String> {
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

/// Returns a field for a number, day or word, as HTML.
pub(super) fn input(name: &str, label: &str, kind: &str, typed: &str) -> Safe<String> {
    let label = escape(label);
    let typed = value(typed).0;
    Safe(format!(
        r#"<input class="gap" id="{name}" name="{name}" type="{kind}" value="{typed}" aria-label="{label}">"#
    ))
}
