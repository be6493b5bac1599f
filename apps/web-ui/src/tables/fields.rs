//! The table description form. Its fields are prefilled from the uploaded file, edited by the user, and parsed into a
//! table description.

mod column;
mod key;

use std::borrow::Borrow;

use indexmap::IndexMap;
use protocol::terms::Budget;
use tabular::{DEFAULT_ROW_LIMIT, Guess, MAX_ROW_LIMIT, Person, PersonKind, Rows, Table, TableWarning, is_name};

pub(super) use self::{
    column::{ColumnFieldKind, ColumnFields},
    key::{FileFields, KeyFields},
};
use super::answers;
use crate::form::value_of;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableFields {
    /// Name by which analyses refer to the table.
    pub(super) name: String,
    pub(super) budget: String,
    /// Rows per person: `one`, `several`, or the index of the column by which a person's rows are ordered.
    pub(super) rows: String,
    /// Maximum number of rows per person that clean rooms use.
    pub(super) most_rows: String,
    /// Index of the column that identifies people. The allowed values and ranges that the form suggests depend on it,
    /// because they are derived by counting distinct people.
    pub(super) person: Option<usize>,
    /// Warning that the person column was only guessed.
    pub(super) person_warning: Option<TableWarning>,
    pub(super) file: FileFields,
    pub(super) key: KeyFields,
    /// The sheet to record in the description.
    sheet: Option<String>,
    pub(super) columns: Vec<ColumnFields>,
    /// See [`answers::lines`].
    pub(super) answers: String,
}

impl TableFields {
    /// Prefills the fields from the inferred structure of a file.
    pub(super) fn new(guess: &Guess, file: &str, budgets: &[Budget]) -> Self {
        let columns: Vec<ColumnFields> = guess.columns.iter().map(ColumnFields::new).collect();
        let person = guess.person.and_then(|number| guess.columns.get(number));
        let repeats = person.is_some_and(|person| person.repeats);
        let is_day = |number: &usize| {
            Some(*number) != guess.person
                && columns.get(*number).is_some_and(|column| column.kind == ColumnFieldKind::Date)
        };
        let order = (0..columns.len()).find(is_day);
        let rows = match order {
            _ if !repeats => "one".to_owned(),
            Some(day) => day.to_string(),
            None => "several".to_owned(),
        };
        Self {
            name: tabular::name_for_file(file),
            budget: budgets.first().map(|budget| budget.name.clone()).unwrap_or_default(),
            rows,
            most_rows: guess.row_limit.to_string(),
            person: guess.person,
            person_warning: guess.person_warning(),
            file: FileFields::new(guess),
            key: KeyFields::new(guess),
            sheet: guess.sheet.clone(),
            answers: String::new(),
            columns,
        }
    }

    /// Returns the person column selected in a submitted form. The file's structure must be inferred using that column.
    pub(super) fn chosen_person(form: &[(String, String)]) -> Option<usize> {
        value_of(form, "person")?.trim().parse().ok()
    }

    /// Returns the value of the field `counted-by`, which records the person column with which the form was rendered.
    pub(super) fn counted_by(&self) -> String {
        self.person.map(|number| number.to_string()).unwrap_or_default()
    }

    /// Applies the values that the user submitted.
    pub(super) fn fill(&mut self, form: &[(String, String)]) {
        let text = |name: &str| value_of(form, name).map(|text| text.trim().to_owned());
        let take = |target: &mut String, name: &str| {
            if let Some(text) = text(name) {
                *target = text;
            }
        };
        take(&mut self.name, "name");
        take(&mut self.budget, "budget");
        take(&mut self.most_rows, "most-rows");
        // If the user has changed which column identifies people, ignore the remaining submitted fields. Their values
        // and ranges were derived from the previous column, such as a visit ID, and could describe a single person.
        if text("counted-by").is_some_and(|counted_by| counted_by != self.counted_by()) {
            return;
        }
        // The same applies to another sheet or encoding.
        if text("read-as").is_some_and(|read_as| read_as != self.file.read_as()) {
            return;
        }
        self.key.fill(text);
        self.answers = answers::lines(form);
        take(&mut self.rows, "rows");
        for (number, column) in self.columns.iter_mut().enumerate() {
            column.fill(|field| text(&format!("{field}-{number}")));
        }
    }

