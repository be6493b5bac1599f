//! The fields of the description form that say how the file is read and how its people are matched.

use tabular::{ContractKey, FileNote, Guess, JoinKey, LetterCase, Matching, PersonKind, Removal, TableWarning};

use crate::uploads::ENCODINGS;

/// Every kind of identifier, with its form value.
const KINDS: [(PersonKind, &str); 5] = [
    (PersonKind::Email, "email"),
    (PersonKind::EmailSha256, "email-sha256"),
    (PersonKind::Phone, "phone"),
    (PersonKind::PhoneSha256, "phone-sha256"),
    (PersonKind::Id, "id"),
];

/// The sheet and encoding with which the file was read. Changing either means reading the file again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileFields {
    pub(crate) sheet: Option<String>,
    /// The sheets to choose from. Empty unless several sheets contain data.
    pub(crate) sheets: Vec<String>,
    pub(crate) encoding: Option<String>,
    /// The encodings to choose from. Empty unless the owner has chosen one for the upload.
    pub(crate) encodings: &'static [(&'static str, &'static str)],
}

impl FileFields {
    pub(crate) fn new(guess: &Guess) -> Self {
        let mut sheet = guess.sheet.clone();
        let mut sheets = Vec::new();
        for note in &guess.notes {
            if let TableWarning::File(FileNote::Sheets { read, others, .. }) = note {
                sheet = Some(read.clone());
                sheets = std::iter::once(read).chain(others).cloned().collect();
            }
        }
        let encoding = guess.encoding.clone();
        Self { sheet, sheets, encodings: if encoding.is_some() { &ENCODINGS } else { &[] }, encoding }
    }

    /// Returns the value of the field `read-as`, which records the choices with which the form was rendered.
    pub(crate) fn read_as(&self) -> String {
        serde_json::json!([self.sheet, self.encoding]).to_string()
    }

    pub(crate) fn has_sheet(&self, sheet: &str) -> bool {
        self.sheet.as_deref() == Some(sheet)
    }

    pub(crate) fn has_encoding(&self, encoding: &str) -> bool {
        self.encoding.as_deref() == Some(encoding)
    }
}

/// The kind of the person column and its matching rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyFields {
    pub(crate) key: JoinKey,
    proposed: JoinKey,
    /// The assumptions behind the proposed key.
    notes: Vec<TableWarning>,
    /// The key of the contract's first table, if there is a table already.
    pub(crate) declared: Option<ContractKey>,
}

impl KeyFields {
    pub(super) fn new(guess: &Guess) -> Self {
        let person = guess.person.and_then(|number| guess.columns.get(number));
        let key =
            JoinKey { kind: person.map_or(PersonKind::Id, |person| person.person), matching: guess.matching.clone() };
        let notes = guess.notes.iter().filter(|note| matches!(note, TableWarning::Key(_)));
        Self { proposed: key.clone(), key, notes: notes.cloned().collect(), declared: None }
    }

    /// Applies the submitted values. `text` returns the value of a field.
    pub(super) fn fill(&mut self, text: impl Fn(&str) -> Option<String>) {
        let chosen = text("key-kind");
        let Some((kind, _)) = KINDS.into_iter().find(|(_, value)| chosen.as_deref() == Some(*value)) else {
            return;
        };
        let removal = |field| text(field).map_or(Removal::Keep, |_| Removal::Remove);
        let matching = Matching {
            gmail: text("gmail").is_some(),
            region: text("region").filter(|region| !region.is_empty()).map(|region| region.to_uppercase()),
            case: text("keep-case").map_or(LetterCase::Ignore, |_| LetterCase::Keep),
            spaces: removal("remove-spaces"),
            leading_zeros: removal("remove-zeros"),
        };
        self.key = JoinKey { kind, matching: matching.restricted_to(kind) };
    }

    /// Returns the form value and label of every kind, and whether it is selected.
    pub(crate) fn kinds(&self) -> Vec<(&'static str, String, bool)> {
        let option = |(kind, value): (PersonKind, &'static str)| (value, kind.to_string(), kind == self.key.kind);
        KINDS.into_iter().map(option).collect()
    }

    /// Returns the field name and label of each rule that applies to the selected kind, and whether the rule is on.
    pub(crate) fn rules(&self) -> Vec<(&'static str, &'static str, bool)> {
        let matching = &self.key.matching;
        match self.key.kind {
            PersonKind::Id => vec![
                ("keep-case", "IDs are case-sensitive", matching.case == LetterCase::Keep),
                ("remove-spaces", "Ignore spaces", matching.spaces == Removal::Remove),
                ("remove-zeros", "Ignore leading zeros", matching.leading_zeros == Removal::Remove),
            ],
            PersonKind::Email => vec![("gmail", "Ignore dots and +suffixes in Gmail addresses", matching.gmail)],
            PersonKind::EmailSha256 => {
                vec![("gmail", "Dots and +suffixes were removed from Gmail addresses before hashing", matching.gmail)]
            }
            PersonKind::Phone | PersonKind::PhoneSha256 => Vec::new(),
        }
    }

    /// Returns the value of the region field, or `None` if the selected kind has no region.
    pub(crate) fn region(&self) -> Option<&str> {
        (self.key.kind == PersonKind::Phone).then(|| self.key.matching.region.as_deref().unwrap_or_default())
    }

    /// Returns the warnings about the selected key.
    pub(super) fn doubts(&self) -> Vec<String> {
        let conflict = self.declared.as_ref().and_then(|declared| declared.check(&self.key));
        let notes = self.notes.iter().filter(|_| self.key == self.proposed);
        let conflict = conflict.iter().map(ToString::to_string);
        conflict.chain(notes.map(ToString::to_string)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_checked_against_first_table_until_its_rules_are_chosen() {
        let guess = tabular::guess(&b"customer_id\n007\n012\n"[..], u64::MAX, None).unwrap();
        let mut fields = KeyFields::new(&guess);
        let mut declared = fields.key.clone();
        declared.matching.leading_zeros = Removal::Remove;
        fields.declared =
            Some(ContractKey { table: "orders".into(), column: "customer_id".into(), key: declared.clone() });
        let [conflict] = fields.doubts().try_into().unwrap();
        assert!(conflict.contains("cannot be joined with \"orders\""));

        // The Gmail rule is left over from another kind.
        let form = [("key-kind", "id"), ("remove-zeros", "yes"), ("gmail", "yes")];
        fields.fill(|name| form.iter().find(|(field, _)| *field == name).map(|(_, value)| (*value).to_owned()));
        assert_eq!((fields.doubts(), fields.key), (Vec::new(), declared));
    }
}
