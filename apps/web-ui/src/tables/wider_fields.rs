//! The fields of the form for a wider description: the values and ranges of each column, and the columns to add.

use tabular::{Column, Table};
use tasks::data::table::widen_to;

use super::answers;
use crate::form::value_of;

/// The form's fields, which start from the current description widened to what the new file suggests.
#[derive(Debug)]
pub(super) struct WiderFields {
    /// The table's name.
    pub(super) name: String,
    current: Table,
    pub(super) columns: Vec<WiderColumn>,
    /// See [`answers::lines`].
    pub(super) answers: String,
}

#[derive(Debug)]
pub(super) struct WiderColumn {
    pub(super) name: String,
    /// Whether the current description lacks the column.
    pub(super) is_new: bool,
    /// A new column is included only if the owner selects it, because the owner may have left it out on purpose. A known
    /// column is included unless the owner removes it.
    pub(super) is_included: bool,
    pub(super) column: Column,
    pub(super) values: FieldValues,
    pub(super) offers: DateOffers,
}

/// The settings that the owner can turn on for a date column. They share more data or need newer programs, so the form
/// never selects them.
#[derive(Debug, Default)]
pub(super) struct DateOffers {
    pub(super) time: bool,
    pub(super) open_end: bool,
}

/// A column's allowed values, as they are typed.
#[derive(Debug)]
pub(super) enum FieldValues {
    /// `input` is the type of the HTML input.
    Range { input: &'static str, least: String, most: String },
    /// One value per line.
    Choices(String),
}

impl WiderFields {
    /// `proposed` is the description that the new file would get as a new table. `form` is empty for a new form.
    pub(super) fn new(name: &str, current: &Table, proposed: &Table, form: &[(String, String)]) -> Self {
        let mut wider = current.clone();
        let added = widen_to(&mut wider, proposed);
        let columns: Vec<(String, Column)> = wider.columns.into_iter().chain(added).collect();
        let is_date = |(_, column): &&(String, Column)| matches!(column, Column::Date { .. });
        let has_periods = columns.iter().filter(is_date).count() > 1;
        let timed = proposed.columns.iter().filter(|(_, column)| column.has_time());
        let timed: Vec<&str> = timed.map(|(name, column)| column.header(name)).collect();
        let columns = columns.into_iter().map(|(name, mut column)| {
            let field = |part: &str| value_of(form, &format!("{part}-{name}")).map(|value| value.trim().to_owned());
            let range = |input, least: String, most: String| FieldValues::Range {
                input,
                least: field("least").unwrap_or(least),
                most: field("most").unwrap_or(most),
            };
            let values = match &column {
                Column::Integer { least, most, .. } => range("text", least.to_string(), most.to_string()),
                Column::Date { least, most, .. } => range("date", least.clone(), most.clone()),
                Column::Text { choices, .. } => {
                    FieldValues::Choices(field("choices").unwrap_or_else(|| choices.join("\n")))
                }
            };
            let is_new = !current.columns.contains_key(&name);
            let has_times = timed.contains(&column.header(&name));
            let mut offers = DateOffers::default();
            if let Column::Date { time, open_ended, .. } = &mut column {
                offers.time = has_times && (is_new || !*time);
                offers.open_end = if is_new { has_periods || *open_ended } else { has_periods && !*open_ended };
                if offers.time {
                    *time = field("time").is_some();
                }
                if offers.open_end {
                    *open_ended = field("open").is_some();
                }
            }
            let is_included = if is_new { field("add").is_some() } else { field("remove").is_none() };
            WiderColumn { offers, is_included, name, is_new, column, values }
        });
        Self {
            name: name.to_owned(),
            columns: columns.collect(),
            current: current.clone(),
            answers: answers::lines(form),
        }
    }

    /// Refuses a description that is the current one.
    pub(super) fn check_changed(&self, table: &Table) -> Result<(), String> {
        let why = "The description has not changed. Add a value, extend a range, or add or remove a column. To keep the \
                   description, replace the file on the table's page instead.";
        if *table == self.current { Err(why.into()) } else { Ok(()) }
    }

