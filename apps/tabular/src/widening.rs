//! Wider versions of a description. Analyses that were approved for an earlier version keep running on a file that was
//! converted with a wider one, so a wider version must preserve every value that the earlier one distinguishes.

use crate::{Column, Table, values::is_missing};

/// The reason why a description is not a wider version of another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("table.{field} {why}")]
#[non_exhaustive]
pub struct NotWider {
    /// Path of the field within the description, such as `columns.age`.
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

    /// Checks that this description covers everything that `current` covers, for the same people, data and budget. It
    /// can list more values, larger ranges and more columns, and can change how the owner's file is written.
    ///
    /// # Errors
    /// Returns the first field that is narrower or has another meaning.
    pub fn check_wider_than(&self, current: &Self) -> Result<(), NotWider> {
        let require = |is_met: bool, field: &str, why: String| {
            let field = field.to_owned();
            is_met.then_some(()).ok_or(NotWider { field, why })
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
        require(
            self.rows == current.rows,
            "rows",
            format!("must stay {}", serde_json::Value::from(current.rows.clone())),
        )?;
        require(
            self.row_limit() >= current.row_limit(),
            "mostRows",
            format!("must be at least {}", current.row_limit()),
        )?;
        for (name, column) in &current.columns {
            let wider = self.columns.get(name).ok_or_else(|| "must not be removed".to_owned());
            wider
                .and_then(|wider| check_column(wider, column))
                .map_err(|why| NotWider { field: format!("columns.{name}"), why })?;
        }
        Ok(())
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

fn check_column(wider: &Column, current: &Column) -> Result<(), String> {
    match (wider, current) {
        (
            Column::Integer { least, most, decimals, clamp, .. },
            Column::Integer { least: low, most: high, decimals: places, clamp: was_clamped, .. },
        ) => {
            if least > low || most < high {
                Err(format!("must include the range {low} to {high}"))
            } else if decimals != places {
                Err(format!("must keep {places} decimals"))
            } else if clamp != was_clamped {
                // Otherwise a value beyond a shared bound would be capped where it used to be missing, or the reverse.
                Err(format!("must keep clamp set to {was_clamped}"))
            } else {
                Ok(())
            }
        }
        (
            Column::Date { least, most, time_zone, .. },
            Column::Date { least: first, most: last, time_zone: zone, .. },
        ) => {
            // Dates in the form 2025-01-31 sort in chronological order.
            if least > first || most < last {
                Err(format!("must include the dates {first} to {last}"))
            } else if time_zone != zone {
                Err("must keep its time zone, which decides the day of each time".into())
            } else if current.has_time() && !wider.has_time() {
                Err("must keep the time of day".into())
            } else if current.is_open_ended() && !wider.is_open_ended() {
                Err("must stay open-ended".into())
            } else {
                Ok(())
            }
        }
        (Column::Text { choices, other, .. }, Column::Text { choices: listed, other: fallback, .. }) => {
            if let Some(choice) = listed.iter().find(|choice| !choices.contains(choice)) {
                return Err(format!("must still list {choice:?}"));
            }
            match (other, fallback) {
                (_, Some(fallback)) if other.as_ref() != Some(fallback) => {
                    Err(format!("must keep counting unlisted values as {fallback:?}"))
                }
                (Some(other), None) if listed.contains(other) => Err(format!(
                    "must not count unlisted values as {other:?}, which already has a meaning. Add a new value for them"
                )),
                _ => Ok(()),
            }
        }
        _ => Err("must keep its type".into()),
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
    fn more_values_larger_ranges_and_more_columns_are_wider() {
        let wider = table(&[
            ("mostRows", json!(20)),
            ("person.from", json!("E-mail")),
            ("columns.age.most", json!(120)),
            ("columns.day.most", json!("2026-12-31")),
            ("columns.ward.choices", json!(["lungs", "heart", "other"])),
            ("columns.sex.choices", json!(["f", "m", "unlisted"])),
            ("columns.sex.other", json!("unlisted")),
            ("columns.cost", json!({"type": "integer", "least": 0, "most": 9})),
        ]);
        assert_eq!(wider.check_wider_than(&table(&[])), Ok(()));
        assert!(table(&[]).check_wider_than(&wider).is_err());
    }

    #[test]
    fn change_of_meaning_is_reported_with_its_field() {
        for (path, value, field) in [
            ("data", json!("birch/patients"), "data"),
            ("budget", json!("another"), "budget"),
            ("person.kind", json!("id"), "person"),
            ("person.column", json!("address"), "person"),
            ("rows", json!({"several": "day"}), "rows"),
            ("mostRows", json!(9), "mostRows"),
            ("columns", json!({}), "columns.age"),
            ("columns.age.least", json!(1), "columns.age"),
            ("columns.age.most", json!(99), "columns.age"),
            ("columns.age.decimals", json!(1), "columns.age"),
            ("columns.age.clamp", json!(false), "columns.age"),
            ("columns.age", json!({"type": "text", "choices": ["0"]}), "columns.age"),
            ("columns.day.least", json!("2025-01-02"), "columns.day"),
            ("columns.day.most", json!("2025-12-30"), "columns.day"),
            ("columns.day.timeZone", json!("Europe/Berlin"), "columns.day"),
            ("columns.ward.choices", json!(["lungs", "other"]), "columns.ward"),
            ("columns.ward.other", json!("heart"), "columns.ward"),
            ("columns.sex.other", json!("m"), "columns.sex"),
        ] {
            let refused = table(&[(path, value)]).check_wider_than(&table(&[]));
            assert_eq!(refused.unwrap_err().field, field, "{path}");
        }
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
