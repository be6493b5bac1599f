//! Warnings shown to a data owner before signing a table description. The command line and the web UI share these
//! messages.

use std::fmt;

use crate::{MIN_PEOPLE, Reason};

/// The notice, shown before a data owner signs a table description, that the description is public and permanent.
pub const PUBLICATION_NOTICE: &str = "Anyone with a copy of the ledger can read the table description, including its \
     column names, listed values and ranges. Once you sign it, it can never be changed or removed.";

/// Explains the consequences of choosing the wrong person column.
const WRONG_PERSON: &str = "If the person column identifies a row, a visit or an order, one person counts as several. \
     The description could then reveal that person's values, and the privacy budget would not protect them.";

/// Explains how to keep values that are outside a column's range.
const WIDEN_RANGE: &str = "To keep these values, widen the column's range in the description (\"least\" and \"most\") before you \
                           sign. If the table is already signed, describe it again under a new name.";

/// Maximum number of rare choices quoted in a warning.
const MAX_QUOTED: usize = 5;

/// A warning for the data owner about a file and its description. In every variant, `column` is the header in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum TableWarning {
    /// The person column is only a best guess. If `is_unique` is set, no value occurs twice, so the column may identify
    /// rows rather than people.
    GuessedPerson { column: String, is_unique: bool },
    /// The chosen person column has a different value in every row, while the possible ID column `other` has repeated
    /// values.
    UniquePerson { column: String, other: String },
    /// The proposed description omits a column.
    LeftOut { column: String, why: LeftOut },
    /// Some values do not match the column's type.
    OddValues { column: String, values: u64 },
    /// The column's values are ambiguous.
    Ambiguous { column: String, why: Reason },
    /// A string is treated as a missing value, although it may be meant as a choice.
    MaybeMissing { column: String, word: &'static str },
    /// Values that the description does not list as choices are replaced by the column's catch-all `other` choice.
    Folded { column: String, values: u64, other: String },
    /// Out-of-range numbers are clamped to the nearest bound.
    Clamped { column: String, values: u64, range: String },
    /// Fractional numbers are rounded to integers.
    Rounded { column: String, values: u64 },
    /// Dates outside the range become missing values.
    DatesDropped { column: String, values: u64, range: String },
    /// The description lists choices that are shared by fewer than [`MIN_PEOPLE`] people.
    RareChoices { column: String, choices: Vec<String> },
    /// Some people have more than `most` rows. For a very large file, `people` is only a lower bound.
    TooManyRows { people: u64, most: u32, is_exact: bool },
    /// Some rows have no value in the person column.
    WithoutPerson { rows: u64 },
}

impl TableWarning {
    /// Returns the warning that `values` values were rounded, or `None` if `values` is zero.
    pub(crate) fn rounded(header: &str, values: u64) -> Option<Self> {
        let column = (values > 0).then(|| header.to_owned())?;
        Some(Self::Rounded { column, values })
    }
}

