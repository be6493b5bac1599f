//! Finds the person column. A wrong choice would make every count of people worthless, so only an obvious column is chosen.

use super::columns::ColumnStatistics;
use crate::PersonKind;

/// Parts of column names that refer to the people in a table.
const PEOPLE: [&str; 12] = [
    "person",
    "people",
    "patient",
    "customer",
    "client",
    "member",
    "user",
    "subject",
    "participant",
    "insured",
    "kunde",
    "versicherte",
];

/// Words that name an id of a person by themselves.
const PERSON_IDS: [&str; 8] = ["email", "mail", "mrn", "nhs", "ssn", "pid", "pseudonym", "usubjid"];

/// Last words of column names that name an id of anything.
const IDS: [&str; 7] = ["id", "no", "num", "key", "uuid", "guid", "identifier"];

/// Beginnings of words for events and for staff, whose ids are often mistaken for the person's.
const OTHER_SUBJECTS: [&str; 22] = [
    "visit",
    "encounter",
    "admission",
    "stay",
    "claim",
    "case",
    "fall",
    "order",
    "invoice",
    "payment",
    "transaction",
    "event",
    "session",
    "sample",
    "record",
    "row",
    "doctor",
    "physician",
    "provider",
    "arzt",
    "agent",
    "rep",
];

/// A column with a usable name.
pub(super) struct NamedColumn<'a> {
    pub(super) at: usize,
    pub(super) name: &'a str,
    pub(super) values: &'a ColumnStatistics,
}

/// Returns the position of the person column if it is obvious, and the positions of all columns that could be the person.
pub(super) fn find(columns: &[NamedColumn<'_>]) -> (Option<usize>, Vec<usize>) {
    let (ids, others): (Vec<&NamedColumn<'_>>, Vec<_>) = columns.iter().partition(|column| column.is_id());
    let possible: Vec<&NamedColumn<'_>> = others.into_iter().filter(|column| column.may_identify()).collect();
    let obvious = match (ids.as_slice(), possible.as_slice()) {
        ([only], _) if only.names_person() || only.values.person_kind() != PersonKind::Id => Some(only),
        // A plain `id` may number the rows, while another column identifies the people.
        ([only], _) if only.values.is_varied() && !possible.iter().any(|other| other.values.repeats()) => Some(only),
        ([], [only]) if only.names_person() || only.has_word("name") => Some(only),
        _ => None,
    };
    let obvious = obvious.filter(|column| !column.names_other_subject());
    let candidates = ids.iter().chain(&possible).map(|column| column.at);
    (obvious.map(|column| column.at), candidates.collect())
}

/// Returns whether the name of a column says that it contains ids, as `customerId`, `Kundennr` and `MRN` do.
pub(super) fn names_ids(name: &str) -> bool {
    let lower = name.to_lowercase();
    let is_id = |word: &String| IDS.contains(&word.as_str()) || PERSON_IDS.contains(&word.as_str());
    words(name).last().is_some_and(is_id)
        || ["nr", "number", "nummer"].iter().any(|end| lower.ends_with(end))
        || name.ends_with("ID")
        || lower.strip_suffix("id").is_some_and(|start| PEOPLE.contains(&start))
}

impl NamedColumn<'_> {
    /// Returns whether its values or its name say that it contains ids.
    fn is_id(&self) -> bool {
        if self.values.person_kind() != PersonKind::Id {
            return true;
        }
        let lower = self.name.to_lowercase();
        let names_people = PEOPLE.iter().any(|people| lower.contains(people));
        let has_id_word = ["id", "mrn", "nhs", "ssn"].iter().any(|word| self.has_word(word));
        let is_named = names_ids(self.name) || has_id_word || PEOPLE.contains(&lower.as_str());
        // `PAID` and `customer` can be flags. `patient_id` is not one, even if the file begins with only two patients.
        is_named && (!self.values.is_flag() || (names_people && names_ids(self.name)))
    }

    /// Returns whether it could identify people, although nothing says that it contains ids.
    fn may_identify(&self) -> bool {
        self.values.resembles_ids() || self.has_word("name")
    }

    fn names_person(&self) -> bool {
        let lower = self.name.to_lowercase();
        PEOPLE.iter().any(|people| lower.contains(people)) || PERSON_IDS.iter().any(|word| self.has_word(word))
    }

    fn names_other_subject(&self) -> bool {
        let is_other = |word: &String| OTHER_SUBJECTS.iter().any(|other| word.starts_with(other));
        words(self.name).iter().any(is_other)
    }

    fn has_word(&self, word: &str) -> bool {
        words(self.name).iter().any(|other| other == word)
    }
}

/// Splits a name in snake case or camel case into lower-case words.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    for letter in name.chars() {
        if follows_lower_case && letter.is_ascii_uppercase() {
            spaced.push('_');
        }
        follows_lower_case = letter.is_ascii_lowercase();
        spaced.push(letter.to_ascii_lowercase());
    }
    let words = spaced.split('_').filter(|word| !word.is_empty());
    words.map(str::to_owned).collect()
}
