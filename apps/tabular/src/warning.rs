//! Warnings shown to a data owner before signing a table description. The command line and the web UI share these
//! messages.

use crate::{
    FileNote, KeyNote, MAX_DECIMALS, MIN_PEOPLE, Reason,
    description::MAX_COLUMNS,
    wording::{format_first, pluralise},
};

/// The notice, shown before a data owner signs a table description, that the description is public and permanent.
pub const PUBLICATION_NOTICE: &str = "Anyone with a copy of the ledger can read the table description, including its \
     column names, listed values and ranges. Once you sign it, it can never be changed or removed.";

/// Explains the consequences of choosing the wrong person column.
const WRONG_PERSON: &str = "If the person column identifies a row, a visit or an order, one person counts as several. \
     The description could then reveal that person's values, and the privacy budget would not protect them.";

/// Explains how to keep values that are outside a column's range.
const WIDEN_RANGE: &str = "To keep these values, widen the column's range in the description (\"least\" and \"most\") \
                           before you sign. If the table is already signed, publish a wider version of its description.";

const AMBIGUOUS_DATES: &str = "the dates are ambiguous, because day and month could be in either order. Set the \
     column's format (\"written\") to \"31/12/2025\" or \"12/31/2025\".";
const AMBIGUOUS_NUMBERS: &str = "numbers such as 1.234 are ambiguous. Check whether the column's format (\"written\") \
     should be \"1.234,5\" or \"1,234.5\".";

/// Maximum number of rare choices quoted in a warning.
const MAX_QUOTED: usize = 5;

/// A warning for the data owner about a file and its description. In every variant, `column` is the header in the file.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum TableWarning {
    /// The person column is only a best guess. If `is_unique` is set, no value occurs twice, so the column may identify
    /// rows rather than people.
    #[display(
        "Check the person column before you sign: {column:?} is only a guess{unique}. {WRONG_PERSON}",
        unique = if *is_unique { ", and its value is different in every row" } else { "" }
    )]
    GuessedPerson { column: String, is_unique: bool },
    /// The chosen person column has a different value in every row, while the possible ID column `other` has repeated
    /// values.
    #[display(
        "Check the person column before you sign: every row has a different value in {column:?}, while the values of \
         {other:?} repeat. {WRONG_PERSON}"
    )]
    UniquePerson { column: String, other: String },
    /// The proposed description omits a column.
    #[display("Column {column:?} is omitted. {why}")]
    LeftOut { column: String, why: LeftOut },
    /// Some values do not match the description. `line` and `reason` refer to the first of them.
    #[display(
        "Column {column:?}: {values} not match the description. The first is on line {line}: {reason}.",
        values = pluralise(*values, "value does", "values do")
    )]
    InvalidValues { column: String, values: u64, line: u64, reason: Reason },
    /// The column's values are ambiguous.
    #[display("Column {column:?}: {}", if *why == Reason::DayTwoWays { AMBIGUOUS_DATES } else { AMBIGUOUS_NUMBERS })]
    Ambiguous { column: String, why: Reason },
    /// A number is treated as a real value, although it may stand for a missing value.
    #[display(
        "Column {column:?}: {values} {code}, which is treated as a real number but is often a code for a missing \
         value. If it is such a code, add it to the column's missing-value codes (\"missing\").",
        values = pluralise(*values, "value is", "values are")
    )]
    MaybeMissingCode { column: String, code: i64, values: u64 },
    /// A column is proposed as numbers, although they may be spreadsheet dates.
    #[display(
        "Column {column:?}: the values are treated as numbers, but could be spreadsheet dates (45658 is 2025-01-01). \
         If they are dates, change the column's type to date and its format (\"written\") to \"spreadsheet\"."
    )]
    MaybeDates { column: String },
    /// A column of numbers is proposed as choices, because the numbers appear to be codes.
    #[display(
        "Column {column:?}: the values appear to be codes rather than quantities, so they are listed as choices and \
         kept exactly as written. If they are quantities, change the column's type."
    )]
    Codes { column: String },
    /// Some of a column's dates start with the day, and others with the month.
    #[display(
        "Column {column:?}: some dates start with the day and others with the month. Check the file, because dates \
         from different sources may have been combined."
    )]
    MixedDateOrder { column: String },
    /// This many distinct values are not listed as choices, although at least [`MIN_PEOPLE`] people share each of them.
    #[display(
        "Column {column:?}: {values} shared by at least {MIN_PEOPLE} people. If a category is new or was renamed, add \
         it to the choices. If the table is already signed, publish a wider version of its description.",
        values = pluralise(*values, "unlisted value is", "unlisted values are each")
    )]
    NewValues { column: String, values: u64 },
    /// Values that the description does not list as choices are replaced by the column's catch-all `other` choice.
    #[display(
        "Column {column:?}: {values} not among the choices and will count as {other:?}. A value is only suggested as \
         a choice if at least {MIN_PEOPLE} people share it.",
        values = pluralise(*values, "value is", "values are")
    )]
    Folded { column: String, values: u64, other: String },
    /// Out-of-range numbers are clamped to the nearest bound.
    #[display(
        "Column {column:?}: {values} outside the range {range} and will be capped at the nearest limit. Values above \
         the range make sums too low, and values below it make sums too high. The margin of error does not account \
         for this. {WIDEN_RANGE}",
        values = pluralise(*values, "value is", "values are")
    )]
    Clamped { column: String, values: u64, range: String },
    /// Fractional numbers are rounded to the column's number of decimal places.
    #[display("Column {column:?}: {}", explain_rounded(*values, *decimals))]
    Rounded { column: String, values: u64, decimals: u8 },
    /// Dates outside the range become missing values.
    #[display(
        "Column {column:?}: {values} outside the range {range} and will count as missing. {WIDEN_RANGE}",
        values = pluralise(*values, "date is", "dates are")
    )]
    DatesDropped { column: String, values: u64, range: String },
    /// The description lists choices that are shared by fewer than [`MIN_PEOPLE`] people.
    #[display(
        "Column {column:?}: the description lists values shared by fewer than {MIN_PEOPLE} people, which could reveal \
         information about them unless the list comes from a public source: {}.",
        format_first(choices, MAX_QUOTED, "and ")
    )]
    RareChoices { column: String, choices: Vec<String> },
    /// Some people have more than `most` rows. For a very large file, `people` is only a lower bound.
    #[display(
        "{at_least}{people} more than {most} rows, which is the description's row limit (mostRows). Clean rooms use \
         only {most} rows per person. If the rows are ordered by a date, these are the earliest rows, so every query \
         about recent dates misses rows of these people.",
        at_least = if *is_exact { "" } else { "At least " },
        people = pluralise(*people, "person has", "people have")
    )]
    TooManyRows { people: u64, most: u32, is_exact: bool },
    /// Some rows have an invalid person identifier or too many fields. `line` and `reason` refer to the first of them.
    #[display(
        "{} an invalid value in the person column or the wrong number of fields, and cannot be imported. The first is \
         on line {line}: {reason}.",
        pluralise(*rows, "row has", "rows have")
    )]
    InvalidRows { rows: u64, line: u64, reason: Reason },
    /// Some rows have no value in the person column.
    #[display(
        "{rows} no value in the person column and will be omitted.",
        rows = pluralise(*rows, "row has", "rows have")
    )]
    WithoutPerson { rows: u64 },
    /// The proposed description omits more columns than can be listed.
    #[display(
        "{} omitted. A description can have at most {MAX_COLUMNS} columns.",
        pluralise(*columns, "more column is", "more columns are")
    )]
    MoreLeftOut { columns: u64 },
    /// An assumption or change was made while reading the file.
    File(FileNote),
    /// The person column may not match people as expected.
    Key(KeyNote),
    /// Some rows repeat a person, although the description allows only one row per person.
    #[display(
        "{} a person who already has a row, but the description allows only one row per person.",
        pluralise(*rows, "row repeats", "rows repeat")
    )]
    RepeatedPeople { rows: u64 },
}

