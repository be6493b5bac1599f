//! Later versions of a description. The query engine decides which approved analyses a change stops.

use crate::{Column, Rows, Table, values::is_missing};

/// The reason why a description cannot be the next version of another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("table.{field} {why}")]
#[non_exhaustive]
pub struct FixedField {
    /// Path of the field within the description, such as `person`.
    pub field: String,
    /// What the field must be.
    pub why: String,
}

impl Table {
    /// Returns whether signing this description would publish a listed value that the `published` one lacks.
    pub fn lists_new_values(&self, published: Option<&Self>) -> bool {
        self.columns.iter().any(|(name, column)| match (column, published.and_then(|old| old.columns.get(name))) {
            (Column::Text { choices, .. }, Some(Column::Text { choices: known, .. })) => {
                choices.iter().any(|choice| !known.contains(choice))
            }
            _ => matches!(column, Column::Text { .. }),
        })
    }

    /// Checks that this description is for the same people, data and budget as `current`. Its columns can differ. Clean
    /// rooms apply the same rule (`agreed.py`).
    ///
    /// # Errors
    /// Returns the first field that must not change.
    pub fn check_follows(&self, current: &Self) -> Result<(), FixedField> {
        let require = |is_met: bool, field: &str, why: String| {
            let field = field.to_owned();
            is_met.then_some(()).ok_or(FixedField { field, why })
        };
        require(self.data == current.data, "data", format!("must stay {:?}", current.data))?;
        require(self.budget == current.budget, "budget", format!("must stay {:?}", current.budget))?;
        let mut person = self.person.clone();
        person.from.clone_from(&current.person.from);
        person.matching.region.clone_from(&current.person.matching.region);
        require(
            person == current.person,
            "person",
            "must keep its column name, its kind and its matching rules".into(),
        )?;
        let rows = if current.rows == Rows::One { "one row" } else { "several rows" };
        let keeps_rows = (self.rows == Rows::One) == (current.rows == Rows::One);
        require(keeps_rows, "rows", format!("must still allow {rows} for each person"))?;
        require(
            self.row_limit() >= current.row_limit(),
            "mostRows",
            format!("must be at least {}", current.row_limit()),
        )
    }

    /// Removes the column with this name or header, and returns whether there was one.
    pub fn remove_column(&mut self, named: &str) -> bool {
        let count = self.columns.len();
        self.columns.retain(|name, column| name != named && !column.header(name).eq_ignore_ascii_case(named));
        if let Rows::Several(order) = &mut self.rows {
            order.take_if(|name| !self.columns.contains_key(name.as_str()));
        }
        self.answers.retain(|name, _| self.columns.contains_key(name) || *name == self.person.column);
        self.columns.len() < count
    }
}

impl Column {
    /// Extends this column's range or values to include those of `proposed`, if both columns have the same type.
    pub fn widen_to(&mut self, proposed: &Self) {
        match (self, proposed) {
            (Self::Integer { least, most, .. }, Self::Integer { least: low, most: high, .. }) => {
                *least = (*least).min(*low);
                *most = (*most).max(*high);
            }
            (Self::Date { least, most, .. }, Self::Date { least: low, most: high, .. }) => {
                *least = (&*least).min(low).clone();
                *most = (&*most).max(high).clone();
            }
            (Self::Text { choices, .. }, Self::Text { choices: more, other, .. }) => {
                let is_new = |choice: &&String| !choices.contains(choice) && other.as_ref() != Some(choice);
                // Listing a word such as `NA` would turn missing values into present ones.
                let added: Vec<String> = more.iter().filter(is_new).filter(|word| !is_missing(word)).cloned().collect();
                choices.extend(added);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn table(changes: &[(&str, Value)]) -> Table {
        let mut document = json!({"table": {
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": "several", "mostRows": 10,
            "columns": {
                "age": {"type": "integer", "least": 0, "most": 100, "clamp": true},
                "day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
                "ward": {"type": "text", "choices": ["heart", "other"], "other": "other"},
                "sex": {"type": "text", "choices": ["f", "m"]},
            },
        }});
        for (path, value) in changes {
            let field = path.split('.').fold(&mut document["table"], |value, name| &mut value[name]);
            *field = value.clone();
        }
        Table::from_document(&document).unwrap()
    }

    #[test]
    fn columns_can_change_in_any_way() {
        let next = table(&[
            ("mostRows", json!(20)),
            ("person.from", json!("E-mail")),
            ("rows", json!({"several": "day"})),
            ("columns.age", json!({"type": "text", "choices": ["0"]})),
            ("columns.day.timeZone", json!("UTC")),
            ("columns.ward.choices", json!(["lungs", "other"])),
            ("columns.cost", json!({"type": "integer", "least": 0, "most": 9})),
        ]);
        assert_eq!(next.check_follows(&table(&[])), Ok(()));
        assert_eq!(table(&[("columns", json!({}))]).check_follows(&table(&[])), Ok(()));
    }

    #[test]
    fn change_of_the_people_or_budget_is_reported_with_its_field() {
        for (path, value, field) in [
            ("data", json!("birch/patients"), "data"),
            ("budget", json!("another"), "budget"),
            ("person.kind", json!("id"), "person"),
            ("person.column", json!("address"), "person"),
            ("mostRows", json!(9), "mostRows"),
        ] {
            let refused = table(&[(path, value)]).check_follows(&table(&[]));
            assert_eq!(refused.unwrap_err().field, field, "{path}");
        }
        assert_eq!(Table { rows: Rows::One, ..table(&[]) }.check_follows(&table(&[])).unwrap_err().field, "rows");
    }

    #[test]
    fn removed_column_no_longer_orders_the_rows() {
        let mut dated = table(&[("rows", json!({"several": "day"})), ("columns.day.from", json!("Sold on"))]);
        assert!(dated.remove_column("sold on") && !dated.remove_column("day") && !dated.remove_column("email"));
        assert_eq!((&dated.rows, dated.columns.len()), (&Rows::Several(None), 3));
    }

    #[test]
    fn widened_column_includes_both_columns() {
        let proposed = table(&[
            ("columns.age", json!({"type": "integer", "least": 20, "most": 200})),
            ("columns.day.least", json!("2020-01-01")),
            ("columns.day.most", json!("2020-12-31")),
            ("columns.ward.choices", json!(["lungs", "NA", "other"])),
            ("columns.sex", json!({"type": "text", "choices": ["x", "other"], "other": "other"})),
        ]);
        let mut wider = table(&[]);
        for (name, column) in &mut wider.columns {
            column.widen_to(&proposed.columns[name]);
        }
        let expected = table(&[
            ("columns.age.most", json!(200)),
            ("columns.day.least", json!("2020-01-01")),
            ("columns.ward.choices", json!(["heart", "other", "lungs"])),
            ("columns.sex.choices", json!(["f", "m", "x"])),
        ]);
        assert_eq!(wider, expected);
    }
}
