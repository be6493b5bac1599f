//! Table descriptions, which are the documents that data owners sign: their schema and limits.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use indexmap::IndexMap;
use itertools::Itertools as _;
use jiff::tz::TimeZone;
use protocol::parameter::is_date;
use serde::{Deserialize, Serialize, de::Error};
use serde_json::{Value, json};
use time::{Date, format_description::BorrowedFormatItem, macros::format_description};

use crate::{
    encoding::find_encoding,
    formats::{DateForm, NumberForm},
    key::{JoinKey, Matching, PersonKind, is_default},
    typed::ColumnChoice,
};

/// Maximum number of rows per person that clean rooms use, unless the description sets a different limit.
pub const DEFAULT_ROW_LIMIT: u32 = 1000;
/// Upper bound for a description's per-person row limit. With more rows, a query's running time could reveal whether a
/// particular person is in the table.
pub const MAX_ROW_LIMIT: u32 = 10_000;
/// Maximum number of decimal places in a number column.
pub const MAX_DECIMALS: u8 = 6;
/// The catch-all choice that is proposed for unlisted values.
const OTHER: &str = "other";
pub(crate) const UTC: &str = "UTC";

pub(crate) const MAX_COLUMNS: usize = 256;
/// Maximum number of choices in a text column. An answer cannot have more groups than this.
pub(crate) const MAX_CHOICES: usize = 1000;
/// Maximum number of missing-value codes in a column.
const MAX_MISSING_CODES: usize = 32;
/// Maximum length of a choice, in characters.
const MAX_CHOICE_CHARS: usize = 200;
/// Maximum length of a column name, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 64;
/// Maximum length of a column header in a file, in characters.
const MAX_HEADER_CHARS: usize = 1000;
/// The largest integer that every JSON parser represents exactly.
pub(crate) const MAX_INTEGER: i64 = (1 << 53) - 1;

const DAY: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]");

/// A data owner's description of a table: which people it covers, and which values its columns can contain.
///
/// In JSON, the description is the `table` field of a user document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Table {
    /// Name under which the data is registered with the service, as `OWNER/NAME`.
    pub data: String,
    /// The privacy budget that protects the people in the table.
    pub budget: String,
    /// The column that identifies each person.
    pub person: Person,
    /// Whether a person can have one row or several.
    pub rows: Rows,
    /// Maximum number of rows per person that clean rooms use. `None` means [`DEFAULT_ROW_LIMIT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_rows: Option<u32>,
    /// The sheet to read if a data file is a workbook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sheet: Option<String>,
    /// The character encoding of text files without a byte order mark. If `None`, the source's applies, which is UTF-8
    /// by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encoding: Option<String>,
    /// The remaining columns in order, keyed by name.
    pub columns: IndexMap<String, Column>,
    /// The owner's answers that no other field records, by column name. Later files raise none of these questions again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub answers: BTreeMap<String, ColumnChoice>,
}

/// The column that identifies the person whom a row is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Person {
    pub column: String,
    /// The type of identifier in the column.
    pub kind: PersonKind,
    /// The column's header in data files, if it differs from the column name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// How identifiers are normalised before they are compared.
    #[serde(default, skip_serializing_if = "is_default")]
    pub matching: Matching,
}

/// The number of rows that a table can have per person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Value", try_from = "Value")]
pub enum Rows {
    /// At most one row per person.
    One,
    /// Several rows per person, optionally ordered by the named date column.
    Several(Option<String>),
}

