//! Join keys: the kind of identifier in a table's person column, and how it is normalised before tables are joined.

mod census;
mod hash;
mod notes;
mod phone;
mod reader;
mod shape;

use std::fmt;

use serde::{Deserialize, Serialize};

pub(crate) use self::{
    census::KeyCensus,
    hash::{is_hex_hash, read_hash},
    phone::PhoneShape,
    reader::is_total,
    reader::{Identifier, KeyReader, apply_gmail_rule, is_email, is_placeholder},
    shape::{ShapeCensus, without_prefix},
};
pub use self::{notes::KeyNote, shape::KeyShape};
use crate::Omitted;

/// The type of value that identifies a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum PersonKind {
    /// An arbitrary string, such as a customer number.
    #[display("ID")]
    Id,
    #[display("email address")]
    Email,
    /// The SHA-256 hash of a lower-case email address.
    #[display("hashed email address (SHA-256)")]
    EmailSha256,
    /// A phone number, which is compared in its E.164 form, such as `+4915112345678`.
    #[display("phone number")]
    Phone,
    /// The SHA-256 hash of a phone number in its E.164 form.
    #[display("hashed phone number (SHA-256)")]
    PhoneSha256,
}

impl PersonKind {
    /// Returns the kind without its hashing. Clean rooms hash every identifier, so a plain and a hashed identifier of
    /// the same family can be joined.
    #[must_use]
    pub fn family(self) -> Self {
        match self {
            Self::Id => Self::Id,
            Self::Email | Self::EmailSha256 => Self::Email,
            Self::Phone | Self::PhoneSha256 => Self::Phone,
        }
    }

    /// Fails if this build cannot normalise identifiers of this kind.
    pub(crate) fn check_supported(self) -> Result<(), Omitted> {
        if self == Self::Phone && !cfg!(feature = "formats") {
            return Err(Omitted("phone numbers as join keys"));
        }
        Ok(())
    }

    pub(crate) fn is_hashed(self) -> bool {
        self != self.family()
    }
}

/// The rules under which two identifiers count as the same person. For hashed identifiers, the rules declare what was
/// done before hashing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Matching {
    /// Whether the dots and any `+suffix` are removed from the local part of Gmail addresses.
    #[serde(skip_serializing_if = "is_default")]
    pub gmail: bool,
    /// The ISO 3166 code of the country whose phone numbers are written without a calling code.
    #[serde(skip_serializing_if = "is_default")]
    pub region: Option<String>,
    /// How the letter case of IDs is treated.
    #[serde(skip_serializing_if = "is_default")]
    pub case: LetterCase,
    /// How spaces within IDs are treated.
    #[serde(skip_serializing_if = "is_default")]
    pub spaces: Removal,
    /// How zeros at the start of IDs are treated.
    #[serde(skip_serializing_if = "is_default")]
    pub leading_zeros: Removal,
}

/// Whether IDs that differ only in letter case belong to the same person.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LetterCase {
    #[default]
    Ignore,
    Keep,
}

/// Whether some characters are removed from IDs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Removal {
    #[default]
    Keep,
    Remove,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Matching {
    /// Returns these rules without those that do not apply to `kind`.
    #[must_use]
    pub fn restricted_to(&self, kind: PersonKind) -> Self {
        let mut rules = Self::default();
        match kind {
            PersonKind::Id => {
                rules.case = self.case;
                rules.spaces = self.spaces;
                rules.leading_zeros = self.leading_zeros;
            }
            PersonKind::Email | PersonKind::EmailSha256 => rules.gmail = self.gmail,
            PersonKind::Phone | PersonKind::PhoneSha256 => rules.region.clone_from(&self.region),
        }
        rules
    }

    pub(crate) fn check(&self, kind: PersonKind) -> Result<(), String> {
        if *self != self.restricted_to(kind) {
            return Err("gmail applies only to email addresses, region only to phone numbers, and case, spaces and \
                 leadingZeros only to IDs. Remove the rules that do not apply"
                .into());
        }
        match &self.region {
            Some(region) if !phone::is_region(region) => {
                Err(format!("the region {region:?} is not a country code. Use two capital letters, such as DE or US"))
            }
            _ => Ok(()),
        }
    }
}

/// How a table identifies people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinKey {
    pub kind: PersonKind,
    pub matching: Matching,
}

impl JoinKey {
    /// Returns whether clean rooms can join tables with these two keys. The region can differ, because it only says how
    /// a file writes its phone numbers.
    pub fn joins(&self, other: &Self) -> bool {
        let rules = |key: &Self| Matching { region: None, ..key.matching.clone() };
        self.kind.family() == other.kind.family() && rules(self) == rules(other)
    }
}

impl fmt::Display for JoinKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = [
            (self.matching.gmail, "with the Gmail rule"),
            (self.matching.case == LetterCase::Keep, "case-sensitive"),
            (self.matching.spaces == Removal::Remove, "without spaces"),
            (self.matching.leading_zeros == Removal::Remove, "without leading zeros"),
        ];
        let rules: Vec<&str> = rules.iter().filter(|(applies, _)| *applies).map(|(_, rule)| *rule).collect();
        if rules.is_empty() { write!(f, "{}", self.kind) } else { write!(f, "{} ({})", self.kind, rules.join(", ")) }
    }
}

/// The key that the first table of a contract declares for the later tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContractKey {
    /// The name of the first table.
    pub table: String,
    /// The name of its person column.
    pub column: String,
    pub key: JoinKey,
}

impl ContractKey {
    /// Returns a note if a table with the key `own` could not be joined with the contract's first table.
    #[must_use]
    pub fn check(&self, own: &JoinKey) -> Option<KeyNote> {
        (!self.key.joins(own)).then(|| KeyNote::Unjoinable { own: own.clone(), declared: self.clone() })
    }
}