    /// Returns the date columns that can order a person's rows, with their indices.
    pub(super) fn date_columns(&self) -> impl Iterator<Item = (usize, &ColumnFields)> {
        let columns = self.columns.iter().enumerate();
        columns.filter(|(number, column)| column.kind == ColumnFieldKind::Date && self.person != Some(*number))
    }

    /// Returns `true` if the column with this index identifies people.
    pub(super) fn is_person(&self, number: impl Borrow<usize>) -> bool {
        self.person == Some(*number.borrow())
    }

    /// Returns the warnings about the form's settings. The import report contains the warnings about the values.
    pub(super) fn doubts(&self) -> Vec<String> {
        let mut doubts: Vec<String> = self.person_warning.iter().map(ToString::to_string).collect();
        doubts.extend(self.key.doubts());
        let person = self.person.and_then(|number| self.columns.get(number));
        if let Some(person) = person.filter(|person| person.found.repeats && self.rows == "one") {
            doubts.push(format!(
                "Some values of {} appear in more than one row, but clean rooms would count only one row per person. \
                 To count them all, set “Each person has” to several rows.",
                person.header
            ));
        }
        if let Some(person) = person.filter(|person| has_names(person)) {
            doubts.push(format!(
                "{} appears to contain names. People are matched across tables only if their names are spelled \
                 identically, so an email address or ID number is more reliable.",
                person.header
            ));
        }
        let described = self.columns.iter().enumerate();
        let described = described.filter(|(number, _)| !self.is_person(number));
        let warnings = described.flat_map(|(_, column)| column.doubts());
        doubts.extend(warnings.map(ToString::to_string));
        doubts
    }

    /// Builds the table description. `owner` is the name under which clean rooms look up the data.
    ///
    /// # Errors
    /// Returns a user-facing message about the first invalid field.
    pub(super) fn table(&self, owner: &str) -> Result<Table, String> {
        if !is_name(&self.name) {
            return Err(format!(
                "{:?} is not a valid table name. Start with a letter, and use only the letters a to z, digits and \
                 underscores.",
                self.name
            ));
        }
        let person = self.person.and_then(|number| self.columns.get(number));
        let person = person.ok_or(
            "Select the column that identifies each person, such as an email address or patient number. Do not use a \
             visit or order ID, because one person would then be counted as several people.",
        )?;
        let mut columns = IndexMap::new();
        for (number, column) in self.columns.iter().enumerate() {
            if self.is_person(number) || column.kind == ColumnFieldKind::LeftOut {
                continue;
            }
            if columns.insert(column.checked_name()?, column.column()?).is_some() {
                return Err(format!("Two columns are named {:?}. Rename one of them.", column.name));
            }
        }
        let order = self.rows.parse().ok().and_then(|number: usize| self.columns.get(number));
        let rows = match order {
            Some(day) if columns.contains_key(&day.name) => Rows::Several(Some(day.name.clone())),
            Some(day) => {
                return Err(format!(
                    "Each person's rows are ordered by {:?}, so that column cannot be left out.",
                    day.name
                ));
            }
            None if self.rows == "one" => Rows::One,
            None => Rows::Several(None),
        };
        let name = person.checked_name()?;
        let mut table = Table {
            data: format!("{owner}/{}", self.name),
            budget: self.budget.clone(),
            person: Person {
                from: person.from(),
                column: name,
                kind: self.key.key.kind,
                matching: self.key.key.matching.clone(),
            },
            rows,
            most_rows: Some(self.row_limit()?).filter(|most| *most != DEFAULT_ROW_LIMIT),
            sheet: self.sheet.clone(),
            encoding: self.file.encoding.clone(),
            columns,
            answers: std::collections::BTreeMap::new(),
        };
        table.check().map_err(|why| format!("{why}."))?;
        answers::apply(&self.answers, &mut table)?;
        Ok(table)
    }

    fn row_limit(&self) -> Result<u32, String> {
        let most = self.most_rows.parse().ok().filter(|most| (1..=MAX_ROW_LIMIT).contains(most));
        most.ok_or_else(|| {
            format!("{:?} is not a valid row limit. Enter a number between 1 and {MAX_ROW_LIMIT}.", self.most_rows)
        })
    }
}

