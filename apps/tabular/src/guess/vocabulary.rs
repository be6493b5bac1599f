//! What the name of a column says about its content. The word lists are heuristics for English and German exports.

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

/// Abbreviated and inflected words for people. They count only as a whole, because `pat` is also a part of `pathway`.
const PEOPLE_FORMS: [&str; 7] = [
    "pat",
    "cust",
    "bene",
    "beneficiary",
    "patienten",
    "kunden",
    "versicherten",
];

/// Words that name an id of a person by themselves.
const PERSON_IDS: [&str; 8] = ["email", "mail", "mrn", "nhs", "ssn", "pid", "pseudonym", "usubjid"];

/// Last words of column names that name an id of anything.
const IDS: [&str; 7] = ["id", "no", "num", "key", "uuid", "guid", "identifier"];

/// Endings that name an id even without a separator, as in `Kundennr`.
const ID_ENDINGS: [&str; 3] = ["nr", "number", "nummer"];

/// Words that name an id only beside a word for a person.
const ID_FORMS: [&str; 5] = ["code", "ref", "hash", "hashed", "sha256"];

/// Beginnings of words for events, whose ids are often mistaken for the person's.
const EVENTS: [&str; 22] = [
    "visit",
    "encounter",
    "episode",
    "appointment",
    "admission",
    "stay",
    "claim",
    "case",
    "fall",
    "prescription",
    "rx",
    "order",
    "booking",
    "invoice",
    "payment",
    "transaction",
    "event",
    "session",
    "sample",
    "specimen",
    "record",
    "row",
];

/// Beginnings of words for staff, who are not the people in a table.
const STAFF: [&str; 7] = ["doctor", "physician", "nurse", "provider", "arzt", "agent", "rep"];

/// Words that make `name` the name of a person, as in `surname` and `name_first`.
const NAME_PARTS: [&str; 15] = [
    "sur", "fore", "first", "middle", "last", "full", "given", "family", "maiden", "nick", "legal", "contact", "vor",
    "nach", "familien",
];

/// Column names that stand for a part of a person's name by themselves.
const SHORT_NAMES: [&str; 6] = ["first", "last", "maiden", "fname", "lname", "initials"];

/// Endings of column names for contact details.
const CONTACT_DETAILS: [&str; 9] = [
    "address",
    "addr",
    "street",
    "adresse",
    "anschrift",
    "strasse",
    "phone",
    "telefon",
    "iban",
];

/// Words for numbers that measure something, and so do not identify anybody.
const QUANTITIES: [&str; 22] = [
    "age", "year", "years", "days", "amount", "cost", "price", "total", "spend", "revenue", "income", "salary",
    "count", "quantity", "score", "value", "weight", "height", "bmi", "dose", "alter", "betrag",
];

/// Returns whether a name says that its column contains ids, as `customerId`, `Kundennr` and `MRN` do.
pub(super) fn names_ids(name: &str) -> bool {
    let lower = name.to_lowercase();
    let is_id = |word: &String| IDS.contains(&word.as_str()) || PERSON_IDS.contains(&word.as_str());
    words(name).last().is_some_and(is_id)
        || ID_ENDINGS.iter().any(|end| lower.ends_with(end))
        || name.ends_with("ID")
        || lower.strip_suffix("id").is_some_and(|start| PEOPLE.contains(&start))
}

/// Returns whether a name consists of a word for a person, words for an id, and nothing else.
///
/// `patient`, `PatientID` and `nhs_number` do. `patient_episode_id` does not: any further word can change what is identified.
pub(super) fn names_person_id(name: &str) -> bool {
    let joined = words(name).concat();
    let joined = joined.strip_prefix("hashed").unwrap_or(&joined);
    let is_id = |word: &str| {
        IDS.iter()
            .chain(&ID_ENDINGS)
            .chain(&ID_FORMS)
            .chain(&PERSON_IDS)
            .any(|id| *id == word)
    };
    let subjects = PEOPLE.iter().chain(&PEOPLE_FORMS).chain(&PERSON_IDS);
    let mut endings = subjects.filter_map(|subject| joined.strip_prefix(subject));
    endings.any(|ending| ending.is_empty() || is_id(ending))
}

/// Returns whether any part of a name refers to people.
pub(super) fn mentions_people(name: &str) -> bool {
    let lower = name.to_lowercase();
    PEOPLE.iter().any(|people| lower.contains(people))
}

/// Returns whether a name refers to an event or to staff.
pub(super) fn names_other_subject(name: &str) -> bool {
    let is_other = |word: &String| EVENTS.iter().chain(&STAFF).any(|other| word.starts_with(other));
    words(name).iter().any(is_other)
}

/// Returns whether a name says that its column contains names of people. `drug_name` does not.
pub(super) fn names_personal_names(name: &str) -> bool {
    let stem = stem(name);
    let qualifier = stem.strip_suffix("name").or_else(|| stem.strip_prefix("name"));
    let is_personal = |qualifier: &str| {
        let mut personal = NAME_PARTS.iter().chain(&PEOPLE).chain(&PEOPLE_FORMS).chain(&STAFF);
        qualifier.is_empty() || personal.any(|word| qualifier.ends_with(word))
    };
    qualifier.is_some_and(is_personal) || SHORT_NAMES.contains(&stem.as_str())
}

/// Returns whether a name says that its column contains names of people or their contact details.
pub(super) fn names_personal_details(name: &str) -> bool {
    let stem = stem(name);
    let stem = stem.trim_end_matches("line").trim_end_matches("name");
    names_personal_names(name) || CONTACT_DETAILS.iter().any(|detail| stem.ends_with(detail))
}

/// Returns whether a name says that its column contains measurements or amounts.
pub(super) fn names_quantity(name: &str) -> bool {
    has_any_word(name, &QUANTITIES)
}

pub(super) fn has_any_word(name: &str, wanted: &[&str]) -> bool {
    words(name).iter().any(|word| wanted.contains(&word.as_str()))
}

/// Returns a name in lower case, without separators and without a number at its end.
fn stem(name: &str) -> String {
    words(name)
        .concat()
        .trim_end_matches(|c: char| c.is_ascii_digit())
        .to_owned()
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