/// A column's type, its allowed values and their format in data files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub enum Column {
    /// Dates such as `2025-01-31`.
    Date {
        /// Earliest allowed date.
        least: String,
        /// Latest allowed date.
        most: String,
        /// Whether an out-of-range date becomes a missing value instead of an error. Dates are not moved to the nearest
        /// bound, because that would produce a false date.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        clamp: bool,
        /// The column's header in data files, if it differs from the column name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<String>,
        /// The date format in data files, needed if the dates are ambiguous.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        written: Option<DateForm>,
        /// The IANA time zone, such as `Europe/Berlin`, in which a time with a UTC offset is assigned to a day. If
        /// `None`, the offset is ignored.
        #[serde(default, rename = "timeZone", skip_serializing_if = "Option::is_none")]
        time_zone: Option<String>,
        /// Whether the time of day is kept, so that queries can order the rows of one day.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        time: bool,
        /// Whether the column can end a period, which is still open if the value is empty. A dropped date is then
        /// marked instead of emptied.
        #[serde(default, rename = "openEnded", skip_serializing_if = "std::ops::Not::not")]
        open_ended: bool,
        /// Codes that data files write instead of a missing value, such as `9999-12-31`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        missing: Vec<String>,
    },
    /// Strings from a fixed list.
    Text {
        /// The allowed strings, in the order in which answers list them.
        choices: Vec<String>,
        /// The choice that replaces any unlisted value. If `None`, an unlisted value is an error.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        other: Option<String>,
        /// The column's header in data files, if it differs from the column name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<String>,
    },
    /// Integers or fixed-point numbers within a range.
    Integer {
        /// Lower bound, in the column's own unit regardless of `decimals`.
        least: i64,
        /// Upper bound, in the column's own unit regardless of `decimals`.
        most: i64,
        /// Number of decimal places that are kept, from 1 to [`MAX_DECIMALS`]. Zero means whole numbers, and is omitted
        /// in JSON.
        #[serde(default, skip_serializing_if = "is_default")]
        decimals: u8,
        /// Whether an out-of-range value is clamped to the nearest bound instead of being an error.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        clamp: bool,
        /// The column's header in data files, if it differs from the column name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<String>,
        /// The number format in data files, needed if the separators are ambiguous. If neither this field nor
        /// `decimals` is set, a fractional value is an error instead of being rounded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        written: Option<NumberForm>,
        /// Codes that data files write instead of a missing value, such as `-99`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        missing: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
#[non_exhaustive]
pub struct InvalidTable {
    /// Path of the invalid field, such as `table.columns.day`.
    pub field: String,
    /// Description of the problem and how to fix it.
    pub why: String,
}

impl Table {
    /// Parses and validates a document of the form `{"table": {…}}`.
    ///
    /// # Errors
    /// Returns the first field that is missing, unknown or invalid.
    pub fn from_document(document: &Value) -> Result<Self, InvalidTable> {
        let members = document.as_object().filter(|members| members.len() == 1);
        let Some(table) = members.and_then(|members| members.get("table")) else {
            return Err(invalid("table", "the document must have the form {\"table\": {…}}, with no other fields"));
        };
        let table: Self = serde_path_to_error::deserialize(table).map_err(|why| {
            let path = why.path().to_string();
            let field = if path == "." { String::new() } else { path };
            invalid(&field, why.into_inner())
        })?;
        table.check()?;
        Ok(table)
    }

    /// Returns the document that the data owner signs.
    pub fn to_document(&self) -> Value {
        json!({ "table": self })
    }

    /// Returns the maximum number of rows per person that clean rooms use.
    pub fn row_limit(&self) -> u32 {
        self.most_rows.unwrap_or(DEFAULT_ROW_LIMIT)
    }

    /// Returns a canonical serialisation of the fields that determine an encrypted file's content: the person column,
    /// the rows per person, the columns, the sheet and the encoding. The labels and grants of encrypted data store the
    /// digest of this string, so the output for an existing description must never change.
    ///
    /// The owner, the budget and the row limit are omitted, so that they can be corrected between encrypting the file
    /// and signing the description.
    pub fn file_schema(&self) -> String {
        let columns: BTreeMap<&String, &Column> = self.columns.iter().collect();
        let mut schema = vec![json!(self.person), json!(self.rows), json!(columns)];
        if self.sheet.is_some() || self.encoding.is_some() {
            schema.push(json!([self.sheet, self.encoding]));
        }
        Value::from(schema).to_string()
    }

    /// Validates the description's names, ranges and limits.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self) -> Result<(), InvalidTable> {
        let is_data_name = |data: &str| {
            let parts = data.split_once('/');
            parts.is_some_and(|(owner, name)| !owner.is_empty() && is_name(name))
        };
        if !is_data_name(&self.data) {
            return Err(invalid(
                "data",
                "use the form OWNER/NAME, such as birch/claims, where NAME contains only the letters a to z, digits \
                 and underscores",
            ));
        }
        if self.budget.trim().is_empty() {
            return Err(invalid("budget", "specify the contract's privacy budget for the people in this table"));
        }
        check_name("person.column", &self.person.column)?;
        check_header("person.from", self.person.from.as_deref())?;
        let matching = self.person.matching.check(self.person.kind);
        matching.map_err(|why| invalid("person.matching", why))?;
        let encoding = self.encoding.as_deref().map(find_encoding).transpose();
        encoding.map_err(|why| invalid("encoding", why))?;
        if !(1..=MAX_ROW_LIMIT).contains(&self.row_limit()) {
            let why = format!("the row limit must be between 1 and {MAX_ROW_LIMIT}, but is {}", self.row_limit());
            return Err(invalid("mostRows", why));
        }
        if self.columns.len() > MAX_COLUMNS {
            return Err(invalid(
                "columns",
                format!("a table can have at most {MAX_COLUMNS} columns. Remove some columns"),
            ));
        }
        if self.columns.contains_key(&self.person.column) {
            let field = format!("columns.{}", self.person.column);
            return Err(invalid(&field, "this column identifies the person, so it must appear only under person"));
        }
        let mut headers = BTreeSet::from([self.person.header()]);
        for (name, column) in &self.columns {
            let field = format!("columns.{name}");
            check_name(&field, name)?;
            check_header(&format!("{field}.from"), column.from())?;
            column.check().map_err(|why| invalid(&field, why))?;
            if !headers.insert(column.header(name)) {
                return Err(invalid(&field, "another column already uses the same source column"));
            }
        }
        let Rows::Several(Some(order)) = &self.rows else {
            return Ok(());
        };
        match self.columns.get(order) {
            Some(Column::Date { .. }) => Ok(()),
            _ => Err(invalid(
                "rows.several",
                "specify a date column, or use \"rows\": \"several\" if the table has none",
            )),
        }
    }
}