    /// Returns the description that the fields specify.
    ///
    /// # Errors
    /// Returns a user-facing message if the description is invalid.
    pub(super) fn table(&self) -> Result<Table, String> {
        let mut table = self.current.clone();
        for column in self.columns.iter().filter(|column| !column.is_included && !column.is_new) {
            table.remove_column(&column.name);
        }
        for column in self.columns.iter().filter(|column| column.is_included) {
            table.columns.insert(column.name.clone(), column.typed()?);
        }
        let in_form = |field: &str| field.trim_start_matches("table.").replacen("columns.", "The column ", 1);
        table.check().map_err(|why| format!("{}: {}.", in_form(&why.field), why.why))?;
        answers::apply(&self.answers, &mut table)?;
        Ok(table)
    }
}

impl WiderColumn {
    fn typed(&self) -> Result<Column, String> {
        let number = |text: &str| {
            let name = &self.name;
            text.parse().map_err(|_| format!("The range of {name} needs whole numbers, but {text:?} was entered."))
        };
        let mut column = self.column.clone();
        match (&mut column, &self.values) {
            (Column::Integer { least, most, .. }, FieldValues::Range { least: low, most: high, .. }) => {
                *least = number(low)?;
                *most = number(high)?;
            }
            (Column::Date { least, most, .. }, FieldValues::Range { least: first, most: last, .. }) => {
                least.clone_from(first);
                most.clone_from(last);
            }
            (Column::Text { choices, .. }, FieldValues::Choices(lines)) => {
                let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
                *choices = lines.map(str::to_owned).collect();
            }
            _ => {}
        }
        Ok(column)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn table(columns: &Value) -> Table {
        let person = json!({"column": "email", "kind": "email"});
        let table =
            json!({"data": "ada/patients", "budget": "privacy", "person": person, "rows": "one", "columns": columns});
        Table::from_document(&json!({ "table": table })).unwrap()
    }

    #[test]
    fn time_and_open_end_are_added_only_if_selected() {
        let day = |is_on: bool| {
            json!({
                "type": "date", "least": "2025-01-01", "most": "2025-12-31", "time": is_on, "openEnded": is_on,
            })
        };
        let current = table(&json!({"start": day(false), "end": day(false)}));
        let proposed = table(&json!({"start": day(true), "end": day(true)}));
        let form = ["time-end", "open-end"].map(|name| (name.to_owned(), "yes".to_owned()));
        assert_eq!(
            WiderFields::new("cover", &current, &proposed, &form).table(),
            Ok(table(&json!({"start": day(false), "end": day(true)})))
        );
    }

    #[test]
    fn form_widens_known_columns_and_adds_only_selected_ones() {
        let years = |most| json!({"type": "integer", "least": 0, "most": most, "from": "Age"});
        let wards = json!({"type": "text", "choices": ["heart"]});
        let current = table(&json!({"years": years(100)}));
        let proposed = table(&json!({"Age": {"type": "integer", "least": 0, "most": 200}, "ward": wards}));
        let described = |form: &[(&str, &str)]| {
            let form: Vec<_> = form.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            WiderFields::new("patients", &current, &proposed, &form).table()
        };
        assert_eq!(described(&[]), Ok(table(&json!({"years": years(200)}))));
        assert_eq!(
            described(&[("most-years", "120"), ("add-ward", "yes"), ("choices-ward", "heart\r\n lungs\r\n")]),
            Ok(table(&json!({"years": years(120), "ward": {"type": "text", "choices": ["heart", "lungs"]}})))
        );
        assert_eq!(described(&[("remove-years", "yes")]), Ok(table(&json!({}))));
        let answered = described(&[("most-years", "100"), ("answer", "Age=capped")]).unwrap();
        let fields = WiderFields::new("patients", &current, &proposed, &[]);
        assert_eq!((&answered.columns, fields.check_changed(&answered)), (&current.columns, Ok(())));
        assert!(fields.check_changed(&current).unwrap_err().contains("has not changed"));
        assert!(described(&[("columns", "size=capped")]).unwrap_err().contains("no column \"size\""));
    }
}
