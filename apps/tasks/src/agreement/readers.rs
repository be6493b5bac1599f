//! Who can read a sealed text. A disclosure cannot be undone, so the front ends confirm it.

use protocol::terms::key;
use serde_json::Value;

use super::terms::is_sealed;

/// The additional readers who would gain access to sealed text under new terms.
#[derive(Debug, PartialEq, Eq)]
pub enum NewReaders {
    /// Everyone, because the text would no longer be sealed.
    All,
    /// The IDs of the added parties.
    Parties(Vec<String>),
}

impl NewReaders {
    /// Returns the readers that a change of terms adds, or `None` if it adds none.
    pub fn from_terms_change(before: Option<&Value>, after: Option<&Value>) -> Option<Self> {
        if !is_sealed(before) {
            return None;
        }
        if !is_sealed(after) {
            return Some(Self::All);
        }
        let earlier = parties(before);
        let mut new = parties(after);
        new.retain(|party| !earlier.contains(party));
        let new: Vec<String> = new.into_iter().map(str::to_owned).collect();
        (!new.is_empty()).then_some(Self::Parties(new))
    }
}

/// Returns the IDs of the parties, who can read a sealed text.
pub fn parties(terms: Option<&Value>) -> Vec<&str> {
    let parties = terms.and_then(|terms| terms.get(key::PARTIES)?.as_array());
    parties.into_iter().flatten().filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn new_readers_exclude_existing_readers() {
        let sealed = |parties: &[&str]| Some(json!({"parties": parties, "sealed": true}));
        let open = Some(json!({"parties": ["ada", "birch"]}));
        let two = sealed(&["ada", "birch"]);
        let of = |before: &Option<Value>, after: &Option<Value>| {
            NewReaders::from_terms_change(before.as_ref(), after.as_ref())
        };
        assert_eq!(of(&two, &open), Some(NewReaders::All));
        assert_eq!(of(&two, &None), Some(NewReaders::All));
        assert_eq!(of(&two, &sealed(&["birch", "cedar"])), Some(NewReaders::Parties(vec!["cedar".into()])));
        assert_eq!(of(&two, &sealed(&["ada"])), None);
        assert_eq!(of(&open, &two), None);
        assert_eq!(of(&None, &open), None);
    }
}