/// Returns `true` if a column appears to contain personal names, whose spelling tends to vary.
fn has_names(column: &ColumnFields) -> bool {
    column.found.person == PersonKind::Id && column.header.to_lowercase().contains("name")
}

#[cfg(test)]
mod tests {
    use tabular::{Column, guess};

    use super::*;

    /// Returns a CSV file of sixty people, one of whom is in a rare ward.
    fn file() -> String {
        let row = |number: usize| {
            let ward = if number == 7 { "Selten" } else { ["Herz", "Lunge"][number % 2] };
            format!("p{number}@ada.example;{ward};{};{:02}.02.2025;\r\n", 20 + number, number % 28 + 1)
        };
        format!("E-Mail;Station;Alter;Aufnahme am;Bemerkung\r\n{}", (0..60).map(row).collect::<String>())
    }

    fn fields_by(person: Option<&str>) -> TableFields {
        let found = guess(file().as_bytes(), u64::MAX, person).unwrap();
        let budget: Budget = serde_json::from_value(serde_json::json!({"name": "privacy", "most": 8000})).unwrap();
        TableFields::new(&found, "Patienten 2025.csv", &[budget])
    }

    fn fields() -> TableFields {
        fields_by(None)
    }

    fn form(fields: &[(&str, &str)]) -> Vec<(String, String)> {
        let owned = |(name, text): &(&str, &str)| ((*name).to_owned(), (*text).to_owned());
        fields.iter().map(owned).collect()
    }

    #[test]
    fn inferred_description_accepts_all_rows() {
        let table = fields().table("ada").unwrap();
        assert_eq!(table.data, "ada/patienten_2025");
        assert_eq!((table.person.kind, &table.rows), (PersonKind::Email, &Rows::One));
        assert_eq!(table.columns.len(), 3, "{table:?}");
        let converted = tabular::convert(&table, file().as_bytes(), Vec::new()).unwrap();
        assert_eq!(converted.rows, 60);
    }

    #[test]
    fn form_suggests_same_description_as_cli() {
        let row = |number: usize| {
            let dose = if number < 25 { "-99" } else { "0,25" };
            format!("p{number}@ada.example;{dose};2025-03-01T02:00Z;13/01/25;401.9\n")
        };
        let formats = format!("email;dose;seen;day;icd9\n{}", (0..60).map(row).collect::<String>());
        for file in [file(), formats] {
            let found = guess(file.as_bytes(), u64::MAX, None).unwrap();
            let mut fields = TableFields::new(&found, "a.csv", &[]);
            fields.budget = "privacy".into();
            let mut expected = found.table("ada/a", "privacy").unwrap();
            // The owner is asked about -99.
            expected.apply("dose", &"keep:-99".parse().unwrap());
            expected.answers.clear();
            assert_eq!(fields.table("ada"), Ok(expected));
        }
    }

    #[test]
    fn format_settings_reach_description() {
        let mut fields = fields();
        fields.fill(&form(&[
            ("decimals-2", "2"),
            ("separators-2", "1.234,5"),
            ("missing-2", "-99; k.A.;"),
            ("zone-3", "Europe/Berlin"),
            ("written-3", "unix-seconds"),
        ]));
        let columns = serde_json::json!(fields.table("ada").unwrap().columns);
        let expected = serde_json::json!({
            "type": "integer", "least": 0, "most": 100, "decimals": 2, "clamp": true, "written": "1.234,5",
            "missing": ["-99", "k.A."],
        });
        assert_eq!(columns["Alter"], expected);
        assert_eq!(columns["aufnahme_am"]["timeZone"], "Europe/Berlin");
        assert_eq!(columns["aufnahme_am"]["written"], "unix-seconds");
    }

    #[test]
    fn choices_from_other_person_column_are_discarded() {
        for (counted_by, words) in [("0", "Selten"), ("2", "Herz\nLunge\nother"), ("", "Herz\nLunge\nother")] {
            let mut fields = fields();
            fields.fill(&form(&[("counted-by", counted_by), ("choices-1", "Selten"), ("name", "stays")]));
            assert_eq!((fields.columns[1].choices.as_str(), fields.name.as_str()), (words, "stays"));
        }
    }

