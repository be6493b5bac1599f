//! What the data owner must know about the person column. No note contains an identifier.

use super::{ContractKey, JoinKey, PersonKind};
use crate::wording::pluralise;

const KEEP_CASE: &str = " If IDs that differ in letter case belong to different people, make the IDs case-sensitive.";

/// A reason why the person column may not match people as the data owner expects.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum KeyNote {
    /// Some `rows` have a placeholder instead of an identifier.
    #[display(
        "{} a placeholder in the person column, such as \"none\", \"-\" or the hash of an empty string. Placeholders \
         count as missing values.",
        pluralise(*rows, "row has", "rows have")
    )]
    Placeholders { rows: u64 },
    /// Some `rows` are summary rows, the first of them on `line`.
    #[display(
        "{} a label such as \"Total\" in the person column, first on line {line}. Summary rows are omitted.",
        pluralise(*rows, "row has", "rows have")
    )]
    Totals { rows: u64, line: u64 },
    /// Some `people` have several spellings of their identifier, first on `line`. Unless `is_exact` is set, the number
    /// is a lower bound.
    #[display(
        "{at_least}{people} written in several ways that collide after normalisation, first on line {line}. Colliding \
         spellings count as one person.{fix}",
        at_least = if *is_exact { "" } else { "At least " },
        people = pluralise(*people, "identifier is", "identifiers are"),
        fix = if *kind == PersonKind::Id { KEEP_CASE } else { "" }
    )]
    Collisions { people: u64, line: u64, kind: PersonKind, is_exact: bool },
    /// Some `keys` have far more than the `usual` number of rows. The most frequent key has `rows` rows, and first
    /// occurs on `line`.
    #[display(
        "{} unusually frequent in the person column: the identifier on line {line} occurs in {rows} rows, while a \
         typical person has {usual}. If it is a placeholder or a shared account, several people count as one. In that \
         case, empty those cells.",
        pluralise(*keys, "identifier is", "identifiers are")
    )]
    FrequentKeys { keys: u64, rows: u64, line: u64, usual: u64 },
    /// All long numeric IDs end in zeros after the fifteenth digit.
    #[display(
        "All long IDs in the person column end in zeros after the 15th digit, so a spreadsheet has probably rounded \
         them. Rounded IDs merge people and match no other table. Export the column again as text."
    )]
    RoundedIds,
    /// The proposal keeps the letter case, because some IDs differ in nothing else.
    #[display(
        "Some IDs in the person column differ only in letter case, so the IDs are treated as case-sensitive. \
         Tables that are joined with this table need the same rule. If such IDs belong to the same person, \
         remove the rule."
    )]
    CaseKept,
    /// Some `rows` have an address that the Gmail rule would change, but the rule is off.
    #[display(
        "{} a Gmail address with dots or a +suffix. Some systems, such as Google Ads, remove the dots before hashing. \
         To match their hashes, both tables must ignore dots and +suffixes in Gmail addresses.",
        pluralise(*rows, "row has", "rows have")
    )]
    GmailDots { rows: u64 },
    /// The column holds hashes, which are assumed to be of this `key`.
    #[display(
        "The person column is assumed to contain SHA-256 hashes of {assumed}. Hashes of anything else match nobody. \
         If the assumption is wrong, change the kind of the person column (email-sha256, phone-sha256 or id) or its \
         rule for Gmail addresses.",
        assumed = hashed_values(key)
    )]
    AssumedHash { key: JoinKey },
    /// Phone numbers without a calling code are assumed to be from this `region`.
    #[display(
        "Phone numbers without a calling code are read as numbers in the region {region}. If that is wrong, change \
         the region."
    )]
    AssumedRegion { region: String },
    /// The column seems to hold phone numbers, but is treated as IDs because their country is unknown.
    #[display(
        "The person column seems to contain phone numbers without a calling code. They are treated as IDs, which \
         match only if they are written identically. To match them as phone numbers, choose that kind and their \
         region when you describe the file."
    )]
    UnknownRegion,
    /// The column is treated as IDs, although some `rows` hold identifiers of another `kind`.
    #[display(
        "The person column is treated as IDs, because only {} the kind \"{kind}\". IDs cannot be joined with that \
         kind. To use it, empty the other values or change the kind of the person column.",
        pluralise(*rows, "value is of", "values are of")
    )]
    MixedKinds { rows: u64, kind: PersonKind },
    /// The table's `own` key cannot be joined with the key that the contract's first table has `declared`.
    #[display(
        "This table cannot be joined with {table:?}, the contract's first table. It identifies people by {own}, while \
         {table:?} identifies them by {} in the column {:?}. To join the tables, use the same kind of identifier and \
         the same matching rules before you sign.",
        declared.key,
        declared.column,
        table = declared.table
    )]
    Unjoinable { own: JoinKey, declared: ContractKey },
}

fn hashed_values(key: &JoinKey) -> &'static str {
    match key.kind {
        PersonKind::PhoneSha256 => "phone numbers in the form +4915112345678, including the plus sign",
        _ if key.matching.gmail => "lower-case email addresses, after the Gmail rule has removed dots and +suffixes",
        _ => "lower-case email addresses, with the dots in Gmail addresses kept",
    }
}
