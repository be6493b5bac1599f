//! Infers from a column's name whether its numbers are codes or dates rather than quantities. The word lists are
//! heuristics for English and German data exports.

use super::vocabulary::{has_any_word, suggests_ids, suggests_person_id, suggests_quantity, words};

/// Words for code systems, and for things that are usually coded. A number can follow, as in `icd9` and `dx1`.
const CODE_WORDS: [&str; 27] = [
    "code",
    "codes",
    "icd",
    "dx",
    "diag",
    "diagnosis",
    "diagnose",
    "cpt",
    "hcpcs",
    "drg",
    "snomed",
    "loinc",
    "ndc",
    "rxnorm",
    "npi",
    "zip",
    "postal",
    "plz",
    "fips",
    "sku",
    "ean",
    "upc",
    "gtin",
    "mcc",
    "naics",
    "sic",
    "pzn",
];
/// Things whose IDs are categories that many people share, rather than the identifiers of individuals or events.
const CATEGORIES: [&str; 14] = [
    "concept",
    "type",
    "category",
    "status",
    "source",
    "channel",
    "campaign",
    "segment",
    "product",
    "store",
    "region",
    "country",
    "department",
    "plan",
];
const COUNT_WORDS: [&str; 4] = ["n", "num", "number", "anzahl"];
const BIRTH_WORDS: [&str; 7] = ["dob", "born", "birth", "birthday", "birthdate", "geburtstag", "geburtsdatum"];
const DATE_WORDS: [&str; 6] = ["date", "day", "dt", "datum", "admitted", "discharged"];
const TIME_WORDS: [&str; 13] =
    ["time", "timestamp", "datetime", "ts", "epoch", "unix", "at", "on", "when", "created", "updated", "start", "end"];
const DEADLINE_WORDS: [&str; 8] = ["expiry", "expires", "expiration", "exp", "due", "until", "maturity", "renewal"];

/// Returns whether a column name indicates codes, as `icd9`, `zipcode` and `gender_concept_id` do.
pub(crate) fn suggests_codes(name: &str) -> bool {
    let words = words(name);
    let ends_with_code = words.last().is_some_and(|word| word.ends_with("code") || word == "cd");
    let is_code_word = |word: &String| CODE_WORDS.contains(&word.trim_end_matches(|c: char| c.is_ascii_digit()));
    let is_measured = suggests_quantity(name) || has_any_word(name, &COUNT_WORDS) || suggests_times(name);
    ends_with_code || suggests_category_ids(name) || (words.iter().any(is_code_word) && !is_measured)
}

/// Returns whether a column name indicates the IDs of categories, as `store_id` does.
pub(super) fn suggests_category_ids(name: &str) -> bool {
    matches!(words(name).as_slice(), [.., subject, id] if id == "id" && CATEGORIES.contains(&subject.as_str()))
}

/// Returns whether a column name indicates IDs even if the values are small numbers. `visit_number`, for example, can
/// be a count.
pub(crate) fn suggests_numeric_ids(name: &str) -> bool {
    words(name).last().is_some_and(|word| word == "id" || word == "key")
        || (suggests_person_id(name) && suggests_ids(name))
}

/// Returns whether a column name indicates IDs by which tables can be joined.
pub(crate) fn suggests_keys(name: &str) -> bool {
    suggests_ids(name) || suggests_person_id(name) || ["household", "account"].contains(&name.to_lowercase().as_str())
}

pub(crate) fn suggests_dates(name: &str) -> bool {
    let lower = name.to_lowercase();
    has_any_word(name, &DATE_WORDS) || lower.ends_with("date") || lower.ends_with("datum") || suggests_births(name)
}

/// Returns whether a column name indicates dates or points in time.
pub(crate) fn suggests_times(name: &str) -> bool {
    suggests_dates(name) || has_any_word(name, &TIME_WORDS)
}

/// Returns whether a column has the name by which exports are partitioned into calendar years.
pub(super) fn suggests_years(name: &str) -> bool {
    matches!(words(name).as_slice(), [word] if word == "year" || word == "jahr")
}

pub(super) fn suggests_births(name: &str) -> bool {
    has_any_word(name, &BIRTH_WORDS)
}

/// Returns whether a column name indicates dates that can lie in the future.
pub(super) fn suggests_deadlines(name: &str) -> bool {
    has_any_word(name, &DEADLINE_WORDS)
}

/// Returns whether a column name indicates prices, for which 999 is an ordinary value.
pub(crate) fn suggests_price(name: &str) -> bool {
    has_any_word(name, &["price", "amount", "cost", "total", "spend", "revenue", "preis", "betrag"])
}