impl fmt::Display for TableWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::GuessedPerson { column, is_unique } => {
                let unique = if *is_unique {
                    ", and its value is different in every row"
                } else {
                    ""
                };
                write!(
                    f,
                    "Check the person column before you sign: {column:?} is only a guess{unique}. {WRONG_PERSON}"
                )
            }
            Self::UniquePerson { column, other } => write!(
                f,
                "Check the person column before you sign: every row has a different value in {column:?}, while the values of \
                 {other:?} repeat. {WRONG_PERSON}"
            ),
            Self::LeftOut { column, why } => write!(f, "Column {column:?} is omitted. {why}"),
            Self::OddValues { column, values } => {
                let values = pluralise(*values, "value does", "values do");
                write!(
                    f,
                    "Column {column:?}: {values} not match the column type. The affected lines are listed when you \
                     encrypt the file."
                )
            }
            Self::Ambiguous {
                column,
                why: Reason::DayTwoWays,
            } => write!(
                f,
                "Column {column:?}: the dates are ambiguous. In the description, set \"written\" to \"31/12/2025\" \
                 or \"12/31/2025\"."
            ),
            Self::Ambiguous { column, .. } => write!(
                f,
                "Column {column:?}: numbers such as 1.234 are ambiguous. Check whether \"written\" in the \
                 description should be \"1.234,5\" or \"1,234.5\"."
            ),
            Self::MaybeMissing { column, word } => write!(
                f,
                "Column {column:?}: {word} counts as a missing value. If it is a real value, add it to the column's \
                 choices."
            ),
            Self::Folded { column, values, other } => {
                let values = pluralise(*values, "value is", "values are");
                write!(
                    f,
                    "Column {column:?}: {values} not among the choices and will count as {other:?}. A value is only \
                     suggested as a choice if at least {MIN_PEOPLE} people share it."
                )
            }
            Self::Clamped { column, values, range } => {
                let values = pluralise(*values, "value is", "values are");
                write!(
                    f,
                    "Column {column:?}: {values} outside the range {range} and will be capped at the nearest limit. \
                     Values above the range make sums too low, and values below it make sums too high. The margin of \
                     error does not account for this. {WIDEN_RANGE}"
                )
            }
            Self::Rounded { column, values } => {
                let values = pluralise(*values, "value has", "values have");
                write!(
                    f,
                    "Column {column:?}: {values} decimals and will be rounded to whole numbers. To keep the decimals, export the \
                     column in a smaller unit, such as cents."
                )
            }
            Self::DatesDropped { column, values, range } => {
                let values = pluralise(*values, "date is", "dates are");
                write!(
                    f,
                    "Column {column:?}: {values} outside the range {range} and will count as missing, so questions \
                     that use this column will skip these rows. {WIDEN_RANGE}"
                )
            }
            Self::RareChoices { column, choices } => {
                let quoted = quote_choices(choices);
                write!(
                    f,
                    "Column {column:?}: the description lists values shared by fewer than {MIN_PEOPLE} people, which \
                     could reveal information about them: {quoted}."
                )
            }
            Self::TooManyRows { people, most, is_exact } => {
                let at_least = if *is_exact { "" } else { "At least " };
                let people = pluralise(*people, "person has", "people have");
                write!(
                    f,
                    "{at_least}{people} more than {most} rows, which is the description's row limit (mostRows). \
                     Clean rooms use only {most} rows per person."
                )
            }
            Self::WithoutPerson { rows } => {
                let rows = pluralise(*rows, "row has", "rows have");
                write!(f, "{rows} no value in the person column and will be omitted.")
            }
        }
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("It is empty."),
            Self::NoName => f.write_str("Its name in the header row is missing or is also used by another column."),
            Self::TooManyTexts => f.write_str("It has too many distinct values, as is typical of names or free text."),
            Self::Ids => f.write_str("It contains IDs, and the description is public."),
            Self::PersonalDetails => f.write_str(
                "Its name suggests that it contains personal names or contact details, and the description is \
                     public.",
            ),
            Self::RareWords => write!(
                f,
                "Most of its values are shared by fewer than {MIN_PEOPLE} people, and the description is public."
            ),
            Self::FewPeople => write!(
                f,
                "Too few people have a value in this column to suggest a range that hides the {MIN_PEOPLE} most \
                 extreme values. You can enter a range yourself."
            ),
            Self::NoPerson => f.write_str("Its values will be suggested after you choose the person column."),
        }
    }
}

/// Formats the first few choices as a quoted list.
fn quote_choices(choices: &[String]) -> String {
    let mut quoted: Vec<String> = choices
        .iter()
        .take(MAX_QUOTED)
        .map(|choice| format!("{choice:?}"))
        .collect();
    if choices.len() > MAX_QUOTED {
        quoted.push(format!("and {} more", choices.len() - MAX_QUOTED));
    }
    quoted.join(", ")
}

fn pluralise(number: u64, one: &str, several: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { several })
}

/// The reason why a column is omitted from a proposed description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeftOut {
    Empty,
    /// The column's header is empty or duplicates another header.
    NoName,
    /// The column has too many distinct strings, as is typical of names and free text.
    TooManyTexts,
    /// The column's values are identifiers, which must not appear in a public description.
    Ids,
    /// The column's header indicates that it contains personal names or contact details.
    PersonalDetails,
    /// Most of the column's values are shared by too few people.
    RareWords,
    /// Too few people have a value in the column for a range to be proposed.
    FewPeople,
    /// People cannot be counted, because the person column has not been chosen yet.
    NoPerson,
}
