//! Proposes the kind and the matching rules of the person column.

use std::collections::HashMap;

use foldhash::quality::RandomState;
use itertools::Itertools as _;

use super::vocabulary::{suggests_email, suggests_personal_names, suggests_phone};
use crate::{
    ContractKey, JoinKey, KeyNote, LetterCase, Matching, Omitted, PersonKind,
    key::{Identifier, KeyReader, PhoneShape, apply_gmail_rule, is_email, is_hex_hash, is_placeholder, read_hash},
    repeats::Repeats,
    tally::PersonHash,
    values::lower_case,
};

/// The share of a column's values that must be of one kind for the column to have that kind. The other values are then
/// reported as invalid.
const MIN_KIND_PERCENT: u64 = 90;
/// Minimum length of an international phone number. Shorter values with a plus sign are more likely to be amounts.
const MIN_INTERNATIONAL_LENGTH: usize = 9;
/// Number of distinct identifiers that are remembered in order to detect repeats and differences in letter case.
const MAX_REMEMBERED_KEYS: usize = 200_000;

/// What is known about the person column before the file is read.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyHints<'a> {
    /// The name of the person column, if the data owner has chosen one.
    pub person: Option<&'a str>,
    /// The country of phone numbers without a calling code. It marks the person column as phone numbers.
    pub region: Option<&'a str>,
    /// The key of the contract's first table, which the proposal follows if the file allows it.
    pub contract: Option<&'a ContractKey>,
}

/// Counts the values of a column that are written like each kind of identifier.
#[derive(Debug, Default)]
pub(super) struct KeyShapes {
    /// Number of values other than placeholders.
    values: u64,
    emails: u64,
    hashes: u64,
    hex_hashes: u64,
    phones: u64,
    international_phones: u64,
}

impl KeyShapes {
    /// Adds a trimmed value.
    pub(super) fn add(&mut self, text: &str) {
        // The kind of most columns is evident long before the end of a large file.
        let counts = [self.emails, self.hashes, self.international_phones];
        if (self.values >= 10_000 && counts.iter().all(|count| [0, self.values].contains(count)))
            || is_placeholder(text)
        {
            return;
        }
        self.values += 1;
        if is_email(text) {
            self.emails += 1;
        } else if read_hash(text).is_some() {
            self.hashes += 1;
            self.hex_hashes += u64::from(is_hex_hash(text));
        } else if let Some(phone) = PhoneShape::read(text) {
            self.phones += 1;
            self.international_phones += u64::from(phone.is_international && text.len() >= MIN_INTERNATIONAL_LENGTH);
        }
    }

    fn is_most(&self, count: u64) -> bool {
        count > 0 && count * 100 >= self.values * MIN_KIND_PERCENT
    }

    /// Returns whether the column holds email addresses or hashes in plain hex, which are rarely anything but IDs.
    pub(super) fn has_evident_ids(&self) -> bool {
        self.is_most(self.emails) || self.is_most(self.hex_hashes)
    }

    /// Returns the kind of identifier that a column called `name` seems to hold. Hashes do not reveal what was hashed,
    /// so they count as being of the family `expected` unless the name says otherwise.
    pub(super) fn kind(&self, name: &str, expected: Option<PersonKind>) -> PersonKind {
        if self.is_most(self.emails) {
            PersonKind::Email
        } else if self.is_most(self.hashes) {
            match expected.map(PersonKind::family) {
                _ if suggests_email(name) => PersonKind::EmailSha256,
                _ if suggests_phone(name) => PersonKind::PhoneSha256,
                Some(PersonKind::Phone) => PersonKind::PhoneSha256,
                Some(PersonKind::Id) => PersonKind::Id,
                _ => PersonKind::EmailSha256,
            }
        } else if self.is_most(self.phones) && (suggests_phone(name) || self.international_phones * 10 >= self.phones) {
            PersonKind::Phone
        } else {
            PersonKind::Id
        }
    }
}

/// Chooses a key from a sample of the person column, and refines it while all values are read.
pub(super) struct KeyProposal {
    reader: KeyReader,
    /// Whether the rules are those of the contract's first table, and must not change.
    is_declared: bool,
    /// Whether the values are personal names, whose letter case never matters.
    has_names: bool,
    notes: Vec<KeyNote>,
    hasher: RandomState,
    /// For the first identifiers, the hash of their first spelling by the hash of their lower-case form.
    spellings: HashMap<PersonHash, PersonHash, RandomState>,
    has_case_collision: bool,
    exact: Repeats,
    lower_case: Repeats,
    gmail_dots: u64,
}

