//! Terms as a client receives them, possibly from a newer service.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::{Map, Value};

use super::{Terms, key, optional};
use crate::ResultTerms;

/// The terms without which a contract cannot be described. If one of them is malformed, [`TermsDocument::read`] fails.
/// Any other malformed term is treated as an unknown term, and displayed as JSON.
const BASIC_TERMS: [&str; 5] = [key::PARTIES, key::VALID_UNTIL, key::LIMITS, key::BUDGETS, key::REPLACES];

/// The terms that this version understands, together with the JSON that they were read from. A member must see every
/// term before voting, so readers display [`Self::unknown`] terms as JSON.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TermsDocument {
    /// The terms that this version understands. They have not been validated.
    pub known: Terms,
    source: Value,
}

impl Serialize for TermsDocument {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.normalize().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TermsDocument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::read(&Value::deserialize(deserializer)?).ok_or_else(|| D::Error::custom("malformed terms"))
    }
}

impl TermsDocument {
    /// Returns `None` if `json` is not an object, or if the parties, expiry, limits, budgets or replaced contract have
    /// the wrong type. The caller should then display the whole JSON.
    pub fn read(json: &Value) -> Option<Self> {
        let document = Self::from_json_lossy(json.clone());
        let is_complete = |name: &str, entries_read: usize| {
            json.get(name).is_none_or(|list| list.as_array().map(Vec::len) == Some(entries_read))
        };
        let is_readable = json.is_object()
            && optional::<Vec<String>>(json, key::PARTIES).is_ok()
            && optional::<String>(json, key::VALID_UNTIL).is_ok()
            && optional::<String>(json, key::REPLACES).is_ok()
            && is_complete(key::LIMITS, document.known.limits.len())
            && is_complete(key::BUDGETS, document.known.budgets.len());
        is_readable.then_some(document)
    }

    /// Like [`Self::read`], for JSON whose types have already been checked.
    pub fn from_json_lossy(source: Value) -> Self {
        let known = Terms {
            // Parse the results term strictly, and treat it as unknown if that fails. An unknown field in it could
            // change who sees a result, so describing only the known fields would mislead.
            results: optional::<ResultTerms>(&source, key::RESULTS).ok().flatten(),
            ..Terms::from_json_lossy(&source)
        };
        Self { known, source }
    }

    /// Returns whether the JSON has an entry for a term, even if this version does not understand its value.
    pub fn contains(&self, name: &str) -> bool {
        self.source.get(name).is_some()
    }

    /// Returns the expiry time as it was written, even if this version cannot parse it.
    pub fn expiry_text(&self) -> Option<&str> {
        self.source.get(key::VALID_UNTIL)?.as_str()
    }

    /// Returns the entries that [`Self::known`] does not represent, in their original order.
    pub fn unknown(&self) -> impl Iterator<Item = (&str, &Value)> {
        let known = self.known.to_json();
        self.additional_terms().filter(move |(name, _)| !known.contains_key(*name))
    }

    /// Sorts items, each paired with the name of its term, into the order of the terms in the JSON.
    pub fn in_original_order<T>(&self, mut items: Vec<(&str, T)>) -> impl Iterator<Item = T> {
        items.sort_by_key(|(name, _)| self.additional_terms().position(|(other, _)| other == *name));
        items.into_iter().map(|(_, item)| item)
    }

    /// Returns JSON for comparisons. Parties, expiry, limits, budgets and the replaced contract come first and omit
    /// unset values. The remaining terms follow as they were written.
    pub fn normalize(&self) -> Map<String, Value> {
        let mut json = self.known.to_json();
        json.retain(|name, _| BASIC_TERMS.contains(&name.as_str()));
        if let Some(text) = self.expiry_text() {
            json.entry(key::VALID_UNTIL).or_insert_with(|| text.into());
        }
        json.extend(self.additional_terms().map(|(name, value)| (name.to_owned(), value.clone())));
        json
    }

    fn additional_terms(&self) -> impl Iterator<Item = (&str, &Value)> {
        let entries = self.source.as_object().into_iter().flatten();
        entries.map(|(name, value)| (name.as_str(), value)).filter(|(name, _)| !BASIC_TERMS.contains(name))
    }
}