fn explain_rounded(values: u64, decimals: u8) -> String {
    let values = pluralise(values, "value", "values");
    let precision = match decimals {
        0 => "whole numbers".to_owned(),
        _ => pluralise(decimals.into(), "decimal place", "decimal places"),
    };
    let advice = if decimals < MAX_DECIMALS {
        " To keep more digits, increase the column's decimal places (\"decimals\") before you sign."
    } else {
        ""
    };
    format!("{values} will be rounded to {precision}.{advice}")
}

/// The reason why a column is omitted from a proposed description.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum LeftOut {
    #[display("It is empty, or contains only words for missing values.")]
    Empty,
    /// The column's header is empty or duplicates another header.
    #[display("Its name in the header row is missing or is also used by another column.")]
    NoName,
    /// The column has too many distinct strings, as is typical of names and free text.
    #[display("It has too many distinct values, as is typical of names or free text.")]
    TooManyTexts,
    #[display(
        "Its values resemble numbers or dates, but too many cannot be read. To use it, export it in a form such as 1.50 \
         or 2025-01-31, and leave missing values empty."
    )]
    Unreadable,
    /// The column's values are identifiers, which must not appear in a public description.
    #[display("It contains IDs, and the description is public.")]
    Ids,
    /// The column's header indicates that it contains personal names or contact details.
    #[display(
        "Its name suggests that it contains personal names or contact details, and the description is \
         public."
    )]
    PersonalDetails,
    /// Most of the column's values are shared by too few people.
    #[display("Most of its values are shared by fewer than {MIN_PEOPLE} people, and the description is public.")]
    RareWords,
    /// Too few people have a value in the column for a range to be proposed.
    #[display(
        "Too few people have a value in this column to suggest a range that hides the {MIN_PEOPLE} most \
         extreme values. You can enter a range yourself."
    )]
    FewPeople,
    /// People cannot be counted, because the person column has not been chosen yet.
    #[display("Its values will be suggested after you choose the person column.")]
    NoPerson,
    /// The description already has the maximum number of columns.
    #[display("A description can have at most {MAX_COLUMNS} columns.")]
    TooManyColumns,
    /// The column holds lists, maps or structures.
    #[display("It contains lists, maps or structures. To use it, export it as flat columns.")]
    Nested,
    /// The column has a Parquet type without a text form.
    #[display("Its Parquet type is not supported. To use it, export it as text, numbers or dates.")]
    UnsupportedType,
    /// Most of the column's cells are covered by merged cells.
    #[display("Its cells are merged, so too few rows have a value of their own.")]
    MergedCells,
}