impl KeyProposal {
    pub(super) fn new(name: &str, sample: &[&str], hints: KeyHints<'_>) -> Result<Self, Omitted> {
        let mut shapes = KeyShapes::default();
        for text in sample {
            shapes.add(text);
        }
        let declared = hints.contract.map(|contract| &contract.key);
        let expected = hints.region.map(|_| PersonKind::Phone).or(declared.map(|key| key.kind));
        let mut kind = shapes.kind(name, expected);
        if kind == PersonKind::Id && hints.region.is_some() && shapes.phones > 0 {
            kind = PersonKind::Phone;
        }
        kind.check_supported()?;
        let mut notes = Vec::new();
        let mut region = hints.region.map(str::to_owned);
        if kind == PersonKind::Phone && region.is_none() && shapes.international_phones < shapes.phones {
            let common = most_common_region(sample).map(str::to_owned);
            region = common.or_else(|| declared?.matching.region.clone());
            if let Some(region) = region.clone() {
                notes.push(KeyNote::AssumedRegion { region });
            } else {
                kind = PersonKind::Id;
                notes.push(KeyNote::UnknownRegion);
            }
        }
        let declared = declared.filter(|key| key.kind.family() == kind.family());
        let matching = Matching { region, ..declared.map(|key| key.matching.clone()).unwrap_or_default() };
        let key = JoinKey { kind, matching: matching.restricted_to(kind) };
        if kind.is_hashed() {
            notes.push(KeyNote::AssumedHash { key: key.clone() });
        }
        let others = [(shapes.emails, PersonKind::Email), (shapes.hashes, PersonKind::EmailSha256)];
        let mixed =
            others.into_iter().filter(|(rows, _)| kind == PersonKind::Id && *rows > 0 && !shapes.is_most(*rows));
        notes.extend(mixed.map(|(rows, kind)| KeyNote::MixedKinds { rows, kind }));
        Ok(Self {
            reader: KeyReader(key),
            is_declared: declared.is_some(),
            has_names: suggests_personal_names(name),
            notes,
            hasher: RandomState::default(),
            spellings: HashMap::default(),
            has_case_collision: false,
            exact: Repeats::new(MAX_REMEMBERED_KEYS),
            lower_case: Repeats::new(MAX_REMEMBERED_KEYS),
            gmail_dots: 0,
        })
    }

    /// Adds a trimmed value, and returns the person whom it identifies. Letter case is ignored, so that a value never
    /// seems to be shared by more people than it is.
    pub(super) fn add(&mut self, text: &str) -> Option<PersonHash> {
        let key = match self.reader.read(text) {
            Ok(Identifier::Key(key)) => key,
            Ok(_) => return None,
            // The conversion reports the invalid value. Until the file is corrected, it stands for a person.
            Err(_) => text.into(),
        };
        let exact_hash = PersonHash::new(&self.hasher, &key);
        let lower_case_hash = PersonHash::new(&self.hasher, &lower_case(&key));
        if !self.exact.is_found {
            self.exact.add(exact_hash);
        }
        if !self.lower_case.is_found {
            self.lower_case.add(lower_case_hash);
        }
        match self.reader.0.kind {
            PersonKind::Id => {
                let first = self.spellings.get(&lower_case_hash).copied();
                self.has_case_collision |= first.is_some_and(|first| first != exact_hash);
                if first.is_none() && self.spellings.len() < MAX_REMEMBERED_KEYS {
                    self.spellings.insert(lower_case_hash, exact_hash);
                }
            }
            PersonKind::Email => self.gmail_dots += u64::from(apply_gmail_rule(&key).is_some()),
            _ => {}
        }
        Some(lower_case_hash)
    }

    /// Returns the key, whether any person has more than one row, and the notes about the key.
    pub(super) fn finish(self) -> (JoinKey, bool, Vec<KeyNote>) {
        let mut key = self.reader.0;
        let mut notes = self.notes;
        if self.has_case_collision && !self.is_declared && !self.has_names {
            key.matching.case = LetterCase::Keep;
            notes.push(KeyNote::CaseKept);
        }
        if self.gmail_dots > 0 {
            notes.push(KeyNote::GmailDots { rows: self.gmail_dots });
        }
        let repeats = match key.matching.case {
            LetterCase::Keep => self.exact.is_found,
            LetterCase::Ignore => self.lower_case.is_found,
        };
        (key, repeats, notes)
    }
}

/// Returns the region of most of the international phone numbers in a sample.
fn most_common_region(sample: &[&str]) -> Option<&'static str> {
    let counts = sample.iter().filter_map(|text| PhoneShape::read(text)?.region()).counts();
    let most = counts.into_iter().max_by_key(|(region, count)| (*count, *region));
    most.map(|(region, _)| region)
}