    #[test]
    fn submitted_fields_determine_description() {
        let mut fields = fields();
        fields.fill(&form(&[
            ("name", "patients"),
            ("rows", "3"),
            ("kind-1", "out"),
            ("least-2", "0"),
            ("most-2", "120"),
            ("name-3", "day"),
            ("last-3", "2026-12-31"),
        ]));
        let table = fields.table("ada").unwrap();
        let names: Vec<&str> = table.columns.keys().map(String::as_str).collect();
        assert_eq!(names.len(), 2, "{names:?}");
        assert_eq!(table.rows, Rows::Several(Some("day".into())));
        let Some(Column::Date { most, from, .. }) = table.columns.get("day") else { panic!("{table:?}") };
        assert_eq!((most.as_str(), from.as_deref()), ("2026-12-31", Some("Aufnahme am")));
        assert!(matches!(table.columns.first(), Some((_, Column::Integer { least: 0, most: 120, .. }))));
    }

    #[test]
    fn validation_errors_identify_field_and_fix() {
        for (typed, says) in [
            (("name", "1. Quartal"), "Start with a letter"),
            (("most-2", "viele"), "Alter: \"viele\" is not a whole number"),
            (("least-2", "999"), "Alter: the minimum must not be greater"),
            (("decimals-2", "7"), "Alter: enter 0 to 6 decimal places"),
            (("first-3", ""), "Aufnahme am: enter a start date and an end date"),
            (("choices-1", " \n"), "Station: enter the allowed values"),
            (("name-3", "Aufnahme am"), "is not a valid column name"),
            (("most-rows", "10001"), "is not a valid row limit"),
        ] {
            let mut fields = fields();
            fields.fill(&form(&[typed]));
            let why = fields.table("ada").unwrap_err();
            assert!(why.contains(says), "{typed:?}: {why}");
        }
        let mut twice = fields();
        let name = twice.columns[2].name.clone();
        twice.fill(&form(&[("name-3", &name)]));
        assert!(twice.table("ada").unwrap_err().contains("Two columns are named"));
    }

    #[test]
    fn form_asks_for_format_of_ambiguous_dates() {
        let rows: String = (1001..1050).map(|id| format!("{id},03/04/2025\n")).collect();
        let file = format!("id,day\n{rows}");
        let mut fields = TableFields::new(&guess(file.as_bytes(), u64::MAX, None).unwrap(), "a.csv", &[]);
        fields.budget = "privacy".into();
        assert!(fields.table("ada").unwrap_err().contains("day: select the date format"));
        assert!(fields.columns[1].has_format_to_check());
        fields.fill(&form(&[("written-1", "12/31/2025")]));
        assert!(!fields.columns[1].has_format_to_check());
        let mut text = Vec::new();
        tabular::convert(&fields.table("ada").unwrap(), file.as_bytes(), &mut text).unwrap();
        assert!(String::from_utf8(text).unwrap().contains("1001\t2025-03-04"));
    }

    #[test]
    fn guessed_person_column_is_first_warning() {
        let rows: String = (1001..1050).map(|id| format!("{id},heart\n")).collect();
        let found = guess(format!("id,ward\n{rows}").as_bytes(), u64::MAX, None).unwrap();
        let doubts = TableFields::new(&found, "a.csv", &[]).doubts();
        assert!(doubts[0].contains("\"id\" is only a guess, and its value is different in every row"), "{doubts:?}");
    }

    #[test]
    fn warnings_are_reported_before_signing() {
        assert_eq!(fields().doubts(), [""; 0]);
        // Choosing the ward column (`Station`) to identify people gives many rows per "person", which contradicts
        // `rows=one`.
        let mut fields = fields_by(Some("Station"));
        fields.fill(&form(&[("rows", "one")]));
        let doubts = fields.doubts();
        assert!(doubts.iter().any(|doubt| doubt.starts_with("Some values of")), "{doubts:?}");
        let file = "Name;Ort\nAnna Groß;Bonn\nJörg Klein;Köln\nIda Berg;Köln\nUlf Tal;Bonn\n";
        let fields = TableFields::new(&guess(file.as_bytes(), u64::MAX, None).unwrap(), "a.csv", &[]);
        assert!(fields.doubts().iter().any(|doubt| doubt.starts_with("Name appears to contain names")));
    }
}