impl Person {
    /// Returns how the table identifies people.
    pub fn key(&self) -> JoinKey {
        JoinKey { kind: self.kind, matching: self.matching.clone() }
    }

    /// Returns the person column's header in data files.
    pub fn header(&self) -> &str {
        self.from.as_deref().unwrap_or(&self.column)
    }
}

impl Column {
    /// Returns the column's header in data files, if it differs from the column name.
    pub fn from(&self) -> Option<&str> {
        match self {
            Self::Date { from, .. } | Self::Text { from, .. } | Self::Integer { from, .. } => from.as_deref(),
        }
    }

    /// Returns the column's header in data files, which defaults to `name`.
    pub fn header<'a>(&'a self, name: &'a str) -> &'a str {
        self.from().unwrap_or(name)
    }

    /// Returns the codes that data files write instead of a missing value in this column.
    pub fn missing_codes(&self) -> &[String] {
        match self {
            Self::Date { missing, .. } | Self::Integer { missing, .. } => missing,
            Self::Text { .. } => &[],
        }
    }

    /// Returns whether this is a date column that keeps the time of day.
    pub fn has_time(&self) -> bool {
        matches!(self, Self::Date { time: true, .. })
    }

    /// Returns whether this is a date column in which an empty value means that a period is still open.
    pub fn is_open_ended(&self) -> bool {
        matches!(self, Self::Date { open_ended: true, .. })
    }

    fn check(&self) -> Result<(), String> {
        let codes = self.missing_codes();
        if codes.len() > MAX_MISSING_CODES || !codes.iter().all(|code| can_be_choice(code)) {
            return Err(format!(
                "missing must list at most {MAX_MISSING_CODES} codes, such as \"-99\", each with no tabs, line breaks \
                 or surrounding spaces"
            ));
        }
        match self {
            Self::Date { least, most, .. } => {
                let is_right = is_date(least) && is_date(most) && least <= most;
                let wrong = "least and most must be dates such as 2025-01-31, and least must not be later than most";
                is_right.then_some(()).ok_or_else(|| wrong.into())
            }
            Self::Integer { decimals, .. } if *decimals > MAX_DECIMALS => {
                Err(format!("decimals must be at most {MAX_DECIMALS}, but is {decimals}"))
            }
            Self::Integer { least, most, decimals, .. }
                if *decimals > 0 && !(fits_decimals(*least, *decimals) && fits_decimals(*most, *decimals)) =>
            {
                Err(format!(
                    "with {decimals} decimals, least and most must be at most {} in magnitude. Use fewer decimals or a \
                 narrower range",
                    MAX_INTEGER / decimal_scale(*decimals)
                ))
            }
            Self::Integer { least, most, .. } => {
                let is_kept = |number: &i64| fits_decimals(*number, 0);
                let is_right = is_kept(least) && is_kept(most) && least <= most;
                let wrong = "least and most must be whole numbers below 2^53, and least must not be greater than most";
                is_right.then_some(()).ok_or_else(|| wrong.into())
            }
            Self::Text { choices, other: Some(other), .. } if !choices.contains(other) => {
                Err(format!("other: {other:?} is not one of the choices. Add it to the list"))
            }
            Self::Text { choices, .. } => check_choices(choices),
        }
    }
}

/// Returns the factor that turns a number with `decimals` decimal places into an integer.
pub fn decimal_scale(decimals: u8) -> i64 {
    10_i64.saturating_pow(decimals.into())
}

/// Returns whether clean rooms can store `bound` as a scaled integer with `decimals` decimal places.
pub(crate) fn fits_decimals(bound: i64, decimals: u8) -> bool {
    bound.saturating_mul(decimal_scale(decimals)).unsigned_abs() <= MAX_INTEGER.unsigned_abs()
}

/// Returns the choice that equals `other`, ignoring case. That choice is the natural replacement for unlisted values.
pub fn find_other_choice(choices: &[String]) -> Option<String> {
    choices.iter().find(|choice| choice.eq_ignore_ascii_case(OTHER)).cloned()
}

/// Parses a list of choices with one value per line, such as a public code list. Any text after a tab is a label, and
/// is ignored.
pub fn parse_choices(list: &str) -> Vec<String> {
    let lines = list.trim_start_matches('\u{feff}').split(['\r', '\n']);
    let values = lines.filter_map(|line| line.trim().split('\t').next()).map(str::trim);
    values.filter(|value| !value.is_empty()).unique().map(str::to_owned).collect()
}

/// Appends the catch-all `other` choice, unless it is already listed.
pub(crate) fn with_other_choice(mut choices: Vec<String>) -> Vec<String> {
    if find_other_choice(&choices).is_none() {
        choices.push(OTHER.to_owned());
    }
    choices
}

fn check_choices(choices: &[String]) -> Result<(), String> {
    if !(1..=MAX_CHOICES).contains(&choices.len()) {
        return Err(format!("choices must contain 1 to {MAX_CHOICES} strings"));
    }
    let mut seen = BTreeSet::new();
    for choice in choices {
        if !can_be_choice(choice) {
            return Err(format!(
                "choices: {choice:?} must be 1 to {MAX_CHOICE_CHARS} characters long, with no tabs, line breaks or \
                 surrounding spaces"
            ));
        }
        if !seen.insert(choice) {
            return Err(format!("choices: {choice:?} is listed twice"));
        }
    }
    Ok(())
}

/// Returns whether `text` is valid as a choice in a table description.
pub(crate) fn can_be_choice(text: &str) -> bool {
    let is_clean = text.trim() == text && !text.is_empty() && !text.contains(char::is_control);
    is_clean && text.chars().count() <= MAX_CHOICE_CHARS
}

fn check_name(field: &str, name: &str) -> Result<(), InvalidTable> {
    if is_name(name) {
        return Ok(());
    }
    let why = format!(
        "{name:?} is not a valid name. A name must start with a letter and contain at most {MAX_NAME_BYTES} letters \
         (a to z), digits and underscores. Use \"from\" to specify the column's name in the file"
    );
    Err(invalid(field, why))
}

fn check_header(field: &str, header: Option<&str>) -> Result<(), InvalidTable> {
    let is_right =
        |header: &str| !header.is_empty() && header.trim() == header && header.chars().count() <= MAX_HEADER_CHARS;
    if header.is_none_or(is_right) {
        return Ok(());
    }
    Err(invalid(field, "enter the column name exactly as it appears in the file's header row"))
}

/// Returns whether `text` is a valid table or column name: letters, digits and underscores, not starting with a digit.
pub fn is_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphabetic() || byte == b'_';
    let is_known = text.bytes().all(|byte| is_letter(byte) || byte.is_ascii_digit());
    let begins = text.bytes().next().is_some_and(is_letter);
    is_known && begins && text.len() <= MAX_NAME_BYTES
}

/// Parses a bound of a date column's range.
///
/// # Errors
/// Returns an error that identifies `column` if the date is invalid.
pub(crate) fn parse_date_bound(column: &str, text: &str) -> Result<Date, InvalidTable> {
    Date::parse(text, DAY).map_err(|why| invalid(&format!("columns.{column}"), why))
}

/// Looks up a date column's time zone. [`Table::check`] does not do so, because other parties must be able to read the
/// description even if their time zone database is older or absent.
///
/// # Errors
/// Returns an error that identifies `column` if this machine does not know the time zone.
pub(crate) fn parse_time_zone(column: &str, name: &str) -> Result<TimeZone, InvalidTable> {
    if name == UTC {
        return Ok(TimeZone::UTC);
    }
    TimeZone::get(name).map_err(|_| {
        let why = format!(
            "{name:?} is not in this machine's time zone database. Use UTC or an IANA name such as Europe/Berlin"
        );
        invalid(&format!("columns.{column}.timeZone"), why)
    })
}

fn invalid(field: &str, why: impl fmt::Display) -> InvalidTable {
    let field = match field {
        "" | "table" => "table".to_owned(),
        field => format!("table.{field}"),
    };
    InvalidTable { field, why: why.to_string() }
}

impl From<Rows> for Value {
    fn from(rows: Rows) -> Self {
        match rows {
            Rows::One => json!("one"),
            Rows::Several(None) => json!("several"),
            Rows::Several(Some(day)) => json!({ "several": day }),
        }
    }
}

impl TryFrom<Value> for Rows {
    type Error = serde_json::Error;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let several = value.as_object().filter(|members| members.len() == 1);
        let day = several.and_then(|members| members.get("several")?.as_str());
        match (value.as_str(), day) {
            (Some("one"), _) => Ok(Self::One),
            (Some("several"), _) => Ok(Self::Several(None)),
            (_, Some(day)) => Ok(Self::Several(Some(day.to_owned()))),
            _ => Err(Self::Error::custom(
                "use \"one\", \"several\", or {\"several\": COLUMN}, where COLUMN is the date column that orders \
                 each person's rows",
            )),
        }
    }
}
